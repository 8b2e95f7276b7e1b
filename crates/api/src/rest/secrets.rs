//! Secrets.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};
use onrush_proto::v1;
use onrush_types::Label;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input::{ChangeQuery, PathParams, QueryParams, ReadQuery};
use crate::{
    Api, ApiError, Operation, convert,
    views::{SecretSetView, SecretView},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretDocument {
    value: String,
    #[serde(default)]
    request_id: String,
}

pub(super) async fn list_all(State(api): State<Arc<Api>>, query: QueryParams<ReadQuery>) -> SecretList {
    list_secrets(&api, None, query).await
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    query: QueryParams<ReadQuery>,
) -> SecretList {
    list_secrets(&api, Some(convert::namespace(&namespace)?), query).await
}

type SecretList = Result<Json<Vec<SecretView>>, ApiError>;

async fn list_secrets(api: &Api, namespace: Option<Label>, QueryParams(query): QueryParams<ReadQuery>) -> SecretList {
    let secrets = api.secrets(namespace, query.fresh).await?;
    Ok(Json(secrets.iter().map(|secret| convert::secret_to_wire(secret).into()).collect()))
}

pub(super) async fn set(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Json<SecretSetView>, ApiError> {
    api.allow(Some(&convert::namespace(&namespace)?), Operation::ChangeSecret)?;
    let form = r#"{"value": TEXT}, optionally with "request_id""#;
    let SecretDocument { value, request_id } = api.read_secret_document(request, form).await?;
    let request = convert::secret_request(&v1::SetSecretRequest { namespace, name, value, request_id })?;
    let (revision, laggards) = api.set_secret(request).await?;
    Ok(Json(SecretSetView { revision: revision.0, laggards }))
}

pub(super) async fn remove(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> Result<Json<Value>, ApiError> {
    let name = convert::secret_name(&namespace, &name)?;
    let request = convert::request_id(&query.request_id)?;
    Ok(Json(json!({ "revision": api.remove_secret(name, request).await? })))
}
