//! Node metadata, and the cluster view that gossip builds from it.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{ClusterVersionRange, IsolationLayer, Label, NodeId, Revision, Roles};

/// The addresses under which other nodes and clients reach a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeAddresses {
    /// Function calls over HTTP.
    pub gateway: SocketAddr,
    /// The API over gRPC and REST.
    pub api: SocketAddr,
    /// gRPC (TCP) and gossip (UDP) between nodes.
    pub peer: SocketAddr,
}

/// A node's metadata, as gossip distributes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The id in the catalog.
    pub id: NodeId,
    /// The name in messages.
    pub name: Label,
    /// Where the node listens.
    pub addresses: NodeAddresses,
    /// Its roles.
    pub roles: Roles,
    /// Maximum number of calls that compute at once; for wasm the number of cores.
    pub slots: u32,
    /// Relative speed of one slot in percent; 100 is an average core.
    pub speed: u32,
    /// The availability zone, if it is configured.
    pub zone: Option<String>,
    /// Increases with each start of the node; metadata of a smaller generation is outdated.
    pub generation: u64,
    /// The node finishes running calls and accepts no new ones.
    pub draining: bool,
    /// The catalog is loaded and the listeners are open.
    pub ready: bool,
    /// The failure detector considers the node alive.
    pub alive: bool,
    /// The node still serves calls, but its replicas are about to stop or have stopped.
    pub disk_full: bool,
    /// Its disk has no space for stores to grow. Also set while it is full.
    pub disk_low: bool,
    /// The size of the disk with its data directory; 0 if it is unknown.
    pub disk_bytes: u64,
    /// The revision of its catalog, while the node is behind in the catalog.
    pub behind_at: Option<Revision>,
    /// The version of its onrush build.
    pub version: String,
    /// The cluster versions that it supports.
    pub levels: ClusterVersionRange,
    /// Isolation layers that its host lacks: the node refuses functions that are programs. Empty if it runs them.
    pub lacks: Vec<IsolationLayer>,
}

impl NodeInfo {
    /// Whether an operator has drained the node. It may leave for good, so its votes and copies move to other nodes.
    pub const fn is_drained(&self) -> bool {
        self.alive && self.draining && self.ready
    }

    /// Whether the process is shutting down. It is expected back, so it keeps its votes and copies.
    pub const fn is_stopping(&self) -> bool {
        self.alive && self.draining && !self.is_drained()
    }
}

/// All nodes that gossip knows: an immutable snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterView {
    /// The node that owns this view.
    pub me: NodeId,
    /// By id. The own node is always included.
    pub nodes: BTreeMap<NodeId, Arc<NodeInfo>>,
}

impl ClusterView {
    /// A view without nodes.
    pub fn empty(me: NodeId) -> Self {
        Self { me, nodes: BTreeMap::new() }
    }

    /// The nodes that the failure detector considers alive.
    pub fn alive(&self) -> impl Iterator<Item = &Arc<NodeInfo>> {
        self.nodes.values().filter(|node| node.alive)
    }

    /// One node, dead or alive.
    pub fn get(&self, id: NodeId) -> Option<&Arc<NodeInfo>> {
        self.nodes.get(&id)
    }

    /// Whether the failure detector considers this node alive.
    pub fn is_alive(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|node| node.alive)
    }
}
