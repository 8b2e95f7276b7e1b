//! Requests that match a route: its filters admit them, then its function is called.

mod challenge; // of ACME authorities
mod file_guards; // of the other names of a static file
mod route_metrics; // of shared replies and waiting rooms
mod tickets; // of waiting rooms

use std::{net::IpAddr, sync::Arc, time::Duration};

use http::{HeaderMap, Response, header::COOKIE, request::Parts};
use onrush_filters::{FilterRejection, FilterRequest, FilterStack, ReplyContext, preflight_method};
use onrush_invoke::{Deadline, InvokeError, headers::is_credential_header};
use onrush_route_table::{CoveringRoute, FunctionUri, RouteChoice, RouteEntry, RouteTable};
use onrush_seams::Entropy;
use onrush_server::IncomingBody;
use onrush_stats::{AnswerSource, CacheResult};

pub(crate) use self::{
    challenge::{ChallengeResponder, answer_challenge},
    route_metrics::RouteMetrics,
};
use self::{
    file_guards::AdmittedRequest,
    route_metrics::{PersonalHeader, find_cache_result},
    tickets::RequestTickets,
};
use crate::{
    authorization::{challenge, check_permission, remove_token, remove_unchecked_token},
    call::{CallReply, FunctionCall, RouteContext, call_function},
    call_log::CallLogEntry,
    client_address::find_unknown_proxy,
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway},
    headers,
    refusal_shaper::RefusedCall,
    target::{ResolvedTarget, resolve_target},
};

/// The route of a request.
pub(crate) struct MatchedRoute {
    entry: Arc<RouteEntry>,
    filters: Arc<FilterStack>,
    function_uri: FunctionUri,
    covering: Vec<CoveringRoute>,
    has_other_guards: bool,
    reply_context: ReplyContext,
    redirect: Option<Box<Response<()>>>,
    tickets: RequestTickets,
    personal_header: Option<PersonalHeader>,
}

impl MatchedRoute {
    pub(crate) fn new(table: &RouteTable, choice: RouteChoice, parts: &Parts) -> Self {
        let RouteChoice { entry, filters, function_uri, covering, has_other_guards, redirect } = choice;
        let mut tickets = RequestTickets::default();
        for route in covering.iter().map(|other| &other.entry).chain([&entry]) {
            tickets.require(table, route);
        }
        let reply_context = filters.note(parts);
        Self {
            entry,
            filters,
            function_uri,
            covering,
            has_other_guards,
            reply_context,
            redirect,
            tickets,
            personal_header: None,
        }
    }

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
        log.set_route(&self.entry, &parts.headers);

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
        let may_check_address = self.has_other_guards || self.filters.checks_addresses();
        let proxy = may_check_address.then(|| find_unknown_proxy(&gateway.config, client, &parts.headers)).flatten();
        let passed = self.filters.check_client(FilterRequest { parts: &parts, client: client_address, proxy, chance });
        if let (Some(_), Err(FilterRejection::Refused { error, by: Some("ip-allow"), .. })) = (proxy, &passed) {
            cluster.routes.warn_of_proxy(error);
        }
        let passed = passed.and_then(|()| self.redirect_or_queue(cluster, client, client_address, &mut parts));
        let passing = FilterRequest { parts: &parts, client: client_address, proxy, chance };
        let admitted = match passed.and_then(|()| self.filters.reserve(passing)) {
            Ok(admitted) => admitted,
            Err(rejection) => {
                if let FilterRejection::Refused { error, .. } = &rejection {
                    self.delay_refusal(gateway, client, passing, error).await;
                }
                return Err(rejection);
            }
        };

        let target = resolve_route_target(cluster, &self.entry, admitted.qualifier)?;
        if self.has_other_guards && target.assets.is_some() {
            let Self { covering, function_uri, .. } = &*self;
            let request = AdmittedRequest { passing, covering, target: &target, function_uri };
            for guard in request.check_file_guards(gateway, cluster).await? {
                self.tickets.require(&*cluster.routes.current_table().await, &guard);
            }
            let passed = self.tickets.check(cluster, client, client_address, &mut parts);
            passed.map_err(|rejection| self.seal_answer(rejection))?;
        }

        let token = if needs_token {
            remove_token(cluster, &mut parts.headers)
        } else {
            remove_unchecked_token(cluster, &mut parts.headers, &self.filters);
            None
        };
        self.tickets.remove_cookies(&mut parts.headers);
        if self.filters.shares_replies() {
            self.filters.drop_parts(&mut parts, &mut self.function_uri.path_and_query);
            self.personal_header = find_personal_header(&self.filters, &parts.headers);
        }
        let entry = &*self.entry;
        let filters = &*self.filters;
        let route = Some(RouteContext { entry, filters, reply_context: &mut self.reply_context, admitted });
        let call = FunctionCall::new(target, self.function_uri.clone(), parts, body, route, token);
        Ok(call_function(gateway, client, call, log).await?)
    }

    /// Runs `redirect` and `waiting-room`.
    fn redirect_or_queue(
        &mut self,
        cluster: &ClusterContext,
        connection: &ClientConnection,
        client: IpAddr,
        parts: &mut Parts,
    ) -> Result<(), FilterRejection> {
        let outcome = match self.redirect.take() {
            Some(response) => Err(FilterRejection::Answered(response)),
            None => self.tickets.check(cluster, connection, client, parts),
        };
        outcome.map_err(|rejection| self.seal_answer(rejection))
    }

    /// Unlike a preflight response, the responses of `redirect` and `waiting-room` pass `cors`.
    fn seal_answer(&self, mut rejection: FilterRejection) -> FilterRejection {
        if let FilterRejection::Answered(response) = &mut rejection {
            self.seal_response(response.headers_mut());
        }
        rejection
    }

    async fn delay_refusal(
        &self,
        gateway: &Gateway,
        client: &ClientConnection,
        request: FilterRequest<'_>,
        error: &InvokeError,
    ) {
        // The function's own timeout is not known yet.
        let timeout = headers::client_timeout(&request.parts.headers).ok().flatten().unwrap_or(Duration::MAX);
        let refused = RefusedCall {
            namespace: &self.entry.name.namespace,
            client_address: request.client,
            deadline: Deadline::after(timeout),
            connection_permits: &client.delayed_refusals,
        };
        gateway.refusal_shaper.wait_until_due(error, &refused, &gateway.drain).await;
    }

    pub(crate) fn entry(&self) -> &RouteEntry {
        &self.entry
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
        self.tickets.set_cookies(headers);
    }

    /// Counts whether the response was shared, or why not.
    pub(crate) fn count_sharing(&self, cluster: &ClusterContext, response: &HeaderMap, log: &mut CallLogEntry) {
        let Some(result) = find_cache_result(response, self.personal_header) else { return };
        if matches!(result, CacheResult::Hit | CacheResult::Stale | CacheResult::Collapsed) {
            log.source = AnswerSource::Cache;
        }
        cluster.routes.metrics.count_cache_result(result);
        if let Some(counter) = self.entry.counter.get() {
            counter.count_cache_result(result);
        }
    }
}

fn find_personal_header(filters: &FilterStack, request: &HeaderMap) -> Option<PersonalHeader> {
    let is_personal = |name: &http::HeaderName| request.contains_key(name) && !filters.varies_by(name);
    if is_personal(&COOKIE) {
        return Some(PersonalHeader::Cookie);
    }
    request.keys().any(|name| is_credential_header(name) && is_personal(name)).then_some(PersonalHeader::Authorization)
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
