//! Recovers calls whose node has failed, and aborts the attempts of cancelled calls.

use std::{collections::BTreeSet, time::Duration};

use onrush_kv::Key;
use onrush_types::{ClusterView, InvocationId};
use tokio::time::Instant;

use super::{Dispatcher, DispatcherState, LEASE_MARGIN, ObservedAttempt, RunningCall, Transition};
use crate::{
    changes::delete_unchanged_row,
    encoding::Stored as _,
    metrics::{self, QueueGauges},
    outcome::{AttemptOutcome, Loss},
    record::{CallRecord, Lease, StoredRequest},
    rows::{CallsView, QueueName, call_key, request_key},
    selection::{Holder, find_holder},
};

/// Interval between recovery passes.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long gossip must miss a node before its calls restart. A node that has just started knows no peers yet.
const MISSING_FOR: Duration = Duration::from_secs(3);

/// Above this number of concurrency limits, the limits of idle queues are dropped.
const MAX_AIMD_LIMITS: usize = 10_000;

/// Maximum number of queues that are searched for the oldest waiting call.
const REPORTED_QUEUES: usize = 256;

impl Dispatcher {
    /// Skips the calls in `changing`, which already have a transition in this round.
    pub(super) fn recover(
        &self,
        view: CallsView<'_>,
        state: &mut DispatcherState,
        changing: &BTreeSet<InvocationId>,
    ) -> Vec<Transition> {
        if state.last_recovery.is_some_and(|last| last.elapsed() < INTERVAL) {
            return Vec::new();
        }
        state.last_recovery = Some(Instant::now());
        abort_cancelled(view, state);
        let nodes = self.nodes.borrow().clone();
        state.missing.retain(|node, _| !nodes.is_alive(*node));

        let mut transitions = Vec::new();
        let observed = std::mem::take(&mut state.observed);
        for (key, row) in view.entries("r/") {
            let Some(id) = id_in(&key) else { continue };
            if state.running.get(&id).is_some_and(|running| running.abort.is_some()) || changing.contains(&id) {
                continue;
            }
            let Ok(Some((call, revision))) = view.read::<CallRecord>(&call_key(id)) else { continue };

            let known = observed.get(&id).filter(|seen| seen.revision == revision);
            let since = known.map_or_else(Instant::now, |seen| seen.since);
            state.observed.insert(id, ObservedAttempt { revision, since });
            let successor = Lease::decode(&row.value).ok();
            let Some(outcome) = self.find_loss(&call, successor, since, &nodes, state) else { continue };

            let request = view.read::<StoredRequest>(&request_key(id)).ok().flatten().map(|(request, _)| request);
            let running = RunningCall { queue: QueueName::of(&call), call, revision, request, abort: None };
            let mut transition = self.settle(id, running, outcome, state.clock_step);
            // The view may lack the takeover of the attempt.
            transition.writes.splice(..0, delete_unchanged_row(key, row.revision));
            transitions.push(transition);
        }

        transitions.extend(state.reminders.next_page(view, state.clock_step));
        report_gauges(view, state);

        if state.aimd_limits.len() > MAX_AIMD_LIMITS {
            state.aimd_limits.retain(|_, aimd_limit| aimd_limit.running() > 0);
            state.progress.flow_cursors.clear();
        }
        transitions
    }

    /// The outcome of an attempt that is lost or was never started; `None` if it may still be running. `since` is when
    /// this node first saw the attempt, because other nodes' clocks cannot be trusted. `successor` is the process that
    /// has taken the attempt over from its sender.
    fn find_loss(
        &self,
        call: &CallRecord,
        successor: Option<Lease>,
        since: Instant,
        nodes: &ClusterView,
        state: &mut DispatcherState,
    ) -> Option<AttemptOutcome> {
        let lease = successor.or(call.lease)?;
        let loss = match find_holder(&lease, nodes) {
            Holder::Gone => Loss::SenderRestarted,
            Holder::Missing => {
                let missing_since = *state.missing.entry(lease.node).or_insert_with(Instant::now);
                if missing_since.elapsed() < MISSING_FOR {
                    return None;
                }
                Loss::Sender
            }
            // The write took effect after it had timed out, so this process never started the attempt.
            Holder::Alive if lease.node == nodes.me && successor.is_none() => return Some(not_started()),
            Holder::Alive if since.elapsed() < self.runner.time_limit(call) + LEASE_MARGIN => return None,
            Holder::Alive => Loss::Overdue,
        };

        Some(AttemptOutcome::Lost(if successor.is_some() { Loss::Worker } else { loss }))
    }
}

/// The outcome of an attempt that was committed but never started.
pub(super) fn not_started() -> AttemptOutcome {
    AttemptOutcome::Refused { reason: "the attempt did not begin".to_owned(), retry_after: None }
}

/// The id after a row's two-byte prefix.
fn id_in(key: &Key) -> Option<InvocationId> {
    key.as_str().get(2..)?.parse().ok()
}

/// Aborts the attempts whose calls were cancelled or have otherwise changed.
fn abort_cancelled(view: CallsView<'_>, state: &mut DispatcherState) {
    let is_gone = |id: InvocationId, running: &RunningCall| {
        // The view may be older than the attempt.
        view.state.revision >= running.revision && view.revision(&call_key(id)) != Some(running.revision)
    };
    let gone = state.running.iter().filter(|(id, running)| is_gone(**id, running));
    let gone: Vec<_> = gone.map(|(id, _)| *id).collect();
    gone.into_iter().for_each(|id| state.abort(id));
}

fn report_gauges(view: CallsView<'_>, state: &DispatcherState) {
    let live: i64 = view.entries("n/").filter_map(|(_, entry)| entry.as_counter()).sum();
    let first_rows = view.queues().take(REPORTED_QUEUES).flat_map(|row| [view.first_flow_row(&row.queue()), Some(row)]);
    let waiting_since = first_rows.flatten().map(|row| row.due_since_ms()).min();
    let oldest_ms = waiting_since.map_or(0, |since| view.now_ms.saturating_sub(since));
    metrics::set_gauges(QueueGauges { live, running: state.running.len(), oldest_ms });
}
