//! Lets this node's replicas compare themselves with those of the other nodes, and announces when the node is behind in
//! the catalog: to the gateways by gossip, and to load balancers by `/readyz`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use metrics::{describe_gauge, gauge};
use onrush_catalog::{Catalog, CatalogStore as _, CurrentCatalog as _};
use onrush_catalog_raft::Consensus;
use onrush_gossip::GossipHandle;
use onrush_kv_raft::GroupHost;
use onrush_types::{ClusterView, NodeId, NodeInfo, Revision, Roles};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::health::Health;

const BEHIND: &str = "onrush_node_behind";

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const NOT_READY: &str =
    "this node's catalog is behind, and most other gateways are current; see `onrush cluster status`";

pub(crate) struct LagMonitor {
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) groups: Arc<GroupHost>,
    pub(crate) gossip: Arc<GossipHandle>,
    pub(crate) health: Health,
    pub(crate) roles: Roles,
}

impl LagMonitor {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        describe_gauge!(BEHIND, "1 while this node lacks a change of the catalog that others have had for 3 s");
        gauge!(BEHIND).set(0.0);
        let mut announced = None;
        while stop.run_until_cancelled(sleep(CHECK_INTERVAL)).await.is_some() {
            let mut positions = self.groups.positions();
            positions.extend([self.consensus.position()]);
            let peers = self.gossip.exchange_positions(&positions).await;
            self.consensus.observe_peers(&peers);
            self.groups.observe_peers(&peers);

            let catalog = Arc::clone(&self.consensus.watch().borrow());
            let behind_at = self.consensus.is_behind().then_some(catalog.revision);
            if behind_at != announced {
                self.announce(announced, behind_at);
                announced = behind_at;
            }
            let view = Arc::clone(&self.gossip.view().borrow());
            let is_replaceable = behind_at.is_some()
                && are_most_gateways_current(self.roles, &view, &catalog, &self.consensus.current_nodes());
            self.health.set_lag(is_replaceable.then_some(NOT_READY));
        }
    }

    fn announce(&self, before: Option<Revision>, behind_at: Option<Revision>) {
        self.gossip.set_behind_at(behind_at);
        gauge!(BEHIND).set(u8::from(behind_at.is_some()));
        match (before, behind_at) {
            (None, Some(revision)) => warn!(revision = revision.0, "catalog is behind, leaving work to other nodes"),
            (Some(_), None) => info!("catalog is no longer behind"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}

/// Whether most gateways of this node's kind, ephemeral or lasting, can take its clients. A load balancer may have only
/// one kind behind it. Lasting gateways that are down count as not current, while ephemeral ones are gone for good.
fn are_most_gateways_current(roles: Roles, view: &ClusterView, catalog: &Catalog, current: &BTreeSet<NodeId>) -> bool {
    let is_alike = |other: Roles| other.gateway && other.ephemeral == roles.ephemeral;
    let alive = || view.alive().filter(|node| is_alike(node.roles));
    let lasting = catalog.nodes.values().filter(|node| is_alike(node.roles) && !node.roles.ephemeral);
    let gateways: BTreeSet<_> = alive().map(|node| node.id).chain(lasting.map(|node| node.id)).collect();

    let is_usable =
        |node: &NodeInfo| node.ready && !node.draining && node.behind_at.is_none() && current.contains(&node.id);
    alive().filter(|node| is_usable(node)).count() * 2 > gateways.len()
}

#[cfg(test)]
mod tests {
    use onrush_catalog::NodeRecord;
    use onrush_types::{ClusterVersionRange, NodeAddresses};

    use super::*;

    /// Whether node 1 stops being ready. Each letter is a gateway, starting with node 1: behind, current, down, or not
    /// known to be current. Capital letters are ephemeral.
    fn is_replaceable(gateways: &str) -> bool {
        let mut view = ClusterView::empty(NodeId(1));
        let mut catalog = Catalog::default();
        let mut current = BTreeSet::new();
        let any = "127.0.0.1:1".parse().unwrap();
        for (id, letter) in (1..).map(NodeId).zip(gateways.chars()) {
            let roles = if letter.is_uppercase() { Roles::EPHEMERAL } else { Roles::default() };
            let state = letter.to_ascii_lowercase();
            let info = NodeInfo {
                id,
                name: format!("n{id}").parse().unwrap(),
                addresses: NodeAddresses { gateway: any, api: any, peer: any },
                roles,
                slots: 1,
                speed: 100,
                zone: None,
                generation: 1,
                draining: false,
                ready: true,
                alive: state != 'd',
                disk_full: false,
                disk_low: false,
                disk_bytes: 0,
                behind_at: (state == 'b').then_some(Revision(1)),
                version: String::new(),
                levels: ClusterVersionRange::SUPPORTED,
                lacks: Vec::new(),
            };
            let name = info.name.clone();
            let record = NodeRecord { id, name, peer: String::new(), roles, cordoned: false, zone: None };
            catalog.nodes.insert(id, Arc::new(record));
            view.nodes.insert(id, Arc::new(info));
            current.extend((state == 'c').then_some(id));
        }
        are_most_gateways_current(view.nodes[&NodeId(1)].roles, &view, &catalog, &current)
    }

    #[test]
    fn a_node_stops_being_ready_only_while_most_gateways_of_its_kind_are_known_to_be_current() {
        for gateways in ["bcc", "bbccc", "bccBBB", "BCCbbb", "BCCDDD"] {
            assert!(is_replaceable(gateways), "{gateways}");
        }
        for gateways in ["b", "bc", "bbc", "bcu", "bccdd", "bCCC", "BBccccc"] {
            assert!(!is_replaceable(gateways), "{gateways}");
        }
    }
}
