//! How far the replicas of a node are, as gossip tells the other nodes.

use std::collections::BTreeMap;

use crate::NodeId;

/// How far one replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReplicaPosition {
    /// The index of the last applied log entry. Every entry up to it is committed.
    pub applied_index: u64,
    /// The leader that the replica hears and reaches, or its own node if it leads with a quorum.
    pub leader: Option<NodeId>,
    /// Whether the replica could relieve a slow leader: its disk is fast, and its node is not behind.
    pub can_lead: bool,
}

/// The positions of one node's replicas, by the id of their group.
pub type ReplicaPositions = BTreeMap<u64, ReplicaPosition>;
