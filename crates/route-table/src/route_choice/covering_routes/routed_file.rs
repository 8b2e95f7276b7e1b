//! The routes that guard the other names of a static file, such as `/admin.html` for `/admin`.

use std::sync::Arc;

use http::request::Parts;
use onrush_invoke::InvokeError;
use onrush_types::RouteSpec;

use super::RoutedRequest;
use crate::{
    function_uri::FunctionUri,
    path_readings::{PathReading, fold_path, normalize_path},
    route_choice::{CoveringRoute, find_route, find_site},
    route_table::{RouteEntry, RouteTable},
};

/// A request for a route, and the static file that answers it.
pub struct RoutedFile<'r> {
    /// The head of the request.
    pub parts: &'r Parts,
    /// The other routes whose filters it has passed.
    pub covering: &'r [CoveringRoute],
    /// The path by which the file was found.
    pub function_uri: &'r FunctionUri,
    /// The encoded paths that also stand for the file.
    pub names: &'r [String],
    /// Whether the file is served in place of a missing one.
    pub is_substitute: bool,
}

impl RoutedFile<'_> {
    /// The guarded routes of the file's names, except those that the request has passed.
    ///
    /// # Errors
    /// If the request has no route in this table.
    pub fn find_guards(&self, table: &RouteTable) -> Result<Vec<Arc<RouteEntry>>, InvokeError> {
        let parts = self.parts;
        let site = find_site(table, parts)?;
        let requested = normalize_path(parts.uri.path()).unwrap_or_default();
        // Found again, because routes are compared by identity, and the table may be newer than the first choice.
        let matched = find_route(&site, &requested, parts).map_err(|no_route| no_route.error)?;
        let route = &**matched.entry;
        let Some(routes) = site.function_routes(route) else { return Ok(Vec::new()) };
        let function_path = self.function_uri.path_and_query.path();
        let request =
            RoutedRequest { parts, route, host_priority: matched.host_priority, function_path, ignores_hosts: true };

        let mut guards: Vec<Arc<RouteEntry>> = Vec::new();
        for name in self.names {
            let path = RouteSpec::normal_path(name);
            let reading = PathReading { path: path.clone(), is_alias: !self.is_substitute };
            request.cover_reading(&routes, &reading, &fold_path(&path), &parts.method, |entry, _| {
                let mut passed = self.covering.iter().map(|other| &other.entry).chain(&guards);
                if entry.is_guarded && !passed.any(|other| other.name == entry.name) {
                    guards.push(Arc::clone(entry));
                }
            });
        }
        Ok(guards)
    }
}
