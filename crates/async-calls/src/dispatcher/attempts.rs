//! This node's attempts: spawning, completion, handover and abort.

use std::{sync::Arc, time::Duration};

use onrush_kv::Consistency;
use onrush_types::InvocationId;
use tokio::{
    task::JoinError,
    time::{Instant, timeout},
};
use tracing::{Instrument as _, info_span};

use super::{Dispatcher, DispatcherState, Effect, FinishedAttempt, RunningCall, Transition};
use crate::{
    attempt::{AttemptEnd, EndedAttempt},
    changes::hand_over_writes,
    local_attempts::Takeover,
    metrics,
    outcome::AttemptOutcome,
    record::Lease,
    rows::{QueueName, call_key},
};

/// Interval and timeout of a follower's check for cancelled calls.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of calls per read.
const PAGE: usize = 200;

impl Dispatcher {
    /// Runs an attempt whose start is committed, until it ends or this node stops.
    pub(super) fn spawn_attempt(
        &self,
        id: InvocationId,
        mut running: RunningCall,
        attempt: impl Future<Output = AttemptEnd> + Send + 'static,
        state: &mut DispatcherState,
    ) {
        let queue = Arc::clone(&self.queue);
        let span = info_span!("attempt", %id, function = %running.call.function, number = running.call.attempts);
        let attempt = attempt.instrument(span);
        running.abort = Some(state.attempts.spawn(async move {
            tokio::select! {
                biased;
                end = attempt => (id, end),
                () = queue.attempts.interrupt.cancelled() => (id, AttemptOutcome::Interrupted.into()),
            }
        }));

        state.unconfirmed.remove(&id);
        state.aimd_limits.entry(running.queue.clone()).or_default().record_start();
        state.running.insert(id, running);
    }

    /// Continues an attempt that this node has taken over.
    pub(super) fn adopt(&self, takeover: Takeover, state: &mut DispatcherState) {
        let Takeover { id, call, revision, request, task } = takeover;
        if state.running.get(&id).is_some_and(|known| known.revision > revision) {
            return;
        }

        state.abort(id);
        let attempt = async move { AttemptEnd::Ended(task.await.unwrap_or_else(|error| panicked(&error).into())) };
        let running = RunningCall { queue: QueueName::of(&call), call, revision, request, abort: None };
        self.spawn_attempt(id, running, attempt, state);
    }

    /// On a follower, aborts the attempts whose calls were cancelled or have otherwise changed.
    pub(super) async fn abort_cancelled_as_follower(&self, state: &mut DispatcherState) {
        // Only the leader needs to count handed-over attempts against concurrency limits.
        let handed_over: Vec<_> =
            state.running.iter().filter(|(_, running)| running.abort.is_none()).map(|(id, _)| *id).collect();
        handed_over.into_iter().for_each(|id| state.abort(id));
        if state.running.is_empty() || state.last_recovery.is_some_and(|last| last.elapsed() < CANCEL_CHECK_INTERVAL) {
            return;
        }

        let attempts: Vec<_> = state.running.iter().map(|(id, running)| (*id, running.revision)).collect();
        for page in attempts.chunks(PAGE) {
            let keys: Vec<_> = page.iter().map(|(id, _)| call_key(*id)).collect();
            let read = self.queue.deps.keys.get(&self.queue.store, &keys, Consistency::Fresh);
            let Ok(Ok(entries)) = timeout(CANCEL_CHECK_INTERVAL, read).await else { break };
            for ((id, revision), entry) in page.iter().zip(entries) {
                if entry.is_none_or(|entry| entry.revision != *revision) {
                    state.abort(*id);
                }
            }
        }
        state.last_recovery = Some(Instant::now());
    }
}

impl DispatcherState {
    /// The number of attempts that run on behalf of this node or still need a write from it.
    pub(super) fn in_flight(&self) -> usize {
        self.attempts.len() + self.ended.len() + self.unwritten.len() + self.unconfirmed.len()
    }

    /// Forgets an attempt, and aborts it if it runs on behalf of this node.
    pub(super) fn abort(&mut self, id: InvocationId) {
        let Some(running) = self.running.remove(&id) else { return };
        if let Some(abort) = running.abort {
            abort.abort();
        }
        if let Some(aimd_limit) = self.aimd_limits.get_mut(&running.queue) {
            aimd_limit.record_end();
        }
    }

    /// Handles the completion of an attempt's task.
    pub(super) fn receive(&mut self, joined: Result<(tokio::task::Id, (InvocationId, AttemptEnd)), JoinError>) {
        let is_task = |running: &RunningCall, task| running.abort.as_ref().is_some_and(|abort| abort.id() == task);
        let (id, end) = match joined {
            Ok((task, (id, end))) if self.running.get(&id).is_some_and(|running| is_task(running, task)) => (id, end),
            // It was aborted, and the call may have another attempt by now.
            Ok(_) => return,
            Err(error) if error.is_cancelled() => return,
            Err(error) => {
                let Some((id, _)) = self.running.iter().find(|(_, running)| is_task(running, error.id())) else {
                    return;
                };
                (*id, panicked(&error).into())
            }
        };

        match end {
            AttemptEnd::Ended(ended) => self.record_end(id, ended),
            AttemptEnd::TakenOver(holder) => self.hand_over(id, holder),
        }
    }

    fn record_end(&mut self, id: InvocationId, ended: EndedAttempt) {
        let EndedAttempt { outcome, load } = ended;
        let Some(running) = self.running.remove(&id) else { return };
        metrics::count_attempt(outcome.name());

        let aimd_limit = self.aimd_limits.entry(running.queue.clone()).or_default();
        match &outcome {
            AttemptOutcome::Refused { .. } => aimd_limit.record_refusal(Instant::now()),
            AttemptOutcome::Responded(response) if response.status == 429 || response.status == 503 => {
                aimd_limit.record_throttling(Instant::now());
            }
            // The calls of a removed function need no worker, and would otherwise end four at a time.
            AttemptOutcome::Responded(_) | AttemptOutcome::FunctionGone { .. } => aimd_limit.record_response(load),
            AttemptOutcome::Failed { .. }
            | AttemptOutcome::Lost(_)
            | AttemptOutcome::Interrupted
            | AttemptOutcome::Unstored { .. }
            | AttemptOutcome::Undeliverable { .. } => aimd_limit.record_end(),
        }

        self.ended.push(FinishedAttempt { id, running, outcome });
    }

    /// Tells the leader which process to watch from now on. The attempt still counts against its concurrency limit.
    fn hand_over(&mut self, id: InvocationId, holder: Lease) {
        let Some(running) = self.running.get_mut(&id) else { return };
        running.abort = None;
        let writes = hand_over_writes(id, holder, running.revision);
        self.unwritten.push(Transition { id, writes, effect: Effect::Nothing });
    }
}

fn panicked(error: &JoinError) -> AttemptOutcome {
    AttemptOutcome::Failed { reason: format!("an attempt has panicked: {error}") }
}
