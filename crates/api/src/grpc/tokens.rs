//! `onrush.v1.Tokens`.

use onrush_proto::v1::{
    CreateTokenReply, CreateTokenRequest, ListTokensReply, ListTokensRequest, RevokeTokenReply, RevokeTokenRequest,
    tokens_server::Tokens,
};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{convert, parse};

#[async_trait::async_trait]
impl Tokens for GrpcService {
    async fn create(&self, request: Request<CreateTokenRequest>) -> Result<Response<CreateTokenReply>, Status> {
        let (token, expires_ms) = self.0.create_token(convert::token_request(&request.into_inner())?).await?;
        Ok(Response::new(CreateTokenReply { token, expires_ms }))
    }

    async fn list(&self, _request: Request<ListTokensRequest>) -> Result<Response<ListTokensReply>, Status> {
        let tokens = self.0.tokens().await?.iter().map(|token| convert::token_to_wire(token)).collect();
        Ok(Response::new(ListTokensReply { tokens }))
    }

    async fn revoke(&self, request: Request<RevokeTokenRequest>) -> Result<Response<RevokeTokenReply>, Status> {
        let RevokeTokenRequest { name, request_id } = request.into_inner();
        let revision = self.0.revoke_token(parse::field("name", &name)?, parse::request_id(&request_id)?).await?;
        Ok(Response::new(RevokeTokenReply { revision: revision.0 }))
    }
}
