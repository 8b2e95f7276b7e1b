//! Requests that match a route: its filters admit them, then its function is called.

use std::{borrow::Cow, sync::Arc, time::Duration};

use http::{HeaderValue, Method, Response, StatusCode, header::ALLOW, request::Parts, uri::PathAndQuery};
use hyper::body::Incoming;
use onrush_filters::{FilterRejection, FilterRequest, FilterStack, ReplyContext, preflight_method};
use onrush_invoke::{Deadline, InvokeError};
use onrush_seams::Entropy;
use onrush_types::Code;

use crate::{
    authorization::{challenge, check_permission, remove_token, remove_unchecked_token},
    call::{CallReply, FunctionCall, RouteContext, call_function},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    function_uri::FunctionUri,
    gateway::{ClusterContext, Gateway},
    headers,
    refusal_shaper::RefusedCall,
    route_table::{RouteEntry, RouteMatch, RouteMiss, RouteTable, normalize_path, resolve_slashes},
    target::{ResolvedTarget, resolve_target},
};

/// The route of a request.
pub(crate) struct MatchedRoute {
    entry: Arc<RouteEntry>,
    filters: Arc<FilterStack>,
    function_uri: FunctionUri,
    reply_context: ReplyContext,
}

/// Why a request has no route.
pub(crate) struct NoRoute {
    pub(crate) error: InvokeError,
    /// Set if the path has routes for other methods: the response is 405 then.
    allowed_methods: Option<Box<HeaderValue>>,
}

impl From<InvokeError> for NoRoute {
    fn from(error: InvokeError) -> Self {
        Self { error, allowed_methods: None }
    }
}

impl NoRoute {
    /// Adds to the error response what HTTP requires for a method that is not allowed.
    pub(crate) fn complete_response<B>(self, response: &mut Response<B>) {
        if let Some(methods) = self.allowed_methods {
            response.headers_mut().insert(ALLOW, *methods);
            *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        }
    }
}

pub(crate) async fn match_route(cluster: &ClusterContext, parts: &Parts) -> Result<MatchedRoute, NoRoute> {
    let table = cluster.routes.current_table().await;
    let target = parts.uri.path_and_query().map_or_else(|| Cow::Owned(PathAndQuery::from_static("/")), Cow::Borrowed);
    let has_dots =
        || InvokeError::refused(Code::BadRequest, "invalid path: it contains . or .. segments; resolve them");
    let path = normalize_path(target.path()).ok_or_else(has_dots)?;
    let authority = if table.has_hosts() { Some(headers::request_authority(parts)?) } else { None };
    let host = authority.as_ref().map_or("", http::uri::Authority::host);
    let matched = find_route(&table, host, &path, parts)?;
    // The function may resolve slashes differently. If another route has the resulting path, its filters must not be
    // evaded.
    if let Some(resolved) = resolve_slashes(&path) {
        let has_other_route = match find_route(&table, host, &resolved, parts) {
            Ok(other) => !other.entry.is_equivalent(matched.entry),
            Err(no_route) => no_route.allowed_methods.is_some(),
        };
        if has_other_route {
            return Err(ambiguous_path(&resolved).into());
        }
    }
    let filters = matched.entry.filters.as_ref().map_err(|reason| {
        let name = &matched.entry.name;
        InvokeError::refused(Code::Unavailable, format!("this node cannot serve the route {name}: {reason}"))
    })?;
    let rewritten = filters.path(&path, target.query(), |name| matched.parameter(name))?;
    let entry = matched.entry;
    let function_uri = match rewritten {
        // Any path can be rewritten to `/`, such as those of a single-page application. It is not a prefix then.
        Some(new) if new.path() != "/" || entry.replaces_prefix => FunctionUri::without_prefix(&path, new),
        Some(new) => FunctionUri::new(new),
        None => FunctionUri::new(target.into_owned()),
    };
    Ok(MatchedRoute {
        entry: Arc::clone(entry),
        filters: Arc::clone(filters),
        function_uri,
        reply_context: filters.note(parts),
    })
}

fn ambiguous_path(resolved: &str) -> InvokeError {
    let message = format!(
        "ambiguous path: it contains %2F or //, and some servers read it as {resolved:?}, which has another route; \
         send the intended path"
    );
    InvokeError::refused(Code::BadRequest, message)
}

fn find_route<'t, 'p>(
    table: &'t RouteTable,
    host: &str,
    path: &'p str,
    parts: &Parts,
) -> Result<RouteMatch<'t, 'p>, NoRoute> {
    if let Some(matched) = find_preflight_route(table, host, path, parts) {
        return Ok(matched);
    }
    let allowed_methods = match table.find(host, path, &parts.method) {
        Ok(matched) => return Ok(matched),
        Err(RouteMiss::Path) => {
            let message = "nothing is served at this path; functions are called at \
                /function/NAME[.NAMESPACE][@QUALIFIER], and `onrush route list` shows the other paths";
            return Err(InvokeError::refused(Code::NotFound, message).into());
        }
        Err(RouteMiss::Method(allowed)) => allowed,
    };
    let names = String::from_utf8_lossy(allowed_methods.as_bytes());
    let message = format!("the method {} is not served at this path; expected one of: {names}", parts.method);
    Err(NoRoute {
        error: InvokeError::refused(Code::BadRequest, message),
        allowed_methods: Some(Box::new(allowed_methods)),
    })
}

/// The route that answers a CORS preflight request: the one for the method that the request asks about, if it has the
/// filter `cors` and no route lists OPTIONS explicitly.
fn find_preflight_route<'t, 'p>(
    table: &'t RouteTable,
    host: &str,
    path: &'p str,
    parts: &Parts,
) -> Option<RouteMatch<'t, 'p>> {
    let method = Method::from_bytes(preflight_method(parts)?.as_bytes()).ok()?;
    let lists_options = |matched: RouteMatch<'_, '_>| matched.entry.lists_method(&Method::OPTIONS);
    if table.find(host, path, &Method::OPTIONS).is_ok_and(lists_options) {
        return None;
    }
    let matched = table.find(host, path, &method).ok()?;
    matched.entry.filters.as_ref().is_ok_and(|filters| filters.answers_preflight()).then_some(matched)
}

impl MatchedRoute {
    /// Calls the route's function if the filters admit the request.
    pub(crate) async fn call(
        &mut self,
        gateway: &Gateway,
        cluster: &ClusterContext,
        client: &ClientConnection,
        mut parts: Parts,
        body: Incoming,
        log: &mut CallLogEntry,
    ) -> Result<CallReply, FilterRejection> {
        log.set_function(&self.entry.function);
        // Before the filters, so that unauthorized requests do not count against limits. Browsers send preflight
        // requests without a token.
        let is_preflight = self.filters.answers_preflight() && preflight_method(&parts).is_some();
        let needs_token = !self.filters.replaces_cluster_auth() && !is_preflight;
        if needs_token && let Err(error) = check_permission(cluster, &parts.headers, &self.entry.name.namespace) {
            let header = challenge(&error, &parts.headers).map(Box::new);
            return Err(FilterRejection::Refused { error, header, by: None });
        }
        let client_address = log.client_address();
        let chance = onrush_seams::OsEntropy.next_u64();
        let admitted = match self.filters.admit(FilterRequest { parts: &parts, client: client_address, chance }) {
            Ok(admitted) => admitted,
            Err(rejection) => {
                if let FilterRejection::Refused { error, .. } = &rejection {
                    // The function's own timeout is not known yet.
                    let timeout = headers::client_timeout(&parts.headers).ok().flatten().unwrap_or(Duration::MAX);
                    let refused = RefusedCall {
                        namespace: &self.entry.name.namespace,
                        client_address,
                        deadline: Deadline::after(timeout),
                        connection_permits: &client.delayed_refusals,
                    };
                    gateway.refusal_shaper.wait_until_due(error, &refused, &gateway.drain).await;
                }
                return Err(rejection);
            }
        };
        if needs_token {
            remove_token(cluster, &mut parts.headers);
        } else {
            remove_unchecked_token(cluster, &mut parts.headers, &self.filters);
        }
        let target = resolve_route_target(cluster, &self.entry, admitted.qualifier)?;
        let entry = &*self.entry;
        let filters = &*self.filters;
        let route = Some(RouteContext { entry, filters, reply_context: &mut self.reply_context, admitted });
        let call = Box::new(FunctionCall { target, function_uri: self.function_uri.clone(), parts, body, route });
        Ok(call_function(gateway, client, call, log).await?)
    }

    /// Whether the route has `cache` or `coalesce`.
    pub(crate) fn shares_replies(&self) -> bool {
        self.filters.shares_replies()
    }

    /// Applies the filters that every response passes, errors included.
    pub(crate) fn seal_response(&self, headers: &mut http::HeaderMap) {
        self.filters.seal(&self.reply_context, headers);
    }
}

/// Resolves the version that the filter `canary` has chosen, if it exists, else that of the route.
fn resolve_route_target(
    cluster: &ClusterContext,
    entry: &RouteEntry,
    canary: Option<&onrush_types::Qualifier>,
) -> Result<ResolvedTarget, InvokeError> {
    let catalog = cluster.catalog.borrow();
    let canary = canary.and_then(|canary| resolve_target(&catalog, &entry.function_ref(Some(canary))).ok());
    canary.map_or_else(|| resolve_target(&catalog, &entry.function_ref(None)), Ok)
}
