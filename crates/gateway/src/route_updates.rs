//! Rebuilds the route table when the catalog changes, and counts the gateways of the cluster, in the background.

mod room_reports; // what gateways tell each other about waiting rooms

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use bytes::Bytes;
use onrush_catalog::Catalog;
use onrush_invoke::InvokeError;
use onrush_route_table::{RouteTable, TableContext};
use onrush_types::{ClusterView, FunctionName};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use crate::{
    Config,
    route_call::{ChallengeResponder, RouteMetrics},
};

/// Maximum time that a request waits for the routes of the current catalog. Building them takes milliseconds.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause after a rebuild, so that many writes in a row cause few rebuilds. Requests wait for the current routes
/// anyway.
const REBUILD_PAUSE: Duration = Duration::from_millis(5);

/// Delay of a rebuild that no request waits for, so that many writes in a row cause only one.
const REBUILD_DELAY: Duration = Duration::from_millis(50);

/// Time in which a node that has started hears all living nodes by gossip. That takes about a second.
const GOSSIP_SETTLE_TIME: Duration = Duration::from_secs(3);

/// The routes of the current catalog.
pub(crate) struct RouteUpdates {
    catalog: watch::Receiver<Arc<Catalog>>,
    view: watch::Receiver<Arc<ClusterView>>,
    table: watch::Sender<Arc<RouteTable>>,
    /// Notified when a request waits for a rebuild.
    rebuild_needed: Notify,
    pub(crate) context: TableContext,
    pub(crate) metrics: RouteMetrics,
    /// `None` without ACME.
    pub(crate) challenges: Option<ChallengeResponder>,
    /// The newest messages about this gateway's waiting rooms.
    room_reports: watch::Sender<Vec<Bytes>>,
    /// Whether any client can call a function by its name, past the guards of its routes.
    has_open_names: bool,
    proxy_warning: Once,
}

impl RouteUpdates {
    pub(crate) fn new(
        catalog: watch::Receiver<Arc<Catalog>>,
        view: watch::Receiver<Arc<ClusterView>>,
        config: &Config,
        is_private: bool,
    ) -> Self {
        let first_routes = catalog.borrow().routes.clone();
        Self {
            catalog,
            view,
            table: watch::Sender::default(),
            rebuild_needed: Notify::new(),
            context: TableContext { is_private, first_routes, ..TableContext::default() },
            metrics: RouteMetrics::new(),
            challenges: None,
            room_reports: watch::Sender::default(),
            has_open_names: !is_private && !config.routes_only,
            proxy_warning: Once::new(),
        }
    }

    /// The table of the current catalog, so that a route works as soon as its change is confirmed.
    pub(crate) async fn current_table(&self) -> Arc<RouteTable> {
        let table = self.table.borrow().clone();
        if table.is_built_from(&self.catalog.borrow()) {
            return table;
        }
        let is_current = |table: &Arc<RouteTable>| table.is_built_from(&self.catalog.borrow());
        self.rebuild_needed.notify_one();
        let mut tables = self.table.subscribe();
        // Boxed, so that this rare case does not enlarge the future of every request.
        let rebuilt = Box::pin(tokio::time::timeout(REBUILD_TIMEOUT, tables.wait_for(is_current))).await;
        match rebuilt {
            Ok(Ok(table)) => table.clone(),
            // Outdated routes are better than none.
            Ok(Err(_)) | Err(_) => self.table.borrow().clone(),
        }
    }

    /// The table, and its later versions.
    pub(crate) fn watch_table(&self) -> watch::Receiver<Arc<RouteTable>> {
        self.table.subscribe()
    }

    /// Logs the first refusal of a forwarded request. Browsers get a page without the reason.
    pub(crate) fn warn_of_proxy(&self, refusal: &InvokeError) {
        self.proxy_warning.call_once(|| tracing::warn!(reason = refusal.message(), "forwarded request refused"));
    }

    /// Whether the current catalog has a route to a function. Does not wait for a rebuild.
    pub(crate) fn has_route_to(&self, function: &FunctionName) -> bool {
        let table = self.table.borrow().clone();
        let catalog = self.catalog.borrow();
        if table.is_built_from(&catalog) {
            return table.has_route_to(function);
        }
        catalog.routes_to(function).next().is_some()
    }

    /// Follows the catalog and the cluster view, and advances the waiting rooms, until it is dropped.
    pub(crate) async fn run(&self) -> std::convert::Infallible {
        tokio::select! {
            never = self.follow_cluster() => never,
            never = self.advance_rooms() => never,
        }
    }

    async fn follow_cluster(&self) -> std::convert::Infallible {
        let mut catalog = self.catalog.clone();
        let mut view = self.view.clone();
        let settled_at = Instant::now() + GOSSIP_SETTLE_TIME;
        loop {
            let current = catalog.borrow_and_update().clone();
            let is_settled = Instant::now() >= settled_at;
            self.context.gateways.set(count_gateways(&current, &view.borrow_and_update(), is_settled));
            if !self.table.borrow().is_built_from(&current) {
                let _needed_now = tokio::time::timeout(REBUILD_DELAY, self.rebuild_needed.notified()).await.is_ok();
                let current = catalog.borrow_and_update().clone();
                self.rebuild_table(current).await;
                tokio::time::sleep(REBUILD_PAUSE).await;
            }
            let has_ended = tokio::select! {
                changed = catalog.changed() => changed.is_err(),
                // Without its sender, the view stays as it is.
                Ok(()) = view.changed() => false,
                () = sleep_until(settled_at), if !is_settled => false,
                else => true,
            };
            if has_ended {
                std::future::pending::<!>().await;
            }
        }
    }

    async fn rebuild_table(&self, catalog: Arc<Catalog>) {
        let previous = self.table.borrow().clone();
        let context = self.context.clone();
        context.tickets.load_kept_keys(&catalog);
        let kept = Arc::clone(&previous);
        let build = move || RouteTable::build(&catalog.routes, &kept, &context).with_grants(&catalog.hosts);
        match tokio::task::spawn_blocking(build).await {
            Ok(table) => {
                if self.has_open_names {
                    warn_of_open_names(&table, &previous);
                }
                self.table.send_replace(Arc::new(table));
            }
            Err(error) => tracing::error!(%error, "route table not rebuilt, the previous one stays in use"),
        }
    }
}

fn warn_of_open_names(table: &RouteTable, previous: &RouteTable) {
    for entry in table.newly_guarded(previous) {
        tracing::warn!(
            route = %entry.name,
            function = %entry.function,
            "calls to /function/NAME bypass the route's guards; set routes-only = true in [tune.gateway] to refuse them"
        );
    }
}

/// Number of gateways that accept calls: alive, with the role, and not cordoned. Until gossip `is_settled`, all
/// registered ones count as alive. Otherwise, a gateway that has just started would admit the whole cluster's rate.
fn count_gateways(catalog: &Catalog, view: &ClusterView, is_settled: bool) -> u32 {
    let is_cordoned = |id| catalog.nodes.get(&id).is_some_and(|node| node.cordoned);
    let alive = view.alive().map(|node| (node.id, node.roles));
    let unheard = catalog.nodes.values().filter(|node| !is_settled && !view.is_alive(node.id));
    let nodes = alive.chain(unheard.map(|node| (node.id, node.roles)));
    let count = nodes.filter(|(id, roles)| roles.gateway && !is_cordoned(*id)).count();
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use onrush_catalog::NodeRecord;
    use onrush_types::{NodeAddresses, NodeId, NodeInfo, Roles};

    use super::*;

    #[test]
    fn only_gateways_that_are_alive_and_not_cordoned_are_counted() {
        let mut view = ClusterView::empty(NodeId(1));
        let mut catalog = Catalog::default();
        let nodes = [
            (1, "gateway,worker", true, Some(false)),
            (2, "gateway", true, None),
            (3, "worker", true, Some(false)),
            (4, "gateway", false, Some(false)),
            (5, "gateway", true, Some(true)),
        ];
        for (id, roles, alive, cordoned) in nodes {
            let id = NodeId(id);
            let roles: Roles = roles.parse().unwrap();
            let name: onrush_types::Label = format!("n{id}").parse().unwrap();
            let address = "127.0.0.1:1".parse().unwrap();
            let info = NodeInfo {
                id,
                name: name.clone(),
                addresses: NodeAddresses { gateway: address, api: address, peer: address },
                roles,
                slots: 1,
                speed: 100,
                zone: None,
                generation: 1,
                draining: false,
                ready: true,
                alive,
                disk_full: false,
                disk_low: false,
                disk_bytes: 0,
                behind_at: None,
                version: String::new(),
                levels: onrush_types::ClusterVersionRange::SUPPORTED,
                lacks: Vec::new(),
            };
            view.nodes.insert(id, Arc::new(info));
            if let Some(cordoned) = cordoned {
                let record = NodeRecord { id, name, peer: String::new(), roles, cordoned, zone: None };
                catalog.nodes.insert(id, Arc::new(record));
            }
        }
        assert_eq!(count_gateways(&catalog, &view, true), 2);
        assert_eq!(count_gateways(&catalog, &view, false), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_gateway_that_has_just_started_shares_rates_with_those_that_it_has_not_heard() {
        let mut catalog = Catalog::default();
        for id in [1, 2, 3].map(NodeId) {
            let (name, roles) = (format!("n{id}").parse().unwrap(), Roles::default());
            let record = NodeRecord { id, name, peer: String::new(), roles, cordoned: false, zone: None };
            catalog.nodes.insert(id, Arc::new(record));
        }
        let catalog = watch::Sender::new(Arc::new(catalog));
        let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1))));
        let updates = RouteUpdates::new(catalog.subscribe(), view.subscribe(), &Config::default(), false);
        let counts = async {
            updates.current_table().await;
            let at_first = updates.context.gateways.count();
            tokio::time::sleep(2 * GOSSIP_SETTLE_TIME).await;
            (at_first, updates.context.gateways.count())
        };
        tokio::select! {
            biased;
            never = updates.follow_cluster() => match never {},
            counts = counts => assert_eq!(counts, (3, 1)),
        }
    }
}
