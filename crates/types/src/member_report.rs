//! What a node reports about its own part in the cluster, so that any node can tell which nodes may be stopped.

use std::collections::BTreeSet;

use crate::{FunctionName, NodeId};

/// What one replica knows about its Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaReport {
    /// The id of the group; 0 is the catalog.
    pub group: u64,
    /// The leader that the replica follows, or its own node.
    pub leader: Option<NodeId>,
    /// Whether the replica leads with a quorum, or has recently heard from a leader.
    pub has_quorum: bool,
    /// One set of voters, or the old and the new set during a joint change.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The index of the log entry with these voters. The replica with the highest index knows the current voters.
    pub membership_index: u64,
    /// The index of the last applied log entry.
    pub applied_index: u64,
    /// The members that have the log, with the leader. Only a leader knows them.
    pub caught_up: BTreeSet<NodeId>,
    /// Why the replica has just refused the snapshot that it needs.
    pub snapshot_refusal: Option<String>,
    /// The replica's term. The previous release reports 0.
    pub term: u64,
    /// Whether the replica lacks an entry that others have had for a few seconds.
    pub is_behind: bool,
    /// Whether the group has a leader that the replica does not hear or cannot reach.
    pub is_cut_off: bool,
    /// How long a write to its log takes, while its disk is slow.
    pub slow_write_ms: Option<u64>,
}

/// What a node knows about itself. Unlike gossip, it is current when it arrives.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberReport {
    /// The replicas that run on the node.
    pub replicas: Vec<ReplicaReport>,
    /// Whether the node is drained or stopping.
    pub is_draining: bool,
    /// Calls that run on the node, asynchronous attempts that it has sent, or its unfinished database connections.
    pub running_calls: u64,
    /// How far the machine's clock is ahead of the cluster's time; negative if it is behind.
    pub clock_offset_ms: i64,
    /// The node's tasks that make no progress.
    pub stalls: Vec<Stall>,
    /// The workers that the node's router avoids.
    pub avoided_workers: Vec<AvoidedWorker>,
    /// Whether the node's gossip gets answers only over TCP.
    pub is_udp_blocked: bool,
}

/// A worker that gets few calls of a function, because they fail more often there than on other workers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AvoidedWorker {
    /// The node.
    pub worker: NodeId,
    /// The function whose calls avoid it.
    pub function: FunctionName,
    /// How its calls fail, such as "calls time out there".
    pub reason: String,
}

/// The prefix of the warnings of a status that describe a [`Stall`].
pub const STALL_WARNING: &str = "stalled: ";

/// A task of a replica, or another background task, whose work is due and makes no progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    /// Its name, such as `keys.snapshot`.
    pub task: String,
    /// The time without progress.
    pub seconds: u64,
    /// The last error; none for a task that hangs.
    pub error: Option<String>,
    /// What an operator can do.
    pub remedy: String,
}
