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
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    calls::{forbid_scripts, request_body},
    input::{PathParams, QueryParams},
};
use crate::{
    Api, ApiError, Operation, convert,
    operations::CallRequest,
    views::{AsyncCallPageView, AsyncCallView, BacklogView, DeadLettersView, HeldWorkView},
};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct StartQuery {
    function: String,
    path: String,
    method: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ResultQuery {
    wait: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ListQuery {
    namespace: String,
    after: String,
    limit: usize,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct LetterQuery {
    namespace: String,
    function: String,
    id: String,
    reason: String,
    after: String,
    /// How many calls begin per second; 0 = all at once.
    rate: u32,
}

impl LetterQuery {
    /// The dead letters, and `after` and `rate`.
    fn into_parts(self) -> (DeadLetterFilter, String, Option<u32>) {
        let Self { namespace, function, id, reason, after, rate } = self;
        (DeadLetterFilter { namespace, function, id, reason }, after, Some(rate).filter(|rate| *rate > 0))
    }
}

pub(super) async fn start(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<StartQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    api.allow_somewhere(Operation::CallFunction)?;
    let (head, body) = request.into_parts();
    let function = FunctionRef::parse_in(&query.function, &convert::namespace(DEFAULT_NAMESPACE)?);
    let function = function.map_err(|error| ApiError::bad_request(format!("function: {error}")))?;
    let options = CallOptions::from_headers(&head.headers)?;
    let method = convert::field("method", if query.method.is_empty() { "POST" } else { &query.method })?;
    let mut headers = head.headers;
    // The host of this API, not of the function.
    headers.remove(header::HOST);
    append_via(&mut headers, head.version);
    let call = CallRequest { method, path: query.path, headers, body: request_body(body), event: None };
    let id = api.start_call(InvocationId::new(), function, call, options).await?;
    Ok(accepted_response(id, &format!("/v1/calls/{id}")).map(HttpBody::new))
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> Result<Json<AsyncCallPageView>, ApiError> {
    let namespace = convert::optional_namespace(&query.namespace)?;
    let after = (!query.after.is_empty()).then(|| convert::field("after", &query.after)).transpose()?;
    let page = api.list_calls(namespace.as_ref(), after, query.limit).await?;
    Ok(Json(convert::page_to_wire(&page).into()))
}

pub(super) async fn describe(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Json<AsyncCallView>, ApiError> {
    let id = convert::call_id(&id)?;
    let call = api.find_call(id, Duration::ZERO).await?;
    Ok(Json(convert::call_to_wire(id, &call).into()))
}

pub(super) async fn cancel(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Json<AsyncCallView>, ApiError> {
    let id = convert::call_id(&id)?;
    let call = api.cancel_call(id).await?;
    Ok(Json(convert::call_to_wire(id, &call).into()))
}

/// The function's reply, if the call has ended with one; see `CallQueue::respond`.
pub(super) async fn result(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<ResultQuery>,
) -> Result<Response, ApiError> {
    let id = convert::call_id(&id)?;
    let invalid = || ApiError::bad_request(format!("wait: expected a duration such as 30s, not {:?}", query.wait));
    let wait = if query.wait.is_empty() { Some(Duration::ZERO) } else { parse_duration(&query.wait) };
    let call = api.find_call(id, wait.ok_or_else(invalid)?.min(MAX_WAIT)).await?;
    let mut response = api.parts.calls.respond(id, &call).await;
    forbid_scripts(response.headers_mut());
    Ok(response.map(HttpBody::new))
}

pub(super) async fn dead_letters(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> Result<Json<AsyncCallPageView>, ApiError> {
    let (filter, after, _) = query.into_parts();
    let page = api.dead_letters(&convert::letter_filter(&filter)?, &after).await?;
    Ok(Json(convert::page_to_wire(&page).into()))
}

pub(super) async fn redrive(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> Result<Json<DeadLettersView>, ApiError> {
    let (filter, _, per_second) = query.into_parts();
    let change = api.redrive(convert::letter_filter(&filter)?, per_second).await?;
    Ok(Json(convert::letter_change_to_wire(change).into()))
}

pub(super) async fn purge(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LetterQuery>,
) -> Result<Json<DeadLettersView>, ApiError> {
    let change = api.purge(convert::letter_filter(&query.into_parts().0)?).await?;
    Ok(Json(convert::letter_change_to_wire(change).into()))
}

pub(super) async fn is_paused(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<Json<Value>, ApiError> {
    let paused = api.are_calls_paused(&convert::function_name(&namespace, &name)?).await?;
    Ok(Json(json!({ "paused": paused })))
}

pub(super) async fn backlog(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<Json<BacklogView>, ApiError> {
    let backlog = api.backlog(&convert::function_name(&namespace, &name)?).await?;
    Ok(Json(convert::backlog_to_wire(backlog).into()))
}

pub(super) async fn pause(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<Json<Value>, ApiError> {
    api.set_calls_paused(convert::function_name(&namespace, &name)?, true).await?;
    Ok(Json(json!({ "paused": true })))
}

pub(super) async fn resume(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<Json<Value>, ApiError> {
    api.set_calls_paused(convert::function_name(&namespace, &name)?, false).await?;
    Ok(Json(json!({ "paused": false })))
}

pub(super) async fn held(State(api): State<Arc<Api>>) -> Result<Json<HeldWorkView>, ApiError> {
    Ok(Json(convert::held_work_to_wire(api.count_held().await?).into()))
}

pub(super) async fn release(State(api): State<Arc<Api>>) -> Result<Json<HeldWorkView>, ApiError> {
    Ok(Json(convert::held_work_to_wire(api.release_held().await?).into()))
}

pub(super) async fn callback_keys(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
) -> Result<Json<Value>, ApiError> {
    Ok(Json(json!({ "keys": api.callback_keys(&convert::namespace(&namespace)?)? })))
}

#[cfg(test)]
mod tests;
