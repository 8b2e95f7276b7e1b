//! Routes and filters.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};

use super::{
    endpoint::endpoints,
    input::{ChangeQuery, PathParams, QueryParams, ReadQuery, RouteDocument},
    openapi::schemas::Errors,
    output::{Change, JsonResult},
    paging::PageQuery,
};
use crate::{
    Api, convert, parse,
    views::{FilterView, RouteSetView, RouteView},
};

endpoints! {
    list_all_routes => ReadRoutes,
    list_routes => ReadRoutes,
    describe_route => ReadRoutes,
    set_route => SetRoute,
    remove_route => RemoveRoute,
    list_filters => CheckHealth,
}

/// Lists the routes of all namespaces, by name.
#[utoipa::path(
    get, path = "/v1/routes",
    params(PageQuery),
    responses((status = 200, body = Vec<RouteView>), Errors<400, 503>),
)]
async fn list_all_routes(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<PageQuery>,
) -> JsonResult<Vec<RouteView>> {
    find_routes(&api, None, &query).await
}

/// Lists the routes of a namespace, by name.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/routes",
    params(PageQuery),
    responses((status = 200, body = Vec<RouteView>), Errors<400, 503>),
)]
async fn list_routes(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    QueryParams(query): QueryParams<PageQuery>,
) -> JsonResult<Vec<RouteView>> {
    find_routes(&api, Some(&namespace), &query).await
}

async fn find_routes(api: &Api, namespace: Option<&str>, query: &PageQuery) -> JsonResult<Vec<RouteView>> {
    let namespace = namespace.map(parse::namespace).transpose()?;
    let routes = api.routes(namespace.clone(), query.fresh).await?;
    let routes = query.select(namespace.as_ref(), &routes, |route| (&route.name.namespace, &route.name.name))?;
    Ok(Json(routes.iter().map(|route| convert::route_to_wire(route).into()).collect()))
}

/// Returns a route.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/routes/{name}",
    params(ReadQuery),
    responses((status = 200, body = RouteView), Errors<400, 404, 503>),
)]
async fn describe_route(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<RouteView> {
    let route = api.describe_route(&parse::route_name(&namespace, &name)?, query.fresh).await?;
    Ok(Json(convert::route_to_wire(&route).into()))
}

/// Creates or replaces a route.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/routes/{name}",
    request_body = RouteDocument,
    responses((status = 200, body = RouteSetView), Errors<400, 404, 409, 413, 502, 503>),
)]
async fn set_route(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<RouteSetView> {
    let document: RouteDocument = api.read_document(request).await?;
    let outcome = api.set_route(document.into_request(&namespace, &name)?).await?;
    Ok(Json(convert::set_route_reply(&outcome).into()))
}

/// Removes a route.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/routes/{name}",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_route(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    let name = parse::route_name(&namespace, &name)?;
    let revision = api.remove_route(name, parse::request_id(&query.request_id)?).await?;
    Ok(Json(revision.into()))
}

/// Lists the available filters, in the order in which they run.
#[utoipa::path(get, path = "/v1/filters", responses((status = 200, body = Vec<FilterView>)))]
async fn list_filters() -> Json<Vec<FilterView>> {
    let filters = convert::filters_to_wire(onrush_filters::documentation());
    Json(filters.into_iter().map(Into::into).collect())
}
