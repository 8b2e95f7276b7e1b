//! Finds the route of a request by host, path and method. Pure; rebuilt when the catalog's routes or grants change.
//!
//! A route for the exact host has priority over one for `*.` and its parent domain, and that over one for every host.
//! Within a path, literal segments have priority over `{name}`, and that over `{*name}`. The first route in this order
//! that accepts the method serves the request. On a granted host, only the routes of its owner take part.

mod entry; // a route with its filters
mod function_pattern; // the paths that a route's function sees
mod function_routes; // the routes of a function, by those paths
mod grants; // the namespaces that may serve a host
mod segment_tree; // patterns -> all matches of a path
mod ticket_keys; // what signs the tickets of waiting rooms
mod waiting_rooms; // the queues of routes

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use http::{HeaderValue, Method};
use imbl::OrdMap;
use onrush_catalog::{Catalog, Route};
use onrush_filters::GatewayCount;
use onrush_types::{FunctionName, Label, RouteName, RouteSpec, segments};

pub use self::{
    entry::RouteEntry,
    ticket_keys::TicketContext,
    waiting_rooms::{SharedRoom, WaitingRooms},
};
pub(crate) use self::{
    function_pattern::Specificity,
    function_routes::{FunctionRoutes, PatternMatch},
};
use self::{
    function_routes::FunctionTree,
    grants::{CatalogGrants, Grants, HostAccess},
    segment_tree::SegmentTree,
};

type CatalogRoutes = OrdMap<RouteName, Arc<Route>>;

/// What routes depend on besides the catalog.
#[derive(Clone, Default)]
pub struct TableContext {
    /// The number of gateways that share limits and queues.
    pub gateways: GatewayCount,
    /// Whether routes with neither `auth` nor `public` require a token of the cluster.
    pub is_private: bool,
    /// For the waiting rooms.
    pub tickets: TicketContext,
    /// The routes at the start of this gateway. Their waiting rooms may have a queue already.
    pub first_routes: CatalogRoutes,
}

/// All routes, prepared for requests.
#[derive(Default)]
pub struct RouteTable {
    /// The catalog's routes from which the table was built.
    source: CatalogRoutes,
    entries: HashMap<RouteName, Arc<RouteEntry>>,
    routed_functions: HashSet<FunctionName>,
    exact_hosts: HashMap<String, HostRoutes>,
    /// By parent domain, without `*.`.
    wildcard_hosts: HashMap<String, HostRoutes>,
    every_host: HostRoutes,
    grants: Grants,
    /// The queues of its routes.
    pub waiting_rooms: WaitingRooms,
}

/// The routes of one host.
#[derive(Default)]
struct HostRoutes {
    /// The routes of one pattern have different methods.
    paths: SegmentTree<Arc<RouteEntry>>,
    /// Only functions that have a route with restrictions, on any host.
    functions: HashMap<FunctionName, FunctionTree>,
    namespaces: HashSet<Label>,
}

/// How a route matches a host, in ascending priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HostPriority {
    Every,
    Wildcard,
    Exact,
}

/// The routes that match a request's host.
pub(crate) struct SiteRoutes<'t> {
    /// In descending priority.
    hosts: [(HostPriority, Option<&'t HostRoutes>); 3],
    access: HostAccess<'t>,
}

pub(crate) struct RouteMatch<'t> {
    pub(crate) entry: &'t Arc<RouteEntry>,
    pub(crate) host_priority: HostPriority,
    /// Whether the route has the best pattern of its host for the path, with a rest that is not empty. Otherwise the
    /// request has reached it by an empty rest, or because better patterns lack the method.
    pub(crate) is_direct: bool,
    /// The guarded routes that an indirect match has passed over. Their guards still apply.
    pub(crate) passed_guards: Vec<&'t Arc<RouteEntry>>,
}

/// Why no route matches.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RouteMiss {
    /// No route has this path.
    Path,
    /// The path has routes, but only for these methods.
    Method(HeaderValue),
}

impl HostRoutes {
    fn insert(&mut self, entry: &Arc<RouteEntry>, has_restricted_function: bool) -> Result<(), String> {
        self.namespaces.insert(entry.name.namespace.clone());
        // Also if the path conflicts: the route's restrictions are still wanted for its handler.
        if has_restricted_function {
            self.functions.entry(entry.function.clone()).or_default().insert(entry);
        }
        let entries = self.paths.values_mut(segments(&RouteSpec::normal_path(&entry.route.spec.path)));
        // The catalog does not find this conflict, because it compares paths as they are written.
        if let Some(other) = entries.iter().find(|other| other.shares_method_with(entry)) {
            return Err(format!("{} has the same path in another encoding", other.name));
        }
        entries.push(Arc::clone(entry));
        Ok(())
    }
}

impl RouteTable {
    /// Builds the table of the catalog's routes. Entries that did not change since `previous` are kept.
    pub fn build(routes: &CatalogRoutes, previous: &Self, context: &TableContext) -> Self {
        let prepare = |(name, route): (&RouteName, &Arc<Route>)| match previous.entries.get(name) {
            Some(known) if known.route == *route => Arc::clone(known),
            known => Arc::new(RouteEntry::new(route, known, context)),
        };
        let mut entries: Vec<_> = routes.iter().map(prepare).collect();
        // If two paths differ only in their encoding, the one in normal form has priority.
        entries.sort_by_cached_key(|entry| *RouteSpec::normal_path(&entry.route.spec.path) != *entry.route.spec.path);
        let restricted: HashSet<_> =
            entries.iter().filter(|entry| entry.is_restricted).map(|entry| &entry.function).collect();

        let waiting_rooms = WaitingRooms::build(&entries, &previous.waiting_rooms, context);
        let mut table = Self { source: routes.clone(), waiting_rooms, ..Self::default() };
        for entry in &entries {
            let name = &entry.name;
            if let Err(reason) = &entry.filters {
                tracing::warn!(route = %name, reason, "route not served: this node cannot build its filters");
            }
            let host = table.routes_of_host(entry.route.spec.host.as_deref());
            if let Err(reason) = host.insert(entry, restricted.contains(&entry.function)) {
                tracing::warn!(route = %name, reason, "route not served: its path conflicts with another route");
            }
            table.routed_functions.insert(entry.function.clone());
            table.entries.insert(name.clone(), Arc::clone(entry));
        }
        table
    }

    /// Leaves each granted host to the routes of its owner.
    pub fn with_grants(self, grants: &CatalogGrants) -> Self {
        Self { grants: Grants::new(grants), ..self }
    }

    fn routes_of_host(&mut self, host: Option<&str>) -> &mut HostRoutes {
        match (host, host.and_then(|host| host.strip_prefix("*."))) {
            (None, _) => &mut self.every_host,
            (_, Some(parent)) => self.wildcard_hosts.entry(parent.to_owned()).or_default(),
            (Some(host), None) => self.exact_hosts.entry(host.to_owned()).or_default(),
        }
    }

    /// Whether the table was built from the routes and grants of this catalog.
    pub fn is_built_from(&self, catalog: &Catalog) -> bool {
        let has_routes = self.source.ptr_eq(&catalog.routes) || (self.source.is_empty() && catalog.routes.is_empty());
        has_routes && self.grants.is_built_from(&catalog.hosts)
    }

    /// Whether the choice of a route may depend on the host.
    pub(crate) fn has_hosts(&self) -> bool {
        !(self.exact_hosts.is_empty() && self.wildcard_hosts.is_empty() && self.grants.is_empty())
    }

    /// The route with this name. It is the same allocation in later tables until the route changes.
    pub fn find_entry(&self, name: &RouteName) -> Option<&Arc<RouteEntry>> {
        self.entries.get(name)
    }

    /// Whether any route calls the function.
    pub fn has_route_to(&self, function: &FunctionName) -> bool {
        self.routed_functions.contains(function)
    }

    /// One guarded route of each function that has none in `previous`.
    pub fn newly_guarded(&self, previous: &Self) -> Vec<&RouteEntry> {
        let mut known: HashSet<_> =
            previous.entries.values().filter(|entry| entry.is_guarded).map(|entry| &entry.function).collect();
        self.entries
            .values()
            .map(|entry| &**entry)
            .filter(|entry| entry.is_guarded && known.insert(&entry.function))
            .collect()
    }

    /// The routes for a host without its port.
    pub(crate) fn site(&self, host: &str) -> SiteRoutes<'_> {
        let host = if host.ends_with('.') || host.bytes().any(|byte| byte.is_ascii_uppercase()) {
            Cow::Owned(host.trim_end_matches('.').to_ascii_lowercase())
        } else {
            Cow::Borrowed(host)
        };
        let parent = host.split_once('.').filter(|(label, _)| !label.is_empty()).map(|(_, parent)| parent);
        let exact = self.exact_hosts.get(&*host);
        let hosts = [
            (HostPriority::Exact, exact),
            (HostPriority::Wildcard, parent.and_then(|parent| self.wildcard_hosts.get(parent))),
            (HostPriority::Every, Some(&self.every_host)),
        ];
        SiteRoutes { hosts, access: self.grants.access(&host, parent, exact.map(|routes| &routes.namespaces)) }
    }
}

impl<'t> SiteRoutes<'t> {
    /// Finds the route for a path in normal form and a method.
    pub(crate) fn find(&self, path: &str, method: &Method) -> Result<RouteMatch<'t>, RouteMiss> {
        let Some(path) = path.strip_prefix('/') else { return Err(RouteMiss::Path) };
        let mut first = None;
        let mut direct = None;
        let mut passed_guards = Vec::new();
        for (host_priority, routes) in self.hosts {
            let Some(routes) = routes else { continue };
            let mut has_seen_best = false;
            let _stopped_early = routes.paths.visit(path.split('/'), &mut |matched| {
                let entries = self.permitted(matched.values, host_priority);
                if entries.clone().next().is_none() {
                    return ControlFlow::Continue(());
                }
                let is_best = !matched.has_empty_rest && !has_seen_best;
                has_seen_best |= is_best;
                let accepting = find_accepting(entries.clone(), method);
                if accepting.is_none() && (first.is_none() || is_best) {
                    passed_guards.extend(entries.filter(|entry| entry.is_guarded));
                }
                first = first.or(accepting.map(|entry| (entry, host_priority)));
                if is_best {
                    direct = accepting;
                }
                if first.is_some() && has_seen_best { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            if direct.is_some() {
                break;
            }
        }

        let Some((entry, host_priority)) = first else { return Err(self.explain_miss(path)) };
        let is_direct = direct.is_some_and(|direct| Arc::ptr_eq(direct, entry));
        if is_direct {
            passed_guards.clear();
        } else {
            passed_guards.extend(direct.filter(|direct| direct.is_guarded));
        }
        Ok(RouteMatch { entry, host_priority, is_direct, passed_guards })
    }

    fn permitted(
        &self,
        entries: &'t [Arc<RouteEntry>],
        priority: HostPriority,
    ) -> impl Iterator<Item = &'t Arc<RouteEntry>> + Clone + use<'t> {
        let access = self.access;
        entries.iter().filter(move |entry| access.permits(&entry.name.namespace, priority))
    }

    fn explain_miss(&self, path: &str) -> RouteMiss {
        let mut names: Vec<&str> = Vec::new();
        for (priority, routes) in self.hosts {
            let Some(routes) = routes else { continue };
            let _visited_all = routes.paths.visit(path.split('/'), &mut |matched| {
                let entries = self.permitted(matched.values, priority);
                names.extend(entries.flat_map(|entry| &entry.methods).map(Method::as_str));
                ControlFlow::Continue(())
            });
        }
        if names.is_empty() {
            return RouteMiss::Path;
        }
        if names.contains(&"GET") {
            names.push("HEAD");
        }
        names.sort_unstable();
        names.dedup();
        RouteMiss::Method(HeaderValue::try_from(names.join(", ")).unwrap_or(HeaderValue::from_static("GET")))
    }

    /// The routes of the same function as `own`. `None` if no other one has restrictions, as for most requests.
    pub(crate) fn function_routes(&self, own: &RouteEntry) -> Option<FunctionRoutes<'t>> {
        let trees = self
            .hosts
            .map(|(priority, routes)| (priority, routes.and_then(|routes| routes.functions.get(&own.function))));
        FunctionRoutes::new(trees, own)
    }
}

/// The route of one pattern for a method. One that lists HEAD has priority over one for GET.
fn find_accepting<'t>(
    mut entries: impl Iterator<Item = &'t Arc<RouteEntry>> + Clone,
    method: &Method,
) -> Option<&'t Arc<RouteEntry>> {
    let listing = entries.clone().find(|entry| entry.lists_method(method));
    listing.or_else(|| entries.find(|entry| entry.accepts(method)))
}

#[cfg(test)]
pub(crate) mod tests;
