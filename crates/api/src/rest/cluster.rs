//! The cluster and its nodes.

use std::sync::Arc;

use axum::{
    Json,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::StreamExt as _;
use http::header;
use onrush_catalog::AuditQuery;
use onrush_types::Revision;
use serde_json::{Value, json};

use super::input::{self, ChangeQuery, PathParams, QueryParams, UpgradeDocument, VotersDocument};
use crate::{Api, ApiError, convert, views::StatusView};

type RevisionResult = Result<Json<Value>, ApiError>;

fn revision(outcome: Result<Revision, ApiError>) -> RevisionResult {
    Ok(Json(json!({ "revision": outcome? })))
}

pub(super) async fn status(State(api): State<Arc<Api>>) -> Result<Json<StatusView>, ApiError> {
    Ok(Json(api.status_with_health().await?.into()))
}

/// Missing lines of a node are an object of their own, and so is the error that ends the stream.
pub(super) async fn audit(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<input::AuditQuery>,
) -> Result<Response, ApiError> {
    let input::AuditQuery { tail, since_ms, follow } = query;
    let lines = api.audit(AuditQuery { tail, since_ms, follow }).await?;
    let lines = lines.map(|line| {
        let text = match line {
            Ok(Ok(text)) => text,
            Ok(Err(error)) => json!({ "missing": error.why }).to_string(),
            Err(error) => error.document().to_string(),
        };
        Ok::<_, std::io::Error>(Bytes::from(text + "\n"))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

pub(super) async fn set_voters(State(api): State<Arc<Api>>, request: Request) -> RevisionResult {
    let VotersDocument { wanted, request_id } = api.read_document(request).await?;
    revision(api.set_voters(wanted, convert::request_id(&request_id)?).await)
}

pub(super) async fn upgrade(State(api): State<Arc<Api>>, request: Request) -> RevisionResult {
    let UpgradeDocument { hold, request_id } = api.read_document(request).await?;
    revision(api.upgrade(hold, convert::request_id(&request_id)?).await)
}

pub(super) async fn rotate_keys(State(api): State<Arc<Api>>) -> RevisionResult {
    let rotated = api.rotate_keys().await?;
    Ok(Json(json!({ "key": rotated.key.to_string(), "secrets": rotated.secrets })))
}

pub(super) async fn drain(State(api): State<Arc<Api>>, PathParams(node): PathParams<String>) -> RevisionResult {
    revision(api.drain(&node, true).await)
}

pub(super) async fn undrain(State(api): State<Arc<Api>>, PathParams(node): PathParams<String>) -> RevisionResult {
    revision(api.drain(&node, false).await)
}

pub(super) async fn cordon(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> RevisionResult {
    revision(api.cordon(&node, true, convert::request_id(&query.request_id)?).await)
}

pub(super) async fn uncordon(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> RevisionResult {
    revision(api.cordon(&node, false, convert::request_id(&query.request_id)?).await)
}

pub(super) async fn check_node(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
) -> Result<Json<Value>, ApiError> {
    let health = api.check_node(&node).await?;
    Ok(Json(json!({ "may_stop": health.may_stop(), "stop_blockers": health.blockers, "pending": health.pending })))
}

pub(super) async fn remove_node(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<input::RemoveNodeQuery>,
) -> RevisionResult {
    revision(api.remove_node(&node, query.force, convert::request_id(&query.request_id)?).await)
}
