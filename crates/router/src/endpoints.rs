//! The nodes that serve calls, computed from the cluster view and the catalog when one of them changes, not for each
//! call.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{Catalog, cap_holders, serves};
use onrush_invoke::CallTarget;
use onrush_types::{ClusterView, Feature, NodeId, NodeInfo, Revision};
use tokio::sync::watch;

use crate::{node_handle::NodeHandle, policy::CapacitySampler};

/// The inputs of [`Endpoints`].
#[derive(Clone)]
pub(crate) struct ClusterWatch {
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
}

impl ClusterWatch {
    /// Whether view or catalog are newer than when they were last read. Every call checks this: it reads two numbers
    /// and writes nothing, so that cores do not contend for a cache line.
    pub(crate) fn has_changed(&self) -> bool {
        self.view.has_changed().unwrap_or(false) || self.catalog.has_changed().unwrap_or(false)
    }
}

/// A node that serves calls.
pub(crate) struct Endpoint {
    pub(crate) node: Arc<NodeHandle>,
    /// Calls that can compute at the same time there.
    pub(crate) slots: f64,
}

/// All nodes that serve calls.
pub(crate) struct Endpoints {
    /// Tells whether these endpoints are outdated.
    pub(crate) watch: ClusterWatch,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) list: Vec<Endpoint>,
    /// The ids of the nodes in `list`.
    ids: Vec<NodeId>,
    /// The same as the policy takes them, in ascending order.
    pub(crate) numbers: Vec<u64>,
    /// The nodes in `list` that are behind, with the revisions of their catalogs.
    pub(crate) lagging: Vec<(NodeId, Revision)>,
    sampler: CapacitySampler,
    /// The index of this node in `list`.
    pub(crate) local: Option<usize>,
}

impl Endpoints {
    /// `find_node` returns the handle of a node, or `None` if calls cannot be sent to it.
    pub(crate) fn new(mut watch: ClusterWatch, mut find_node: impl FnMut(NodeId) -> Option<Arc<NodeHandle>>) -> Self {
        let view = watch.view.borrow_and_update().clone();
        let catalog = watch.catalog.borrow_and_update().clone();
        let serving = view.nodes.values().filter(|info| serves(info, &catalog));
        let found: Vec<_> = serving.filter_map(|info| Some((info, find_node(info.id)?))).collect();
        let capacity = |info: &NodeInfo| u64::from(info.slots.max(1)) * u64::from(info.speed.max(1));
        let sampler = CapacitySampler::new(found.iter().map(|(info, _)| capacity(info)));
        let local = found.iter().position(|(info, _)| info.id == view.me);
        let ids = found.iter().map(|(info, _)| info.id).collect();
        let numbers = found.iter().map(|(info, _)| info.id.0).collect();
        let lagging = found.iter().filter_map(|(info, _)| Some((info.id, info.behind_at?))).collect();
        let list = found.into_iter().map(|(info, node)| {
            node.set_speed(info.speed.max(1));
            Endpoint { node, slots: f64::from(info.slots.max(1)) }
        });
        let list = list.collect();
        Self { watch, catalog, list, ids, numbers, lagging, sampler, local }
    }

    /// The index of a node in `list`.
    pub(crate) fn index_of(&self, node: NodeId) -> Option<usize> {
        self.ids.binary_search(&node).ok()
    }

    /// Draws the index of a node at random, weighted by capacity; `None` without nodes.
    pub(crate) fn sample(&self, random: u64) -> Option<usize> {
        self.sampler.sample(random)
    }

    /// The function's concurrency in the whole cluster, if it is limited.
    pub(crate) fn cap_of(&self, target: &CallTarget) -> Option<u32> {
        let function = self.catalog.functions.get(&target.function)?;
        function.cap_of(function.versions.get(&target.version))
    }

    /// The nodes that have a share of this cap.
    pub(crate) fn holders_of(&self, target: &CallTarget, cap: Option<u32>) -> CapHolders {
        let low_cap = cap.filter(|cap| (*cap as usize) < self.ids.len());
        low_cap.map_or(CapHolders::All, |cap| CapHolders::Only(cap_holders(cap, &target.function, &self.ids)))
    }

    /// The node whose share has a permit of this cap that is drawn at random.
    pub(crate) fn draw_holder(&self, target: &CallTarget, cap: u32, random: u64) -> Option<NodeId> {
        let permit = usize::try_from(random.checked_rem(cap.into())?).ok()?;
        let holders = cap_holders(cap, &target.function, &self.ids);
        Some(holders[permit.checked_rem(holders.len())?])
    }

    /// Whether a node can run a call on the share of another.
    pub(crate) fn has_loans(&self) -> bool {
        self.catalog.level().supports(Feature::PermitLoans)
    }
}

/// The nodes that have a share of a function's concurrency.
pub(crate) enum CapHolders {
    /// The function has no cap, or one of at least the number of nodes.
    All,
    Only(Vec<NodeId>),
}

impl CapHolders {
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Only(holders) => holders.contains(&node),
        }
    }
}

/// Removes the handles of nodes that are no longer in the view.
pub(crate) fn remove_departed(nodes: &mut BTreeMap<NodeId, Arc<NodeHandle>>, view: &ClusterView) {
    nodes.retain(|id, _| view.nodes.contains_key(id) || *id == view.me);
}

#[cfg(test)]
mod tests {
    use onrush_catalog::NodeRecord;
    use onrush_invoke::fake::FakeInvoke;
    use onrush_types::{NodeAddresses, Roles};

    use super::*;

    fn info(id: u64, change: impl FnOnce(&mut NodeInfo)) -> Arc<NodeInfo> {
        let any = "127.0.0.1:1".parse().unwrap();
        let mut info = NodeInfo {
            id: NodeId(id),
            name: format!("n-{id}").parse().unwrap(),
            addresses: NodeAddresses { gateway: any, api: any, peer: any },
            roles: Roles::default(),
            slots: 2,
            speed: 100,
            zone: None,
            generation: 1,
            draining: false,
            ready: true,
            alive: true,
            disk_full: false,
            disk_low: false,
            disk_bytes: 0,
            behind_at: None,
            version: String::new(),
            levels: onrush_types::ClusterVersionRange::SUPPORTED,
            lacks: Vec::new(),
        };
        change(&mut info);
        Arc::new(info)
    }

    fn endpoints(infos: Vec<Arc<NodeInfo>>, catalog: &Catalog) -> Endpoints {
        let nodes = infos.into_iter().map(|info| (info.id, info)).collect();
        let view = Arc::new(ClusterView { me: NodeId(1), nodes });
        let view = watch::Sender::new(view);
        let catalog = watch::Sender::new(Arc::new(catalog.clone()));
        let watch = ClusterWatch { view: view.subscribe(), catalog: catalog.subscribe() };
        Endpoints::new(watch, |id| Some(NodeHandle::new(id, FakeInvoke::new(), None, 0.0)))
    }

    #[test]
    fn only_nodes_that_serve_calls_are_endpoints() {
        let mut catalog = Catalog::default();
        let record = NodeRecord {
            id: NodeId(7),
            name: "n-7".parse().unwrap(),
            peer: String::new(),
            roles: Roles::default(),
            cordoned: true,
            zone: None,
        };
        catalog.nodes.insert(NodeId(7), Arc::new(record));
        let infos = vec![
            info(1, |_| {}),
            info(2, |info| info.alive = false),
            info(3, |info| info.ready = false),
            info(4, |info| info.draining = true),
            info(5, |info| info.roles.worker = false),
            info(6, |_| {}),
            info(7, |_| {}),
        ];
        let endpoints = endpoints(infos, &catalog);
        assert_eq!(endpoints.ids, [NodeId(1), NodeId(6)]);
        assert_eq!(endpoints.local, Some(0));
    }

    #[test]
    fn sampling_follows_capacity() {
        let infos = vec![info(1, |info| info.slots = 1), info(2, |info| info.slots = 3)];
        let endpoints = endpoints(infos, &Catalog::default());
        let hits = (0..400).filter(|random| endpoints.sample(*random) == Some(1)).count();
        assert_eq!(hits, 300);
        assert_eq!(self::endpoints(Vec::new(), &Catalog::default()).sample(7), None);
    }
}
