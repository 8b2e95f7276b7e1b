//! The cluster's state for the programs of one function: the HTTP interface of `onrush_store_api` below `/v1`.

use std::sync::Arc;

use axum::{
    Router,
    extract::{Request, State},
    response::Response,
    routing::any,
};
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, BodyError, headers::depth::raise_depth};
use onrush_store_api::{ClusterState, StateAccess, StoreScope};
use onrush_types::{Code, FunctionName, FunctionSpec};

use crate::runtime_api_session::RuntimeApiSession;

/// The process that sends the requests.
struct Caller {
    access: StateAccess,
    session: Arc<RuntimeApiSession>,
}

/// What the programs of a function may use: the stores that it names, in its own namespace.
pub(crate) fn function_access(state: &ClusterState, function: &FunctionName, spec: &FunctionSpec) -> StateAccess {
    // Invalid names were refused when the version was deployed.
    let stores = spec.stores.iter().filter_map(|name| name.parse().ok()).collect();
    StateAccess { state: state.clone(), namespace: function.namespace.clone(), scope: StoreScope::Listed(stores) }
}

pub(crate) fn router(access: StateAccess, session: Arc<RuntimeApiSession>) -> Router {
    Router::new().route("/v1/{*path}", any(answer)).with_state(Arc::new(Caller { access, session }))
}

async fn answer(State(caller): State<Arc<Caller>>, mut request: Request) -> Response {
    raise_depth(request.headers_mut(), caller.session.depths.lowest());
    let broken = |error| BodyError::new(Code::BadRequest, format!("the request's body broke off: {error}"));
    let request = request.map(|body| Body::stream(body.map_err(broken)));
    onrush_store_api::answer(&caller.access, request).await.map(axum::body::Body::new)
}
