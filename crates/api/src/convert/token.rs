//! Conversions of tokens.

use std::time::Duration;

use onrush_catalog::{Grant, TokenRecord};
use onrush_proto::v1::{CreateTokenRequest, Token};

use crate::{ApiError, operations::TokenRequest, parse};

pub(crate) fn token_request(request: &CreateTokenRequest) -> Result<TokenRequest, ApiError> {
    let grant = match (request.join, request.allow.as_slice()) {
        (0, _) if request.ephemeral => return Err(ApiError::bad_request("ephemeral: only with join, for nodes")),
        (0, rules) => Grant::Access(rules.iter().map(|rule| parse::field("allow", rule)).collect::<Result<_, _>>()?),
        (uses, []) if request.ephemeral => Grant::JoinEphemeral(uses),
        (uses, []) => Grant::Join(uses),
        (_, _) => return Err(ApiError::bad_request("join: a token is for nodes or for clients, not for both")),
    };
    let rate = Some(&request.rate).filter(|rate| !rate.is_empty()).map(|rate| parse::field("rate", rate));
    Ok(TokenRequest {
        name: parse::field("name", &request.name)?,
        grant,
        life: Some(Duration::from_millis(request.life_ms)).filter(|life| !life.is_zero()),
        rate: rate.transpose()?,
        request: parse::request_id(&request.request_id)?,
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
