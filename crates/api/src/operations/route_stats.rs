//! The requests of routes in the last minutes or the last hour, summed over the nodes.

use std::collections::BTreeSet;

use onrush_stats::{Resolution, RouteQuery, RouteReport, RouteTotals, TopEntry};
use onrush_types::Label;

use super::acquire_permit;
use crate::{
    Api, ApiError, Operation,
    views::{RouteStatsView, RouteTotalsView, TopEntryView},
};

/// Entries in each list of frequent values.
const TOP_ENTRIES: usize = 10;

impl Api {
    /// The numbers of the routes that the caller may read, optionally of one namespace or with one name.
    pub(crate) async fn route_stats(
        &self,
        resolution: Resolution,
        namespace: Option<Label>,
        name: Option<Label>,
    ) -> Result<RouteStatsView, ApiError> {
        let nodes = self.status()?.nodes;
        let _permit = acquire_permit(&self.stats_readers, "readers of statistics")?;
        let catalog = self.deps.store.watch().borrow().clone();
        let mut namespaces: BTreeSet<_> = match namespace {
            Some(namespace) => [namespace].into(),
            None => catalog.routes.keys().map(|route| route.namespace.clone()).collect(),
        };
        namespaces.retain(|namespace| self.may(Some(namespace), Operation::ReadRoutes));

        let query = RouteQuery { resolution, now_ms: self.now_ms(), namespaces, name };
        let reports = self.deps.reports.collect_routes(&query).await;
        let missing = nodes.iter().filter(|node| !reports.contains_key(&node.id));
        let missing_nodes = missing.map(|node| node.name.to_string()).collect();
        let mut sum = RouteReport::default();
        reports.into_values().for_each(|report| sum.merge(report));

        let mut routes = Vec::new();
        for (namespace, totals) in sum.routes {
            for (name, RouteTotals { requests, cache }) in totals {
                routes.push(RouteTotalsView {
                    namespace: namespace.to_string(),
                    name: name.to_string(),
                    requests,
                    cache,
                });
            }
        }
        Ok(RouteStatsView {
            start_ms: resolution.start_ms(query.now_ms),
            interval_ms: resolution.interval_ms(),
            requests: sum.series,
            routes,
            top: sum.top.into_iter().map(|(kind, entries)| (kind, list_top(entries))).collect(),
            truncated: sum.is_truncated,
            missing_nodes,
        })
    }
}

fn list_top(entries: Vec<TopEntry>) -> Vec<TopEntryView> {
    let to_view = |TopEntry { namespace, name, value, frequency }| TopEntryView {
        route: format!("{name}.{namespace}"),
        value,
        requests: frequency.requests,
    };
    entries.into_iter().take(TOP_ENTRIES).map(to_view).collect()
}
