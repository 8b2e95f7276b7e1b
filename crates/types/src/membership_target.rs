//! The members and voters that a Raft group should have.

use std::collections::{BTreeMap, BTreeSet};

use crate::NodeId;

/// What the membership should become, as far as nodes are alive.
#[derive(Debug, Clone, Default)]
pub struct MembershipTarget {
    /// All nodes that should have the log.
    pub nodes: BTreeSet<NodeId>,
    /// Those of them that may vote.
    pub eligible: BTreeSet<NodeId>,
    /// The wanted number of voters.
    pub voters: usize,
    /// Whether the eligible nodes are the voters of another group. While one of them is dead, that group needs all
    /// others anyway, so an even number of voters costs no availability and puts each write on a further disk.
    pub follows_other_group: bool,
    /// Members that were removed from the cluster. They lose their vote even without a replacement.
    pub removed: BTreeSet<NodeId>,
    /// Nodes that may leave for good, and so should not vote.
    pub drained: BTreeSet<NodeId>,
    /// The zones of the nodes that have one.
    pub zones: BTreeMap<NodeId, String>,
}
