//! `NAME[.NAMESPACE].localhost`: a call by name without a prefix in the path, for sites whose links start with `/`.

use http::{HeaderValue, Response, request::Parts, uri::PathAndQuery};
use onrush_invoke::InvokeError;
use onrush_route_table::{FunctionUri, request_authority};
use onrush_types::FunctionRef;

use super::request_kind::{NamedFunction, find_signed_objects};
use crate::{
    async_function::is_async_path,
    authorization::{check_call_by_name, check_permission, remove_token},
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway},
    target::resolve_target,
    webhook::find_webhook,
};

/// Marks the response to a health check, so that `onrush up` prints these hosts only where they work.
pub(super) fn announce<B>(gateway: &Gateway, mut response: Response<B>) -> Response<B> {
    if gateway.config.function_hosts {
        response.headers_mut().insert("x-onrush-function-hosts", HeaderValue::from_static("localhost"));
    }
    response
}

/// Resolves the request's host. `None` if it does not name a function, or if the request is for the gateway itself.
pub(super) fn find_function(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    parts: &mut Parts,
) -> Option<Result<NamedFunction, InvokeError>> {
    if !gateway.config.function_hosts {
        return None;
    }
    let host = request_authority(parts).ok()?.host().trim_end_matches('.').to_ascii_lowercase();
    let reference = FunctionRef::parse_in(host.strip_suffix(".localhost")?, &client.default_namespace).ok()?;
    let is_for_gateway = is_async_path(parts.uri.path())
        || find_webhook(cluster, parts).is_some()
        || find_signed_objects(gateway, &parts.uri).is_some();
    if is_for_gateway || has_route(cluster, &host) {
        return None;
    }
    if !cluster.catalog.borrow().functions.contains_key(&reference.function) {
        return None;
    }

    let mut resolve = || {
        check_permission(cluster, &parts.headers, &reference.function.namespace)?;
        check_call_by_name(&gateway.config, cluster, &reference.function)?;
        let token = remove_token(cluster, &mut parts.headers);
        let target = resolve_target(&cluster.catalog.borrow(), &reference)?;
        let path = parts.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
        Ok(NamedFunction { target, uri: FunctionUri::new(path), token })
    };
    Some(resolve())
}

/// Whether a route names the host, also by a wildcard. A scan is enough for a cluster for development.
fn has_route(cluster: &ClusterContext, host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    let names_host = |own: &str| own == host || own.strip_prefix("*.") == parent;
    cluster.catalog.borrow().routes.values().any(|route| route.spec.host.as_deref().is_some_and(names_host))
}
