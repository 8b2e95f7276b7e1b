//! Calls over REST: the function's reply is returned unchanged, and bodies are streamed both ways.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use axum::{
    body::Body as HttpBody,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body::Body as _;
use http_body_util::{BodyExt as _, Limited};
use onrush_invoke::{
    Body, BodyError, InvokeError,
    headers::{ERROR_ORIGIN, INVOCATION, NODE, append_via},
};
use onrush_types::{Code, FunctionRef, InvocationId};

use super::{
    endpoint::endpoints,
    input::{CallQuery, PathParams, QueryParams},
    openapi::schemas::Errors,
};
use crate::{
    Api, ApiError,
    error::retry_after_seconds,
    operations::{CallOrigin, CallReply, CallRequest},
    parse,
};

endpoints! {
    invoke_function => CallFunction,
}

/// Calls a function, and returns its response.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/functions/{name}/invoke",
    params(CallQuery),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The function's response", body = Value, content_type = "*/*"),
        Errors<400, 404, 413, 429, 500, 502, 503, 504>,
    ),
)]
async fn invoke_function(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<CallQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let qualifier = if query.qualifier.is_empty() { "latest" } else { &query.qualifier };
    let target = FunctionRef {
        function: parse::function_name(&namespace, &name)?,
        qualifier: parse::field("qualifier", qualifier)?,
    };
    let method = if query.method.is_empty() { "POST" } else { &query.method };
    let method = parse::field("method", method)?;
    let mut headers = head.headers;
    // The host of this API, not of the function.
    headers.remove(header::HOST);
    append_via(&mut headers, head.version);
    let call = CallRequest { method, path: query.path, headers, body: request_body(body), event: None };
    Ok(run_call(&api, InvocationId::new(), &target, call).await)
}

/// The body of a request, as the body of a call.
pub fn request_body(body: HttpBody) -> Body {
    let broken = |error: axum::Error| BodyError::new(Code::BadRequest, format!("the body broke off: {error}"));
    Body::stream(body.map_err(broken))
}

/// Runs a call. Returns the function's reply or an error response.
pub async fn run_call(api: &Api, id: InvocationId, target: &FunctionRef, mut call: CallRequest) -> Response {
    // In a private cluster the credentials are for this API, and functions must not see them.
    if api.deps.authority.is_some() {
        call.headers.remove(header::AUTHORIZATION);
    }
    run_call_from(None, api, id, target, call).await
}

/// The same for a client or, with `origin`, for a function. A function may pass the reply on, so it gets no sandbox.
pub(crate) async fn run_call_from(
    origin: Option<CallOrigin>,
    api: &Api,
    id: InvocationId,
    target: &FunctionRef,
    call: CallRequest,
) -> Response {
    let is_for_client = origin.is_none();
    let mut response = match run_bounded(origin, api, id, target, call).await {
        Ok(reply) => reply_response(reply, is_for_client),
        Err(error) => error_response(id, &error),
    };
    if let Ok(value) = id.to_string().parse() {
        response.headers_mut().insert(INVOCATION, value);
    }
    response
}

/// Runs a call with a limited body. The reply needs no limit, because it is streamed.
async fn run_bounded(
    origin: Option<CallOrigin>,
    api: &Api,
    id: InvocationId,
    target: &FunctionRef,
    mut call: CallRequest,
) -> Result<CallReply, InvokeError> {
    let limit = api.config.max_call_body;
    let why = move || format!("the request body is larger than {limit} bytes; send larger ones to the gateway");
    if call.body.size_hint().lower() > limit as u64 {
        return Err(InvokeError::refused(Code::TooLarge, why()));
    }
    let is_too_large = Arc::<AtomicBool>::default();
    let flag = Arc::clone(&is_too_large);
    let body = Limited::new(call.body, limit).map_err(move |error| match error.downcast::<BodyError>() {
        Ok(broken) => *broken,
        Err(_) => {
            flag.store(true, Relaxed);
            BodyError::new(Code::TooLarge, why())
        }
    });
    call.body = Body::stream(body);
    let outcome = api.call(id, target, call, origin).await;
    // The function only saw a broken body, so its reply is replaced by the reason.
    if is_too_large.load(Relaxed) { Err(InvokeError::refused(Code::TooLarge, why())) } else { outcome }
}

fn reply_response(reply: CallReply, is_for_client: bool) -> Response {
    let (mut head, body) = reply.response.into_parts();
    if let Ok(node) = reply.node.parse() {
        head.headers.insert(NODE, node);
    }
    if is_for_client {
        forbid_scripts(&mut head.headers);
    }
    Response::from_parts(head, HttpBody::new(body))
}

/// The response with a body that a client or a function has sent.
pub(super) fn stored_body_response(content_type: Option<&[u8]>, body: Body) -> Response {
    let mut response = Response::new(HttpBody::new(body));
    let content_type = content_type.and_then(|value| HeaderValue::from_bytes(value).ok());
    let content_type = content_type.unwrap_or(HeaderValue::from_static("application/octet-stream"));
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    forbid_scripts(response.headers_mut());
    response
}

/// A browser must not run a page of a function or a store with the origin of this API.
pub(super) fn forbid_scripts(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

fn error_response(id: InvocationId, error: &InvokeError) -> Response {
    let meaning = error.code.properties();
    let status = StatusCode::from_u16(meaning.http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut document = serde_json::json!({
        "code": meaning.name,
        "message": error.message(),
        "invocation": id,
        "origin": error.origin,
    });
    if error.is_outcome_unknown() {
        document["outcome"] = "unknown".into();
    }
    let mut response = (status, axum::Json(document)).into_response();
    response.headers_mut().insert(ERROR_ORIGIN, HeaderValue::from_static(error.origin.name()));
    let wait = error.retry_after.map(retry_after_seconds).or(meaning.retryable.then_some(1));
    if let Some(wait) = wait {
        response.headers_mut().insert(header::RETRY_AFTER, wait.into());
    }
    response
}
