//! Parses the fields that requests have as text, in any protocol. Errors name the field.

mod route;

use std::str::FromStr;

use onrush_catalog::AppName;
use onrush_kv::Consistency;
use onrush_types::{
    DEFAULT_NAMESPACE, DatabaseSpec, FunctionName, InvocationId, Label, RequestId, RuntimeKind, RuntimeName,
    SecretName, StoreName, WorkflowName,
};
use uuid::Uuid;

pub(crate) use self::route::{RouteText, route_name, route_spec};
use crate::ApiError;

/// Parses a field; an error contains its name.
pub fn field<T: FromStr>(name: &str, text: &str) -> Result<T, ApiError>
where
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|error| ApiError::bad_request(format!("{name}: {error}")))
}

/// Parses a namespace; an empty one is the default namespace.
pub fn namespace(text: &str) -> Result<Label, ApiError> {
    field("namespace", if text.is_empty() { DEFAULT_NAMESPACE } else { text })
}

/// Parses a function's name.
pub(crate) fn function_name(namespace_text: &str, name: &str) -> Result<FunctionName, ApiError> {
    Ok(FunctionName::new(namespace(namespace_text)?, field("name", name)?))
}

/// Parses a request id, or generates one. Generated ids sort by time: the catalog's map is ordered by id, so new
/// entries change neighbouring parts of it.
pub fn request_id(text: &str) -> Result<RequestId, ApiError> {
    if text.is_empty() { Ok(RequestId(Uuid::now_v7())) } else { field("request_id", text) }
}

/// Parses a runtime's name; an empty one is wasm.
pub(crate) fn runtime(text: &str) -> Result<RuntimeName, ApiError> {
    if text.is_empty() { Ok(RuntimeKind::Wasm.into()) } else { field("runtime", text) }
}

/// Parses the name of a namespace; an empty one stands for all.
pub(crate) fn optional_namespace(text: &str) -> Result<Option<Label>, ApiError> {
    (!text.is_empty()).then(|| namespace(text)).transpose()
}

/// Parses the id of a call.
pub(crate) fn call_id(text: &str) -> Result<InvocationId, ApiError> {
    field("id", text)
}

/// Parses an application's name.
pub(crate) fn app_name(namespace_text: &str, name: &str) -> Result<AppName, ApiError> {
    Ok(AppName { namespace: namespace(namespace_text)?, name: field("name", name)? })
}

pub(crate) fn database_spec(secret: &str, connections: Option<u32>) -> Result<DatabaseSpec, ApiError> {
    // The message does not repeat the value, which may be the URL with its password.
    let secret = secret.parse().map_err(|_| ApiError::bad_request("secret: expected the name of a secret"))?;
    Ok(DatabaseSpec { secret, connections: connections.unwrap_or(DatabaseSpec::DEFAULT_CONNECTIONS) })
}

/// Parses the name of a secret.
pub(crate) fn secret_name(namespace_text: &str, name: &str) -> Result<SecretName, ApiError> {
    Ok(SecretName::new(namespace(namespace_text)?, field("name", name)?))
}

/// Parses the name of a store.
pub(crate) fn store_name(namespace_text: &str, store: &str) -> Result<StoreName, ApiError> {
    Ok(StoreName::new(namespace(namespace_text)?, field("store", store)?))
}

/// Parses the name of a consistency; an empty one is the default.
pub(crate) fn consistency(text: &str) -> Result<Consistency, ApiError> {
    if text.is_empty() {
        return Ok(Consistency::default());
    }
    let unknown = || ApiError::bad_request(format!("consistency: must be \"fresh\" or \"local\", not {text:?}"));
    Consistency::from_name(text).ok_or_else(unknown)
}

/// Parses a workflow's name.
pub(crate) fn workflow_name(namespace_text: &str, name: &str) -> Result<WorkflowName, ApiError> {
    Ok(WorkflowName::new(namespace(namespace_text)?, field("name", name)?))
}
