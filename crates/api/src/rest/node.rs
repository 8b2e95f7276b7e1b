//! Health, metrics and the OpenAPI document.

use std::sync::Arc;

use axum::{Json, extract::State, response::IntoResponse};
use http::header;
use onrush_types::{Code, Label};
use serde_json::Value;

use super::{
    endpoint::endpoints,
    openapi::schemas::{AnyJson, Errors},
};
use crate::{Api, ApiError, Operation};

endpoints! {
    get_openapi => CheckHealth,
    get_metrics => ReadCluster,
    check_health => CheckHealth,
    check_readiness => CheckHealth,
}

/// Returns the OpenAPI document.
#[utoipa::path(get, path = "/openapi.json", responses((status = 200, body = AnyJson)))]
async fn get_openapi(State(api): State<Arc<Api>>) -> Json<Value> {
    Json(super::openapi::document(api.deps.authority.is_some()))
}

/// Returns the node's metrics in the text format of Prometheus.
#[utoipa::path(get, path = "/metrics", responses((status = 200, body = String)))]
async fn get_metrics(State(api): State<Arc<Api>>) -> Result<impl IntoResponse, ApiError> {
    api.allow(None, Operation::ReadCluster)?;
    api.refresh_wanted_workers().await;
    let mut text = hide_databases((api.deps.metrics)(), |namespace| api.may(Some(namespace), Operation::ReadDatabases));
    text.push_str(&api.deps.reports.render_metrics(&|namespace| api.may(namespace, Operation::ReadFunctions)));
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}

/// Removes the series of the databases in other namespaces.
fn hide_databases(text: String, is_visible: impl Fn(&Label) -> bool) -> String {
    const LABEL: &str = "database=\"";
    if !text.contains(LABEL) {
        return text;
    }
    let is_kept = |line: &&str| {
        let Some((_, rest)) = line.split_once(LABEL) else { return true };
        let namespace = rest.split('"').next().and_then(|name| name.split_once('.')?.1.parse().ok());
        namespace.is_some_and(|namespace| is_visible(&namespace))
    };
    text.split_inclusive('\n').filter(is_kept).collect()
}

/// Returns 200 while the process responds.
#[utoipa::path(get, path = "/healthz", responses((status = 200, body = String)))]
async fn check_health() -> &'static str {
    "ok\n"
}

/// Returns 200 while the node accepts calls.
#[utoipa::path(get, path = "/readyz", responses((status = 200, body = String), Errors<503>))]
async fn check_readiness(State(api): State<Arc<Api>>) -> Result<&'static str, ApiError> {
    (api.deps.ready)().map(|()| "ready\n").map_err(|why| ApiError::new(Code::Unavailable, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_name_only_the_databases_of_visible_namespaces() {
        let kept = "# TYPE a gauge\na{database=\"db.shop\"} 1\nb{code=\"x\"} 2\n";
        let text = format!("c{{le=\"1\",database=\"shop.blog\"}} 3\n{kept}");
        assert_eq!(hide_databases(text, |namespace| namespace.as_str() == "shop"), kept);
    }
}
