//! Commits the transitions of a round, and applies their effects on this node.

use std::{sync::Arc, time::Duration};

use onrush_kv::{Condition, Consistency, Key, StoreError};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::{
    Dispatcher, DispatcherState, Effect, FinishedAttempt, RunningCall, StartingCall, Transition, recovery::not_started,
};
use crate::{
    accept::may_have_written,
    batch_writer::{BatchSize, MAX_BATCH, join_additions},
    encoding::Stored as _,
    follow_up::unused_requests,
    metrics,
    record::{CallEnd, CallRecord, Target},
    rows::{QueueName, call_key, running_key},
};

/// Backoff after a failed write.
const WRITE_BACKOFF: Duration = Duration::from_millis(250);

impl Transition {
    /// Whether the transition has a conditional write to this key.
    fn depends_on(&self, key: &Key) -> bool {
        self.writes.iter().any(|write| write.key == *key && write.condition != Condition::None)
    }
}

impl Dispatcher {
    /// Writes the transitions in as few batches as possible.
    pub(super) async fn commit(&self, transitions: Vec<Transition>, state: &mut DispatcherState) {
        let mut batch: Vec<Transition> = Vec::new();
        let mut size = BatchSize::default();
        for transition in transitions {
            let added = BatchSize::of(&transition.writes);
            if !batch.is_empty() && (size + added).exceeds(MAX_BATCH) {
                self.commit_batch(std::mem::take(&mut batch), state).await;
                size = BatchSize::default();
            }
            size = size + added;
            batch.push(transition);
        }
        self.commit_batch(batch, state).await;
    }

    /// Writes a batch, dropping each transition whose call has changed concurrently.
    async fn commit_batch(&self, mut batch: Vec<Transition>, state: &mut DispatcherState) {
        while !batch.is_empty() {
            let writes = join_additions(batch.iter().flat_map(|transition| transition.writes.iter().cloned()));
            match self.queue.deps.keys.write(&self.queue.store, writes).await {
                Ok(written) => {
                    self.queue.progress.dispatch.advance();
                    batch.into_iter().for_each(|transition| self.apply(transition, written.revision, state));
                    return;
                }
                Err(StoreError::Conflict(conflict)) => {
                    let Some(outdated) = batch.iter().position(|transition| transition.depends_on(&conflict.key))
                    else {
                        return;
                    };
                    self.handle_conflict(batch.remove(outdated), &conflict.key, state);
                }
                Err(error) => {
                    warn!(%error, steps = batch.len(), "calls cannot be written, trying again");
                    self.queue.progress.dispatch.fail(&error);

                    // Starts are not retried: a later round selects those calls again.
                    let starting = batch.extract_if(.., |transition| matches!(transition.effect, Effect::Start(_)));
                    let starting: Vec<_> = starting.map(|transition| transition.id).collect();
                    if may_have_written(error.code()) {
                        state.unconfirmed.extend(starting);
                    }
                    state.unwritten.append(&mut batch);
                    sleep(WRITE_BACKOFF).await;
                }
            }
        }
    }

    /// Releases calls whose start was committed although this node never learned of it. Otherwise a new leader would
    /// wait for their leases to expire.
    pub(super) async fn release_unconfirmed(&self, state: &mut DispatcherState) {
        if state.unconfirmed.is_empty() {
            return;
        }

        let ids: Vec<_> = state.unconfirmed.iter().copied().collect();
        let keys: Vec<_> = ids.iter().map(|id| call_key(*id)).collect();
        let found = self.queue.deps.keys.get(&self.queue.store, &keys, Consistency::Fresh).await;
        // Without a majority, the next round tries again.
        let Ok(found) = found else { return };

        state.unconfirmed.clear();
        let me = self.nodes.borrow().me;
        for (id, entry) in ids.into_iter().zip(found) {
            let Some(entry) = entry else { continue };
            let Ok(call) = CallRecord::decode(&entry.value) else { continue };
            if call.lease.is_some_and(|lease| lease.node == me) {
                let queue = QueueName::of(&call);
                let running = RunningCall { call, revision: entry.revision, request: None, queue, abort: None };
                state.ended.push(FinishedAttempt { id, running, outcome: not_started() });
            }
        }
    }

    fn handle_conflict(&self, transition: Transition, key: &Key, state: &mut DispatcherState) {
        match transition.effect {
            // The conflict is in a follow-up write, not in the call itself, so the batch is built again.
            Effect::End { ended, revision, request }
                if ![call_key(transition.id), running_key(transition.id)].contains(key) =>
            {
                state.unwritten.push(self.end(transition.id, *ended, revision, request));
            }
            Effect::Start(_) | Effect::End { .. } | Effect::Nothing => {
                debug!(id = %transition.id, "call has changed meanwhile: it was cancelled, or another node runs it");
            }
        }
    }

    /// Applies the effect of a committed transition.
    fn apply(&self, transition: Transition, revision: u64, state: &mut DispatcherState) {
        let id = transition.id;
        match transition.effect {
            Effect::Start(starting) => {
                let StartingCall { call, request, queue, is_paced } = *starting;
                if is_paced {
                    state.paced_revision = revision;
                }

                let attempt = Arc::clone(&self.runner).run(id, call.clone(), request.clone(), revision);
                let running = RunningCall { call, revision, request: Some(request), queue, abort: None };
                self.spawn_attempt(id, running, attempt, state);
            }
            Effect::End { ended, request, .. } => {
                metrics::count_end(ended.end);
                self.log.log_end(id, &ended);
                let has_run = matches!(ended.call.target, Target::Function(_)) && ended.end != CallEnd::TooOld;
                if let Some(meter) = state.drain_meters.get_mut(&ended.call.function).filter(|_| has_run) {
                    meter.record_end();
                }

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
