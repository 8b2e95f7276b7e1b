//! Drives a storage without openraft, for tests of state machines and for fuzzing. The synchronous methods are only
//! for disks in memory, which never make a future wait.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use openraft::{
    RaftLogReader as _, RaftSnapshotBuilder as _,
    entry::RaftEntry as _,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _, RaftStateMachine as _},
};

use super::{SnapshotFile, Storage};
use crate::{
    StateMachine,
    logged_commands::LoggedCommands,
    raft_types::{Entry, EntryPayload, LeaderId, LogId, Membership, Vote},
};

/// The leader of all entries.
const LEADER: u64 = 1;

/// The result of a future that does not wait.
pub(crate) fn now<F: Future>(future: F) -> F::Output {
    tokio::task::coop::unconstrained(future).now_or_never().expect("a disk in memory does not wait")
}

impl<S: StateMachine> Storage<S> {
    /// Appends an entry with these commands and applies it.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn commit(&mut self, term: u64, commands: Vec<S::Command>) -> Vec<S::Outcome> {
        now(self.commit_on_any_disk(term, commands))
    }

    /// The same for a disk with threads of its own.
    ///
    /// # Panics
    /// If the disk fails.
    pub async fn commit_on_any_disk(&mut self, term: u64, commands: Vec<S::Command>) -> Vec<S::Outcome> {
        let commands = LoggedCommands::encode(&commands).expect("the commands read back");
        self.commit_payload(term, EntryPayload::Normal(commands)).await
    }

    /// Appends an empty entry and applies it.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn commit_blank(&mut self, term: u64) {
        now(self.commit_payload(term, EntryPayload::Blank));
    }

    /// Appends a membership and applies it: one set of voters, or two during a joint change, and learners.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn commit_membership(&mut self, term: u64, voters: Vec<BTreeSet<u64>>, learners: BTreeSet<u64>) {
        now(self.commit_payload(term, EntryPayload::Membership(Membership::new_with_defaults(voters, learners))));
    }

    async fn commit_payload(&mut self, term: u64, payload: EntryPayload<S>) -> Vec<S::Outcome> {
        let log_id = LogId::new(LeaderId { term, node_id: LEADER }, self.next_index());
        let entry = Entry::<S> { log_id, payload };
        self.log.blocking_append([entry.clone()]).await.expect("the disk works");
        let outcomes = self.state.apply_entries([entry]).await.expect("the disk works");
        outcomes.into_iter().next().unwrap_or_default()
    }

    pub(crate) fn last_log_id(&mut self) -> Option<LogId> {
        now(self.log.get_log_state()).expect("it was read at the start").last_log_id
    }

    pub(crate) fn next_index(&mut self) -> u64 {
        self.last_log_id().map_or(0, |last| last.index.saturating_add(1))
    }

    pub(crate) fn log_entries(&mut self) -> Vec<Entry<S>> {
        now(self.log.reader().try_get_log_entries(0..)).expect("the disk works")
    }

    /// Stores the vote for the elected leader of this term.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn save_vote(&mut self, term: u64) {
        now(self.log.save_vote(&Vote::new_committed(term, LEADER))).expect("the disk works");
    }

    /// Appends an empty entry without applying it. Works on all disks.
    ///
    /// # Errors
    /// The disk's.
    pub async fn append_blank(&mut self, term: u64, index: u64) -> Result<(), String> {
        let entry = Entry::<S>::new_blank(LogId::new(LeaderId { term, node_id: LEADER }, index));
        self.log.blocking_append([entry]).await.map_err(|error| error.to_string())
    }

    /// Appends a membership without applying it.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn append_membership(&mut self, term: u64, voters: Vec<BTreeSet<u64>>, learners: BTreeSet<u64>) {
        let log_id = LogId::new(LeaderId { term, node_id: LEADER }, self.next_index());
        let entry =
            Entry::<S> { log_id, payload: EntryPayload::Membership(Membership::new_with_defaults(voters, learners)) };
        now(self.log.blocking_append([entry])).expect("the disk works");
    }

    /// Delays the next snapshot, as after one that took this long to build.
    pub fn pause_snapshots(&self, build_time: Duration) {
        self.state.stored_snapshot().pause_after(build_time);
    }

    /// Applies all entries of the log that are not applied yet, as openraft does after a start.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn apply_log(&mut self) {
        let applied = now(self.state.applied_state()).expect("it was read at the start").0;
        let next_index = applied.map_or(0, |id| id.index + 1);
        let entries = now(self.log.reader().try_get_log_entries(next_index..)).expect("the disk works");
        now(self.state.apply_entries(entries)).expect("the disk works");
    }

    /// Deletes the applied entries from the log.
    ///
    /// # Panics
    /// If the disk fails, or nothing is applied.
    pub fn purge_applied(&mut self) {
        let applied = self.state.current().applied.expect("an entry is applied");
        now(self.log.purge(applied)).expect("the disk works");
    }

    /// Stores a snapshot of the current state, which flushes its table. Works on all disks.
    ///
    /// # Errors
    /// The disk's.
    pub async fn build_snapshot(&mut self) -> Result<(), String> {
        let built = self.state.get_snapshot_builder().await.build_snapshot().await;
        built.map(drop).map_err(|error| error.to_string())
    }

    /// A snapshot file of the current state.
    pub fn encode_snapshot(&self) -> Bytes {
        SnapshotFile::encode(&self.state.current()).1.bytes().clone()
    }
}
