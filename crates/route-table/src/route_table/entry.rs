//! A route, prepared for requests.

use std::sync::{Arc, OnceLock};

use http::Method;
use onrush_catalog::Route;
use onrush_filters::{FilterStack, WaitingRoom};
use onrush_invoke::InvokeError;
use onrush_stats::{CallStats, RouteCounter, count_public_segments};
use onrush_types::{
    Code, FunctionName, FunctionRef, PathSegment, Qualifier, RouteFilter, RouteName, RouteSpec, segments,
};

use super::{TableContext, function_pattern::FunctionPattern};

/// A route with its filters built.
pub struct RouteEntry {
    /// The route's name, with its namespace.
    pub name: RouteName,
    pub(super) route: Arc<Route>,
    /// The function that it calls.
    pub function: FunctionName,
    /// Empty for a route that accepts all methods.
    pub(super) methods: Vec<Method>,
    /// Or why this node cannot build the filters. The route must not be served without them.
    pub filters: Result<Arc<FilterStack>, String>,
    /// Whether its filter `rewrite` replaces the beginning of the path.
    pub(crate) replaces_prefix: bool,
    /// Whether it admits only certain clients: by `auth`, `ip-allow`, `waiting-room` or the tokens of a private
    /// cluster. Unknown filters count as guards.
    pub is_guarded: bool,
    /// Whether it is guarded, or has limits or `headers`.
    pub(crate) is_restricted: bool,
    /// Whether it admits every client, and changes neither requests nor replies.
    pub is_transparent: bool,
    /// The paths that its function sees. A redirect has none, so it neither guards nor exempts a handler.
    pub(crate) function_patterns: Vec<FunctionPattern>,
    /// Set by its first request, if the gateway keeps statistics.
    pub counter: OnceLock<Arc<RouteCounter>>,
    /// Logs and traces omit the later segments of its paths.
    pub public_segments: usize,
}

impl RouteEntry {
    pub(super) fn new(route: &Arc<Route>, previous: Option<&Arc<Self>>, context: &TableContext) -> Self {
        let filters = build_filters(&route.spec.filters, previous, context);
        let stack = filters.as_deref().ok();
        let needs_token = |stack: &FilterStack| context.is_private && !stack.replaces_cluster_auth();
        let is_guarded = stack.is_none_or(|stack| stack.has_guards() || needs_token(stack));
        let path = &route.spec.path;
        let rewritten = stack.unwrap_or(&FilterStack::default()).rewritten_paths(path);
        let redirects = stack.is_some_and(FilterStack::redirects);
        Self {
            name: route.name.clone(),
            function: route.spec.target(&route.name.namespace),
            methods: route.spec.methods.iter().filter_map(|name| Method::from_bytes(name.as_bytes()).ok()).collect(),
            replaces_prefix: find_rewrite(&route.spec).is_some_and(|rewrite| rewrite.parameters.contains_key("prefix")),
            is_guarded,
            is_restricted: is_guarded || stack.is_some_and(FilterStack::has_restrictions),
            is_transparent: !is_guarded && route.spec.filters.iter().all(|used| used.filter == "public"),
            function_patterns: if redirects { Vec::new() } else { FunctionPattern::for_route(path, &rewritten) },
            filters,
            counter: OnceLock::new(),
            public_segments: count_public_segments(&route.spec.path),
            route: Arc::clone(route),
        }
    }

    /// Its filters.
    ///
    /// # Errors
    /// `unavailable` if this node cannot build them.
    pub fn usable_filters(&self) -> Result<&Arc<FilterStack>, InvokeError> {
        self.filters.as_ref().map_err(|reason| {
            let message = format!("this node cannot serve the route {}: {reason}", self.name);
            InvokeError::refused(Code::Unavailable, message)
        })
    }

    /// Its filter `waiting-room`.
    pub fn waiting_room(&self) -> Option<&Arc<WaitingRoom>> {
        self.filters.as_ref().ok()?.waiting_room()
    }

    /// Creates the counter at the route's first request.
    pub fn counter_in(&self, stats: Option<&CallStats>) -> Option<&Arc<RouteCounter>> {
        stats.map(|stats| self.counter.get_or_init(|| stats.add_route_counter(&self.name, &self.route.spec.path)))
    }

    /// The version or alias that it calls.
    pub fn qualifier(&self) -> &Qualifier {
        &self.route.spec.qualifier
    }

    /// The version that the route calls, or that with another qualifier.
    pub fn function_ref(&self, qualifier: Option<&Qualifier>) -> FunctionRef {
        let qualifier = qualifier.unwrap_or(self.qualifier()).clone();
        FunctionRef { function: self.function.clone(), qualifier }
    }

    /// The value of a parameter in a path that matches the route.
    pub fn parameter<'p>(&self, path: &'p str, name: &str) -> Option<&'p str> {
        segments(&self.route.spec.path).enumerate().find_map(|(index, segment)| match segment {
            PathSegment::Parameter(known) if known == name => path.split('/').nth(index + 1),
            PathSegment::Rest(known) if known == name => path.splitn(index + 2, '/').nth(index + 1),
            PathSegment::Literal(_) | PathSegment::Parameter(_) | PathSegment::Rest(_) => None,
        })
    }

    /// Whether the route accepts a method. A route for GET also accepts HEAD.
    pub(crate) fn accepts(&self, method: &Method) -> bool {
        self.methods.is_empty() || self.lists_method(method) || (*method == Method::HEAD && self.accepts(&Method::GET))
    }

    /// Whether the route lists a method explicitly.
    pub(crate) fn lists_method(&self, method: &Method) -> bool {
        self.methods.contains(method)
    }

    /// Whether a request has the same outcome with both routes: the same function behind the same filters.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        self.function_ref(None) == other.function_ref(None) && self.route.spec.filters == other.route.spec.filters
    }

    pub(crate) fn has_rewrite_of(&self, other: &Self) -> bool {
        find_rewrite(&self.route.spec) == find_rewrite(&other.route.spec)
    }

    pub(super) fn shares_method_with(&self, other: &Self) -> bool {
        let accepts_all = self.methods.is_empty() || other.methods.is_empty();
        accepts_all || self.methods.iter().any(|method| other.lists_method(method))
    }
}

/// Builds a route's filters. They keep the state of the previous ones, such as the counters of rate limits.
fn build_filters(
    filters: &[RouteFilter],
    previous: Option<&Arc<RouteEntry>>,
    context: &TableContext,
) -> Result<Arc<FilterStack>, String> {
    if let Some(unchanged) = previous.filter(|previous| previous.route.spec.filters == filters) {
        return unchanged.filters.clone();
    }
    let mut stack = FilterStack::compile(filters, &context.gateways)
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
    if let Some(Ok(previous)) = previous.map(|previous| &previous.filters) {
        stack.keep_counters(previous);
    }
    Ok(Arc::new(stack))
}

fn find_rewrite(spec: &RouteSpec) -> Option<&RouteFilter> {
    spec.filters.iter().find(|used| used.filter == "rewrite")
}
