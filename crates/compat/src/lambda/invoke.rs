//! Invocations: a JSON event in, the function's reply out, whole or as an event stream. Events of the type `Event` are
//! asynchronous calls.
//!
//! SDKs retry after a status of 500 and above. If the function may have run, the response is therefore 200 with a
//! function error, as AWS reports them; all other errors mean that nothing ran.

use std::{sync::Arc, time::Duration};

use axum::{body::Body as HttpBody, response::Response};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt as _;
use onrush_api::{Api, Operation, operations::CallRequest};
use onrush_async_calls::{
    CallOptions,
    event_config::{convert_qualifier, event_policy},
};
use onrush_invoke::{
    Body, EVENT_FAILED, EVENT_OUTCOME, EventCall, InvokeError, Reached,
    headers::depth::{DEPTH, check_depth, header_depth, requested_depth},
};
use onrush_lambda::{ErrorKind, LambdaError, LambdaOperation, invoke_complete, payload_chunk};
use onrush_types::{AsyncPolicy, Code, FunctionRef, Origin};
use serde::de::IgnoredAny;
use serde_json::json;

use super::{
    LambdaResult,
    configuration::{LATEST, lambda_name},
    log_tail::LogTail,
    reply::{no_content, to_lambda_error},
    request::{LambdaRequest, default_namespace},
};

const INVOCATION_TYPE: &str = "x-amz-invocation-type";
const CLIENT_CONTEXT: &str = "x-amz-client-context";
const EXECUTED_VERSION: HeaderName = HeaderName::from_static("x-amz-executed-version");
const FUNCTION_ERROR: HeaderName = HeaderName::from_static("x-amz-function-error");
const LOG_RESULT: HeaderName = HeaderName::from_static("x-amz-log-result");
const UNHANDLED: &str = "Unhandled";
const EVENT_STREAM: &str = "application/vnd.amazon.eventstream";

/// Parameters of calls that a function would depend on, but that Onrush does not support.
const UNSUPPORTED: [(&str, &str); 2] = [
    (
        "x-amz-tenant-id",
        "TenantId: instances are shared by all callers of a function. Deploy a function for each tenant",
    ),
    ("x-amz-durable-execution-name", "DurableExecutionName: calls are not durable. Remove the parameter"),
];

/// How much larger than a request a reply may be, as in AWS.
const REPLY_OVERHEAD: usize = 100;

/// Maximum length of a client context in base64.
const MAX_CONTEXT_BYTES: usize = 3_583;

/// Maximum size of an event that is invoked asynchronously, as in AWS.
const MAX_EVENT_BYTES: usize = 1 << 20;

/// What a client wants to learn of its call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InvocationType {
    /// The reply.
    RequestResponse,
    /// Whether the call is permitted.
    DryRun,
    /// That the call was accepted.
    Event,
}

impl InvocationType {
    fn of(request: &LambdaRequest) -> Result<Self, LambdaError> {
        match (request.path.operation, request.header(INVOCATION_TYPE)) {
            (LambdaOperation::InvokeAsync, _) | (_, Some("Event")) => Ok(Self::Event),
            (_, None | Some("RequestResponse")) => Ok(Self::RequestResponse),
            (_, Some("DryRun")) => Ok(Self::DryRun),
            (_, Some(other)) => {
                let rule = "Member must satisfy enum value set: [Event, RequestResponse, DryRun]";
                Err(LambdaError::constraint_violation(other, "invocationType", rule))
            }
        }
    }
}

/// The result of a call.
struct CallOutcome {
    /// The function reports an error, which is in the body.
    has_failed: bool,
    body: Body,
}

pub(super) async fn invoke(api: &Arc<Api>, request: LambdaRequest) -> LambdaResult {
    let kind = InvocationType::of(&request)?;
    let named = request.function_name()?;
    let namespace = default_namespace()?;
    api.allow(Some(&namespace), Operation::CallFunction).map_err(to_lambda_error)?;
    let function = request.callable_function(api, &named).await?;
    let arn = request.region.arn(&lambda_name(&function), named.qualifier.as_deref());
    let missing = || LambdaError::function_not_found(&arn);
    let qualifier = convert_qualifier(&function, named.qualifier.as_deref()).ok_or_else(missing)?;
    if function.reachable(&qualifier).is_empty() {
        return Err(missing());
    }
    let call = event_call(&request, &arn)?;
    let is_newest = function.follows_newest(&qualifier);
    let target = FunctionRef { function: function.name.clone(), qualifier };
    match kind {
        InvocationType::RequestResponse => {}
        InvocationType::DryRun => return no_content(),
        InvocationType::Event => {
            let policy = event_policy(&function, named.qualifier.as_deref());
            return accept_event(api, &request, target, call, policy).await;
        }
    }
    let resolved = api.resolve(&target).map_err(|error| error_before_execution(&error))?;
    let version = &resolved.version;
    let release = if is_newest { None } else { function.release_of(version.number) };
    let executed = release.map_or_else(|| LATEST.to_owned(), |release| release.to_string());
    let wants_log = request.header("x-amz-log-type") == Some("Tail");
    if wants_log {
        api.allow(Some(&namespace), Operation::ReadLogs).map_err(to_lambda_error)?;
    }
    let tail = wants_log.then(|| LogTail::start(api, request.id, version, &executed));
    let outcome = match api.run(request.id, &resolved, call).await {
        Ok(reply) => reply_outcome(reply.response).await,
        Err(error) => error_outcome(&request, &error, version.spec.limits.timeout)?,
    };
    let mut response = match request.path.operation {
        LambdaOperation::InvokeWithResponseStream => event_stream(outcome, tail),
        _ => whole_response(outcome, tail, api.config().max_call_body + REPLY_OVERHEAD).await,
    };
    if let Ok(executed) = HeaderValue::from_str(&executed) {
        response.headers_mut().insert(EXECUTED_VERSION, executed);
    }
    Ok(response)
}

/// Accepts an event that is passed to the function later, with retries. The response is empty.
async fn accept_event(
    api: &Arc<Api>,
    request: &LambdaRequest,
    function: FunctionRef,
    call: CallRequest,
    policy: AsyncPolicy,
) -> LambdaResult {
    let bytes = request.body.len();
    if bytes > MAX_EVENT_BYTES {
        let why =
            format!("{bytes} byte payload is too large for the Event invocation type (limit {MAX_EVENT_BYTES} bytes)");
        return Err(LambdaError::new(ErrorKind::RequestTooLarge, why));
    }
    let options = CallOptions { policy, depth: header_depth(&call.headers), ..CallOptions::default() };
    api.start_call(request.id, function, call, options).await.map_err(to_lambda_error)?;
    let mut response = Response::new(HttpBody::empty());
    *response.status_mut() = StatusCode::ACCEPTED;
    Ok(response)
}

/// The call for the runtime: an event, or for HTTP functions a POST request with the event as its body.
fn event_call(request: &LambdaRequest, arn: &str) -> Result<CallRequest, LambdaError> {
    if let Some((_, why)) = UNSUPPORTED.iter().find(|(header, _)| request.headers.contains_key(*header)) {
        return Err(LambdaError::invalid_parameter(*why));
    }
    if !request.body.is_empty()
        && let Err(error) = serde_json::from_slice::<IgnoredAny>(&request.body)
    {
        let why = format!("Could not parse request body into json: Could not parse payload into json: {error}");
        return Err(LambdaError::new(ErrorKind::InvalidRequestContent, why));
    }
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(context) = request.headers.get(CLIENT_CONTEXT) {
        let decoded = STANDARD.decode(context.as_bytes()).ok();
        let is_document = decoded.is_some_and(|text| serde_json::from_slice::<IgnoredAny>(&text).is_ok());
        if !is_document || context.len() > MAX_CONTEXT_BYTES {
            let why = format!("Client context must be a JSON document in base64 of at most {MAX_CONTEXT_BYTES} bytes.");
            return Err(LambdaError::new(ErrorKind::InvalidRequestContent, why));
        }
        headers.insert(CLIENT_CONTEXT, context.clone());
    }
    for name in ["x-amzn-trace-id", "traceparent"] {
        if let Some(value) = request.headers.get(name) {
            headers.insert(name, value.clone());
        }
    }
    if let Some(depth) = requested_depth(&request.headers).map_err(|error| LambdaError::invalid_parameter(error.why))? {
        check_depth(depth).map_err(|error| LambdaError::new(ErrorKind::RecursiveInvocation, error.why))?;
        headers.insert(DEPTH, depth.into());
    }
    let event = Some(Box::new(EventCall { arn: arn.to_owned() }));
    Ok(CallRequest {
        method: Method::POST,
        path: "/".to_owned(),
        headers,
        body: Body::whole(request.body.clone()),
        event,
    })
}

/// The outcome of a call with a reply, from a runtime with event support or from an HTTP function.
async fn reply_outcome(response: http::Response<Body>) -> CallOutcome {
    /// Maximum size of an HTTP error page in the error message.
    const MAX_PAGE_BYTES: usize = 64 << 10;
    let (head, body) = response.into_parts();
    if let Some(outcome) = head.headers.get(EVENT_OUTCOME) {
        return CallOutcome { has_failed: *outcome == EVENT_FAILED, body };
    }
    if !(head.status.is_client_error() || head.status.is_server_error()) {
        return CallOutcome { has_failed: false, body };
    }
    let text = body.collect(MAX_PAGE_BYTES).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let message = if text.is_empty() { head.status.to_string() } else { text.into_owned() };
    function_error(&format!("Http.{}", head.status.as_u16()), &message)
}

fn function_error(kind: &str, message: &str) -> CallOutcome {
    let body = json!({ "errorType": kind, "errorMessage": message }).to_string();
    CallOutcome { has_failed: true, body: Body::whole(body) }
}

/// The outcome of a call without a reply. An error only if nothing ran.
fn error_outcome(request: &LambdaRequest, error: &InvokeError, timeout: Duration) -> Result<CallOutcome, LambdaError> {
    let id = request.id;
    let report = |kind: &str, why: String| Ok(function_error(kind, &format!("RequestId: {id} Error: {why}")));
    match (error.code, error.origin, error.reached) {
        (Code::DeadlineExceeded, _, Reached::MaybeRan) => {
            report("Sandbox.Timedout", format!("Task timed out after {:.2} seconds", timeout.as_secs_f64()))
        }
        (_, Origin::Function, _) => report("Runtime.ExitError", error.message().to_owned()),
        (_, Origin::Platform, Reached::MaybeRan) => {
            let why = format!("{}. It is unknown whether the function ran; check before you retry", error.message());
            report("Onrush.OutcomeUnknown", why)
        }
        (_, Origin::Platform, Reached::NotSent) => Err(error_before_execution(error)),
    }
}

/// The response to a call of which nothing ran.
fn error_before_execution(error: &InvokeError) -> LambdaError {
    let throttled = |reason| LambdaError {
        reason: Some(reason),
        retry_after: Some(error.retry_after.unwrap_or(Duration::from_secs(1))),
        ..LambdaError::new(ErrorKind::TooManyRequests, "Rate Exceeded.")
    };
    match error.code {
        Code::RateLimited => throttled("ReservedFunctionConcurrentInvocationLimitExceeded"),
        Code::Overloaded | Code::DeadlineExceeded => throttled("ConcurrentInvocationLimitExceeded"),
        Code::NotFound => LambdaError::new(ErrorKind::ResourceNotFound, error.message()),
        Code::TooLarge => LambdaError::new(ErrorKind::RequestTooLarge, error.message()),
        Code::BadRequest | Code::Unauthenticated | Code::Forbidden | Code::Conflict => {
            LambdaError::invalid_parameter(error.message())
        }
        Code::Unavailable | Code::OutcomeUnknown | Code::Behind | Code::FunctionFailed | Code::Internal => {
            LambdaError::new(ErrorKind::Service, error.message())
        }
    }
}

async fn whole_response(outcome: CallOutcome, tail: Option<LogTail>, most: usize) -> Response {
    let (has_failed, payload) = match outcome.body.collect(most).await {
        Ok(bytes) => (outcome.has_failed, bytes),
        Err(error) => {
            let (kind, why) = match error.code {
                Code::TooLarge => (
                    "Function.ResponseSizeTooLarge",
                    format!("Response payload size exceeded maximum allowed payload size ({most} bytes)."),
                ),
                _ => ("Runtime.TruncatedResponse", error.message),
            };
            (true, Bytes::from(json!({ "errorType": kind, "errorMessage": why }).to_string()))
        }
    };
    let mut response = Response::new(HttpBody::from(payload));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if has_failed {
        headers.insert(FUNCTION_ERROR, HeaderValue::from_static(UNHANDLED));
    }
    if let Some(tail) = tail
        && let Ok(log) = HeaderValue::from_str(&tail.finish().await)
    {
        headers.insert(LOG_RESULT, log);
    }
    response
}

/// The reply as an event stream.
fn event_stream(outcome: CallOutcome, tail: Option<LogTail>) -> Response {
    let mut response = Response::new(HttpBody::from_stream(stream_events(outcome, tail)));
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM));
    response
}

fn stream_events(outcome: CallOutcome, tail: Option<LogTail>) -> BoxStream<'static, Result<Bytes, std::io::Error>> {
    /// Maximum size of an error in the last event.
    const MAX_ERROR_BYTES: usize = 1 << 20;
    let last_event = |error: Option<String>, tail: Option<LogTail>| async move {
        let log = match tail {
            Some(tail) => Some(tail.finish().await),
            None => None,
        };
        invoke_complete(error.as_deref().map(|details| (UNHANDLED, details)), log.as_deref())
    };
    if outcome.has_failed {
        let event = async move {
            let details = outcome.body.collect(MAX_ERROR_BYTES).await.unwrap_or_default();
            Ok(last_event(Some(String::from_utf8_lossy(&details).into_owned()), tail).await)
        };
        return stream::once(event).boxed();
    }
    stream::unfold(Some((outcome.body, tail)), move |state| async move {
        let (mut body, tail) = state?;
        loop {
            match body.frame().await {
                Some(Ok(frame)) => {
                    // Trailers are not part of a Lambda reply.
                    if let Ok(data) = frame.into_data() {
                        return Some((Ok(payload_chunk(&data)), Some((body, tail))));
                    }
                }
                Some(Err(error)) => return Some((Ok(last_event(Some(error.message), tail).await), None)),
                None => return Some((Ok(last_event(None, tail).await), None)),
            }
        }
    })
    .boxed()
}
