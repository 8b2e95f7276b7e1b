//! The order of the filters, and the path of a request through them.

mod admission; // the filters that can refuse a request
mod callers; // who `auth` has admitted
mod inheritance; // filters of other routes that apply as well

use std::sync::Arc;

use http::{
    HeaderMap, HeaderName, HeaderValue, Response,
    header::{AUTHORIZATION, ORIGIN},
    request::Parts,
    uri::PathAndQuery,
};
use onrush_invoke::{Body, Compression, ContentCoding, InvokeError};
use onrush_types::RouteFilter;
use sha2::{Digest as _, Sha256};

use self::inheritance::InheritedFilters;
pub use self::{admission::Admitted, callers::VerifiedCaller, inheritance::Inheritance};
use crate::{
    FilterDoc, GatewayCount, RewrittenPaths,
    cache_key::{ShareDecision, ShareRequest, SharingPlan},
    filter::{
        Filter, RESERVED,
        async_calls::AsyncCalls,
        auth::AuthFilter,
        body_limit::BodyLimit,
        build_filter,
        cache::CacheFilter,
        canary::CanaryFilter,
        coalesce::CoalesceFilter,
        compress::{CompressFilter, commutes_with, compress_response},
        concurrency_limit::ConcurrencyLimit,
        cors::{self, CorsFilter},
        describe,
        headers::HeadersFilter,
        ip_allow::IpAllow,
        public::PublicFilter,
        rate_limit::RateLimit,
        redirect::RedirectFilter,
        retry::RetryPolicy,
        rewrite::RewriteFilter,
        spin::SpinFilter,
        suggest,
        timeout::TimeoutFilter,
        waiting_room::{TICKET_HEADER, TicketId, WaitingRoom},
    },
    problem::FilterProblem,
};

/// All filters in the order in which requests pass them, whatever their order in the manifest. Replies pass
/// `headers`, `compress` and `cors`, in this order.
///
/// - Cheap checks come first, so that a refused request costs little.
/// - `cors` comes before `auth`, because browsers send preflight requests without credentials.
/// - `waiting-room` comes after `auth`, so that refused clients take no place in its queue.
/// - `concurrency-limit` comes after everything that can refuse a request, so that refused ones take no permit.
/// - `cache` and `coalesce` come after all that changes the request, because their key is made from what the function
///   sees.
pub(crate) const FILTER_ORDER: [fn() -> FilterDoc; 19] = [
    describe::<IpAllow>,
    describe::<CorsFilter>,
    describe::<RateLimit>,
    describe::<AuthFilter>,
    describe::<PublicFilter>,
    describe::<RedirectFilter>,
    describe::<WaitingRoom>,
    describe::<ConcurrencyLimit>,
    describe::<BodyLimit>,
    describe::<TimeoutFilter>,
    describe::<CanaryFilter>,
    describe::<RewriteFilter>,
    describe::<SpinFilter>,
    describe::<HeadersFilter>,
    describe::<AsyncCalls>,
    describe::<RetryPolicy>,
    describe::<CacheFilter>,
    describe::<CoalesceFilter>,
    describe::<CompressFilter>,
];

/// The filters of a route, with their counters. A clone shares the counters.
#[derive(Default, Clone)]
pub struct FilterStack {
    pub(crate) ip_allow: Option<Arc<IpAllow>>,
    pub(crate) cors: Option<Arc<CorsFilter>>,
    pub(crate) rate_limit: Option<Arc<RateLimit>>,
    pub(crate) auth: Option<Arc<AuthFilter>>,
    pub(crate) public: Option<Arc<PublicFilter>>,
    pub(crate) redirect: Option<Arc<RedirectFilter>>,
    pub(crate) waiting_room: Option<Arc<WaitingRoom>>,
    pub(crate) concurrency_limit: Option<Arc<ConcurrencyLimit>>,
    pub(crate) body_limit: Option<Arc<BodyLimit>>,
    pub(crate) timeout: Option<Arc<TimeoutFilter>>,
    pub(crate) canary: Option<Arc<CanaryFilter>>,
    pub(crate) rewrite: Option<Arc<RewriteFilter>>,
    pub(crate) spin: Option<Arc<SpinFilter>>,
    pub(crate) headers: Option<Arc<HeadersFilter>>,
    pub(crate) async_calls: Option<Arc<AsyncCalls>>,
    pub(crate) retry: Option<Arc<RetryPolicy>>,
    pub(crate) cache: Option<Arc<CacheFilter>>,
    pub(crate) coalesce: Option<Arc<CoalesceFilter>>,
    pub(crate) compress: Option<Arc<CompressFilter>>,
    /// The merged settings of `cache` and `coalesce`.
    pub(crate) sharing: Option<Arc<SharingPlan>>,
    /// Filters of other routes that apply to one request.
    inherited: Vec<InheritedFilters>,
}

/// What the reply's filters need from the request.
#[derive(Debug, Default)]
pub struct ReplyContext {
    origin: Option<HeaderValue>,
    compression: Option<Compression>,
}

/// Builds all valid filters of a list, and reports the errors of the others.
pub(crate) fn build_stack(filters: &[RouteFilter], gateways: &GatewayCount) -> (FilterStack, Vec<FilterProblem>) {
    let mut stack = FilterStack::default();
    let mut problems = Vec::new();
    for (index, used) in filters.iter().enumerate() {
        if let Err(found) = stack.add_filter(index, used, gateways) {
            problems.extend(found);
        }
    }
    let added_headers = filters.iter().find(|used| used.filter == HeadersFilter::NAME);
    let salt = added_headers.and_then(|used| serde_json::to_vec(&used.parameters).ok()).map(Sha256::digest);
    let cache = stack.cache.as_ref().map(|cache| (&cache.caching, &cache.options));
    let coalesce = stack.coalesce.as_ref().map(|coalesce| (&coalesce.coalescing, &coalesce.options));
    stack.sharing = SharingPlan::new(cache, coalesce, salt.map(Into::into).unwrap_or_default()).map(Arc::new);
    (stack, problems)
}

/// Builds a filter into its field of the [`FilterStack`].
fn fill_slot<F: Filter>(
    slot: &mut Option<Arc<F>>,
    index: usize,
    used: &RouteFilter,
    gateways: &GatewayCount,
) -> Result<(), Vec<FilterProblem>> {
    if slot.is_some() {
        let reason = format!("repeated filter {}: a route can use each filter once", F::NAME);
        return Err(vec![FilterProblem::in_filter(index, "use", reason)]);
    }
    *slot = Some(Arc::new(build_filter(index, used, gateways)?));
    Ok(())
}

impl FilterStack {
    /// Builds the filters of a route.
    ///
    /// # Errors
    /// All validation errors. A route with invalid filters must not be served, least of all without them.
    pub fn compile(filters: &[RouteFilter], gateways: &GatewayCount) -> Result<Self, Vec<FilterProblem>> {
        let (stack, problems) = build_stack(filters, gateways);
        if problems.is_empty() { Ok(stack) } else { Err(problems) }
    }

    /// Takes over the counters of the route's previous filters, for each limit whose parameters are the same. Calls in
    /// flight also count against a changed `concurrency-limit`.
    pub fn keep_counters(&mut self, previous: &Self) {
        if let (Some(limit), Some(previous)) = (&mut self.rate_limit, &previous.rate_limit)
            && limit.has_settings_of(previous)
        {
            *limit = Arc::clone(previous);
        }
        if let (Some(limit), Some(previous)) = (&mut self.concurrency_limit, &previous.concurrency_limit) {
            *limit = Arc::new(limit.with_calls_of(previous));
        }
    }

    fn add_filter(
        &mut self,
        index: usize,
        used: &RouteFilter,
        gateways: &GatewayCount,
    ) -> Result<(), Vec<FilterProblem>> {
        match used.filter.as_str() {
            IpAllow::NAME => fill_slot(&mut self.ip_allow, index, used, gateways),
            CorsFilter::NAME => fill_slot(&mut self.cors, index, used, gateways),
            RateLimit::NAME => fill_slot(&mut self.rate_limit, index, used, gateways),
            AuthFilter::NAME => fill_slot(&mut self.auth, index, used, gateways),
            PublicFilter::NAME => fill_slot(&mut self.public, index, used, gateways),
            RedirectFilter::NAME => fill_slot(&mut self.redirect, index, used, gateways),
            WaitingRoom::NAME => fill_slot(&mut self.waiting_room, index, used, gateways),
            ConcurrencyLimit::NAME => fill_slot(&mut self.concurrency_limit, index, used, gateways),
            BodyLimit::NAME => fill_slot(&mut self.body_limit, index, used, gateways),
            TimeoutFilter::NAME => fill_slot(&mut self.timeout, index, used, gateways),
            CanaryFilter::NAME => fill_slot(&mut self.canary, index, used, gateways),
            RewriteFilter::NAME => fill_slot(&mut self.rewrite, index, used, gateways),
            SpinFilter::NAME => fill_slot(&mut self.spin, index, used, gateways),
            HeadersFilter::NAME => fill_slot(&mut self.headers, index, used, gateways),
            AsyncCalls::NAME => fill_slot(&mut self.async_calls, index, used, gateways),
            RetryPolicy::NAME => fill_slot(&mut self.retry, index, used, gateways),
            CacheFilter::NAME => fill_slot(&mut self.cache, index, used, gateways),
            CoalesceFilter::NAME => fill_slot(&mut self.coalesce, index, used, gateways),
            CompressFilter::NAME => fill_slot(&mut self.compress, index, used, gateways),
            name => Err(vec![FilterProblem::in_filter(index, "use", unknown_filter(name))]),
        }
    }

    /// Keeps what the reply's filters need. Call it before [`Self::admit`], because refusals pass `cors` too.
    pub fn note(&self, parts: &Parts) -> ReplyContext {
        ReplyContext {
            origin: self.cors.as_ref().and_then(|_| parts.headers.get(ORIGIN).cloned()),
            compression: self.compress.as_ref().and_then(|compress| compress.negotiate(&parts.headers)),
        }
    }

    /// Whether the route replaces the cluster's own authentication, with `auth` or `public`.
    pub fn replaces_cluster_auth(&self) -> bool {
        self.auth.is_some() || self.public.is_some()
    }

    /// Whether `auth` reads the header `Authorization`. It then also decides whether the function sees that header.
    pub fn takes_authorization(&self) -> bool {
        let auths = self.with_inherited().filter_map(|stack| stack.auth.as_deref());
        auths.flat_map(AuthFilter::credential_headers).any(|name| *name == AUTHORIZATION)
    }

    /// Whether `cors` names this origin. `*` names none.
    pub fn lists_origin(&self, origin: &str) -> bool {
        self.cors.as_ref().is_some_and(|cors| cors.lists(origin))
    }

    /// Whether `ip-allow` applies.
    pub fn checks_addresses(&self) -> bool {
        self.with_inherited().any(|stack| stack.ip_allow.is_some())
    }

    /// Whether CORS preflight requests are answered without a call.
    pub fn answers_preflight(&self) -> bool {
        self.cors.is_some()
    }

    /// The path that the function sees, if `rewrite` changes it. `path` is in normal form, as in the match of the
    /// route, so that a different encoding cannot evade a rewrite.
    ///
    /// # Errors
    /// `bad_request` if the result is not a valid path.
    pub fn path<'a>(
        &self,
        path: &str,
        query: Option<&str>,
        parameter: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<PathAndQuery>, InvokeError> {
        self.rewrite.as_ref().map_or(Ok(None), |rewrite| rewrite.rewrite_path(path, query, parameter))
    }

    /// Whether the route has `redirect`, and so never calls its function.
    pub const fn redirects(&self) -> bool {
        self.redirect.is_some()
    }

    /// The response of `redirect`, after `headers`. It takes the arguments of [`Self::path`].
    ///
    /// # Errors
    /// `bad_request` if the result is not a valid location.
    pub fn redirect<'a>(
        &self,
        path: &str,
        query: Option<&str>,
        parameter: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Response<()>>, InvokeError> {
        let Some(redirect) = &self.redirect else { return Ok(None) };
        let mut response = redirect.answer(path, query, parameter)?;
        if let Some(headers) = &self.headers {
            headers.response.apply(response.headers_mut());
        }
        Ok(Some(response))
    }

    /// The route's own `waiting-room`. The gateway runs it, because its queue is shared with other routes and nodes.
    pub const fn waiting_room(&self) -> Option<&Arc<WaitingRoom>> {
        self.waiting_room.as_ref()
    }

    /// Removes what `cache` and `coalesce` drop. Call it after the guards, and before anything looks into the cache.
    pub fn drop_parts(&self, parts: &mut Parts, target: &mut PathAndQuery) {
        if let Some(plan) = &self.sharing {
            plan.drop_parts(parts, target);
            plan.keep_client_path(parts, self.rewrite.is_some());
        }
    }

    /// The paths that the function can see, for a route with this path.
    pub fn rewritten_paths(&self, route_path: &str) -> RewrittenPaths {
        self.rewrite.as_ref().map_or(RewrittenPaths::UNCHANGED, |rewrite| rewrite.rewritten_paths(route_path))
    }

    /// The inherited filters, then the route's own, whose changes therefore prevail.
    fn with_inherited(&self) -> impl Iterator<Item = &Self> {
        self.inherited.iter().map(|other| &other.filters).chain([self])
    }

    /// Changes the request's headers to what the function sees. The URI must be the function's already.
    pub fn shape(&self, parts: &mut Parts) {
        self.remove_credentials(&mut parts.headers);
        if let Some(TicketId(id)) = parts.extensions.remove() {
            parts.headers.insert(TICKET_HEADER, id);
        }
        if let Some(spin) = &self.spin {
            spin.set_headers(parts);
        }
        for headers in self.with_inherited().filter_map(|stack| stack.headers.as_ref()) {
            headers.request.apply_to_request(&mut parts.headers);
        }
    }

    /// The first step of [`Self::shape`]: removes what `auth` has checked, unless the function is to see it.
    pub fn remove_credentials(&self, headers: &mut HeaderMap) {
        for auth in self.with_inherited().filter_map(|stack| stack.auth.as_ref()) {
            auth.remove_credentials(headers);
        }
    }

    /// Whether the route shares replies by a key for which no header of the platform or of a filter is needed.
    pub fn shares_without_added_headers(&self) -> bool {
        let is_plain = |plan: &SharingPlan| !plan.varies_by_added_header();
        self.spin.is_none() && self.headers.is_none() && self.sharing.as_deref().is_some_and(is_plain)
    }

    /// Whether the route has `cache` or `coalesce`.
    pub const fn shares_replies(&self) -> bool {
        self.sharing.is_some()
    }

    /// Whether the key of shared replies includes this request header.
    pub fn varies_by(&self, name: &HeaderName) -> bool {
        self.sharing.as_ref().is_some_and(|plan| plan.varies_by(name))
    }

    /// Whether a request may share a reply with identical ones.
    pub fn share(&self, asked: &ShareRequest<'_>) -> ShareDecision {
        self.sharing.as_ref().map_or(ShareDecision::Disabled, |plan| plan.share(asked))
    }

    /// Lets the cache return a stored reply in the form that `compress` would give it.
    pub fn offer_compression(&self, notes: &ReplyContext, decision: &mut ShareDecision) {
        if let ShareDecision::Share(sharing) = decision
            && let Some(compression) = notes.compression.filter(|chosen| chosen.coding != ContentCoding::Identity)
            && self.headers.as_ref().is_none_or(|headers| commutes_with(&headers.response))
        {
            sharing.compression = Some(compression);
        }
    }

    /// Whether clients may ask for an answer before the call has ended.
    pub fn allows_async_calls(&self) -> bool {
        self.async_calls.is_some()
    }

    /// Whether only those calls are queued that would be refused otherwise.
    pub fn queues_only_overflow(&self) -> bool {
        self.async_calls.as_ref().is_some_and(|calls| calls.only_overflow)
    }

    /// The route's retry policy.
    pub fn retry(&self) -> Option<&RetryPolicy> {
        self.retry.as_deref()
    }

    /// Whether [`Self::answer`] has anything to do.
    pub fn changes_replies(&self) -> bool {
        self.compress.is_some() || self.with_inherited().any(|stack| stack.headers.is_some())
    }

    /// Applies `headers` and `compress` to a function's reply.
    pub async fn answer(&self, notes: &mut ReplyContext, mut response: Response<Body>) -> Response<Body> {
        for headers in self.with_inherited().filter_map(|stack| stack.headers.as_ref()) {
            headers.response.apply(response.headers_mut());
        }
        match notes.compression.take() {
            Some(compression) => compress_response(compression, response).await,
            None => response,
        }
    }

    /// Applies `cors` to any response, refusals of the platform included.
    pub fn seal(&self, notes: &ReplyContext, headers: &mut HeaderMap) {
        if let Some(cors) = &self.cors {
            cors.set_headers(notes.origin.as_ref(), headers);
        }
    }
}

/// The error message for a filter that does not exist, or not yet.
fn unknown_filter(name: &str) -> String {
    if RESERVED.contains(&name) {
        return format!("the filter {name} is not yet available");
    }
    let known: Vec<_> = FILTER_ORDER.iter().map(|describe| describe().name).collect();
    let suggestion = suggest(name, known.iter().copied());
    let name: String = name.chars().take(64).collect();
    format!("unknown filter {name:?}{suggestion}; expected one of: {}", known.join(", "))
}

/// The method that a CORS preflight request asks about; `None` for other requests.
pub fn preflight_method(parts: &Parts) -> Option<&HeaderValue> {
    cors::preflight_method(parts)
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use serde_json::json;

    use super::*;
    use crate::{FilterRejection, FilterRequest};

    #[test]
    fn a_refusal_names_its_filter() {
        let uses = json!([
            { "use": "rate-limit", "rate": "1/h", "per": "ip" },
            { "use": "auth", "keys": [format!("sha256:{}", "2c".repeat(32))] },
        ]);
        let uses: Vec<RouteFilter> = serde_json::from_value(uses).unwrap();
        let stack = FilterStack::compile(&uses, &GatewayCount::default()).unwrap();
        let (parts, ()) = http::Request::new(()).into_parts();
        let passing = FilterRequest { parts: &parts, client: IpAddr::from([192, 0, 2, 1]), proxy: None, chance: 0 };
        let refused_by = || match stack.admit(passing) {
            Err(FilterRejection::Refused { by, .. }) => by,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused_by(), Some("auth"));
        assert_eq!(refused_by(), Some("rate-limit"));
    }
}
