//! Gateways serve some static files of a function's other versions, under the routes of today. A file that was removed
//! together with its guard would become public that way, so a function remembers where its routes were stricter.

use std::sync::Arc;

use imbl::{OrdMap, ordmap::DiffItem};
use onrush_types::{Feature, FunctionName, PathSegment, RouteFilter, RouteName, RouteSpec, VersionNumber, segments};

use crate::{Catalog, Function, FunctionVersion, Route};

/// Maximum number of paths that a function remembers. More are replaced by the whole site.
const MAX_PATHS: usize = 32;

/// Who can read which files through a route.
#[derive(PartialEq)]
struct RouteAccess<'r> {
    /// The paths that the function may see.
    path: &'r str,
    /// The filters that admit clients.
    filters: Vec<&'r RouteFilter>,
}

impl<'r> RouteAccess<'r> {
    fn of(route: &'r RouteSpec) -> Self {
        let is_rewritten = route.filters.iter().any(|used| used.filter == "rewrite");
        let admits = |used: &&RouteFilter| ["auth", "ip-allow", "public"].contains(&used.filter.as_str());
        Self {
            path: if is_rewritten { RouteSpec::WHOLE_SITE } else { &route.path },
            filters: route.filters.iter().filter(admits).collect(),
        }
    }

    /// Without `public`, a private cluster requires its token.
    fn may_be_guarded(&self) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|used| used.filter != "public")
    }
}

impl Catalog {
    /// Whether the file of a version must not be served on behalf of another version, because its encoded path had a
    /// guard that is gone, or had no route.
    pub fn withholds_file(&self, version: &FunctionVersion, path: &str) -> bool {
        let Some(function) = self.functions.get(&version.function) else { return true };
        let mut recorded = function.withheld_files.iter();
        recorded.any(|(pattern, last)| version.number <= *last && may_match(pattern, path))
            || self.had_other_guard_in_release(version, path)
    }

    /// Covers the routes that changed before the cluster had [`Feature::WithheldFiles`].
    fn had_other_guard_in_release(&self, version: &FunctionVersion, path: &str) -> bool {
        let name = &version.function;
        let releases = self.apps_in(&name.namespace).flat_map(|app| &app.releases);
        let routes = releases
            .filter(|release| release.functions.get(&name.name).is_some_and(|it| it.number == version.number))
            .flat_map(|release| release.bindings.routes.values());
        routes.filter(|route| route.spec.function == name.name).any(|route| {
            let access = RouteAccess::of(&route.spec);
            access.may_be_guarded() && may_match(access.path, path) && !self.has_access(name, &access)
        })
    }

    fn has_access(&self, function: &FunctionName, access: &RouteAccess<'_>) -> bool {
        self.routes_to(function).any(|route| RouteAccess::of(&route.spec) == *access)
    }

    /// Records what a command has opened. `before` has the routes before it.
    pub(super) fn withhold_files(&mut self, before: &OrdMap<RouteName, Arc<Route>>) {
        if before.ptr_eq(&self.routes) || !self.level().supports(Feature::WithheldFiles) {
            return;
        }
        let after = self.routes.clone();
        for change in before.diff(&after) {
            match change {
                DiffItem::Add(_, new) => self.withhold_for_new_route(new, before),
                DiffItem::Remove(_, old) => self.withhold_for_old_route(old),
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    self.withhold_for_old_route(old);
                    self.withhold_for_new_route(new, before);
                }
            }
        }
    }

    /// Each version that existed before the command may have had files behind the route's guard.
    fn withhold_for_old_route(&mut self, route: &Route) {
        let name = route.spec.target(&route.name.namespace);
        let access = RouteAccess::of(&route.spec);
        if access.may_be_guarded() && !self.has_access(&name, &access) {
            let revision = self.revision;
            self.withhold(&name, access.path, |_, version| version.revision <= revision);
        }
    }

    /// A new route publishes the newest version, and not what was removed from it.
    fn withhold_for_new_route(&mut self, route: &Route, before: &OrdMap<RouteName, Arc<Route>>) {
        let namespace = &route.name.namespace;
        let path = RouteAccess::of(&route.spec).path;
        let had_path = before.values().any(|old| {
            old.name.namespace == *namespace
                && old.spec.function == route.spec.function
                && [path, RouteSpec::WHOLE_SITE].contains(&RouteAccess::of(&old.spec).path)
        });
        if !had_path {
            self.withhold(&route.spec.target(namespace), path, |newest, version| version.number < newest);
        }
    }

    /// `is_affected` gets the newest number and a version.
    fn withhold(
        &mut self,
        name: &FunctionName,
        path: &str,
        is_affected: impl Fn(VersionNumber, &FunctionVersion) -> bool,
    ) {
        let Some(function) = self.functions.get(name) else { return };
        let mut with_files = function.versions.values().filter(|version| version.spec.assets.is_some());
        let Some(last) = with_files.rfind(|version| is_affected(function.latest.number, version)) else { return };

        let mut paths = function.withheld_files.clone();
        paths.insert(path.to_owned(), paths.get(path).map_or(last.number, |known| last.number.max(*known)));
        if paths.len() > MAX_PATHS {
            paths = OrdMap::unit(RouteSpec::WHOLE_SITE.to_owned(), paths.values().copied().fold(last.number, Ord::max));
        }
        self.store_function(Function { withheld_files: paths, ..Function::clone(function) });
    }
}

/// Whether a route's path matches in any case, as its guards do.
fn may_match(pattern: &str, path: &str) -> bool {
    let pattern = RouteSpec::normal_path(pattern);
    let path = RouteSpec::normal_path(path);
    let mut names = path.split('/').skip(1);
    for segment in segments(pattern.trim_end_matches('/')) {
        match (segment, names.next()) {
            (PathSegment::Rest(_), _) => return true,
            (PathSegment::Parameter(_), Some(_)) => {}
            (PathSegment::Literal(text), Some(name)) if text.eq_ignore_ascii_case(name) => {}
            _ => return false,
        }
    }
    names.next().is_none()
}
