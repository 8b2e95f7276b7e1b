//! Whether the cluster's data is available, and which nodes it depends on.

use std::collections::BTreeMap;

use onrush_types::{AvoidedWorker, NodeId};

/// What the nodes report of all Raft groups and of the copies of objects and code. Needs no quorum.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterHealth {
    /// The catalog, then the groups of the stores that are in use.
    pub groups: Vec<GroupHealth>,
    /// Objects and artifacts with fewer copies than wanted; none while they cannot be counted.
    pub missing_copies: Option<u64>,
    /// Objects and artifacts without a copy on any running node; none while they cannot be counted.
    pub lost_copies: Option<u64>,
    /// Weaknesses that have cost nothing yet, and stalled tasks, as sentences for operators.
    pub warnings: Vec<String>,
    /// The workers that gateways avoid. Apart from the warnings, because not every caller may know their functions.
    pub avoided_workers: Vec<AvoidedWorker>,
    /// All nodes of the catalog.
    pub nodes: BTreeMap<NodeId, NodeHealth>,
}

impl ClusterHealth {
    /// Whether every group accepts writes.
    pub fn has_quorum(&self) -> bool {
        self.groups.iter().all(|group| group.has_quorum)
    }
}

/// The state of one Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupHealth {
    /// `catalog`, `keys`, `objects` or `calls`.
    pub name: &'static str,
    /// None without a quorum.
    pub leader: Option<NodeId>,
    /// During a change of the membership, both the old and the new voters.
    pub voters: Vec<NodeId>,
    /// Whether the group accepts writes.
    pub has_quorum: bool,
    /// Number of log entries that the slowest responding voter has not applied yet.
    pub lag: u64,
}

/// What depends on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeHealth {
    /// Whether the node has answered just now.
    pub is_responding: bool,
    /// Whether the node is drained or stopping.
    pub is_draining: bool,
    /// What would be lost or unavailable without the node, as sentences for operators.
    pub blockers: Vec<String>,
    /// What a drained node is still handing over or finishing. This needs no operator, and may remove blockers.
    pub pending: Vec<String>,
    /// Whether another node could take over a vote or a copy that blocks the stop.
    pub has_successor: bool,
    /// Whether a quorum needs the node only until other voters have caught up.
    pub awaits_voters: bool,
    /// How far the machine's clock is ahead of the cluster's time; none if the node does not respond.
    pub clock_offset_ms: Option<i64>,
}

impl NodeHealth {
    /// Whether all groups keep their quorum and all objects a copy without this node.
    pub const fn may_stop(&self) -> bool {
        self.blockers.is_empty()
    }

    /// Whether the node may be stopped and has nothing left to hand over.
    pub const fn has_handed_over(&self) -> bool {
        self.may_stop() && self.pending.is_empty()
    }
}

/// How old the reports behind a [`ClusterHealth`] may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthAge {
    /// For people: reports of a moment ago, and the latest count of copies.
    Recent,
    /// For decisions: everything is collected after the request.
    Fresh,
}
