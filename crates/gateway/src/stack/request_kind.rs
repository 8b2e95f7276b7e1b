//! Decides from the head of a request what it is for.

use std::sync::Arc;

use bytes::Bytes;
use http::{
    HeaderValue, Response, StatusCode, Uri,
    header::{CACHE_CONTROL, CONTENT_TYPE},
    request::Parts,
    uri::PathAndQuery,
};
use onrush_async_calls::{CallQueue, Webhook};
use onrush_invoke::{FunctionPath, InvokeError};
use onrush_pictures::PictureService;
use onrush_route_table::FunctionUri;
use onrush_store_api::SignedObjects;
use onrush_types::Code;

use super::function_host;
use crate::{
    async_function::is_async_path,
    authorization::{CheckedToken, check_call_by_name, check_permission, remove_token},
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway, ServedFunctions},
    picture::is_picture_url,
    reply_body::ReplyBody,
    route_call::answer_challenge,
    target::{ResolvedTarget, parse_reference, resolve_target},
    webhook::find_webhook,
};

pub(crate) enum RequestKind<'g> {
    /// A health check, or the challenge of an ACME authority.
    Answered(Response<ReplyBody>),
    /// A call by the function's name, or why it is refused.
    Named(Result<NamedFunction, InvokeError>),
    AsyncCall(&'g ClusterContext, &'g CallQueue),
    Webhook(&'g ClusterContext, Webhook),
    SignedObject(&'g SignedObjects),
    /// A variant of a picture, if its function has `pictures`.
    Picture(&'g ClusterContext, &'g Arc<PictureService>),
    /// All other paths belong to the routes.
    Route(&'g ClusterContext),
}

/// A function that is called by its name.
pub(crate) struct NamedFunction {
    pub(crate) target: ResolvedTarget,
    pub(crate) uri: FunctionUri,
    pub(crate) token: Option<CheckedToken>,
}

impl<'g> RequestKind<'g> {
    /// The first kind that fits. Takes the cluster's token out of a call by name.
    pub(crate) fn choose(gateway: &'g Gateway, client: &ClientConnection, parts: &mut Parts) -> Self {
        let signed_object = |parts: &Parts| find_signed_objects(gateway, &parts.uri).map(Self::SignedObject);
        let cluster = match &gateway.functions {
            ServedFunctions::Cluster(cluster) => cluster,
            ServedFunctions::Standalone(target) => {
                let path = parts.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
                let function = NamedFunction { target: target.clone(), uri: FunctionUri::new(path), token: None };
                return signed_object(parts).unwrap_or(Self::Named(Ok(function)));
            }
        };
        if parts.uri.path() == "/healthz" {
            Self::Answered(function_host::announce(gateway, health_response(cluster.health.live(), "ok")))
        } else if parts.uri.path() == "/readyz" {
            Self::Answered(health_response(gateway.check_readiness(cluster), "ready"))
        } else if let Some(service) = gateway.pictures.as_ref().filter(|_| is_picture_url(parts)) {
            Self::Picture(cluster, service)
        } else if let Some(function) = find_named_function(gateway, cluster, client, parts) {
            Self::Named(function)
        } else if let Some(calls) = cluster.calls.as_deref().filter(|_| is_async_path(parts.uri.path())) {
            Self::AsyncCall(cluster, calls)
        } else if let Some(response) = answer_challenge(cluster, parts) {
            Self::Answered(response)
        } else if let Some(webhook) = find_webhook(cluster, parts) {
            Self::Webhook(cluster, webhook)
        } else {
            signed_object(parts).unwrap_or(Self::Route(cluster))
        }
    }
}

/// The objects, if this URL is signed for one of them.
pub(super) fn find_signed_objects<'g>(gateway: &'g Gateway, uri: &Uri) -> Option<&'g SignedObjects> {
    gateway.objects.as_ref().filter(|_| SignedObjects::is_signed(uri))
}

/// Resolves a path such as `/function/NAME/...` in the local catalog; `None` for other paths.
fn find_named_function(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    parts: &mut Parts,
) -> Option<Result<NamedFunction, InvokeError>> {
    let Parts { uri, headers, .. } = parts;
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let Some(path) = FunctionPath::parse(path) else {
        return function_host::find_function(gateway, cluster, client, parts);
    };
    let mut resolve = || {
        let reference = parse_reference(&path.reference, &client.default_namespace)?;
        // First, so that unauthorized clients do not learn which functions exist.
        check_permission(cluster, headers, &reference.function.namespace)?;
        check_call_by_name(&gateway.config, cluster, &reference.function)?;
        let token = remove_token(cluster, headers);
        let target = resolve_target(&cluster.catalog.borrow(), &reference)?;
        let inner = path.inner().map_err(|error| InvokeError::refused(Code::BadRequest, error.to_string()))?;
        Ok(NamedFunction { target, uri: FunctionUri::without_prefix(uri.path(), inner), token })
    };
    Some(resolve())
}

/// The response to a health check; `healthy` is the status if it succeeds.
fn health_response(result: Result<(), String>, healthy: &'static str) -> Response<ReplyBody> {
    let (status, json) = match result {
        Ok(()) => (StatusCode::OK, serde_json::json!({ "status": healthy })),
        Err(reason) => {
            let json = serde_json::json!({ "status": format!("not {healthy}"), "why": reason });
            (StatusCode::SERVICE_UNAVAILABLE, json)
        }
    };
    let mut response = Response::new(ReplyBody::complete(Bytes::from(json.to_string())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
