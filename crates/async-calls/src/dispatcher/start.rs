//! Selects the due calls to start, sharing slots fairly between namespaces, queues and keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use onrush_catalog::{Catalog, serves};
use onrush_kv::{Key, StoreError};
use onrush_types::InvocationId;
use tokio::time::Instant;
use tracing::error;

use super::{Dispatcher, DispatcherState, Effect, RunningCall, StartingCall, Transition, limits::RoundLimits};
use crate::{
    ClockStep,
    aimd_limit::AimdLimit,
    changes::{delete_unchanged_row, postpone_writes, start_writes},
    fair_rows::FairRows,
    flow::FlowKey,
    pauses,
    record::{CallEnd, CallRecord, EndedCall, IMMEDIATELY, Lease, StoredRequest},
    rows::{CallsView, QueueName, Turn, WaitingRow, call_key, request_key},
    selection::{Candidate, ReadyCall, follow_row, share_slots},
};

/// Maximum number of queues that one round visits.
const MAX_QUEUES: usize = 256;

/// Maximum number of calls that one round starts.
const MAX_STARTS: usize = 200;

/// Maximum number of rows per queue and round that are visited without starting a call.
const MAX_STALE_ROWS: usize = 200;

/// Maximum number of calls that are remembered as unreadable.
const MAX_UNREADABLE: usize = 1_000;

/// The selection state that carries over between rounds.
#[derive(Default)]
pub(super) struct Progress {
    /// The last queue visited. The next round continues after it.
    queue_cursor: Option<QueueName>,
    /// For each queue, the flow whose turn was last.
    pub(super) flow_cursors: BTreeMap<QueueName, String>,
    /// Calls whose records cannot be read, so that each is reported once.
    unreadable: BTreeSet<InvocationId>,
    /// Queues that have due calls, but whose concurrency limit is used up by long calls.
    pub(super) stalled: Vec<QueueName>,
}

/// One round of selection, over one state of the store.
struct Round<'a> {
    view: CallsView<'a>,
    catalog: &'a Catalog,
    aimd_limits: &'a BTreeMap<QueueName, AimdLimit>,
    running: &'a BTreeMap<InvocationId, RunningCall>,
    clock_step: Option<ClockStep>,
    limits: RoundLimits<'a>,
    progress: &'a mut Progress,
    /// The earliest time at which a queue at its limit counts as stalled.
    next_stall: Option<Instant>,
    transitions: Vec<Transition>,
}

impl Dispatcher {
    /// `ended` are the calls whose attempts this round ends.
    pub(super) fn start_due(
        &self,
        view: CallsView<'_>,
        state: &mut DispatcherState,
        ended: &BTreeSet<InvocationId>,
    ) -> Vec<Transition> {
        let catalog = Arc::clone(&self.queue.deps.catalog.borrow());
        let slots = self.max_running(&catalog).saturating_sub(state.running.len()).min(MAX_STARTS);
        if slots == 0 {
            return Vec::new();
        }

        let mut round = Round {
            view,
            catalog: &catalog,
            aimd_limits: &state.aimd_limits,
            running: &state.running,
            clock_step: state.clock_step,
            limits: RoundLimits::new(view, &catalog, &state.running, ended, state.paced_revision),
            progress: &mut state.progress,
            next_stall: None,
            transitions: Vec::new(),
        };

        let candidates = round.find_candidates(slots);
        let shares = share_slots(&candidates, running_by_namespace(&state.running), slots);
        for (Candidate { queue, .. }, share) in candidates.iter().zip(shares) {
            let limits = round.limits.of_queue(queue);
            for (row, ready) in round.find_calls(queue, share) {
                let flow = ready.call.policy.flow.as_ref().map(FlowKey::flow_name);
                let mut transition = self.start_attempt(view, queue, row, ready);
                if let Effect::Start(starting) = &mut transition.effect {
                    let writes = round.limits.record_start(queue, &limits, flow.as_deref());
                    starting.is_paced = !writes.is_empty();
                    transition.writes.extend(writes);
                    // This round may use up the queue's concurrency limit.
                    round.next_stall = Some(Instant::now());
                }
                round.transitions.push(transition);
            }
        }

        let to_instant = |at_ms: u64| Instant::now() + Duration::from_millis(at_ms.saturating_sub(view.now_ms));
        let next_stall = round.next_stall.filter(|_| self.load_probe.is_some());
        state.wake_at = round.limits.next_start_ms().map(to_instant).into_iter().chain(next_stall).min();
        round.transitions
    }

    fn max_running(&self, catalog: &Catalog) -> usize {
        let nodes = self.nodes.borrow();
        let workers = nodes.nodes.values().filter(|node| serves(node, catalog));
        self.queue.config.max_running(workers.map(|node| node.slots as usize).sum())
    }

    /// Starts an attempt, or ends a call that has become too old.
    fn start_attempt(&self, view: CallsView<'_>, queue: &QueueName, row: Key, ready: ReadyCall) -> Transition {
        let ReadyCall { id, mut call, revision } = ready;
        call.discount_wait_for_turn(view.now_ms);

        let request = view.read::<StoredRequest>(&request_key(id));
        let request = match request {
            Ok(Some((request, _))) if call.expires_ms() > view.now_ms => request,
            request => {
                let request = request.ok().flatten().map(|(request, _)| request);
                let reason = "the call became too old before it could begin again".to_owned();
                let ended = EndedCall { call, end: CallEnd::TooOld, ended_ms: view.now_ms, answer: None, why: reason };
                return self.end(id, ended, revision, request);
            }
        };

        let nodes = self.nodes.borrow().clone();
        let generation = nodes.get(nodes.me).map_or(0, |node| node.generation);
        call.attempts += 1;
        call.lease = Some(Lease { node: nodes.me, generation });
        let writes = start_writes(id, &call, revision, row);
        let starting = StartingCall { call, request, queue: queue.clone(), is_paced: false };
        Transition { id, writes, effect: Effect::Start(Box::new(starting)) }
    }
}

impl Round<'_> {
    /// The queues that have due calls and whose limits allow a start.
    fn find_candidates(&mut self, slots: usize) -> Vec<Candidate> {
        let now = Instant::now();
        let mut found = Vec::new();
        self.progress.stalled.clear();
        for _ in 0..MAX_QUEUES {
            let Some(row) = self.view.next_queue(self.progress.queue_cursor.take().as_ref()) else { break };
            let queue = row.queue();
            self.progress.queue_cursor = Some(queue.clone());

            let is_due = row.due_ms <= self.view.now_ms || self.view.first_flow_row(&queue).is_some();
            let function = queue.function();
            if !is_due || function.as_ref().is_some_and(|name| pauses::is_paused(self.view, name, self.catalog)) {
                continue;
            }

            let aimd_limit = self.aimd_limits.get(&queue).cloned().unwrap_or_default();
            let free = aimd_limit.available(now).min(slots);
            if free > 0 {
                let ready = self.count_ready(&queue, free);
                found.extend((ready > 0).then_some(Candidate { queue, running: aimd_limit.running(), ready }));
            } else if let Some(stalls_at) = aimd_limit.stalls_at(now).filter(|_| function.is_some()) {
                if stalls_at > now {
                    self.next_stall = Some(self.next_stall.map_or(stalls_at, |earlier| earlier.min(stalls_at)));
                } else if self.count_ready(&queue, 1) > 0 {
                    self.progress.stalled.push(queue);
                }
            }
        }
        found
    }

    fn count_ready(&mut self, queue: &QueueName, max: usize) -> usize {
        let function = self.limits.of_queue(queue);
        let max = self.limits.allowance(queue, &function, None).min(max);
        let cursor = self.progress.flow_cursors.get(queue).cloned().unwrap_or_default();
        let allowance = |flow: &str| self.limits.allowance(queue, &function, Some(flow));
        let mut rows = FairRows::new(self.view, queue, Turn::New, cursor, allowance);
        let ready = rows.by_ref().take(max).count();
        if ready == 0 {
            // Flows that were not visited may have calls that can start.
            self.progress.set_flow_cursor(queue, rows.cursor);
        }
        ready
    }

    /// Selects up to `share` calls of a queue, each with the row that led to it. Adds a transition for each stale or
    /// misplaced row on the way.
    fn find_calls(&mut self, queue: &QueueName, share: usize) -> Vec<(Key, ReadyCall)> {
        let function = self.limits.of_queue(queue);
        let turn = self.aimd_limits.get(queue).map_or(Turn::New, AimdLimit::turn);
        let cursor = self.progress.flow_cursors.get(queue).cloned().unwrap_or_default();
        let allowance = |flow: &str| self.limits.allowance(queue, &function, Some(flow));
        let mut rows = FairRows::new(self.view, queue, turn, cursor, allowance);

        let mut calls = Vec::new();
        let mut seen = BTreeSet::new();
        for _ in 0..share + MAX_STALE_ROWS {
            let Some(row) = (calls.len() < share).then(|| rows.next()).flatten() else { break };
            match follow_row(self.view, &row) {
                Ok(Some(ready)) if is_blocked(self.running, &ready) => {}
                Ok(Some(mut ready)) if seen.insert(ready.id) => {
                    if must_move(&mut ready.call, &row, self.clock_step) {
                        self.transitions.push(postpone(&ready, row.key.clone()));
                    } else {
                        calls.push((row.key.clone(), ready));
                    }
                }
                Ok(Some(_) | None) => self.transitions.push(drop_stale_row(self.view, &row)),
                Err(reason) => self.progress.report_unreadable(&row, &reason),
            }
        }

        self.progress.set_flow_cursor(queue, rows.cursor);
        calls
    }
}

impl Progress {
    fn set_flow_cursor(&mut self, queue: &QueueName, cursor: String) {
        if cursor.is_empty() {
            self.flow_cursors.remove(queue);
        } else {
            self.flow_cursors.insert(queue.clone(), cursor);
        }
    }

    /// An unreadable record must not block other calls. It is kept, because a later build may be able to read it.
    fn report_unreadable(&mut self, row: &WaitingRow, reason: &StoreError) {
        if self.unreadable.len() >= MAX_UNREADABLE {
            self.unreadable.clear();
        }
        if self.unreadable.insert(row.id) {
            error!(id = %row.id, why = %reason, "call cannot be read and does not run");
        }
    }
}

fn running_by_namespace(running: &BTreeMap<InvocationId, RunningCall>) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for call in running.values() {
        *counts.entry(call.queue.namespace.as_str()).or_insert(0) += 1;
    }
    counts
}

/// Whether an earlier attempt is still running, either of the same call or of a cancelled call with the same ordering
/// key.
fn is_blocked(running: &BTreeMap<InvocationId, RunningCall>, ready: &ReadyCall) -> bool {
    let order = ready.call.order.as_ref().map(|order| &order.key);
    let has_same_order = |running: &RunningCall| running.call.order.as_ref().map(|order| &order.key) == order;
    running.contains_key(&ready.id) || (order.is_some() && running.values().any(has_same_order))
}

/// Whether a call must move to another row instead of starting: a clock step has made it due, or it has a key but was
/// found outside that key's flow. Updates the call's due time.
fn must_move(call: &mut CallRecord, row: &WaitingRow, clock_step: Option<ClockStep>) -> bool {
    let due_ms = call.due_ms;
    call.discount_clock_step(clock_step);
    if call.due_ms != due_ms {
        return true;
    }

    let is_outside_flow = call.policy.flow.as_ref().is_some_and(|flow| row.flow() != Some(flow.flow_name().as_str()));
    if is_outside_flow {
        call.due_ms = IMMEDIATELY;
    }
    is_outside_flow
}

/// Moves a call to the waiting row for its new due time.
fn postpone(ready: &ReadyCall, row: Key) -> Transition {
    Transition {
        id: ready.id,
        writes: postpone_writes(ready.id, &ready.call, ready.revision, row),
        effect: Effect::Nothing,
    }
}

/// Deletes a row that leads to no startable call. If the first call with the row's ordering key is not due yet,
/// rewrites that call's own row, which a leader with a fast clock may have deleted.
fn drop_stale_row(view: CallsView<'_>, row: &WaitingRow) -> Transition {
    let first = row.order().and_then(|order| view.first_in_order(order));
    if let Some(id) = first
        && let Ok(Some((call, revision))) = view.read::<CallRecord>(&call_key(id))
        && call.lease.is_none()
        && call.due_ms > view.now_ms
    {
        return postpone(&ReadyCall { id, call, revision }, row.key.clone());
    }

    let writes = delete_unchanged_row(row.key.clone(), view.revision(&row.key).unwrap_or_default());
    Transition { id: row.id, writes, effect: Effect::Nothing }
}
