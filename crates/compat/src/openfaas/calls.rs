//! Calls: `/function/NAME[.NAMESPACE]/...` and `/async-function/...`, with the same paths as on the gateway.

use std::sync::Arc;

use axum::{
    body::Body as HttpBody,
    extract::{Request, State},
    response::Response,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, uri::PathAndQuery};
use onrush_api::{
    Api, ApiError,
    frontend::{PathParams, parse_field, request_body, run_call},
    operations::CallRequest,
};
use onrush_async_calls::{CallOptions, accepted_response};
use onrush_invoke::{FunctionPath, headers::append_via};
use onrush_types::{FunctionRef, InvocationId};

use super::OPENFAAS_NAMESPACE;

/// The id of a call, for OpenFaaS's clients and functions. Clients may choose it.
const CALL_ID: HeaderName = HeaderName::from_static("x-call-id");
/// When the call arrived, in nanoseconds since the epoch.
const START_TIME: HeaderName = HeaderName::from_static("x-start-time");

pub(super) async fn call(State(api): State<Arc<Api>>, mut request: Request) -> Result<Response, ApiError> {
    let id = InvocationId::new();
    let tracing = tracing_headers(request.headers(), id, api.now_ms());
    request.headers_mut().extend(tracing.clone());
    let (target, call) = read_request(request)?;
    let mut response = run_call(&api, id, &target, call).await;
    response.headers_mut().extend(tracing);
    Ok(response)
}

/// Accepts a call that runs later: `/async-function/NAME[.NAMESPACE]/...`.
pub(super) async fn start(State(api): State<Arc<Api>>, request: Request) -> Result<Response, ApiError> {
    let options = CallOptions::from_headers(request.headers())?;
    let (target, call) = read_request(request)?;
    let id = api.start_call(InvocationId::new(), target, call, options).await?;
    Ok(accepted_response(id, &format!("/v1/calls/{id}")).map(HttpBody::new))
}

/// Cancels the asynchronous call with this id.
pub(super) async fn cancel(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    api.cancel_call(parse_field("id", &id)?).await?;
    Ok(StatusCode::ACCEPTED)
}

/// The function that a request names, and the call for it.
fn read_request(request: Request) -> Result<(FunctionRef, CallRequest), ApiError> {
    let (mut head, body) = request.into_parts();
    append_via(&mut head.headers, head.version);
    // HTTP/2 requests have no `Host` header.
    if let Some(authority) = head.uri.authority()
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        head.headers.insert(header::HOST, host);
    }
    let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let path = path.strip_prefix("/async-").map_or_else(|| path.to_owned(), |path| format!("/{path}"));
    let path = FunctionPath::parse(&path).ok_or_else(|| ApiError::bad_request("path: missing function name"))?;
    let name = path.reference.replace(&format!(".{OPENFAAS_NAMESPACE}"), "");
    let target = parse_field("function", &name)?;
    let inner = path.inner().map_err(|error| ApiError::bad_request(format!("path: {error}")))?;
    let call = CallRequest {
        method: head.method,
        path: inner.as_str().to_owned(),
        headers: head.headers,
        body: request_body(body),
        event: None,
    };
    Ok((target, call))
}

/// The headers by which OpenFaaS's clients and functions recognize a call.
fn tracing_headers(request: &HeaderMap, id: InvocationId, now_ms: u64) -> HeaderMap {
    let own = request.get(CALL_ID).filter(|id| !id.is_empty()).cloned();
    let mut tracing = HeaderMap::new();
    if let Some(id) = own.or_else(|| HeaderValue::from_str(&id.to_string()).ok()) {
        tracing.insert(CALL_ID, id);
    }
    tracing.insert(START_TIME, HeaderValue::from(now_ms.saturating_mul(1_000_000)));
    tracing
}
