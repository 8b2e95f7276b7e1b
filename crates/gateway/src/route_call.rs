//! Requests that match a route: its filters admit them, then its function is called.

use std::{sync::Arc, time::Duration};

use http::{HeaderMap, request::Parts};
use onrush_filters::{FilterRejection, FilterRequest, FilterStack, ReplyContext, preflight_method};
use onrush_invoke::{Deadline, InvokeError};
use onrush_seams::Entropy;
use onrush_server::IncomingBody;

use crate::{
    authorization::{challenge, check_permission, remove_token, remove_unchecked_token},
    call::{CallReply, FunctionCall, RouteContext, call_function},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    function_uri::FunctionUri,
    gateway::{ClusterContext, Gateway},
    headers,
    refusal_shaper::RefusedCall,
    route_choice::{CoveringRoute, NoRoute, RouteChoice, choose_route},
    route_table::RouteEntry,
    target::{ResolvedTarget, resolve_target},
};

/// The route of a request.
pub(crate) struct MatchedRoute {
    entry: Arc<RouteEntry>,
    filters: Arc<FilterStack>,
    function_uri: FunctionUri,
    covering: Vec<CoveringRoute>,
    reply_context: ReplyContext,
}

pub(crate) async fn match_route(cluster: &ClusterContext, parts: &Parts) -> Result<MatchedRoute, NoRoute> {
    let table = cluster.routes.current_table().await;
    let RouteChoice { entry, filters, function_uri, covering } = choose_route(&table, parts)?;
    Ok(MatchedRoute { entry, reply_context: filters.note(parts), filters, function_uri, covering })
}

impl MatchedRoute {
    /// Calls the route's function if the filters admit the request.
    pub(crate) async fn call(
        &mut self,
        gateway: &Gateway,
        cluster: &ClusterContext,
        client: &ClientConnection,
        mut parts: Parts,
        body: IncomingBody,
        log: &mut CallLogEntry,
    ) -> Result<CallReply, FilterRejection> {
        log.set_function(&self.entry.function);
        // Before the filters, so that unauthorized requests do not count against limits. Browsers send preflight
        // requests without a token.
        let is_preflight = self.filters.answers_preflight() && preflight_method(&parts).is_some();
        let checked = if is_preflight { Ok(false) } else { self.check_token(cluster, &parts.headers) };
        let needs_token = checked.map_err(|error| {
            let header = challenge(&error, &parts.headers).map(Box::new);
            FilterRejection::Refused { error, header, by: None }
        })?;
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

    /// Checks the cluster's token for this route and the covering ones. Returns whether any of them requires it.
    fn check_token(&self, cluster: &ClusterContext, headers: &HeaderMap) -> Result<bool, InvokeError> {
        let mut checked_namespace = None;
        for entry in self.covering.iter().map(|other| &other.entry).chain([&self.entry]) {
            let namespace = &entry.name.namespace;
            let is_exempt = entry.filters.as_ref().is_ok_and(|filters| filters.replaces_cluster_auth());
            // Each check counts against the token's rate limit.
            if !is_exempt && checked_namespace.replace(namespace) != Some(namespace) {
                check_permission(cluster, headers, namespace)?;
            }
        }
        Ok(checked_namespace.is_some())
    }

    /// Whether the route has `cache` or `coalesce`.
    pub(crate) fn shares_replies(&self) -> bool {
        self.filters.shares_replies()
    }

    /// Applies the filters that every response passes, errors included.
    pub(crate) fn seal_response(&self, headers: &mut HeaderMap) {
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
