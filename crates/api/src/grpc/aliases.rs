//! `onrush.v1.Aliases`.

use onrush_proto::v1::{
    ListAliasesReply, ListAliasesRequest, RemoveAliasReply, RemoveAliasRequest, RollbackRequest, SetAliasReply,
    SetAliasRequest, aliases_server::Aliases,
};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{convert, operations::AliasName, parse};

#[async_trait::async_trait]
impl Aliases for GrpcService {
    async fn set(&self, request: Request<SetAliasRequest>) -> Result<Response<SetAliasReply>, Status> {
        let request = convert::alias_request(&request.into_inner())?;
        let name = request.name.clone();
        Ok(Response::new(convert::set_alias_reply(&name, &self.0.set_alias(request).await?)))
    }

    async fn list(&self, request: Request<ListAliasesRequest>) -> Result<Response<ListAliasesReply>, Status> {
        let ListAliasesRequest { namespace, function, fresh } = request.into_inner();
        let function = self.0.describe(&parse::function_name(&namespace, &function)?, fresh).await?;
        let aliases = function.aliases.iter().map(|(label, alias)| {
            let name = AliasName { function: function.name.clone(), alias: label.clone() };
            convert::alias_to_wire(&name, alias)
        });
        Ok(Response::new(ListAliasesReply { aliases: aliases.collect() }))
    }

    async fn rollback(&self, request: Request<RollbackRequest>) -> Result<Response<SetAliasReply>, Status> {
        let RollbackRequest { namespace, function, name, request_id } = request.into_inner();
        let name = convert::alias_name(&namespace, &function, &name)?;
        let set = self.0.rollback(name.clone(), parse::request_id(&request_id)?).await?;
        Ok(Response::new(convert::set_alias_reply(&name, &set)))
    }

    async fn remove(&self, request: Request<RemoveAliasRequest>) -> Result<Response<RemoveAliasReply>, Status> {
        let RemoveAliasRequest { namespace, function, name, request_id } = request.into_inner();
        let name = convert::alias_name(&namespace, &function, &name)?;
        let revision = self.0.remove_alias(name, parse::request_id(&request_id)?).await?;
        Ok(Response::new(RemoveAliasReply { revision: revision.0 }))
    }
}
