//! Secrets.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};
use onrush_proto::v1;
use onrush_types::Label;
use serde::Deserialize;
use utoipa::ToSchema;

use super::{
    endpoint::endpoints,
    input::{ChangeQuery, PathParams, QueryParams},
    openapi::schemas::{Errors, request_id},
    output::{Change, JsonResult},
    paging::PageQuery,
};
use crate::{
    Api, Operation, convert, parse,
    views::{SecretSetView, SecretView},
};

endpoints! {
    list_all_secrets => ListSecrets,
    list_secrets => ListSecrets,
    set_secret => ChangeSecret,
    remove_secret => ChangeSecret,
}

/// The value of a secret.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetSecret)]
struct SecretDocument {
    /// The text that functions get.
    #[schema(min_length = 1, write_only)]
    value: String,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    request_id: String,
}

/// Lists the secrets of all namespaces by name, without their values.
#[utoipa::path(
    get, path = "/v1/secrets",
    params(PageQuery),
    responses((status = 200, body = Vec<SecretView>), Errors<400, 503>),
)]
async fn list_all_secrets(State(api): State<Arc<Api>>, query: QueryParams<PageQuery>) -> JsonResult<Vec<SecretView>> {
    find_secrets(&api, None, query).await
}

/// Lists the secrets of a namespace by name, without their values.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/secrets",
    params(PageQuery),
    responses((status = 200, body = Vec<SecretView>), Errors<400, 503>),
)]
async fn list_secrets(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    query: QueryParams<PageQuery>,
) -> JsonResult<Vec<SecretView>> {
    find_secrets(&api, Some(parse::namespace(&namespace)?), query).await
}

async fn find_secrets(
    api: &Api,
    namespace: Option<Label>,
    QueryParams(query): QueryParams<PageQuery>,
) -> JsonResult<Vec<SecretView>> {
    let secrets = api.secrets(namespace.clone(), query.fresh).await?;
    let secrets =
        query.select(namespace.as_ref(), &secrets, |entry| (&entry.record.name.namespace, &entry.record.name.name))?;
    Ok(Json(secrets.iter().map(|secret| convert::secret_to_wire(secret).into()).collect()))
}

/// Sets the value of a secret, which cannot be read back.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/secrets/{name}",
    request_body = SecretDocument,
    responses((status = 200, body = SecretSetView), Errors<400, 409, 413, 502, 503>),
)]
async fn set_secret(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<SecretSetView> {
    api.allow(Some(&parse::namespace(&namespace)?), Operation::ChangeSecret)?;
    let form = r#"{"value": TEXT}, optionally with "request_id""#;
    let SecretDocument { value, request_id } = api.read_secret_document(request, form).await?;
    let request = convert::secret_request(&v1::SetSecretRequest { namespace, name, value, request_id })?;
    let (revision, laggards) = api.set_secret(request).await?;
    Ok(Json(SecretSetView { revision: revision.0, laggards }))
}

/// Removes a secret that no function uses.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/secrets/{name}",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_secret(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    let name = parse::secret_name(&namespace, &name)?;
    let request = parse::request_id(&query.request_id)?;
    Ok(Json(api.remove_secret(name, request).await?.into()))
}
