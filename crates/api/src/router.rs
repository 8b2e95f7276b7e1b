//! Routes on the API's listener: REST, the dashboard, the frontends under their own paths, and gRPC by content type.

use std::sync::{Arc, LazyLock};

use axum::{
    Router,
    extract::{DefaultBodyLimit, Request, State},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::MethodRouter,
};
use http::StatusCode;
use onrush_types::Code;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::{
    Api, ApiError,
    access::{self, Requirement},
    api::SignedApi,
    audit, cross_site, dashboard, function_api, grpc, rest,
};

/// gRPC services that need no token.
const PUBLIC_SERVICES: [&str; 2] = ["/grpc.health.v1.Health/", "/grpc.reflection."];

impl Api {
    /// The router for the API's listener, over HTTP/1 and HTTP/2.
    ///
    /// # Errors
    /// The reflection service cannot read the descriptors: a bug in the build.
    pub fn router(self: &Arc<Self>) -> Result<Router, ApiError> {
        Ok(build_router(Arc::clone(self), grpc::routes(self)?))
    }
}

fn build_router(api: Arc<Api>, grpc: Routes) -> Router {
    let router = rest::router()
        .merge(function_api::router())
        .merge(dashboard::router::<Arc<Api>>())
        .merge(api.deps.frontends.routes.clone());
    let grpc = grpc.into_axum_router();
    let signed_api = api.deps.frontends.signed_api.clone().map(|SignedApi { handler, owns_path, .. }| {
        let handler: MethodRouter = handler.with_state(Arc::clone(&api));
        (owns_path, handler)
    });
    let fallback = move |request: Request| {
        let grpc = grpc.clone();
        let signed_api = signed_api.clone();
        async move {
            if let Some((owns_path, handler)) = signed_api
                && owns_path(request.uri().path())
            {
                return handler.oneshot(request).await.into_response();
            }
            if crate::error::is_grpc(request.headers()) {
                return grpc.oneshot(request).await.into_response();
            }
            let why = format!("unknown path {}; /openapi.json lists all paths", request.uri().path());
            ApiError::new(Code::NotFound, why).into_response()
        }
    };
    router
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(fallback)
        // Handlers limit their bodies themselves, because an artifact may be larger than a document.
        .layer((middleware::from_fn_with_state(Arc::clone(&api), guard_request), DefaultBodyLimit::disable()))
        .with_state(api)
}

/// All checks are one layer, because each layer clones those inside it for every request.
async fn guard_request(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let check_site = |request| cross_site::refuse_other_sites(&api, request, next);
    let authenticate = |request| access::authenticate(&api, is_public, request, check_site);
    let timeout = grpc::deadline::read_timeout(request.headers());
    let reply = audit::record_refusals(&api, request, authenticate);
    match timeout {
        Some(timeout) => Box::pin(grpc::deadline::reply_within(timeout, reply)).await,
        None => reply.await,
    }
}

/// Whether a path belongs to a service, endpoint or file that needs no token.
fn is_public(path: &str) -> bool {
    static PUBLIC_PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let endpoints = rest::endpoints().filter(|endpoint| endpoint.operation.requirement() == Requirement::Public);
        endpoints.map(|endpoint| endpoint.path).chain(PUBLIC_SERVICES.map(str::to_owned)).collect()
    });
    dashboard::owns_path(path) || PUBLIC_PATHS.iter().any(|public| path.starts_with(public))
}

/// axum adds the `Allow` header.
async fn method_not_allowed(request: Request) -> Response {
    let why = format!("{} does not support {}; see the Allow header", request.uri().path(), request.method());
    (StatusCode::METHOD_NOT_ALLOWED, axum::Json(ApiError::bad_request(why).document())).into_response()
}
