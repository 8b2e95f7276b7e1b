//! openraft's types for a state machine, so that its generics are written once.

use std::{cmp::Ordering, fmt, marker::PhantomData};

use openraft::{EmptyNode, impls::OneshotResponder};

use crate::{StateMachine, logged_commands::LoggedCommands, seeded_runtime::SeededRuntime, storage::SnapshotFile};

/// The types that openraft uses for a group: entries with a batch of commands, and one outcome for each of them.
pub(crate) struct TypeConfig<S>(PhantomData<fn() -> S>);

impl<S: StateMachine> openraft::RaftTypeConfig for TypeConfig<S> {
    type D = LoggedCommands<S>;
    type R = Vec<S::Outcome>;
    type NodeId = u64;
    type Node = EmptyNode;
    type Entry = openraft::Entry<Self>;
    type SnapshotData = SnapshotFile;
    type AsyncRuntime = SeededRuntime;
    type Responder = OneshotResponder<Self>;
}

// openraft requires these traits of the config. Derived ones would require them of the state machine.
impl<S> fmt::Debug for TypeConfig<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypeConfig")
    }
}

impl<S> Default for TypeConfig<S> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<S> Clone for TypeConfig<S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for TypeConfig<S> {}

impl<S> PartialEq for TypeConfig<S> {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl<S> Eq for TypeConfig<S> {}

impl<S> PartialOrd for TypeConfig<S> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<S> Ord for TypeConfig<S> {
    fn cmp(&self, _other: &Self) -> Ordering {
        Ordering::Equal
    }
}

/// The position of a log entry, with the leader that appended it.
pub type LogId = openraft::LogId<u64>;
/// A vote: the term, the candidate, and whether it won.
pub type Vote = openraft::Vote<u64>;
/// The leader that appended a log entry: its term and node.
pub type LeaderId = openraft::CommittedLeaderId<u64>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
/// A membership and the log id of its entry.
pub(crate) type StoredMembership = openraft::StoredMembership<u64, EmptyNode>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, EmptyNode>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type StorageIOError = openraft::StorageIOError<u64>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<u64, EmptyNode>;
pub(crate) type AppendReply = openraft::raft::AppendEntriesResponse<u64>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<u64>;
pub(crate) type VoteReply = openraft::raft::VoteResponse<u64>;

pub(crate) type RaftHandle<S> = openraft::Raft<TypeConfig<S>>;
pub(crate) type Entry<S> = openraft::Entry<TypeConfig<S>>;
pub(crate) type EntryPayload<S> = openraft::EntryPayload<TypeConfig<S>>;
pub(crate) type Snapshot<S> = openraft::Snapshot<TypeConfig<S>>;
pub(crate) type AppendRequest<S> = openraft::raft::AppendEntriesRequest<TypeConfig<S>>;
