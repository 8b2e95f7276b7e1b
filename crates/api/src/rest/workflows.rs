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
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{
    calls::{request_body, stored_body_response},
    endpoint::endpoints,
    input::{PathParams, QueryParams},
    openapi::schemas::Errors,
    output::{AcceptedCall, JsonResult},
};
use crate::{
    Api, ApiError, convert, parse,
    views::{WorkflowRunPageView, WorkflowRunView, WorkflowView},
};

endpoints! {
    list_workflows => ListWorkflows,
    set_workflow => ChangeWorkflow,
    remove_workflow => ChangeWorkflow,
    start_run => AccessRun,
    list_runs => ListWorkflows,
    describe_run => AccessRun,
    cancel_run => AccessRun,
    resume_run => AccessRun,
    signal_run => AccessRun,
    get_step_input => AccessRun,
    get_step_output => AccessRun,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ListQuery {
    /// Only this namespace. Default: all that the caller may read.
    pub(super) namespace: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RunsQuery {
    /// `next` of the previous page.
    after: String,
    /// Maximum entries of the page; 0 for the default.
    limit: usize,
}

/// The result of setting a workflow.
#[derive(Serialize, ToSchema)]
struct WorkflowSet {
    /// False if the workflow had these steps already.
    changed: bool,
}

fn content_type(headers: &HeaderMap) -> Option<String> {
    headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

/// Lists workflows by name.
#[utoipa::path(
    get, path = "/v1/workflows",
    params(ListQuery),
    responses((status = 200, body = Vec<WorkflowView>), Errors<400, 503>),
)]
async fn list_workflows(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<WorkflowView>> {
    let namespace = parse::optional_namespace(&query.namespace)?;
    let workflows = api.list_workflows(namespace.as_ref()).await?;
    Ok(Json(workflows.iter().map(|(name, spec)| convert::workflow_to_wire(name, spec).into()).collect()))
}

/// Creates or replaces a workflow. Runs that have started keep their steps.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/workflows/{name}",
    request_body = WorkflowSpec,
    responses((status = 200, body = WorkflowSet), Errors<400, 404, 413, 502, 503>),
)]
async fn set_workflow(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<WorkflowSet> {
    let name = parse::workflow_name(&namespace, &name)?;
    let spec: WorkflowSpec = api.read_document(request).await?;
    Ok(Json(WorkflowSet { changed: api.set_workflow(name, spec).await? }))
}

/// Removes a workflow. Runs that have started continue.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/workflows/{name}",
    responses((status = 204), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_workflow(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    api.remove_workflow(parse::workflow_name(&namespace, &name)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Starts a run whose first step gets the body, and returns its id.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/workflows/{name}/runs",
    params(("idempotency-key" = Option<String>, Header, description = "A repeated request returns the first run")),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses((status = 202, body = AcceptedCall), Errors<400, 404, 409, 413, 429, 502, 503>),
)]
pub(crate) async fn start_run(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let CallOptions { idempotency_key, depth, .. } = CallOptions::from_headers(&head.headers)?;
    let new = NewRun {
        workflow: parse::workflow_name(&namespace, &name)?,
        content_type: content_type(&head.headers),
        body: verify_body(&head.headers, request_body(body))?,
        idempotency_key,
        depth,
    };
    let id = api.start_run(new).await?;
    Ok(accepted_response(id, &format!("/v1/runs/{id}")).map(HttpBody::new))
}

/// Lists the runs of a workflow, the newest first.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/workflows/{name}/runs",
    params(RunsQuery),
    responses((status = 200, body = WorkflowRunPageView), Errors<400, 503>),
)]
async fn list_runs(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RunsQuery>,
) -> JsonResult<WorkflowRunPageView> {
    let page = api.list_runs(&parse::workflow_name(&namespace, &name)?, &query.after, query.limit).await?;
    Ok(Json(convert::run_page_to_wire(&page).into()))
}

/// Returns the state of a run and its steps. Its result is at `/v1/calls/{id}/result`.
#[utoipa::path(get, path = "/v1/runs/{id}", responses((status = 200, body = WorkflowRunView), Errors<400, 404, 503>))]
pub(crate) async fn describe_run(
    State(api): State<Arc<Api>>,
    PathParams(id): PathParams<String>,
) -> JsonResult<WorkflowRunView> {
    let id = parse::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.find_run(id).await?).into()))
}

/// Cancels a run, and its calls soon after.
#[utoipa::path(
    delete, path = "/v1/runs/{id}",
    responses((status = 200, body = WorkflowRunView), Errors<400, 404, 409, 502, 503>),
)]
async fn cancel_run(State(api): State<Arc<Api>>, PathParams(id): PathParams<String>) -> JsonResult<WorkflowRunView> {
    let id = parse::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.cancel_run(id).await?).into()))
}

/// Starts the failed step of a run again.
#[utoipa::path(
    post, path = "/v1/runs/{id}/resume",
    responses((status = 200, body = WorkflowRunView), Errors<400, 404, 409, 502, 503>),
)]
async fn resume_run(State(api): State<Arc<Api>>, PathParams(id): PathParams<String>) -> JsonResult<WorkflowRunView> {
    let id = parse::call_id(&id)?;
    Ok(Json(convert::run_to_wire(id, &api.resume_run(id).await?).into()))
}

/// Sends a signal to a run.
#[utoipa::path(
    post, path = "/v1/runs/{id}/signals/{name}",
    request_body(content = Value, content_type = "application/octet-stream"),
    responses((status = 204), Errors<400, 404, 409, 413, 502, 503>),
)]
async fn signal_run(
    State(api): State<Arc<Api>>,
    PathParams((id, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    api.signal_run(parse::call_id(&id)?, read_signal(&name, request)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn read_signal(name: &str, request: Request) -> Result<NewSignal, ApiError> {
    let (head, body) = request.into_parts();
    let name = parse::field("name", name)?;
    let body = verify_body(&head.headers, request_body(body))?;
    Ok(NewSignal { name, content_type: content_type(&head.headers), body })
}

/// Returns the body that a step got. The first step has the number 1.
#[utoipa::path(
    get, path = "/v1/runs/{id}/steps/{number}/input",
    responses((status = 200, description = "The body", body = Value, content_type = "*/*"), Errors<400, 404, 503>),
)]
async fn get_step_input(
    State(api): State<Arc<Api>>,
    PathParams((id, number)): PathParams<(String, String)>,
) -> Result<Response, ApiError> {
    read_step(&api, &id, &number, false).await
}

/// Returns the body that a step has passed on.
#[utoipa::path(
    get, path = "/v1/runs/{id}/steps/{number}/output",
    responses((status = 200, description = "The body", body = Value, content_type = "*/*"), Errors<400, 404, 503>),
)]
async fn get_step_output(
    State(api): State<Arc<Api>>,
    PathParams((id, number)): PathParams<(String, String)>,
) -> Result<Response, ApiError> {
    read_step(&api, &id, &number, true).await
}

async fn read_step(api: &Api, id: &str, number: &str, is_output: bool) -> Result<Response, ApiError> {
    api.allow_somewhere(crate::Operation::AccessRun)?;
    let step = api.read_step(parse::call_id(id)?, parse::field("number", number)?, is_output).await?;
    Ok(stored_body_response(step.content_type.as_ref().map(String::as_bytes), step.body))
}

#[cfg(test)]
mod tests;
