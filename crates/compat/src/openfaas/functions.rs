//! `/system/functions` and related paths.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};
use http::StatusCode;
use onrush_api::{
    Api, ApiError, Operation,
    frontend::{PathParams, QueryParams, parse_field},
    operations::{DeployRequest, Progress},
};
use onrush_catalog::Function;
use onrush_types::{FunctionName, RequestId, RuntimeKind};
use serde::Deserialize;

use super::{
    deployment::{Deployment, FunctionStatus},
    parse_namespace,
};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct NamespaceQuery {
    namespace: String,
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<NamespaceQuery>,
) -> Result<Json<Vec<FunctionStatus>>, ApiError> {
    let functions = api.list(Some(parse_namespace(&query.namespace)?), false).await?;
    let workers = count_workers(&api)?;
    let shown = functions.iter().map(|function| FunctionStatus::new(function, workers, &query.namespace));
    Ok(Json(shown.collect()))
}

pub(super) async fn describe(
    State(api): State<Arc<Api>>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<NamespaceQuery>,
) -> Result<Json<FunctionStatus>, ApiError> {
    let function = api.describe(&function_name(&query.namespace, &name)?, false).await?;
    Ok(Json(FunctionStatus::new(&function, count_workers(&api)?, &query.namespace)))
}

pub(super) async fn deploy(State(api): State<Arc<Api>>, request: Request) -> Result<StatusCode, ApiError> {
    let deployment: Deployment = api.read_document(request).await?;
    deploy_function(&api, deployment.name()?, &deployment).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `faas-cli` tries an update first and deploys the function if it does not exist.
pub(super) async fn update(State(api): State<Arc<Api>>, request: Request) -> Result<StatusCode, ApiError> {
    let deployment: Deployment = api.read_document(request).await?;
    let known = api.describe(&deployment.name()?, true).await?;
    deploy_function(&api, known.name.clone(), &deployment).await?;
    Ok(StatusCode::OK)
}

async fn deploy_function(api: &Arc<Api>, name: FunctionName, deployment: &Deployment) -> Result<(), ApiError> {
    api.allow(Some(&name.namespace), Operation::ChangeFunction)?;
    let spec = deployment.spec(api).await?;
    let request = DeployRequest { name, spec, expected: None, is_engine_named: false, request: RequestId::new() };
    api.deploy(request, Progress::default()).await.map(drop)
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RemoveDocument {
    function_name: String,
    namespace: Option<String>,
}

pub(super) async fn remove(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<NamespaceQuery>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let RemoveDocument { function_name: name, namespace } = api.read_document(request).await?;
    let namespace = namespace.as_deref().unwrap_or(&query.namespace);
    api.remove(function_name(namespace, &name)?, false, RequestId::new()).await?;
    Ok(StatusCode::ACCEPTED)
}

#[derive(Debug, Deserialize)]
struct ScaleDocument {
    replicas: u32,
    namespace: Option<String>,
}

/// Instances are started by demand, so a replica count can only mean the number of processes that each node keeps
/// running in advance. Components have no such processes.
pub(super) async fn scale(
    State(api): State<Arc<Api>>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<NamespaceQuery>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let ScaleDocument { replicas, namespace } = api.read_document(request).await?;
    let name = function_name(namespace.as_deref().unwrap_or(&query.namespace), &name)?;
    let function: Arc<Function> = api.describe(&name, true).await?;
    let mut spec = function.latest.spec.clone();
    if spec.runtime == RuntimeKind::Process && spec.process.warm != replicas {
        spec.process.warm = replicas;
        let request = DeployRequest {
            name,
            spec,
            expected: Some(function.changed),
            is_engine_named: false,
            request: RequestId::new(),
        };
        api.deploy(request, Progress::default()).await?;
    }
    Ok(StatusCode::ACCEPTED)
}

pub(super) fn function_name(namespace: &str, name: &str) -> Result<FunctionName, ApiError> {
    Ok(FunctionName::new(parse_namespace(namespace)?, parse_field("name", name)?))
}

/// The number of nodes that run functions.
fn count_workers(api: &Api) -> Result<usize, ApiError> {
    let nodes = api.status()?.nodes;
    Ok(nodes.iter().filter(|node| node.alive && node.roles.worker && !node.cordoned && !node.draining).count())
}
