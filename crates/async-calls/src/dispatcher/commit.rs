//! Commits the transitions of a round, and applies their effects on this node.

use std::{sync::Arc, time::Duration};

use onrush_kv::{Condition, Consistency, Key, StoreError};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::{BeginningCall, Dispatcher, Effect, RunningCall, Step, Work, recovery::not_begun};
use crate::{
    accept::may_have_written,
    batch_writer::{MAX_BATCH, join_additions, value_bytes},
    encoding::Stored as _,
    follow_up::unused_requests,
    metrics,
    record::CallRecord,
    rows::{QueueName, call_key, running_key},
};

/// Backoff after a failed write.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Step {
    /// Whether the transition has a conditional write to this key.
    fn depends_on(&self, key: &Key) -> bool {
        self.writes.iter().any(|write| write.key == *key && write.condition != Condition::None)
    }
}

impl Dispatcher {
    /// Writes the transitions in as few batches as possible.
    pub(super) async fn commit(&self, steps: Vec<Step>, work: &mut Work) {
        let mut batch: Vec<Step> = Vec::new();
        let mut size = (0, 0);
        for step in steps {
            let own = (step.writes.len(), value_bytes(&step.writes));
            if !batch.is_empty() && (size.0 + own.0 > MAX_BATCH.0 || size.1 + own.1 > MAX_BATCH.1) {
                self.commit_batch(std::mem::take(&mut batch), work).await;
                size = (0, 0);
            }
            size = (size.0 + own.0, size.1 + own.1);
            batch.push(step);
        }
        self.commit_batch(batch, work).await;
    }

    /// Writes a batch, dropping each transition whose call has changed concurrently.
    async fn commit_batch(&self, mut batch: Vec<Step>, work: &mut Work) {
        while !batch.is_empty() {
            let writes = join_additions(batch.iter().flat_map(|step| step.writes.iter().cloned()));
            match self.queue.parts.keys.write(&self.queue.store, writes).await {
                Ok(written) => {
                    batch.into_iter().for_each(|step| self.apply(step, written.revision, work));
                    return;
                }
                Err(StoreError::Conflict(conflict)) => {
                    let Some(outdated) = batch.iter().position(|step| step.depends_on(&conflict.key)) else { return };
                    self.handle_conflict(batch.remove(outdated), &conflict.key, work);
                }
                Err(error) => {
                    warn!(%error, steps = batch.len(), "calls cannot be written, trying again");
                    // Starts are not retried: a later round selects those calls again.
                    let beginning = batch.extract_if(.., |step| matches!(step.effect, Effect::Begin(_)));
                    let beginning: Vec<_> = beginning.map(|step| step.id).collect();
                    if may_have_written(error.code()) {
                        work.unconfirmed.extend(beginning);
                    }
                    work.unwritten.append(&mut batch);
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Releases calls whose start was committed although this node never learned of it. Otherwise a new leader would
    /// wait for their leases to expire.
    pub(super) async fn release_unconfirmed(&self, work: &mut Work) {
        if work.unconfirmed.is_empty() {
            return;
        }

        let ids: Vec<_> = work.unconfirmed.iter().copied().collect();
        let keys: Vec<_> = ids.iter().map(|id| call_key(*id)).collect();
        let found = self.queue.parts.keys.get(&self.queue.store, &keys, Consistency::Fresh).await;
        // Without a majority, the next round tries again.
        let Ok(found) = found else { return };

        work.unconfirmed.clear();
        let me = self.nodes.borrow().me;
        for (id, entry) in ids.into_iter().zip(found) {
            let Some(entry) = entry else { continue };
            let Ok(call) = CallRecord::decode(&entry.value) else { continue };
            if call.lease.is_some_and(|lease| lease.node == me) {
                let queue = QueueName::of(&call);
                let running = RunningCall { call, revision: entry.revision, request: None, queue, abort: None };
                work.ended.push((id, running, not_begun()));
            }
        }
    }

    fn handle_conflict(&self, step: Step, key: &Key, work: &mut Work) {
        match step.effect {
            // The conflict is in a follow-up write, not in the call itself, so the batch is built again.
            Effect::End { ended, revision, request } if ![call_key(step.id), running_key(step.id)].contains(key) => {
                work.unwritten.push(self.end(step.id, *ended, revision, request));
            }
            Effect::Begin(_) | Effect::End { .. } | Effect::Nothing => {
                debug!(id = %step.id, "call has changed meanwhile: it was cancelled, or another node runs it");
            }
        }
    }

    /// Applies the effect of a committed transition.
    fn apply(&self, step: Step, revision: u64, work: &mut Work) {
        let id = step.id;
        match step.effect {
            Effect::Begin(beginning) => {
                let BeginningCall { call, request, queue, is_paced } = *beginning;
                if is_paced {
                    work.paced_revision = revision;
                }
                let attempt = Arc::clone(&self.runner).run(id, call.clone(), request.clone(), revision);
                let running = RunningCall { call, revision, request: Some(request), queue, abort: None };
                self.spawn_attempt(id, running, attempt, work);
            }
            Effect::End { ended, request, .. } => {
                metrics::count_end(ended.end);
                self.log.log_end(id, &ended);
                let unused = request.map(|request| unused_requests(id, &ended, &request)).unwrap_or_default();
                if !unused.is_empty() {
                    let queue = Arc::clone(&self.queue);
                    tokio::spawn(async move { queue.delete_bodies(&unused).await });
                }
            }
            Effect::Nothing => {}
        }
    }
}
