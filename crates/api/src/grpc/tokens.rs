//! `onrush.v1.Tokens`.

use std::time::Duration;

use onrush_catalog::{Grant, TokenRecord};
use onrush_proto::v1::{
    CreateTokenReply, CreateTokenRequest, ListTokensReply, ListTokensRequest, RevokeTokenReply, RevokeTokenRequest,
    Token, tokens_server::Tokens,
};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{ApiError, convert, operations::TokenRequest};

#[async_trait::async_trait]
impl Tokens for GrpcService {
    async fn create(&self, request: Request<CreateTokenRequest>) -> Result<Response<CreateTokenReply>, Status> {
        let (token, expires_ms) = self.0.create_token(token_request(&request.into_inner())?).await?;
        Ok(Response::new(CreateTokenReply { token, expires_ms }))
    }

    async fn list(&self, _request: Request<ListTokensRequest>) -> Result<Response<ListTokensReply>, Status> {
        let tokens = self.0.tokens().await?.iter().map(|token| token_to_wire(token)).collect();
        Ok(Response::new(ListTokensReply { tokens }))
    }

    async fn revoke(&self, request: Request<RevokeTokenRequest>) -> Result<Response<RevokeTokenReply>, Status> {
        let RevokeTokenRequest { name, request_id } = request.into_inner();
        let revision = self.0.revoke_token(convert::field("name", &name)?, convert::request_id(&request_id)?).await?;
        Ok(Response::new(RevokeTokenReply { revision: revision.0 }))
    }
}

pub(crate) fn token_request(request: &CreateTokenRequest) -> Result<TokenRequest, ApiError> {
    let grant = match (request.join, request.allow.as_slice()) {
        (0, _) if request.ephemeral => return Err(ApiError::bad_request("ephemeral: only with join, for nodes")),
        (0, rules) => Grant::Access(rules.iter().map(|rule| convert::field("allow", rule)).collect::<Result<_, _>>()?),
        (uses, []) if request.ephemeral => Grant::JoinEphemeral(uses),
        (uses, []) => Grant::Join(uses),
        (_, _) => return Err(ApiError::bad_request("join: a token is for nodes or for clients, not for both")),
    };
    let rate = Some(&request.rate).filter(|rate| !rate.is_empty()).map(|rate| convert::field("rate", rate));
    Ok(TokenRequest {
        name: convert::field("name", &request.name)?,
        grant,
        life: Some(Duration::from_millis(request.life_ms)).filter(|life| !life.is_zero()),
        rate: rate.transpose()?,
        request: convert::request_id(&request.request_id)?,
    })
}

pub(crate) fn token_to_wire(token: &TokenRecord) -> Token {
    let (allow, join) = match &token.grant {
        Grant::Access(rules) => (rules.iter().map(ToString::to_string).collect(), 0),
        Grant::Join(uses) | Grant::JoinEphemeral(uses) => (Vec::new(), *uses),
    };
    let name = token.name.to_string();
    let rate = token.rate.map(|rate| rate.to_string()).unwrap_or_default();
    let ephemeral = matches!(token.grant, Grant::JoinEphemeral(_));
    Token { name, allow, join, created_ms: token.created_ms, expires_ms: token.expires_ms, rate, ephemeral }
}
