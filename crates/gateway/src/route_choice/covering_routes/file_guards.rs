//! A static file has several names: `/admin` is `/admin.html`, and a rule of `_redirects` can give it any other. They
//! depend on the version, so their guards are checked after the route's filters have chosen one.

use std::sync::Arc;

use onrush_assets::FileNames;
use onrush_filters::{FilterRejection, FilterRequest, FilterStack, Inheritance};
use onrush_invoke::InvokeError;
use onrush_types::RouteSpec;

use super::RoutedRequest;
use crate::{
    authorization::{challenge, check_permission},
    call::file_request,
    function_uri::FunctionUri,
    gateway::{ClusterContext, Gateway},
    headers,
    path_readings::{PathReading, fold_path, normalize_path},
    route_choice::{CoveringRoute, find_route, usable_filters},
    route_table::{RouteEntry, RouteTable},
    target::ResolvedTarget,
};

/// A request that has passed the filters of its route and of the covering ones.
pub(crate) struct AdmittedRequest<'r> {
    pub(crate) passing: FilterRequest<'r>,
    pub(crate) covering: &'r [CoveringRoute],
    pub(crate) target: &'r ResolvedTarget,
    pub(crate) function_uri: &'r FunctionUri,
}

impl AdmittedRequest<'_> {
    /// Applies the guards of the other names of the file that answers the request. Returns their routes, whose
    /// waiting rooms are left to the caller.
    pub(crate) async fn check_file_guards(
        &self,
        gateway: &Gateway,
        cluster: &ClusterContext,
    ) -> Result<Vec<Arc<RouteEntry>>, FilterRejection> {
        let parts = self.passing.parts;
        let Some((assets, request)) = gateway.assets.as_ref().zip(file_request(self.target, parts, self.function_uri))
        else {
            return Ok(Vec::new());
        };
        let table = cluster.routes.current_table().await;
        let authority = if table.has_hosts() { Some(headers::request_authority(parts)?) } else { None };
        let host = authority.as_ref().map_or("", http::uri::Authority::host);
        let Some(names) = Box::pin(assets.file_names(request)).await? else { return Ok(Vec::new()) };

        let guards = self.find_guards(&table, host, &names)?;
        for guard in &guards {
            self.check_guard(cluster, guard)?;
        }
        Ok(guards)
    }

    fn find_guards(
        &self,
        table: &RouteTable,
        host: &str,
        names: &FileNames,
    ) -> Result<Vec<Arc<RouteEntry>>, InvokeError> {
        let parts = self.passing.parts;
        let site = table.site(host);
        let requested = normalize_path(parts.uri.path()).unwrap_or_default();
        // Found again, because routes are compared by identity, and the table may be newer than the first choice.
        let matched = find_route(&site, &requested, parts).map_err(|no_route| no_route.error)?;
        let route = &**matched.entry;
        let Some(routes) = site.function_routes(route) else { return Ok(Vec::new()) };
        let function_path = self.function_uri.path_and_query.path();
        let request =
            RoutedRequest { parts, route, host_priority: matched.host_priority, function_path, ignores_hosts: true };

        let mut guards: Vec<Arc<RouteEntry>> = Vec::new();
        for name in &names.paths {
            let path = RouteSpec::normal_path(name);
            let reading = PathReading { path: path.clone(), is_alias: !names.is_substitute };
            request.cover_reading(&routes, &reading, &fold_path(&path), &parts.method, |entry, _| {
                let mut passed = self.covering.iter().map(|other| &other.entry).chain(&guards);
                if entry.is_guarded && !passed.any(|other| other.name == entry.name) {
                    guards.push(Arc::clone(entry));
                }
            });
        }
        Ok(guards)
    }

    fn check_guard(&self, cluster: &ClusterContext, guard: &RouteEntry) -> Result<(), FilterRejection> {
        let filters = usable_filters(guard)?;
        let headers = &self.passing.parts.headers;
        if !filters.replaces_cluster_auth()
            && let Err(error) = check_permission(cluster, headers, &guard.name.namespace)
        {
            let header = challenge(&error, headers).map(Box::new);
            return Err(FilterRejection::Refused { error, header, by: None });
        }
        let mut inherited = FilterStack::default();
        inherited.inherit(&guard.name, filters, Inheritance::Guards);
        inherited.admit(self.passing).map(drop)
    }
}
