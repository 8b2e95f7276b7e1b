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
use onrush_types::ArtifactRef;
use serde_json::{Value, json};

use super::{
    calls::request_body,
    input::{DeployDocument, LogQuery, PathParams, QueryParams, ReadQuery, RemoveQuery},
};
use crate::{
    Api, ApiError, convert,
    grpc::functions::deploy_done,
    operations::{AnnouncedArtifact, DEFAULT_TAIL, Progress},
    views::{DeployedView, FunctionView, LogView},
};

type JsonResult<T> = Result<Json<T>, ApiError>;

pub(super) async fn list_all(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<Vec<FunctionView>> {
    list_functions(&api, None, query.fresh).await
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    PathParams(namespace): PathParams<String>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<Vec<FunctionView>> {
    list_functions(&api, Some(&namespace), query.fresh).await
}

async fn list_functions(api: &Api, namespace: Option<&str>, fresh: bool) -> JsonResult<Vec<FunctionView>> {
    let namespace = namespace.map(convert::namespace).transpose()?;
    let functions = api.list(namespace, fresh).await?;
    Ok(Json(functions.iter().map(|function| convert::function_to_wire(function).into()).collect()))
}

pub(super) async fn describe(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<FunctionView> {
    let function = api.describe(&convert::function_name(&namespace, &name)?, query.fresh).await?;
    let failures = api.start_failures_of(&function).await;
    Ok(Json(convert::function_with_versions(&function, failures).into()))
}

pub(super) async fn deploy(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<DeployedView> {
    let document: DeployDocument = api.read_document(request).await?;
    let deployed = api.deploy(document.into_request(&namespace, &name)?, Progress::default()).await?;
    Ok(Json(deploy_done(&deployed).into()))
}

pub(super) async fn remove(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<RemoveQuery>,
) -> JsonResult<Value> {
    let name = convert::function_name(&namespace, &name)?;
    let (revision, routes) = api.remove(name, query.with_routes, convert::request_id(&query.request_id)?).await?;
    Ok(Json(json!({ "revision": revision, "routes": routes })))
}

pub(super) async fn logs(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<LogQuery>,
) -> Result<Response, ApiError> {
    let name = convert::function_name(&namespace, &name)?;
    let lines = api.logs(name, query.tail.unwrap_or(DEFAULT_TAIL), query.follow).await?;
    let clock = Arc::clone(&api.parts.clock);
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

pub(super) async fn download(
    State(api): State<Arc<Api>>,
    PathParams(digest): PathParams<String>,
) -> Result<Response, ApiError> {
    let (artifact, bytes) = api.download(convert::field("digest", &digest)?).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, artifact.size.to_string()),
    ];
    Ok((headers, Body::from_stream(bytes)).into_response())
}

pub(super) async fn upload(
    State(api): State<Arc<Api>>,
    PathParams(digest): PathParams<String>,
    request: Request,
) -> Result<(StatusCode, Json<ArtifactRef>), ApiError> {
    let (head, body) = request.into_parts();
    let size = head.headers.get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
    let announced = AnnouncedArtifact { digest: Some(convert::field("digest", &digest)?), size, sends_all: true };
    let body = verify_body(&head.headers, request_body(body))?;
    let bytes = body.into_data_stream().map(|chunk| chunk.map_err(io::Error::other));
    let artifact = api.upload(announced, Box::pin(bytes)).await?;
    Ok((StatusCode::OK, Json(artifact)))
}
