//! `onrush.v1.Routes`.

use onrush_proto::v1::{
    DescribeRouteRequest, ListFiltersReply, ListFiltersRequest, ListRoutesReply, ListRoutesRequest, RemoveRouteReply,
    RemoveRouteRequest, Route, SetRouteReply, SetRouteRequest, routes_server::Routes,
};
use tonic::{Request, Response, Status};

use super::{GrpcService, paging::PageRequest};
use crate::{convert, parse};

#[async_trait::async_trait]
impl Routes for GrpcService {
    async fn set(&self, request: Request<SetRouteRequest>) -> Result<Response<SetRouteReply>, Status> {
        let request = convert::route_request(request.into_inner())?;
        Ok(Response::new(convert::set_route_reply(&self.0.set_route(request).await?)))
    }

    async fn list(&self, request: Request<ListRoutesRequest>) -> Result<Response<ListRoutesReply>, Status> {
        let ListRoutesRequest { namespace, fresh, page_size, page_token } = request.into_inner();
        let namespace = match namespace.as_str() {
            "" => None,
            namespace => Some(parse::namespace(namespace)?),
        };
        let routes = self.0.routes(namespace, fresh).await?;
        let (routes, next_page_token) = PageRequest { page_size, page_token }.select(
            &routes,
            |route| (&route.name.namespace, &route.name.name),
            |route| convert::route_to_wire(route),
        )?;
        Ok(Response::new(ListRoutesReply { routes, next_page_token }))
    }

    async fn describe(&self, request: Request<DescribeRouteRequest>) -> Result<Response<Route>, Status> {
        let DescribeRouteRequest { namespace, name, fresh } = request.into_inner();
        let route = self.0.describe_route(&parse::route_name(&namespace, &name)?, fresh).await?;
        Ok(Response::new(convert::route_to_wire(&route)))
    }

    async fn remove(&self, request: Request<RemoveRouteRequest>) -> Result<Response<RemoveRouteReply>, Status> {
        let RemoveRouteRequest { namespace, name, request_id } = request.into_inner();
        let name = parse::route_name(&namespace, &name)?;
        let revision = self.0.remove_route(name, parse::request_id(&request_id)?).await?;
        Ok(Response::new(RemoveRouteReply { revision: revision.0 }))
    }

    async fn list_filters(&self, _request: Request<ListFiltersRequest>) -> Result<Response<ListFiltersReply>, Status> {
        let filters = convert::filters_to_wire(onrush_filters::documentation());
        Ok(Response::new(ListFiltersReply { filters }))
    }
}
