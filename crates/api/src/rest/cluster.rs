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
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use super::{
    endpoint::endpoints,
    input::{self, ChangeQuery, PathParams, QueryParams, UpgradeDocument, VotersDocument},
    openapi::schemas::Errors,
    output::{Change, JsonResult},
};
use crate::{Api, ApiError, audit::AuditRecord, convert, parse, views::StatusView};

endpoints! {
    get_cluster_status => ReadCluster,
    read_audit_log => ReadAuditLog,
    set_voters => ChangeCluster,
    upgrade_cluster => ChangeCluster,
    rotate_keys => ChangeCluster,
    drain_node => ManageNodes,
    undrain_node => ManageNodes,
    cordon_node => ManageNodes,
    uncordon_node => ManageNodes,
    check_node => ManageNodes,
    remove_node => ManageNodes,
}

/// The result of a key rotation.
#[derive(Serialize, ToSchema)]
struct KeysRotated {
    /// The id of the new key.
    key: String,
    /// Number of secrets that were encrypted again.
    secrets: usize,
}

/// What depends on a node.
#[derive(Serialize, ToSchema)]
struct NodeCheck {
    /// All groups keep their quorum and all objects a copy without this node.
    may_stop: bool,
    /// Why it may not be stopped.
    stop_blockers: Vec<String>,
    /// What it is still handing over.
    pending: Vec<String>,
}

/// Returns the state of the cluster as this node sees it. Needs no quorum.
#[utoipa::path(get, path = "/v1/cluster", responses((status = 200, body = StatusView)))]
async fn get_cluster_status(State(api): State<Arc<Api>>) -> JsonResult<StatusView> {
    Ok(Json(convert::report_to_wire(api.status_with_health().await?).into()))
}

/// Returns the audit log of all nodes, one JSON document per line.
///
/// A line with `missing` stands for a node that did not send its lines, and an error ends the stream.
#[utoipa::path(
    get, path = "/v1/audit",
    params(input::AuditQuery),
    responses((status = 200, body = AuditRecord<'_>, content_type = "application/x-ndjson"), Errors<400, 503>),
)]
async fn read_audit_log(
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

/// Sets the number of voters.
#[utoipa::path(
    put, path = "/v1/cluster/voters",
    request_body = VotersDocument,
    responses((status = 200, body = Change), Errors<400, 409, 413, 502, 503>),
)]
async fn set_voters(State(api): State<Arc<Api>>, request: Request) -> JsonResult<Change> {
    let VotersDocument { wanted, request_id } = api.read_document(request).await?;
    Ok(Json(api.set_voters(wanted, parse::request_id(&request_id)?).await?.into()))
}

/// Raises the cluster version now, or suspends upgrades.
#[utoipa::path(
    put, path = "/v1/cluster/upgrade",
    request_body = UpgradeDocument,
    responses((status = 200, body = Change), Errors<400, 409, 413, 502, 503>),
)]
async fn upgrade_cluster(State(api): State<Arc<Api>>, request: Request) -> JsonResult<Change> {
    let UpgradeDocument { hold, request_id } = api.read_document(request).await?;
    Ok(Json(api.upgrade(hold, parse::request_id(&request_id)?).await?.into()))
}

/// Rotates the key for gossip and secrets on all nodes.
#[utoipa::path(
    post, path = "/v1/cluster/keys",
    responses((status = 200, body = KeysRotated), Errors<400, 404, 409, 502, 503>),
)]
async fn rotate_keys(State(api): State<Arc<Api>>) -> JsonResult<KeysRotated> {
    let rotated = api.rotate_keys().await?;
    Ok(Json(KeysRotated { key: rotated.key.to_string(), secrets: rotated.secrets }))
}

/// Drains a node: it finishes running calls, and accepts no new ones until it restarts.
#[utoipa::path(
    post, path = "/v1/nodes/{node}/drain",
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn drain_node(State(api): State<Arc<Api>>, PathParams(node): PathParams<String>) -> JsonResult<Change> {
    Ok(Json(api.drain(&node, true).await?.into()))
}

/// Lets a drained node accept calls again.
#[utoipa::path(
    post, path = "/v1/nodes/{node}/undrain",
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn undrain_node(State(api): State<Arc<Api>>, PathParams(node): PathParams<String>) -> JsonResult<Change> {
    Ok(Json(api.drain(&node, false).await?.into()))
}

/// Excludes a node from scheduling, across restarts.
#[utoipa::path(
    post, path = "/v1/nodes/{node}/cordon",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn cordon_node(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    Ok(Json(api.cordon(&node, true, parse::request_id(&query.request_id)?).await?.into()))
}

/// Includes a node in scheduling again.
#[utoipa::path(
    post, path = "/v1/nodes/{node}/uncordon",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn uncordon_node(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    Ok(Json(api.cordon(&node, false, parse::request_id(&query.request_id)?).await?.into()))
}

/// Returns whether a node may be stopped now, and what it is still handing over.
#[utoipa::path(get, path = "/v1/nodes/{node}/check", responses((status = 200, body = NodeCheck), Errors<400, 404>))]
async fn check_node(State(api): State<Arc<Api>>, PathParams(node): PathParams<String>) -> JsonResult<NodeCheck> {
    let health = api.check_node(&node).await?;
    Ok(Json(NodeCheck { may_stop: health.may_stop(), stop_blockers: health.blockers, pending: health.pending }))
}

/// Drains and removes a node, unless data or a quorum would be lost.
#[utoipa::path(
    delete, path = "/v1/nodes/{node}",
    params(input::RemoveNodeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_node(
    State(api): State<Arc<Api>>,
    PathParams(node): PathParams<String>,
    QueryParams(query): QueryParams<input::RemoveNodeQuery>,
) -> JsonResult<Change> {
    Ok(Json(api.remove_node(&node, query.force, parse::request_id(&query.request_id)?).await?.into()))
}
