//! Workflows and their runs over REST.

use std::sync::Arc;

use axum::{
    Json,
    body::Body as HttpBody,
    extract::{Request, State},
    response::Response,
};
use http::{HeaderMap, StatusCode, header::CONTENT_TYPE};
use onrush_async_calls::{CallOptions, accepted_response};
use onrush_store_api::verify_body;
use onrush_types::WorkflowSpec;
use onrush_workflows::{NewRun, NewSignal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    calls::request_body,
    input::{PathParams, QueryParams},
};
use crate::{
    Api, ApiError, convert,
    views::{WorkflowRunPageView, WorkflowRunView, WorkflowView},
};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ListQuery {
    namespace: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RunsQuery {
    after: String,
    limit: usize,
}

fn content_type(headers: &HeaderMap) -> Option<String> {
    headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> Result<Json<Vec<WorkflowView>>, ApiError> {
    let namespace = convert::optional_namespace(&query.namespace)?;
    let workflows = api.list_workflows(namespace.as_ref()).await?;
    Ok(Json(workflows.iter().map(|(name, spec)| convert::workflow_to_wire(name, spec).into()).collect()))
}

pub(super) async fn set(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Json<Value>, ApiError> {
    let name = convert::workflow_name(&namespace, &name)?;
    let spec: WorkflowSpec = api.read_document(request).await?;
    Ok(Json(json!({ "changed": api.set_workflow(name, spec).await? })))
}

pub(super) async fn remove(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    api.remove_workflow(convert::workflow_name(&namespace, &name)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn start(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let CallOptions { idempotency_key, depth, .. } = CallOptions::from_headers(&head.headers)?;
    let new = NewRun {
        workflow: convert::workflow_name(&namespace, &name)?,
        content_type: content_type(&head.headers),
        body: verify_body(&head.headers, request_body(body))?,
        idempotency_key,
        depth,
    };
    let id = api.start_run(new).await?;
    Ok(accepted_response(id, &format!("/v1/runs/{id}")).map(HttpBody::new))
}

pub(super) async fn runs(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RunsQuery>,
) -> Result<Json<WorkflowRunPageView>, ApiError> {
    let page = api.list_runs(&convert::workflow_name(&namespace, &name)?, &query.after, query.limit).await?;
    Ok(Json(convert::run_page_to_wire(&page).into()))
}

pub(super) async fn describe(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Json<WorkflowRunView>, ApiError> {
    let id = convert::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.find_run(id).await?).into()))
}

pub(super) async fn cancel(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Json<WorkflowRunView>, ApiError> {
    let id = convert::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.cancel_run(id).await?).into()))
}

pub(super) async fn resume(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> Result<Json<WorkflowRunView>, ApiError> {
    let id = convert::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.resume_run(id).await?).into()))
}

pub(super) async fn signal(
    State(api): State<Arc<Api>>,
    PathParams((id, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let id = convert::call_id(&id)?;
    let (head, body) = request.into_parts();
    let name = convert::field("name", &name)?;
    let body = verify_body(&head.headers, request_body(body))?;
    let signal = NewSignal { name, content_type: content_type(&head.headers), body };
    api.signal_run(id, signal).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests;
