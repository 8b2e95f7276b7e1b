//! What filters require of each other, of their route and of its function.

use http::header::{COOKIE, HeaderName};
use onrush_types::{RouteFilter, RouteSpec};

use crate::{
    GatewayCount,
    filter::{
        Filter, auth::AuthFilter, build_filter, cache::CacheFilter, coalesce::CoalesceFilter, rate_limit::RateLimit,
        redirect::RedirectFilter, retry::RetryPolicy, rewrite::RewriteFilter, spin::SpinFilter,
    },
    problem::FilterProblem,
    stack::FilterStack,
};

/// What the validity of filters depends on besides their parameters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RouteContext<'a> {
    /// Whether the route's function may run a call twice.
    pub(crate) idempotent: bool,
    /// The route's methods; empty means all.
    pub(crate) methods: &'a [String],
}

fn index_of<F: Filter>(filters: &[RouteFilter]) -> usize {
    filters.iter().position(|used| used.filter == F::NAME).unwrap_or_default()
}

/// Errors in the combination of filters that are valid on their own.
pub(crate) fn check_combination(
    filters: &[RouteFilter],
    stack: &FilterStack,
    route: RouteContext<'_>,
) -> Vec<FilterProblem> {
    let mut problems = Vec::new();
    if stack.retry.is_some() && !route.idempotent {
        let reason = "retries can run a call twice: declare the function idempotent = true";
        problems.push(FilterProblem::in_filter(index_of::<RetryPolicy>(filters), "use", reason));
    }
    if stack.rate_limit.as_deref().is_some_and(RateLimit::needs_caller)
        && !filters.iter().any(|used| used.filter == AuthFilter::NAME)
    {
        let reason = "\"key\" counts authenticated callers, but the route has no auth filter";
        problems.push(FilterProblem::in_filter(index_of::<RateLimit>(filters), "per", reason));
    }
    if stack.spin.is_some() && stack.rewrite.is_some() {
        let reason = "not together with rewrite: spin reports the original path to the function, rewrite changes it";
        problems.push(FilterProblem::in_filter(index_of::<SpinFilter>(filters), "use", reason));
    }
    if stack.cache.is_some() {
        problems.extend(check_sharing(CacheFilter::NAME, index_of::<CacheFilter>(filters), stack, route));
    }
    if stack.coalesce.is_some() {
        problems.extend(check_sharing(CoalesceFilter::NAME, index_of::<CoalesceFilter>(filters), stack, route));
    }
    if let (Some(cache), Some(coalesce)) = (&stack.cache, &stack.coalesce) {
        let conflicts = coalesce.options.conflicts(&cache.options);
        problems.extend(conflicts.into_iter().map(|field| {
            let reason =
                format!("cache has another value: both filters use the same key, so set {field} in one of them");
            FilterProblem::in_filter(index_of::<CoalesceFilter>(filters), field, reason)
        }));
    }
    problems
}

/// `cache` and `coalesce` need calls that can be shared safely, and replies that do not depend on the caller.
fn check_sharing(name: &str, index: usize, stack: &FilterStack, route: RouteContext<'_>) -> Vec<FilterProblem> {
    let mut problems = Vec::new();
    let RouteContext { idempotent, methods } = route;
    let is_read_only = !methods.is_empty() && methods.iter().all(|method| matches!(method.as_str(), "GET" | "HEAD"));
    if !idempotent && !is_read_only {
        let reason = format!(
            "{name} answers several requests with one call: declare the function idempotent = true, or give the route \
             methods = [\"GET\", \"HEAD\"]"
        );
        problems.push(FilterProblem::in_filter(index, "use", reason));
    }
    let Some(plan) = &stack.sharing else { return problems };
    if plan.includes_body() && !idempotent {
        let reason = "requests with a body are shared only for functions that are declared idempotent = true";
        problems.push(FilterProblem::in_filter(index, "body", reason));
    }
    if plan.drops_cookies && plan.varies_by(&COOKIE) {
        let reason = "lists cookie, but cookies = \"drop\" removes that header: use one of the two";
        problems.push(FilterProblem::in_filter(index, "vary", reason));
    }
    if let Some(auth) = stack.auth.as_ref().filter(|auth| auth.forwards_credentials()) {
        let is_dropped = |name: &HeaderName| plan.drops_cookies && *name == COOKIE;
        let missing: Vec<_> = auth
            .credential_headers()
            .filter(|name| !plan.varies_by(name) && !is_dropped(name))
            .map(HeaderName::as_str)
            .collect();
        if !missing.is_empty() {
            let reason = format!(
                "the function sees the caller's credentials in {}, so one caller's reply could go to another: list the \
                 header here, or set forward = false in auth",
                missing.join(" and ")
            );
            problems.push(FilterProblem::in_filter(index, "vary", reason));
        }
    }
    problems
}

/// Parameters that `rewrite` uses but the route's path does not have, and groups that its pattern does not have.
pub(crate) fn unknown_path_parameters(filters: &[RouteFilter], path: &str) -> Vec<FilterProblem> {
    let used = filters.iter().enumerate().find(|(_, used)| used.filter == RewriteFilter::NAME);
    let built = used.and_then(|(index, used)| {
        let rewrite = build_filter::<RewriteFilter>(index, used, &GatewayCount::default()).ok()?;
        Some((index, rewrite))
    });
    let Some((index, rewrite)) = built else { return Vec::new() };
    let known: Vec<_> = path.split('/').filter_map(parameter_name).collect();
    let unknown = rewrite.parameters().filter(|name| !known.contains(name));
    let parameters = unknown.map(|name| format!("the route's path {path:?} has no parameter {{{name}}}"));
    let groups = rewrite
        .unknown_groups()
        .into_iter()
        .map(|name| format!("the pattern has no group {name:?}; if text follows a group, write it as in ${{1}}_small"));
    parameters.chain(groups).map(|reason| FilterProblem::in_filter(index, "to", reason)).collect()
}

/// Filters that have no effect without a call, parameters that the path lacks, and a redirect to the route itself.
pub(crate) fn check_redirect(route: &RouteSpec) -> Vec<FilterProblem> {
    const COMPATIBLE: [&str; 7] = ["redirect", "ip-allow", "cors", "rate-limit", "auth", "public", "headers"];
    let Some(index) = route.filters.iter().position(|used| used.filter == RedirectFilter::NAME) else {
        return Vec::new();
    };
    let others = route.filters.iter().enumerate().filter(|(_, used)| !COMPATIBLE.contains(&used.filter.as_str()));
    let reason = "not together with redirect, which answers without a call of the function";
    let mut problems: Vec<_> = others.map(|(other, _)| FilterProblem::in_filter(other, "use", reason)).collect();

    let Ok(redirect) = build_filter::<RedirectFilter>(index, &route.filters[index], &GatewayCount::default()) else {
        return problems;
    };
    let known: Vec<_> = route.path.split('/').filter_map(parameter_name).collect();
    for name in redirect.parameters().filter(|name| !known.contains(name)) {
        let reason = format!("the route's path {:?} has no parameter {{{name}}}", route.path);
        problems.push(FilterProblem::in_filter(index, "to", reason));
    }
    if redirect.leads_to(route) {
        problems.push(FilterProblem::in_filter(index, "to", "leads back to this route: name another host or path"));
    }
    problems
}

/// `size` of `{size}`, `rest` of `{*rest}`.
fn parameter_name(segment: &str) -> Option<&str> {
    let (_, name) = segment.split_once('{')?;
    name.strip_suffix('}').map(|name| name.trim_start_matches('*'))
}

#[cfg(test)]
mod tests;
