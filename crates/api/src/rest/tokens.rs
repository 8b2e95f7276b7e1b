//! Tokens for clients and for nodes that join.

use std::{sync::Arc, time::Duration};

use axum::{
    Json,
    extract::{Request, State},
    response::IntoResponse,
};
use http::header;
use onrush_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    endpoint::endpoints,
    input::{ChangeQuery, PathParams, QueryParams},
    openapi::schemas::{Errors, request_id},
    output::{Change, JsonResult},
};
use crate::{Api, ApiError, convert, parse};

endpoints! {
    list_tokens => ManageTokens,
    create_token => ManageTokens,
    revoke_token => ManageTokens,
}

/// A new token, with either `allow` or `join`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CreateToken {
    /// A name that no other token has.
    name: String,
    /// For a client: its rules, such as `shop:deploy+logs`.
    #[serde(default)]
    allow: Vec<String>,
    /// For nodes: how many may join with it.
    #[serde(default)]
    join: u32,
    /// With `join`: only ephemeral nodes may join.
    #[serde(default)]
    ephemeral: bool,
    /// How long it is valid, such as `30d`. Default: 90 days for a client, a day for nodes.
    #[serde(default, with = "humantime_serde")]
    #[schema(value_type = Option<String>)]
    expires: Option<Duration>,
    /// The client's request rate on each node, such as `100/s`. Default: no limit.
    #[serde(default)]
    rate: Option<String>,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    request_id: String,
}

/// A token that was created.
#[derive(Serialize, ToSchema)]
struct TokenCreated {
    /// As in the request.
    name: String,
    /// The text that clients send. It cannot be read again.
    token: String,
    /// When it expires, in milliseconds since the epoch.
    expires_ms: u64,
}

/// A token, without its secret.
#[derive(Serialize, ToSchema)]
struct Token {
    /// Its name in the audit log.
    name: String,
    /// The rules of a client's token.
    allow: Vec<String>,
    /// How many nodes may still join with it.
    join: u32,
    /// Whether only ephemeral nodes may join with it.
    ephemeral: bool,
    /// When it was created, in milliseconds since the epoch.
    created_ms: u64,
    /// When it expires, in milliseconds since the epoch.
    expires_ms: u64,
    /// The client's request rate on each node; none without a limit.
    rate: Option<String>,
}

impl From<v1::Token> for Token {
    fn from(v1::Token { name, allow, join, ephemeral, created_ms, expires_ms, rate }: v1::Token) -> Self {
        Self { name, allow, join, ephemeral, created_ms, expires_ms, rate: Some(rate).filter(|rate| !rate.is_empty()) }
    }
}

/// Lists the tokens by name, without their secrets.
#[utoipa::path(get, path = "/v1/tokens", responses((status = 200, body = Vec<Token>), Errors<503>))]
async fn list_tokens(State(api): State<Arc<Api>>) -> JsonResult<Vec<Token>> {
    Ok(Json(api.tokens().await?.iter().map(|token| convert::token_to_wire(token).into()).collect()))
}

/// Creates a token, and returns its text this one time.
#[utoipa::path(
    post, path = "/v1/tokens",
    request_body = CreateToken,
    responses((status = 200, body = TokenCreated), Errors<400, 409, 413, 502, 503>),
)]
async fn create_token(State(api): State<Arc<Api>>, request: Request) -> Result<impl IntoResponse, ApiError> {
    let CreateToken { name, allow, join, ephemeral, expires, rate, request_id } = api.read_document(request).await?;
    let life_ms = match expires.map(|life| life.as_millis()) {
        Some(0) => return Err(ApiError::bad_request("expires: must be above 0, such as 30d")),
        Some(life_ms) => u64::try_from(life_ms).unwrap_or(u64::MAX),
        None => 0,
    };
    let request =
        v1::CreateTokenRequest { name, allow, join, ephemeral, life_ms, request_id, rate: rate.unwrap_or_default() };
    let (token, expires_ms) = api.create_token(convert::token_request(&request)?).await?;
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(TokenCreated { name: request.name, token, expires_ms })))
}

/// Revokes a token, unless it is the last one of an administrator.
#[utoipa::path(
    delete, path = "/v1/tokens/{name}",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn revoke_token(
    State(api): State<Arc<Api>>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    Ok(Json(api.revoke_token(parse::field("name", &name)?, parse::request_id(&query.request_id)?).await?.into()))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use serde_json::{Value, json};
    use tower::ServiceExt as _;

    use super::*;
    use crate::{
        rest::tests::json_of,
        testing::{Bench, ask, private_bench, token},
    };

    async fn create(bench: &Bench, admin: &str, document: Value) -> (u16, Value) {
        let request = http::Request::post("/v1/tokens").header(header::AUTHORIZATION, admin);
        let request = request.body(Body::from(document.to_string())).unwrap();
        json_of(bench.api.router().unwrap().oneshot(request).await.unwrap()).await
    }

    #[tokio::test]
    async fn a_token_works_until_it_is_revoked_and_its_text_is_not_kept() {
        let bench = private_bench();
        let admin = format!("Bearer {}", token(&bench, "admin", &["*:admin"]).await);
        let document = json!({ "name": "ci", "allow": ["shop:read"], "expires": "1h", "rate": "100/s" });
        let (_, created) = create(&bench, &admin, document).await;
        let text = created["token"].as_str().unwrap();
        let read =
            async || ask(&bench, "GET", "/v1/namespaces/shop/functions", Some(&format!("Bearer {text}"))).await.0;
        assert_eq!(read().await, 200);

        let (_, list) = ask(&bench, "GET", "/v1/tokens", Some(&admin)).await;
        let listed = &serde_json::from_str::<Value>(&list).unwrap()[1];
        assert_eq!((&listed["allow"], &listed["rate"]), (&json!(["shop:read"]), &json!("100/s")));
        assert_eq!(listed["expires_ms"].as_u64().unwrap() - listed["created_ms"].as_u64().unwrap(), 3_600_000);

        assert_eq!(ask(&bench, "DELETE", "/v1/tokens/ci", Some(&admin)).await.0, 200);
        assert_eq!(read().await, 401);
        assert_eq!(ask(&bench, "DELETE", "/v1/tokens/admin", Some(&admin)).await.0, 409);
        let (_, audit) = ask(&bench, "GET", "/v1/audit", Some(&admin)).await;
        assert!(audit.contains("token create") && audit.contains("token revoke"), "{audit}");
        assert!(!audit.contains(text) && !list.contains(text));
    }

    #[tokio::test]
    async fn contradictory_or_empty_requests_are_refused() {
        let bench = private_bench();
        let admin = format!("Bearer {}", token(&bench, "admin", &["*:admin"]).await);
        for document in [
            json!({ "name": "ci" }),
            json!({ "name": "ci", "allow": ["shop:read"], "ephemeral": true }),
            json!({ "name": "ci", "allow": ["shop:read"], "join": 1 }),
            json!({ "name": "ci", "allow": ["shop:read"], "expires": "0s" }),
            json!({ "name": "ci", "allow": ["shop:everything"] }),
        ] {
            assert_eq!(create(&bench, &admin, document.clone()).await.0, 400, "{document}");
        }
    }
}
