//! A static file has several names: `/admin` is `/admin.html`, and a rule of `_redirects` can give it any other. They
//! depend on the version, so their guards are checked after the route's filters have chosen one.

use std::sync::Arc;

use onrush_filters::{FilterRejection, FilterRequest, FilterStack, Inheritance};
use onrush_route_table::{CoveringRoute, FunctionUri, RouteEntry, RoutedFile};

use crate::{
    authorization::{challenge, check_permission},
    call::file_request,
    gateway::{ClusterContext, Gateway},
    target::ResolvedTarget,
};

/// A request that has passed the filters of its route and of the covering ones.
pub(super) struct AdmittedRequest<'r> {
    pub(super) passing: FilterRequest<'r>,
    pub(super) covering: &'r [CoveringRoute],
    pub(super) target: &'r ResolvedTarget,
    pub(super) function_uri: &'r FunctionUri,
}

impl AdmittedRequest<'_> {
    /// Applies the guards of the other names of the file that answers the request. Returns their routes, whose
    /// waiting rooms are left to the caller.
    pub(super) async fn check_file_guards(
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
        let Some(names) = Box::pin(assets.file_names(request)).await? else { return Ok(Vec::new()) };

        let file = RoutedFile {
            parts,
            covering: self.covering,
            function_uri: self.function_uri,
            names: &names.paths,
            is_substitute: names.is_substitute,
        };
        let guards = file.find_guards(&table)?;
        for guard in &guards {
            self.check_guard(cluster, guard)?;
        }
        Ok(guards)
    }

    fn check_guard(&self, cluster: &ClusterContext, guard: &RouteEntry) -> Result<(), FilterRejection> {
        let filters = guard.usable_filters()?;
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
