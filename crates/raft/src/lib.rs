//! Raft groups on openraft and RocksDB, generic over the [`StateMachine`] that they replicate.
//!
//! Knows: elections, replication, proposals, linearizable reads, membership changes, snapshots, and what must be on
//! disk before what. Does not know: what a command means, how peers are found and authenticated ([`PeerNetwork`]),
//! which nodes should vote ([`MembershipTarget`]).
//!
//! Nothing is global: a node runs any number of groups, each with an id that travels in its messages, a directory and
//! settings of its own. The path of a group: [`storage::open`] → [`RaftGroup::start`] → [`GroupRegistry::add`], whose
//! services are served → [`RaftGroup::run`] until it stops → [`RaftGroup::shutdown`].
mod append_stream; // heartbeats and small entries of all groups, on one stream to each peer
mod batch_collector; // which proposals share an entry
mod campaign_block; // reasons not to campaign
mod catch_up; // which members have the log
mod config;
#[cfg(any(test, feature = "test-util"))]
pub mod counter; // an example state machine
mod delayed_index; // the value that an index had some time ago
mod departure; // when a former member may delete its state
mod election; // a voter that refuses a candidate for its shorter log campaigns itself
mod error; // encodings, proposals, groups
mod forwarding; // proposals and reads through the leader on another node
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod group; // one group on this node: start, run, shut down
mod handover; // leadership transfer
mod lag; // whether this replica is behind, or cut off from its leader
mod leadership; // who leads, and whether there is a quorum
mod linearizable_read; // read index: confirmations shared by all waiting reads
mod log_compaction; // when to build a snapshot, and how much of the log to keep
mod logged_commands; // the commands of an entry, decoded once
mod membership; // which member becomes a learner or a voter
mod messages; // protobuf, generated from proto/onrush/internal/v1/raft.proto
#[cfg(feature = "rocksdb")]
mod metrics;
mod peer_client; // openraft's calls to other members
mod peer_messages; // messages to and from openraft's types: replication and elections
mod peer_network; // channels to peers, provided by the user of this crate
mod peer_service; // answers other members, for all groups of a node
mod pending_proposal; // a proposal on its way, and whether it can be in the log
mod proposer; // batches proposals into entries and repeats them until they have an outcome
mod raft_types; // openraft's types for a state machine
mod reachability; // a leader that its followers cannot reach
mod records; // messages to and from openraft's types: what is also stored
mod replica_progress; // whether a replica makes progress
mod rollback; // whether a peer's disk lacks what the peer has acknowledged
mod shrink_detector; // when a table gives back the space of deleted rows
mod snapshot_transfer; // sends and receives a snapshot, with the rows of its table
mod stale_entries; // entries that contradict a snapshot from the leader
mod state_machine; // the trait
mod status; // gRPC statuses with error codes, and what a failed call proves
pub mod storage; // log, vote, state and snapshot on disk
mod stored_format; // the version byte in front of each stored message

pub use onrush_table::ReadError;
pub use onrush_types::MembershipTarget;

pub use onrush_wire_error::FormatError;

pub use self::{
    append_stream::{AppendStreams, StreamChecks},
    catch_up::reported_caught_up,
    config::GroupConfig,
    departure::Departure,
    error::{GroupError, ProposeError, StartError},
    group::{GroupId, GroupMember, RaftGroup, SnapshotSize},
    leadership::Leadership,
    membership::{Liveness, MembershipSituation, odd_voter_count},
    peer_network::{PeerChannel, PeerNetwork, box_channel},
    peer_service::{CatalogServer, GroupRegistry, PeerService, RaftServer},
    pending_proposal::{CommittedBatch, ProposeFailure},
    raft_types::{LeaderId, LogId, Vote},
    replica_progress::ReplicaProgress,
    rollback::{LogPosition, RollbackDetector},
    snapshot_transfer::TransferPacer,
    state_machine::{RowBatch, RowFormat, StateMachine, StateRows},
    status::describe_status,
};
