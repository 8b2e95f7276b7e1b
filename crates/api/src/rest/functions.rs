//! Functions, their artifacts and their logs.

use std::{io, sync::Arc};

use axum::{
    Json,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::StreamExt as _;
use http::{StatusCode, header};
use http_body_util::BodyExt as _;
use onrush_store_api::verify_body;
use onrush_types::{ArtifactRef, Revision, VersionNumber};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{
    calls::request_body,
    endpoint::endpoints,
    input::{DeployDocument, LogQuery, PathParams, QueryParams, ReadQuery, RemoveQuery, refuse_document},
    openapi::schemas::{Errors, request_id},
    output::JsonResult,
    paging::PageQuery,
};
use crate::{
    Api, ApiError, convert,
    operations::{AnnouncedArtifact, DEFAULT_TAIL, FunctionRollback, Progress},
    parse,
    views::{DeployedView, FunctionView, LogView},
};

endpoints! {
    list_all_functions => ReadFunctions,
    list_functions => ReadFunctions,
    describe_function => ReadFunctions,
    deploy_function => ChangeFunction,
    roll_back_function => ChangeFunction,
    remove_function => ChangeFunction,
    read_logs => ReadLogs,
    download_artifact => TransferCode,
    upload_artifact => TransferCode,
    find_missing_artifacts => TransferCode,
    describe_platform => TransferCode,
}

/// A function that was removed.
#[derive(Serialize, ToSchema)]
struct Removed {
    /// The catalog's revision after the change.
    revision: u64,
    /// The routes that were removed with it.
    routes: Vec<String>,
}

/// Packages, layers of images and other code.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ArtifactList {
    /// The digest and the size of each.
    artifacts: Vec<ArtifactRef>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PlatformQuery {
    /// A managed runtime, such as `python3.12`.
    runtime: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct RollbackQuery {
    /// The version to restore. Default: the one before the newest.
    version: Option<u64>,
    /// Refuses unless the function was last changed by this revision.
    expected_revision: Option<u64>,
    #[param(schema_with = request_id)]
    request_id: String,
}

/// What code must be built for.
#[derive(Serialize, ToSchema)]
struct Platform {
    /// The node's processor, as images name it: `amd64` or `arm64`.
    architecture: String,
    /// The version that serves the requested runtime, such as `python3.11`.
    runtime: Option<String>,
    /// The full version of the requested Python, such as `3.11.2`, if it is known.
    python_version: Option<String>,
    /// The C library of that Python, if it is known: `musl`, or such as `glibc 2.36`.
    c_library: Option<String>,
    /// The full version of the requested Node.js, such as `20.19.2`, if it is known.
    node_version: Option<String>,
    /// Maximum size of a package or a layer.
    max_artifact_bytes: u64,
    /// The cluster version, which decides the forms of artifacts that nodes accept.
    level: u32,
}

/// Lists the functions of all namespaces, by name.
#[utoipa::path(
    get, path = "/v1/functions",
    params(PageQuery),
    responses((status = 200, body = Vec<FunctionView>), Errors<400, 503>),
)]
async fn list_all_functions(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<PageQuery>,
) -> JsonResult<Vec<FunctionView>> {
    find_functions(&api, None, &query).await
}

/// Lists the functions of a namespace, by name.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions",
    params(PageQuery),
    responses((status = 200, body = Vec<FunctionView>), Errors<400, 503>),
)]
async fn list_functions(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    QueryParams(query): QueryParams<PageQuery>,
) -> JsonResult<Vec<FunctionView>> {
    find_functions(&api, Some(&namespace), &query).await
}

async fn find_functions(api: &Api, namespace: Option<&str>, query: &PageQuery) -> JsonResult<Vec<FunctionView>> {
    let namespace = namespace.map(parse::namespace).transpose()?;
    let functions = api.list(namespace.clone(), query.fresh).await?;
    let functions =
        query.select(namespace.as_ref(), &functions, |function| (&function.name.namespace, &function.name.name))?;
    Ok(Json(functions.iter().map(|function| convert::function_to_wire(function).into()).collect()))
}

/// Returns a function with its versions.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}",
    params(ReadQuery),
    responses((status = 200, body = FunctionView), Errors<400, 404, 503>),
)]
async fn describe_function(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<FunctionView> {
    let function = api.describe(&parse::function_name(&namespace, &name)?, query.fresh).await?;
    let failures = api.start_failures_of(&function).await;
    Ok(Json(convert::function_with_versions(&function, failures).into()))
}

/// Deploys a new version, whose code must be uploaded first.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/functions/{name}",
    request_body = DeployDocument,
    responses((status = 200, body = DeployedView), Errors<400, 404, 409, 413, 500, 502, 503, 504>),
)]
async fn deploy_function(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<DeployedView> {
    let document: DeployDocument = api.read_document(request).await?;
    let deployed = api.deploy(document.into_request(&namespace, &name)?, Progress::default()).await?;
    Ok(Json(convert::deploy_done(&deployed).into()))
}

/// Deploys the code and settings of an earlier version again, as a new version.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/functions/{name}/rollback",
    params(RollbackQuery),
    responses((status = 200, body = DeployedView), Errors<400, 404, 409, 500, 502, 503, 504>),
)]
async fn roll_back_function(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RollbackQuery>,
    request: Request,
) -> JsonResult<DeployedView> {
    refuse_document(&api, request).await?;
    let rollback = FunctionRollback {
        name: parse::function_name(&namespace, &name)?,
        version: query.version.map(VersionNumber),
        expected: query.expected_revision.map(Revision),
        request: parse::request_id(&query.request_id)?,
    };
    Ok(Json(convert::deploy_done(&api.roll_back_function(rollback, Progress::default()).await?).into()))
}

/// Removes a function with all its versions.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/functions/{name}",
    params(RemoveQuery),
    responses((status = 200, body = Removed), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_function(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RemoveQuery>,
) -> JsonResult<Removed> {
    let name = parse::function_name(&namespace, &name)?;
    let (revision, routes) = api.remove(name, query.with_routes, parse::request_id(&query.request_id)?).await?;
    Ok(Json(Removed { revision: revision.0, routes }))
}

/// Returns the function's log from all nodes, one JSON document per line. Unless it is followed, the lines are in the
/// order of their time.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}/logs",
    params(LogQuery),
    responses((status = 200, body = LogView, content_type = "application/x-ndjson"), Errors<400, 404, 503>),
)]
async fn read_logs(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<LogQuery>,
) -> Result<Response, ApiError> {
    let name = parse::function_name(&namespace, &name)?;
    let LogQuery { tail, since_ms, until_ms, grep, invocation, follow } = query;
    let invocation = invocation.as_deref().map(parse::call_id).transpose()?;
    let is_period = since_ms > 0 && until_ms.is_some();
    let tail = tail.unwrap_or(if is_period { onrush_catalog::LogQuery::ALL } else { DEFAULT_TAIL });
    // Without a start, the lines of a call are searched only in memory.
    let since_ms = since_ms.max(u64::from(invocation.is_some()));
    let newest = onrush_catalog::LogQuery::newest(name, tail);
    let lines = api.logs(onrush_catalog::LogQuery { follow, invocation, since_ms, until_ms, grep, ..newest }).await?;
    let clock = Arc::clone(&api.deps.clock);
    let lines = lines.map(move |line| {
        let mut text = match line {
            Ok(line) => serde_json::to_vec(&LogView::from(convert::log_line(line, clock.now_ms())))?,
            Err(error) => serde_json::to_vec(&error.document())?,
        };
        text.push(b'\n');
        Ok::<_, serde_json::Error>(Bytes::from(text))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

/// Returns the code of a function that the caller may deploy, if this node has a copy.
#[utoipa::path(
    get, path = "/v1/artifacts/{digest}",
    responses((status = 200, description = "The code", body = Value, content_type = "*/*"), Errors<400, 404, 503>),
)]
async fn download_artifact(
    State(api): State<Arc<Api>>,
    PathParams(digest): PathParams<String>,
) -> Result<Response, ApiError> {
    let (artifact, bytes) = api.download(parse::field("digest", &digest)?).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, artifact.size.to_string()),
    ];
    Ok((headers, Body::from_stream(bytes)).into_response())
}

/// Uploads the code of a function.
#[utoipa::path(
    put, path = "/v1/artifacts/{digest}",
    request_body(content = Value, content_type = "application/octet-stream"),
    responses((status = 200, body = ArtifactRef), Errors<400, 413, 500, 503>),
)]
async fn upload_artifact(
    State(api): State<Arc<Api>>,
    PathParams(digest): PathParams<String>,
    request: Request,
) -> Result<(StatusCode, Json<ArtifactRef>), ApiError> {
    let (head, body) = request.into_parts();
    let size = head.headers.get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
    let announced = AnnouncedArtifact { digest: Some(parse::field("digest", &digest)?), size, sends_all: true };
    let body = verify_body(&head.headers, request_body(body))?;
    let bytes = body.into_data_stream().map(|chunk| chunk.map_err(io::Error::other));
    let artifact = api.upload(announced, Box::pin(bytes)).await?;
    Ok((StatusCode::OK, Json(artifact)))
}

/// Returns which of these artifacts must be uploaded before a deploy.
#[utoipa::path(
    post, path = "/v1/missing-artifacts",
    request_body = ArtifactList,
    responses((status = 200, body = ArtifactList), Errors<400, 413, 503>),
)]
async fn find_missing_artifacts(State(api): State<Arc<Api>>, request: Request) -> JsonResult<ArtifactList> {
    let ArtifactList { artifacts } = api.read_document(request).await?;
    Ok(Json(ArtifactList { artifacts: api.find_missing(artifacts).await? }))
}

/// Returns the processor and the interpreter for which code must be built.
#[utoipa::path(
    get, path = "/v1/platform",
    params(PlatformQuery),
    responses((status = 200, body = Platform), Errors<400, 503>),
)]
async fn describe_platform(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<PlatformQuery>,
) -> JsonResult<Platform> {
    let platform = api.describe_platform(&query.runtime).await?;
    let known = |text: String| Some(text).filter(|text| !text.is_empty());
    Ok(Json(Platform {
        architecture: platform.architecture.to_owned(),
        runtime: platform.runtime.map(|runtime| runtime.to_string()),
        python_version: known(platform.python.version),
        c_library: known(platform.python.c_library),
        node_version: platform.node_version,
        max_artifact_bytes: platform.max_artifact_bytes,
        level: platform.level.0.into(),
    }))
}
