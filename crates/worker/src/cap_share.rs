//! This node's share of a function's concurrency cap, which is divided over the nodes that serve calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_catalog::{Catalog, serving, share_of_cap};
use onrush_types::{ClusterView, FunctionName, NodeId};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::time::Instant;

use crate::version_cache::CachedVersion;

/// How long gossip may take after a start to show the nodes that are alive. Until then, they may have all shares.
const DISCOVERY_TIME: Duration = Duration::from_secs(4);

/// The nodes that caps are divided over.
pub(crate) struct ServingNodes {
    me: NodeId,
    /// Until then, an isolated node has no shares.
    pub(crate) discovery_ends_at: Instant,
    current: RwLock<NodeSet>,
}

struct NodeSet {
    /// Begins at 1 and changes when all shares have to be computed anew. 0 until the nodes are known.
    generation: u32,
    nodes: Arc<[NodeId]>,
    /// The catalog has other workers, and gossip shows no other node, or not all lasting workers.
    is_isolated: bool,
}

impl NodeSet {
    fn next_generation(&mut self) {
        self.generation = self.generation.wrapping_add(1).max(1);
    }

    fn share_of(&self, cap: u32, function: &FunctionName, me: NodeId) -> u32 {
        // If gossip shows no node that serves, this one is alone.
        if self.nodes.is_empty() { cap } else { share_of_cap(cap, function, &self.nodes, me) }
    }
}

impl ServingNodes {
    pub(crate) fn new(me: NodeId) -> Self {
        let current = RwLock::new(NodeSet { generation: 0, nodes: Arc::from([]), is_isolated: false });
        Self { me, discovery_ends_at: Instant::now() + DISCOVERY_TIME, current }
    }

    pub(crate) fn update(&self, view: &ClusterView, catalog: &Catalog) {
        let nodes = serving(view, catalog);
        let is_alone = view.alive().all(|node| node.id == self.me);
        let mut other_workers = catalog.nodes.values().filter(|node| node.roles.worker && node.id != self.me);
        let mut current = self.current.write();
        current.is_isolated = other_workers.any(|node| is_alone || !(node.roles.ephemeral || view.is_alive(node.id)));
        if *current.nodes != *nodes || current.generation == 0 {
            current.nodes = nodes.into();
            current.next_generation();
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.current.read().is_isolated
    }

    /// Makes every function compute its share anew, after caps have changed.
    pub(crate) fn invalidate_shares(&self) {
        self.current.write().next_generation();
    }

    /// How many calls of this version's function may run on this node; `usize::MAX` without a cap.
    pub(crate) fn share_of(&self, version: &CachedVersion) -> usize {
        // The cap is read under the lock: a share of an old cap is then cached for the generation before the change.
        let Some(current) = self.known_nodes() else { return 0 };
        let share = version.cap_share.get_or_compute(current.generation, || {
            let function = &version.definition.function;
            version.concurrency_cap().map_or(u32::MAX, |cap| current.share_of(cap, function, self.me))
        });
        usize::try_from(share).unwrap_or(usize::MAX)
    }

    /// This node's share of a cap that its catalog may not know.
    pub(crate) fn share_of_cap(&self, cap: u32, function: &FunctionName) -> usize {
        self.known_nodes().map_or(0, |current| current.share_of(cap, function, self.me) as usize)
    }

    /// Whether this cap leaves each worker at most one permit, and there are several workers.
    pub(crate) fn has_single_permits(&self, cap: u32) -> bool {
        let count = self.current.read().nodes.len();
        count > 1 && count >= cap as usize
    }

    fn known_nodes(&self) -> Option<RwLockReadGuard<'_, NodeSet>> {
        Some(self.current.read()).filter(|current| !current.is_isolated || Instant::now() >= self.discovery_ends_at)
    }

    #[cfg(test)]
    pub(crate) fn nodes(&self) -> Arc<[NodeId]> {
        Arc::clone(&self.current.read().nodes)
    }
}

/// The share of one function, with the generation that it was computed for in the upper half.
#[derive(Default)]
pub(crate) struct CachedShare(AtomicU64);

impl CachedShare {
    fn get_or_compute(&self, generation: u32, compute: impl FnOnce() -> u32) -> u32 {
        let cached = self.0.load(Ordering::Relaxed);
        if cached >> 32 == u64::from(generation) && cached != 0 {
            return cached as u32;
        }
        let share = compute();
        self.0.store(u64::from(generation) << 32 | u64::from(share), Ordering::Relaxed);
        share
    }
}
