//! Decides which route serves a request, which path its function sees, and which filters apply. Pure.
//!
//! One route serves the request. If the function may understand it as a request for another route, that route's
//! restrictions apply in addition, or the request is refused. `docs/internals/design/gateway.md`
//! has the reasons.

mod covering_routes; // other routes whose handler the function may run
mod overrides; // methods and paths in headers and queries

use std::{borrow::Cow, sync::Arc};

use http::{HeaderValue, Method, Response, StatusCode, header::ALLOW, request::Parts, uri::PathAndQuery};
use onrush_filters::{FilterStack, Inheritance, preflight_method};
use onrush_invoke::InvokeError;
use onrush_types::Code;

use self::covering_routes::RoutedRequest;
pub use self::covering_routes::routed_file::RoutedFile;
use crate::{
    function_uri::FunctionUri,
    path_readings::{normalize_path, resolve_separators},
    request_authority::request_authority,
    route_table::{RouteEntry, RouteMatch, RouteMiss, RouteTable, SiteRoutes},
};

/// How a request is served.
pub struct RouteChoice {
    /// The route that serves it.
    pub entry: Arc<RouteEntry>,
    /// The route's filters, and those that it inherits from `covering`.
    pub filters: Arc<FilterStack>,
    /// What the function sees of the path.
    pub function_uri: FunctionUri,
    /// The other routes whose filters apply.
    pub covering: Vec<CoveringRoute>,
    /// Whether another route to the function has guards, which may apply to another name of a static file.
    pub has_other_guards: bool,
    /// The response of the filter `redirect`, for clients that the other filters admit.
    pub redirect: Option<Box<Response<()>>>,
}

/// Another route whose filters a request must pass.
pub struct CoveringRoute {
    /// That route.
    pub entry: Arc<RouteEntry>,
    inheritance: Inheritance,
}

/// Why a request has no route.
pub struct NoRoute {
    /// What the client is told.
    pub error: InvokeError,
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
    pub fn complete_response<B>(self, response: &mut Response<B>) {
        if let Some(methods) = self.allowed_methods {
            response.headers_mut().insert(ALLOW, *methods);
            *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        }
    }
}

impl CoveringRoute {
    fn add(routes: &mut Vec<Self>, entry: Arc<RouteEntry>, inheritance: Inheritance) {
        match routes.iter_mut().find(|known| Arc::ptr_eq(&known.entry, &entry)) {
            Some(known) => known.inheritance = known.inheritance.max(inheritance),
            None => routes.push(Self { entry, inheritance }),
        }
    }
}

/// Chooses the route of a request.
///
/// # Errors
/// If no route matches, if the path is ambiguous, or if this node cannot build a filter that applies.
pub fn choose_route(table: &RouteTable, parts: &Parts) -> Result<RouteChoice, NoRoute> {
    let target = parts.uri.path_and_query().map_or_else(|| Cow::Owned(PathAndQuery::from_static("/")), Cow::Borrowed);
    let has_dots =
        || InvokeError::refused(Code::BadRequest, "invalid path: it contains . or .. segments; resolve them");
    let path = normalize_path(target.path()).ok_or_else(has_dots)?;
    let site = find_site(table, parts)?;
    let RouteMatch { entry, host_priority, passed_guards, .. } = find_route(&site, &path, parts)?;
    check_separators(&site, &path, parts, entry)?;

    let own_filters = entry.usable_filters()?;
    let redirect = own_filters.redirect(&path, target.query(), |name| entry.parameter(&path, name))?.map(Box::new);
    let rewritten = own_filters.path(&path, target.query(), |name| entry.parameter(&path, name))?;
    let is_rewritten = rewritten.is_some();
    let function_uri = match rewritten {
        // Any path can be rewritten to `/`, such as those of a single-page application. It is not a prefix then.
        Some(new) if new.path() != "/" || entry.replaces_prefix => FunctionUri::without_prefix(&path, new),
        Some(new) => FunctionUri::new(new),
        None => FunctionUri::new(target.into_owned()),
    };

    let mut covering = Vec::new();
    for guard in passed_guards {
        CoveringRoute::add(&mut covering, Arc::clone(guard), Inheritance::Guards);
    }
    let function_path = function_uri.path_and_query.path();
    let request = RoutedRequest { parts, route: entry, host_priority, function_path, ignores_hosts: is_rewritten };
    let function_routes = site.function_routes(entry);
    let has_other_guards = function_routes.as_ref().is_some_and(|routes| routes.has_other_guards);
    if redirect.is_some() {
        // No handler runs, so there is none to guard.
        covering.clear();
    } else {
        request.find_covering_routes(function_routes.as_ref(), &mut covering)?;
    }
    let mut filters = Arc::clone(own_filters);
    for other in &covering {
        Arc::make_mut(&mut filters).inherit(&other.entry.name, other.entry.usable_filters()?, other.inheritance);
    }
    Ok(RouteChoice { entry: Arc::clone(entry), filters, function_uri, covering, has_other_guards, redirect })
}

fn find_site<'t>(table: &'t RouteTable, parts: &Parts) -> Result<SiteRoutes<'t>, InvokeError> {
    let authority = if table.has_hosts() { Some(request_authority(parts)?) } else { None };
    Ok(table.site(authority.as_ref().map_or("", http::uri::Authority::host)))
}

/// Refuses a path whose unusual separators hide that it belongs to a route with restrictions, of whichever function.
fn check_separators(site: &SiteRoutes<'_>, path: &str, parts: &Parts, route: &RouteEntry) -> Result<(), InvokeError> {
    let Some(resolved) = resolve_separators(path) else { return Ok(()) };
    let Ok(other) = find_route(site, &resolved, parts) else { return Ok(()) };
    let mut routes = other.passed_guards.iter().chain([&other.entry]);
    if routes.any(|other| other.is_restricted && !other.is_equivalent(route)) {
        return Err(ambiguous_path(&format!(
            "it contains %2F, // or \\, and some servers read it as {resolved:?}, which has another route"
        )));
    }
    Ok(())
}

fn ambiguous_path(reason: &str) -> InvokeError {
    InvokeError::refused(Code::BadRequest, format!("ambiguous path: {reason}; send the intended path"))
}

fn find_route<'t>(site: &SiteRoutes<'t>, path: &str, parts: &Parts) -> Result<RouteMatch<'t>, NoRoute> {
    if let Some(matched) = find_preflight_route(site, path, parts) {
        return Ok(matched);
    }
    let allowed_methods = match site.find(path, &parts.method) {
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
/// filter `cors` and no route for the path lists OPTIONS explicitly.
fn find_preflight_route<'t>(site: &SiteRoutes<'t>, path: &str, parts: &Parts) -> Option<RouteMatch<'t>> {
    let method = Method::from_bytes(preflight_method(parts)?.as_bytes()).ok()?;
    let matched = site.find(path, &method).ok()?;
    let has_priority = |options: RouteMatch<'_>| {
        options.entry.lists_method(&Method::OPTIONS) && (options.is_direct || !matched.is_direct)
    };
    if site.find(path, &Method::OPTIONS).is_ok_and(has_priority) {
        return None;
    }
    matched.entry.filters.as_ref().is_ok_and(|filters| filters.answers_preflight()).then_some(matched)
}

#[cfg(test)]
mod tests;
