//! Reads and writes on one replica, and the time of its group: stamps, and the deletion of expired entries.

use std::sync::Arc;

use onrush_kv::{Consistency, Key, KeyPage, KeyReader, KeySpace, Outcome, Proposal, Quota, StampClock, StoreError};
use onrush_proto::stores::{StoreOperation, StoreReply, StoreRequest};
use onrush_raft::{Leadership, ProposeError, RaftGroup};
use onrush_types::{Code, DEFAULT_NAMESPACE, Label, RequestId, StoreName};
use tokio::{task::spawn_blocking, time::Instant};

use super::{HostedGroup, disk_size::first_disk_bytes};
use crate::{Config, HostContext, key_space_state::KeySpaceState};

/// Maximum number of proposals that delete expired entries in one round.
const DELETIONS_PER_ROUND: usize = 200;

/// Makes a replica stamp the proposals that it appends as the leader. Returns the clock of the stamps.
pub(super) fn stamp_proposals(group: &RaftGroup<KeySpaceState>, context: &HostContext, config: &Config) -> StampClock {
    let stamps = StampClock::new(Arc::clone(&context.clock));
    let clock = stamps.clone();
    let context = context.clone();
    let view = group.view();
    // A new member gets a group in memory as one snapshot, and encoding adds to its size.
    let max_bytes_in_memory = config.storage.max_snapshot.0 / 2;
    group.stamp_commands(move |proposals| {
        let state = Arc::clone(&view.borrow());
        let stamp = clock.stamp();
        let first_disk_bytes = first_disk_bytes(&state, &context);
        for proposal in proposals {
            proposal.stamp = Some(stamp);
            proposal.disk_bytes = proposal.disk_bytes.max(first_disk_bytes);
            if !state.is_on_disk() && proposal.disk_bytes == 0 {
                let Quota { namespace_bytes, total_bytes, content_bytes, .. } = proposal.quota;
                proposal.quota = Quota::fixed(namespace_bytes, total_bytes.min(max_bytes_in_memory), content_bytes);
            }
        }
    });
    stamps
}

impl HostedGroup {
    /// Deletes entries that have expired without a later write, and records steps of the time and the disks' size.
    pub(super) async fn propose_upkeep(&self) {
        for _ in 0..DELETIONS_PER_ROUND {
            if self.group.leadership() != Leadership::Leader || !self.needs_empty_proposal() {
                return;
            }
            let Some(mut proposal) = self.empty_proposal() else { return };
            let disk_bytes = self.group.view().borrow().disk_bytes;
            proposal.disk_bytes = self.changed_disk_bytes(disk_bytes);
            let deadline = Instant::now() + self.config.timeout;
            let Ok(committed) = self.group.propose_as_leader(vec![proposal], deadline).await else { return };
            self.group.wait_until_applied(committed.index, deadline).await;
        }
    }

    fn needs_empty_proposal(&self) -> bool {
        let state = Arc::clone(&self.group.view().borrow());
        let has_expired = || state.read(|reader| reader.needs_stamp(&self.stamps.stamp()));
        // A failed read stops the replica.
        self.changed_disk_bytes(state.disk_bytes) > 0 || has_expired() == Ok(true)
    }

    /// A proposal that only advances the group's time; none while the cluster accepts no changes.
    fn empty_proposal(&self) -> Option<Proposal> {
        if !self.context.catalog.borrow().is_converted() {
            return None;
        }
        let label: Label = DEFAULT_NAMESPACE.parse().ok()?;
        Some(Proposal {
            request: RequestId::new(),
            at_ms: self.context.clock.now_ms(),
            stamp: None,
            store: StoreName::new(label.clone(), label),
            writes: Vec::new(),
            quota: self.config.quota(),
            disk_bytes: 0,
        })
    }

    /// Executes an operation, which the leader decides wherever it is.
    pub(crate) async fn execute(&self, request: StoreRequest) -> Result<StoreReply, StoreError> {
        let deadline = Instant::now() + request.timeout.min(self.config.timeout);
        match request.operation {
            StoreOperation::Write(proposal) => self.write(proposal, deadline).await.map(StoreReply::Outcome),
            read => self.read(&read, request.consistency, deadline).await,
        }
    }

    /// A fresh read reports an entry as expired only after the log has, so that no clock can bring the entry back.
    /// This node's clock only tells when the group's time has to be advanced first.
    async fn read(
        &self,
        read: &StoreOperation,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<StoreReply, StoreError> {
        let state = self.read_view(consistency, deadline).await?;
        let now_ms = self.context.clock.now_ms();
        if consistency == Consistency::Fresh {
            let reply = read_state(&state, read, state.time_ms).await?;
            if !has_expired_entry(&reply, now_ms) {
                return Ok(reply);
            }
            if let Some(advanced) = self.advance_time(deadline).await {
                return read_state(&advanced, read, advanced.time_ms).await;
            }
        }
        read_state(&state, read, now_ms.max(state.time_ms)).await
    }

    /// The state at the leader's current time; none if the group accepts no writes.
    async fn advance_time(&self, deadline: Instant) -> Option<Arc<KeySpace>> {
        let committed = self.group.propose(vec![self.empty_proposal()?], deadline).await.ok()?;
        let is_applied = self.group.wait_until_applied(committed.index, deadline).await;
        is_applied.then(|| Arc::clone(&self.group.view().borrow()))
    }

    async fn write(&self, proposal: Proposal, deadline: Instant) -> Result<Outcome, StoreError> {
        self.wait_for_further_voters(deadline).await;
        let committed = self.group.propose(vec![proposal], deadline).await;
        let committed = committed.map_err(|failure| to_store_error(&failure.error))?;
        let outcome = committed.outcomes.into_iter().next();
        outcome.ok_or_else(|| StoreError::new(Code::Internal, "the write has no outcome"))
    }

    pub(super) async fn read_view(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Arc<KeySpace>, StoreError> {
        if consistency == Consistency::Local && *self.is_current.borrow() {
            return Ok(Arc::clone(&self.group.view().borrow()));
        }
        self.group.read(deadline).await.map_err(|error| to_store_error(&error))
    }
}

fn to_store_error(error: &ProposeError) -> StoreError {
    StoreError::new(error.code(), error.to_string())
}

fn has_expired_entry(reply: &StoreReply, now_ms: u64) -> bool {
    matches!(reply, StoreReply::Entries(entries, _) if entries.iter().any(|(_, entry)| entry.is_expired(now_ms)))
}

/// Reads on this thread unless that may wait for the disk.
async fn read_state(state: &Arc<KeySpace>, operation: &StoreOperation, now_ms: u64) -> Result<StoreReply, StoreError> {
    let may_block = match operation {
        StoreOperation::Get { store, keys } => keys.iter().any(|key| state.may_block_on(store, key)),
        StoreOperation::List { .. } => state.table.may_block(),
        StoreOperation::Stores { .. } | StoreOperation::Write(_) => false,
    };
    let reply = if may_block {
        let state = Arc::clone(state);
        let operation = operation.clone();
        let reply = spawn_blocking(move || state.read(|reader| reply_to(reader, &operation, now_ms))).await;
        reply.map_err(|error| StoreError::new(Code::Unavailable, format!("a read of the store has failed: {error}")))?
    } else {
        state.read(|reader| reply_to(reader, operation, now_ms))
    };
    Ok(reply?)
}

fn reply_to(state: KeyReader<'_>, operation: &StoreOperation, now_ms: u64) -> StoreReply {
    match operation {
        StoreOperation::Get { store, keys } => {
            let entry = |key: &Key| Some((key.clone(), state.get(store, key, now_ms)?));
            StoreReply::Entries(keys.iter().filter_map(entry).collect(), false)
        }
        StoreOperation::List { store, range } => {
            let KeyPage { entries, has_more } = state.list(store, range, now_ms);
            StoreReply::Entries(entries, has_more)
        }
        StoreOperation::Stores { namespace } => StoreReply::Stores(state.stores(namespace.as_ref()).collect()),
        // Writes are not reads; the caller has handled them.
        StoreOperation::Write(_) => StoreReply::Entries(Vec::new(), false),
    }
}
