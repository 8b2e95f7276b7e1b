//! Asynchronous calls and dead letters over REST.

use std::{sync::Arc, time::Duration};

use axum::{
    Json,
    body::Body as HttpBody,
    extract::{Request, State},
    response::Response,
};
use http::header;
use onrush_async_calls::{CallOptions, MAX_WAIT, accepted_response, parse_duration};
use onrush_invoke::headers::append_via;
use onrush_proto::v1::DeadLetterFilter;
use onrush_types::{DEFAULT_NAMESPACE, FunctionRef, InvocationId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{
    calls::{forbid_scripts, request_body, stored_body_response},
    endpoint::endpoints,
    input::{PathParams, QueryParams},
    openapi::schemas::Errors,
    output::{AcceptedCall, JsonResult, Paused},
};
use crate::{
    Api, ApiError, Operation, convert,
    operations::CallRequest,
    parse,
    views::{AsyncCallPageView, AsyncCallView, BacklogView, DeadLettersView, HeldWorkView, StoredRequestView},
};

endpoints! {
    start_call => CallFunction,
    list_calls => ListCalls,
    describe_call => AccessCall,
    cancel_call => AccessCall,
    get_result => AccessCall,
    get_request => AccessCall,
    get_request_body => AccessCall,
    list_dead_letters => ListCalls,
    redrive_dead_letters => ChangeQueue,
    purge_dead_letters => ChangeQueue,
    is_queue_paused => ListCalls,
    get_backlog => ListCalls,
    pause_queue => ChangeQueue,
    resume_queue => ChangeQueue,
    count_held => CountHeld,
    release_held => ReleaseHeld,
    get_callback_keys => ReadCallbackKeys,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct StartQuery {
    /// `NAME[.NAMESPACE][@VERSION_OR_ALIAS]`.
    pub(crate) function: String,
    /// The path and query that the function sees. Default: `/`.
    path: String,
    /// The method that the function sees. Default: `POST`.
    method: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ResultQuery {
    /// How long to wait for the call to finish, such as `30s`.
    wait: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ListQuery {
    /// Only this namespace. Default: all that the caller may read.
    namespace: String,
    /// `next` of the previous page.
    after: String,
    /// Maximum entries of the page; 0 for the default.
    limit: usize,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct LetterQuery {
    /// Only this namespace. Default: all that the caller may read.
    namespace: String,
    /// Only dead letters of this function.
    function: String,
    /// Only this call.
    id: String,
    /// Only dead letters with this reason, such as `too_old`.
    reason: String,
    /// `next` of the previous response.
    after: String,
    /// For a redrive: calls that start per second; 0 for no limit.
    rate: u32,
}

impl LetterQuery {
    /// The dead letters, and `after` and `rate`.
    fn into_parts(self) -> (DeadLetterFilter, String, Option<u32>) {
        let Self { namespace, function, id, reason, after, rate } = self;
        (DeadLetterFilter { namespace, function, id, reason }, after, Some(rate).filter(|rate| *rate > 0))
    }
}

/// The keys that sign the callbacks of a namespace.
#[derive(Serialize, ToSchema)]
struct CallbackKeys {
    /// In the format of Standard Webhooks. There are several while the cluster's key is rotated.
    keys: Vec<String>,
}

/// Marks the call of a function that names neither a path nor a method, and has the name of the callee. Scripts pass
/// such calls to their handler `queue`, which clients therefore cannot reach.
const QUEUE: http::HeaderName = http::HeaderName::from_static("x-onrush-queue");

/// The extension of a request that a function has sent.
#[derive(Clone, Copy)]
pub(crate) struct SentByFunction;

/// Accepts a call that runs later, and returns its id.
#[utoipa::path(
    post, path = "/v1/calls",
    params(
        StartQuery,
        ("idempotency-key" = Option<String>, Header, description = "A repeated request returns the first call"),
        ("x-callback-url" = Option<String>, Header, description = "A URL that gets the response"),
        ("x-onrush-delay" = Option<String>, Header, description = "When the call starts, such as 10m"),
        ("x-onrush-order-key" = Option<String>, Header, description = "Calls with the same key run in order"),
        ("x-onrush-key" = Option<String>, Header, description = "Calls with the same key share the limits per key"),
    ),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses((status = 202, body = AcceptedCall), Errors<400, 404, 409, 413, 429, 502, 503>),
)]
pub(crate) async fn start_call(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<StartQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    api.allow_somewhere(Operation::CallFunction)?;
    let (head, body) = request.into_parts();
    let function = FunctionRef::parse_in(&query.function, &parse::namespace(DEFAULT_NAMESPACE)?);
    let function = function.map_err(|error| ApiError::bad_request(format!("function: {error}")))?;
    let options = CallOptions::from_headers(&head.headers)?;
    let method = parse::field("method", if query.method.is_empty() { "POST" } else { &query.method })?;
    let mut reserved = http::HeaderMap::new();
    if head.extensions.get::<SentByFunction>().is_some() && query.path.is_empty() && query.method.is_empty() {
        reserved.extend(http::HeaderValue::from_str(function.function.name.as_str()).ok().map(|name| (QUEUE, name)));
    }

    let mut headers = head.headers;
    // The host of this API, not of the function.
    headers.remove(header::HOST);
    append_via(&mut headers, head.version);
    let call = CallRequest { method, path: query.path, headers, body: request_body(body), event: None };
    let id = api.start_call_with(reserved, InvocationId::new(), function, call, options).await?;
    Ok(accepted_response(id, &format!("/v1/calls/{id}")).map(HttpBody::new))
}

/// Lists the asynchronous calls that wait or run, the oldest first.
#[utoipa::path(
    get, path = "/v1/calls",
    params(ListQuery),
    responses((status = 200, body = AsyncCallPageView), Errors<400, 503>),
)]
async fn list_calls(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<AsyncCallPageView> {
    let namespace = parse::optional_namespace(&query.namespace)?;
    let after = (!query.after.is_empty()).then(|| parse::field("after", &query.after)).transpose()?;
    let page = api.list_calls(namespace.as_ref(), after, query.limit).await?;
    Ok(Json(convert::page_to_wire(&page).into()))
}

/// Returns the state of an asynchronous call.
#[utoipa::path(get, path = "/v1/calls/{id}", responses((status = 200, body = AsyncCallView), Errors<400, 404, 503>))]
pub(crate) async fn describe_call(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> JsonResult<AsyncCallView> {
    let id = parse::call_id(&id)?;
    let call = api.find_call(id, Duration::ZERO).await?;
    Ok(Json(convert::call_to_wire(id, &call).into()))
}

/// Cancels an asynchronous call that waits or runs.
#[utoipa::path(
    delete, path = "/v1/calls/{id}",
    responses((status = 200, body = AsyncCallView), Errors<400, 404, 409, 502, 503>),
)]
async fn cancel_call(State(api): State<Arc<Api>>, PathParams(id): PathParams<String>) -> JsonResult<AsyncCallView> {
    let id = parse::call_id(&id)?;
    let call = api.cancel_call(id).await?;
    Ok(Json(convert::call_to_wire(id, &call).into()))
}

/// Returns the function's response, or 202 while the call waits or runs.
#[utoipa::path(
    get, path = "/v1/calls/{id}/result",
    params(ResultQuery),
    responses(
        (status = 200, description = "The function's response", body = Value, content_type = "*/*"),
        Errors<400, 404, 503>,
    ),
)]
pub(crate) async fn get_result(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<ResultQuery>,
) -> Result<Response, ApiError> {
    let id = parse::call_id(&id)?;
    let invalid = || ApiError::bad_request(format!("wait: expected a duration such as 30s, not {:?}", query.wait));
    let wait = if query.wait.is_empty() { Some(Duration::ZERO) } else { parse_duration(&query.wait) };
    let call = api.find_call(id, wait.ok_or_else(invalid)?.min(MAX_WAIT)).await?;
    let mut response = api.deps.calls.respond(id, &call).await;
    forbid_scripts(response.headers_mut());
    Ok(response.map(HttpBody::new))
}

/// Returns the request of a call that waits or runs, or of a dead letter, with the beginning of its body.
#[utoipa::path(
    get, path = "/v1/calls/{id}/request",
    responses((status = 200, body = StoredRequestView), Errors<400, 404, 503>),
)]
async fn get_request(State(api): State<Arc<Api>>, PathParams(id): PathParams<String>) -> JsonResult<StoredRequestView> {
    let (request, body) = api.describe_call_request(parse::call_id(&id)?).await?;
    Ok(Json(convert::stored_request_to_wire(request, body).into()))
}

/// Returns the whole body of that request.
#[utoipa::path(
    get, path = "/v1/calls/{id}/request/body",
    responses((status = 200, description = "The body", body = Value, content_type = "*/*"), Errors<400, 404, 503>),
)]
async fn get_request_body(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Response, ApiError> {
    let (request, body) = api.find_call_request(parse::call_id(&id)?).await?;
    let content_type = request.headers.iter().find(|(name, _)| name == header::CONTENT_TYPE.as_str());
    Ok(stored_body_response(content_type.map(|(_, value)| &value[..]), body))
}

/// Lists the asynchronous calls that have failed permanently.
#[utoipa::path(
    get, path = "/v1/dead-letters",
    params(LetterQuery),
    responses((status = 200, body = AsyncCallPageView), Errors<400, 503>),
)]
async fn list_dead_letters(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> JsonResult<AsyncCallPageView> {
    let (filter, after, _) = query.into_parts();
    let page = api.dead_letters(&convert::letter_filter(&filter, after)?).await?;
    Ok(Json(convert::page_to_wire(&page).into()))
}

/// Queues dead letters again.
#[utoipa::path(
    post, path = "/v1/dead-letters/redrive",
    params(LetterQuery),
    responses((status = 200, body = DeadLettersView), Errors<400, 404, 409, 502, 503>),
)]
async fn redrive_dead_letters(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> JsonResult<DeadLettersView> {
    let (filter, after, per_second) = query.into_parts();
    let change = api.redrive(convert::letter_filter(&filter, after)?, per_second).await?;
    Ok(Json(change.into()))
}

/// Deletes dead letters.
#[utoipa::path(
    delete, path = "/v1/dead-letters",
    params(LetterQuery),
    responses((status = 200, body = DeadLettersView), Errors<400, 404, 409, 502, 503>),
)]
async fn purge_dead_letters(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> JsonResult<DeadLettersView> {
    let (filter, after, _) = query.into_parts();
    let change = api.purge(convert::letter_filter(&filter, after)?).await?;
    Ok(Json(change.into()))
}

/// Returns whether the function's asynchronous calls are paused.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}/pause",
    responses((status = 200, body = Paused), Errors<400, 404, 503>),
)]
async fn is_queue_paused(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<Paused> {
    let paused = api.are_calls_paused(&parse::function_name(&namespace, &name)?).await?;
    Ok(Json(Paused { paused }))
}

/// Counts the function's asynchronous calls that wait or run, in all and per key.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}/backlog",
    responses((status = 200, body = BacklogView), Errors<400, 404, 503>),
)]
async fn get_backlog(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<BacklogView> {
    let backlog = api.backlog(&parse::function_name(&namespace, &name)?).await?;
    Ok(Json(convert::backlog_to_wire(backlog).into()))
}

/// Stops starting the function's asynchronous calls. They are still accepted.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/functions/{name}/pause",
    responses((status = 200, body = Paused), Errors<400, 404, 409, 502, 503>),
)]
async fn pause_queue(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<Paused> {
    api.set_calls_paused(parse::function_name(&namespace, &name)?, true).await?;
    Ok(Json(Paused { paused: true }))
}

/// Starts the function's asynchronous calls again.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/functions/{name}/pause",
    responses((status = 200, body = Paused), Errors<400, 404, 409, 502, 503>),
)]
async fn resume_queue(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<Paused> {
    api.set_calls_paused(parse::function_name(&namespace, &name)?, false).await?;
    Ok(Json(Paused { paused: false }))
}

/// Counts the calls, runs and triggers that a restored cluster holds.
#[utoipa::path(get, path = "/v1/held", responses((status = 200, body = HeldWorkView), Errors<503>))]
async fn count_held(State(api): State<Arc<Api>>) -> JsonResult<HeldWorkView> {
    Ok(Json(convert::held_work_to_wire(api.count_held().await?).into()))
}

/// Releases the calls, runs and triggers that a restored cluster holds.
#[utoipa::path(post, path = "/v1/held/release", responses((status = 200, body = HeldWorkView), Errors<502, 503>))]
async fn release_held(State(api): State<Arc<Api>>) -> JsonResult<HeldWorkView> {
    Ok(Json(convert::held_work_to_wire(api.release_held().await?).into()))
}

/// Returns the keys with which receivers verify the signatures of callbacks.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/callback-keys",
    responses((status = 200, body = CallbackKeys), Errors<400>),
)]
async fn get_callback_keys(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
) -> JsonResult<CallbackKeys> {
    Ok(Json(CallbackKeys { keys: api.callback_keys(&parse::namespace(&namespace)?)? }))
}

#[cfg(test)]
mod tests;
