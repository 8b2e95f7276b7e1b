//! Secrets. In Onrush functions see them as environment variables, not as files.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Json,
    extract::{Request, State},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::StatusCode;
use onrush_api::{
    Api, ApiError, Operation,
    frontend::{QueryParams, parse_request_id},
    operations::SecretRequest,
};
use onrush_types::{Code, SecretName, SecretValue};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    parse_namespace,
    secret_name::{parse_secret_name, shown_secret_name},
    shown_namespace,
};

#[derive(Deserialize)]
struct SecretDocument {
    name: String,
    namespace: Option<String>,
    value: Option<String>,
    /// Bytes in base64. Clients send them beside the value, or instead of it.
    #[serde(rename = "rawValue")]
    raw_value: Option<String>,
}

impl SecretDocument {
    /// The value, which may be missing.
    fn text(self) -> Result<String, ApiError> {
        if let Some(value) = self.value.filter(|value| !value.is_empty()) {
            return Ok(value);
        }
        let bytes = STANDARD.decode(self.raw_value.unwrap_or_default());
        let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| {
            ApiError::bad_request("rawValue: expected text in base64, because functions see secrets as variables")
        })
    }
}

/// The name of the secret in a document, and its value, which may be missing.
async fn read_document(api: &Api, request: Request) -> Result<(SecretName, String), ApiError> {
    let form = r#"{"name": NAME, "namespace": NAMESPACE, "value": TEXT}"#;
    let document: SecretDocument = api.read_secret_document(request, form).await?;
    let namespace = parse_namespace(document.namespace.as_deref().unwrap_or_default())?;
    let name = parse_secret_name("name", &namespace, &document.name)?;
    Ok((name, document.text()?))
}

/// Reads a document as a request to set a secret.
async fn read_secret(api: &Api, request: Request) -> Result<SecretRequest, ApiError> {
    let (name, value) = read_document(api, request).await?;
    let value = SecretValue::new(&value).map_err(ApiError::bad_request)?;
    Ok(SecretRequest { name, value, request: parse_request_id("")? })
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<BTreeMap<String, String>>,
) -> Result<Json<Vec<Value>>, ApiError> {
    let asked = query.get("namespace").map_or("", String::as_str);
    let secrets = api.secrets(Some(parse_namespace(asked)?), false).await?;
    let shown = secrets.iter().map(|secret| {
        let name = &secret.record.name;
        json!({ "name": shown_secret_name(name), "namespace": shown_namespace(asked, &name.namespace) })
    });
    Ok(Json(shown.collect()))
}

/// Whether a secret exists, for callers that may set it.
async fn exists(api: &Api, name: &SecretName) -> Result<bool, ApiError> {
    api.allow(Some(&name.namespace), Operation::ChangeSecret)?;
    Ok(api.catalog(true).await?.secrets.contains_key(name))
}

pub(super) async fn create(State(api): State<Arc<Api>>, request: Request) -> Result<StatusCode, ApiError> {
    let request = read_secret(&api, request).await?;
    if exists(&api, &request.name).await? {
        let why = format!("there is a secret {} already; update it", shown_secret_name(&request.name));
        return Err(ApiError::new(Code::Conflict, why));
    }
    api.set_secret(request).await.map(|_| StatusCode::ACCEPTED)
}

pub(super) async fn update(State(api): State<Arc<Api>>, request: Request) -> Result<StatusCode, ApiError> {
    let request = read_secret(&api, request).await?;
    if !exists(&api, &request.name).await? {
        let why = format!("there is no secret {}; create it", shown_secret_name(&request.name));
        return Err(ApiError::new(Code::NotFound, why));
    }
    api.set_secret(request).await.map(|_| StatusCode::ACCEPTED)
}

pub(super) async fn remove(State(api): State<Arc<Api>>, request: Request) -> Result<StatusCode, ApiError> {
    let (name, _) = read_document(&api, request).await?;
    // OpenFaaS's specification has 204 here, which its own clients take for an error.
    api.remove_secret(name, parse_request_id("")?).await.map(|_| StatusCode::ACCEPTED)
}
