//! Health, metrics and the OpenAPI document.

use std::sync::Arc;

use axum::{Json, extract::State, response::IntoResponse};
use http::header;
use onrush_types::Code;
use serde_json::Value;

use super::endpoint::endpoints;
use crate::{
    Api, ApiError, Operation,
    openapi::schemas::{AnyJson, Errors},
};

endpoints! {
    get_openapi => CheckHealth,
    get_metrics => ReadCluster,
    check_health => CheckHealth,
    check_readiness => CheckHealth,
}

/// Returns the OpenAPI document.
#[utoipa::path(get, path = "/openapi.json", responses((status = 200, body = AnyJson)))]
async fn get_openapi(State(api): State<Arc<Api>>) -> Json<Value> {
    Json(crate::openapi::document(api.parts.authority.is_some()))
}

/// Returns the node's metrics in the text format of Prometheus.
#[utoipa::path(get, path = "/metrics", responses((status = 200, body = String)))]
async fn get_metrics(State(api): State<Arc<Api>>) -> Result<impl IntoResponse, ApiError> {
    api.allow(None, Operation::ReadCluster)?;
    api.refresh_wanted_workers().await;
    let mut text = (api.parts.metrics)();
    text.push_str(&api.parts.reports.render_metrics(&|namespace| api.may(namespace, Operation::ReadFunctions)));
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}

/// Returns 200 while the process responds.
#[utoipa::path(get, path = "/healthz", responses((status = 200, body = String)))]
async fn check_health() -> &'static str {
    "ok\n"
}

/// Returns 200 while the node accepts calls.
#[utoipa::path(get, path = "/readyz", responses((status = 200, body = String), Errors<503>))]
async fn check_readiness(State(api): State<Arc<Api>>) -> Result<&'static str, ApiError> {
    (api.parts.ready)().map(|()| "ready\n").map_err(|why| ApiError::new(Code::Unavailable, why))
}
