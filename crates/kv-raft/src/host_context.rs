//! What the replicas need from the rest of the node, and where the other replicas are.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use onrush_catalog::{Catalog, CatalogStore, CurrentCatalog};
use onrush_kv::{Accounting, StoreError};
use onrush_proto::stores::StoresClient;
use onrush_raft::{GroupId, GroupRegistry, PeerNetwork, RollbackDetector};
use onrush_seams::WallClock;
use onrush_types::{ClusterVersionRange, ClusterView, Code, NodeId};
use tokio::{sync::watch, time::timeout};

use crate::{former_placement::rank_nodes, placement::Placement};

/// Number of nodes outside the placement that are asked for a replica: the most that version 7 places a group on.
const FORMER_REPLICAS: usize = 9;

/// What the replicas need from the rest of the node.
#[derive(Clone)]
pub struct HostContext {
    /// This node.
    pub me: NodeId,
    /// Contains a directory for each group.
    pub dir: PathBuf,
    /// The versions that this node supports.
    pub versions: ClusterVersionRange,
    /// The catalog, which says which groups there are.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Tells whether `catalog` is behind.
    pub current_catalog: Arc<dyn CurrentCatalog>,
    /// The catalog's voters after its last complete change of membership.
    pub voters: watch::Receiver<Arc<BTreeSet<NodeId>>>,
    /// For new groups.
    pub commits: Arc<dyn CatalogStore>,
    /// Which nodes are alive.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The other members of the groups.
    pub network: Arc<dyn PeerNetwork>,
    /// Answers them.
    pub registry: Arc<GroupRegistry>,
    /// The nodes with a replica, for requests to groups that this node does not hold.
    pub peers: StoresClient,
    /// For expiry.
    pub clock: Arc<dyn WallClock>,
    /// Charges the entries of the calls to their namespaces.
    pub call_accounting: Accounting,
    /// Gets the detector of each group that starts, so that peers with a disk that was set back are refused.
    pub add_detector: Arc<dyn Fn(GroupId, RollbackDetector) + Send + Sync>,
}

impl HostContext {
    pub(crate) fn with_placement<T>(&self, read: impl FnOnce(Placement<'_>) -> T) -> T {
        let catalog = Arc::clone(&self.catalog.borrow());
        let voters = Arc::clone(&self.voters.borrow());
        read(Placement { catalog: &catalog, voters: &voters })
    }

    /// Whether this node should hold the groups.
    pub(crate) fn is_replica(&self) -> bool {
        self.with_placement(|placement| placement.replicas().contains(&self.me))
    }

    /// The conversion of an old cluster takes only seconds once all members run. After `limit`, the error says what it
    /// waits for.
    pub(crate) async fn wait_until_converted(&self, limit: Duration) -> Result<(), StoreError> {
        if self.catalog.borrow().is_converted() {
            return Ok(());
        }
        let mut catalog = self.catalog.clone();
        let _is_converted = timeout(limit, catalog.wait_for(|catalog| catalog.is_converted())).await.is_ok();
        let catalog = Arc::clone(&self.catalog.borrow());
        catalog.check_converted(&self.view.borrow()).map_err(|why| StoreError::new(Code::Unavailable, why))
    }

    /// The other nodes to ask for a group, those that are alive first. A group that moves is also on nodes outside its
    /// placement.
    pub(crate) fn other_replicas(&self, group: GroupId) -> Vec<NodeId> {
        let view = Arc::clone(&self.view.borrow());
        let mut nodes = self.with_placement(|placement| {
            let replicas = placement.replicas();
            let is_former = |node: &NodeId| !replicas.contains(node) && view.is_alive(*node);
            let former = rank_nodes(placement.catalog, group).into_iter().filter(is_former).take(FORMER_REPLICAS);
            replicas.iter().copied().chain(former).collect::<Vec<_>>()
        });
        nodes.retain(|node| *node != self.me);
        nodes.sort_by_key(|node| !view.is_alive(*node));
        nodes
    }
}
