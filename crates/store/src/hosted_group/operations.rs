//! Reads and writes on one replica, and the deletion of expired entries.

use std::sync::Arc;

use onrush_kv::{Consistency, EntryKey, KeyPage, KeySpace, Outcome, Proposal, StoreError};
use onrush_proto::stores::{StoreOperation, StoreReply, StoreRequest};
use onrush_raft::{Leadership, ProposeError};
use onrush_types::{Code, DEFAULT_NAMESPACE, RequestId, StoreName};
use tokio::time::Instant;

use super::HostedGroup;

/// Maximum number of proposals that delete expired entries in one round.
const DELETIONS_PER_ROUND: usize = 200;

impl HostedGroup {
    /// Deletes entries that have expired without a later write.
    pub(super) async fn delete_expired(&self) {
        for _ in 0..DELETIONS_PER_ROUND {
            let now_ms = self.context.clock.now_ms();
            let has_expired = self.group.view().borrow().has_expired_entries(now_ms);
            if !has_expired || self.group.leadership() != Leadership::Leader {
                return;
            }
            let Ok(label) = DEFAULT_NAMESPACE.parse::<onrush_types::Label>() else { return };
            let proposal = Proposal {
                request: RequestId::new(),
                at_ms: now_ms,
                store: StoreName::new(label.clone(), label),
                writes: Vec::new(),
                quota: self.config.quota(),
            };
            let deadline = Instant::now() + self.config.timeout;
            if self.group.propose_as_leader(vec![proposal], deadline).await.is_err() {
                return;
            }
        }
    }

    /// Executes an operation, which the leader decides wherever it is.
    pub(crate) async fn execute(&self, request: StoreRequest) -> Result<StoreReply, StoreError> {
        let deadline = Instant::now() + request.timeout.min(self.config.timeout);
        match request.operation {
            StoreOperation::Write(proposal) => self.write(proposal, deadline).await.map(StoreReply::Outcome),
            read => {
                let view = self.read_view(request.consistency, deadline).await?;
                Ok(read_state(&view, read, self.context.clock.now_ms()))
            }
        }
    }

    async fn write(&self, proposal: Proposal, deadline: Instant) -> Result<Outcome, StoreError> {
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

fn read_state(state: &KeySpace, operation: StoreOperation, now_ms: u64) -> StoreReply {
    match operation {
        StoreOperation::Get { store, keys } => {
            let entry = |key: onrush_kv::Key| {
                let entry = state.get(&EntryKey::new(&store, &key), now_ms)?;
                Some((key, onrush_kv::Entry::clone(entry)))
            };
            StoreReply::Entries(keys.into_iter().filter_map(entry).collect(), false)
        }
        StoreOperation::List { store, range } => {
            let KeyPage { entries, has_more } = state.list(&store, &range, now_ms);
            StoreReply::Entries(entries, has_more)
        }
        StoreOperation::Stores { namespace } => StoreReply::Stores(state.stores(namespace.as_ref()).collect()),
        // Writes are not reads; the caller has handled them.
        StoreOperation::Write(_) => StoreReply::Entries(Vec::new(), false),
    }
}
