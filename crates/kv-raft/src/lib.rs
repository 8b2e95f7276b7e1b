//! Replicated key-value stores, in Raft groups of their own: a flood of writes delays neither deploys nor the
//! catalog's elections.
//!
//! Knows: which groups exist and which nodes hold them, and how every node reaches them. Does not know: who uses a
//! store, and what for.
//!
//! [`GroupHost`] runs the replicas of this node. [`ReplicatedStore`] is the [`KeyValueStore`](onrush_kv::KeyValueStore)
//! over one group, from any node.
mod backup; // a group's entries in backups
mod config;
mod departure_files; // what a former replica leaves on disk
mod formation; // a group's first member
mod former_placement; // where an old cluster has left its groups
mod group_host; // the replicas on this node
mod health; // quorums, and the nodes that they depend on
mod host_context; // what replicas need from the node
mod hosted_group; // one replica: its tasks, and operations on it
mod key_space_state; // the state machine over Raft
mod local_replica; // what the leader of a group sees
mod metrics;
mod placement; // which nodes hold a group (pure)
mod recovery; // a group's data after the cluster was formed anew
mod remote; // requests to nodes with a replica
mod replicated_store; // implements `KeyValueStore`
mod shared_additions; // group commit for hot counters
#[cfg(feature = "test-util")]
pub mod simulation; // groups on simulated disks
mod started_replicas; // notices a replica that was lost
mod stopped_group; // a state that is being restored

pub use onrush_raft::ReplicaProgress;

pub use self::{
    backup::{backup_parts, encode_backup_part},
    config::Config,
    group_host::{GroupHost, HostError, StoreGroup, StoredGroups, open_groups},
    health::MemberReports,
    host_context::HostContext,
    local_replica::LocalReplica,
    recovery::{StoredReplica, install_group, read_replica},
    replicated_store::ReplicatedStore,
    stopped_group::{PartError, StoppedGroup},
};
