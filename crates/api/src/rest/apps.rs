//! Applications, their releases, and granted hosts and streams.

mod release_document;

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
    http::StatusCode,
};
use onrush_catalog::Command;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use utoipa::{IntoParams, ToSchema};

use self::release_document::ReleaseDocument;
use super::{
    endpoint::endpoints,
    input::{ChangeQuery, PathParams, QueryParams, refuse_document},
    openapi::schemas::{Errors, request_id},
    output::JsonResult,
    workflows::ListQuery,
};
use crate::{
    Api, ApiError, convert,
    operations::{NamespaceClaim, Progress, ReleaseOptions, Released, STEP_BUFFER, Step, WARNING_STEP},
    parse,
    views::{AppView, DeployedView, HostView, ReleaseView, StreamView},
};

endpoints! {
    list_apps => ReadFunctions,
    create_release => ChangeFunction,
    roll_back_app => ChangeFunction,
    forget_app => ChangeFunction,
    claim_namespace => ChangeFunction,
    list_hosts => ReadRoutes,
    grant_host => GrantHost,
    revoke_host => GrantHost,
    list_streams => ListTriggers,
    grant_stream => GrantHost,
    revoke_stream => GrantHost,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RollbackQuery {
    /// The number of the release. Default: the last one that differs from what is live.
    release: Option<u64>,
    /// Reports the changes without making them.
    dry_run: bool,
    /// The author of the new release, in a cluster without tokens.
    user: String,
    #[param(schema_with = request_id)]
    request_id: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct GrantQuery {
    /// The namespace that gets the host. Default: `default`.
    namespace: String,
    #[param(schema_with = request_id)]
    request_id: String,
}

/// The result of a release or a rollback.
#[derive(Serialize, ToSchema)]
#[schema(as = Released)]
struct ReleaseResult {
    #[serde(flatten)]
    summary: ReleaseView,
    /// The functions of the release, with the nodes that cannot run them yet.
    functions: Vec<DeployedView>,
    /// What may not work as intended, for people.
    warnings: Vec<String>,
}

/// Lists applications with their releases.
#[utoipa::path(
    get, path = "/v1/apps",
    params(ListQuery),
    responses((status = 200, body = Vec<AppView>), Errors<400>),
)]
async fn list_apps(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<AppView>> {
    let apps = api.apps(parse::optional_namespace(&query.namespace)?.as_ref()).await?;
    Ok(Json(apps.iter().map(|app| convert::app_to_wire(app).into()).collect()))
}

/// Sets functions, triggers, routes, workflows and databases together, or none of them. Code must be uploaded first.
///
/// A refusal has all problems, one per line. If the client disconnects before the commit, nothing changes.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/releases",
    request_body = ReleaseDocument,
    responses((status = 200, body = ReleaseResult), Errors<400, 404, 409, 413, 500, 502, 503, 504>),
)]
async fn create_release(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    request: Request,
) -> JsonResult<ReleaseResult> {
    let document: ReleaseDocument = api.read_document(request).await?;
    let request = document.into_request(&namespace)?;
    run_release(|progress| api.release(request, progress)).await
}

/// Runs a change, and keeps the warnings among its steps.
pub(super) async fn keep_warnings<T, F: Future<Output = Result<T, ApiError>>>(
    start: impl FnOnce(Progress) -> F,
) -> Result<(T, Vec<String>), ApiError> {
    let (sender, mut steps) = mpsc::channel::<Step>(STEP_BUFFER);
    let read_warnings = async {
        let mut warnings = Vec::new();
        // Ends with the change, which has the senders.
        while let Some(step) = steps.recv().await {
            match step.step {
                WARNING_STEP if step.function.is_empty() => warnings.push(step.detail),
                WARNING_STEP => warnings.push(format!("{}: {}", step.function, step.detail)),
                _ => {}
            }
        }
        Ok(warnings)
    };
    tokio::try_join!(Box::pin(start(Progress::new(sender))), read_warnings)
}

async fn run_release<F: Future<Output = Result<Released, ApiError>>>(
    start: impl FnOnce(Progress) -> F,
) -> JsonResult<ReleaseResult> {
    let (released, warnings) = keep_warnings(start).await?;
    let done = convert::release_done(&released);
    let summary = ReleaseView::from(&done);
    Ok(Json(ReleaseResult { summary, functions: done.functions.into_iter().map(Into::into).collect(), warnings }))
}

/// Restores an earlier release of an application, as a new one.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/apps/{name}/rollback",
    params(RollbackQuery),
    responses((status = 200, body = ReleaseResult), Errors<400, 404, 409, 502, 503>),
)]
async fn roll_back_app(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RollbackQuery>,
    request: Request,
) -> JsonResult<ReleaseResult> {
    refuse_document(&api, request).await?;
    let name = parse::app_name(&namespace, &name)?;
    let RollbackQuery { release, dry_run, user, request_id } = query;
    let options = ReleaseOptions { user, is_dry_run: dry_run, request: parse::request_id(&request_id)? };
    run_release(|progress| api.roll_back_app(name, release, options, progress)).await
}

/// Removes an application with its releases. Its functions, routes and workflows stay.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/apps/{name}",
    params(ChangeQuery),
    responses((status = 204), Errors<400, 404, 409, 502, 503>),
)]
async fn forget_app(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> Result<StatusCode, ApiError> {
    let command = Command::ForgetApp { name: parse::app_name(&namespace, &name)? };
    api.change(parse::request_id(&query.request_id)?, command).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Makes an application the owner of a namespace, unless another project uses it.
///
/// The command line sends this before it changes an environment. Forgetting the application ends the claim.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/claims",
    request_body = NamespaceClaim,
    responses((status = 204), Errors<400, 409, 413, 502, 503>),
)]
async fn claim_namespace(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let claim = api.read_document(request).await?;
    api.claim_namespace(parse::namespace(&namespace)?, claim).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the hosts that are granted to namespaces.
#[utoipa::path(
    get, path = "/v1/hosts",
    params(ListQuery),
    responses((status = 200, body = Vec<HostView>), Errors<400>),
)]
async fn list_hosts(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<HostView>> {
    let hosts = api.granted_hosts(parse::optional_namespace(&query.namespace)?.as_ref()).await?;
    Ok(Json(hosts.into_iter().map(|(host, namespace)| HostView { host, namespace: namespace.into() }).collect()))
}

/// Lets tokens of a namespace set routes for a host.
#[utoipa::path(
    put, path = "/v1/hosts/{host}",
    params(GrantQuery),
    responses((status = 204), Errors<400, 409, 502, 503>),
)]
async fn grant_host(
    State(api): State<Arc<Api>>,
    PathParams(host): PathParams<String>,
    QueryParams(query): QueryParams<GrantQuery>,
) -> Result<StatusCode, ApiError> {
    api.grant_host(&host, Some(parse::namespace(&query.namespace)?), parse::request_id(&query.request_id)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Revokes the grant of a host. Its routes stay.
#[utoipa::path(
    delete, path = "/v1/hosts/{host}",
    params(ChangeQuery),
    responses((status = 204), Errors<400, 404, 409, 502, 503>),
)]
async fn revoke_host(
    State(api): State<Arc<Api>>,
    PathParams(host): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> Result<StatusCode, ApiError> {
    api.grant_host(&host, None, parse::request_id(&query.request_id)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the NATS streams that are granted to namespaces.
#[utoipa::path(
    get, path = "/v1/streams",
    params(ListQuery),
    responses((status = 200, body = Vec<StreamView>), Errors<400>),
)]
async fn list_streams(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<StreamView>> {
    Ok(Json(api.granted_streams(parse::optional_namespace(&query.namespace)?.as_ref()).await?))
}

/// Lets tokens of a namespace set triggers on a NATS stream.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/streams/{stream}",
    params(ChangeQuery),
    responses((status = 204), Errors<400, 409, 502, 503>),
)]
async fn grant_stream(
    State(api): State<Arc<Api>>,
    PathParams((namespace, stream)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> Result<StatusCode, ApiError> {
    let command = Command::GrantStream { stream, namespace: parse::namespace(&namespace)?, is_granted: true };
    api.change(parse::request_id(&query.request_id)?, command).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Revokes the grant of a NATS stream, and removes the namespace's triggers on it.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/streams/{stream}",
    params(ChangeQuery),
    responses((status = 204), Errors<400, 404, 409, 502, 503>),
)]
async fn revoke_stream(
    State(api): State<Arc<Api>>,
    PathParams((namespace, stream)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> Result<StatusCode, ApiError> {
    let command = Command::GrantStream { stream, namespace: parse::namespace(&namespace)?, is_granted: false };
    api.change(parse::request_id(&query.request_id)?, command).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests;
