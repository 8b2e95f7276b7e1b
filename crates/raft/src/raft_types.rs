//! openraft's types for a state machine, so that its generics are written once.

use std::{cmp::Ordering, fmt, marker::PhantomData};

use openraft::{
    EmptyNode,
    impls::{BoxedErrorSource, ChangeMembers, InlineBatch, ProgressResponder},
};

use crate::{
    StateMachine,
    logged_commands::LoggedCommands,
    storage::{SnapshotFile, StateStore},
};

/// The types that openraft uses for a group: entries with a batch of commands, and one outcome for each of them.
pub(crate) struct TypeConfig<S>(PhantomData<fn() -> S>);

impl<S: StateMachine> openraft::RaftTypeConfig for TypeConfig<S> {
    type D = LoggedCommands<S>;
    type R = Vec<S::Outcome>;
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<u64, EmptyNode>;
    type Payload = EntryPayload<S>;
    type Entry = Entry<S>;
    type AsyncRuntime = openraft_rt_tokio::TokioRuntime;
    type Responder<T: Send + 'static> = ProgressResponder<Self, T>;
    type Batch<T: Send + 'static> = InlineBatch<T>;
    type ErrorSource = BoxedErrorSource;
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
pub type LogId = openraft::LogId<LeaderId>;
/// A vote: the term, the candidate, and whether it won.
pub type Vote = openraft::Vote<LeaderId>;
/// The leader that appended a log entry: its term and node.
pub type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
/// A membership and the log id of its entry.
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotFile>;

pub(crate) type RaftHandle<S> = openraft::Raft<TypeConfig<S>, StateStore<S>>;
pub(crate) type RaftMetrics<S> = openraft::RaftMetrics<TypeConfig<S>>;
pub(crate) type Fatal<S> = openraft::errors::Fatal<TypeConfig<S>>;
pub(crate) type Entry<S> = openraft::Entry<LeaderId, EntryPayload<S>>;
pub(crate) type EntryPayload<S> = openraft::EntryPayload<LoggedCommands<S>, Membership>;
pub(crate) type AppendRequest<S> = openraft::raft::AppendEntriesRequest<TypeConfig<S>>;
pub(crate) type AppendResult<S> = openraft::raft::AppendResult<TypeConfig<S>>;
pub(crate) type VoteRequest<S> = openraft::raft::VoteRequest<TypeConfig<S>>;
pub(crate) type VoteReply<S> = openraft::raft::VoteResponse<TypeConfig<S>>;
