//! Chooses calls that are due, in turns between namespaces and queues.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::Catalog;
use onrush_kv::{Key, StoreError};
use onrush_types::InvocationId;
use tokio::time::Instant;
use tracing::error;

use super::{BeginningCall, Dispatcher, Effect, RunningCall, Step, Work};
use crate::{
    changes::{begin_writes, delete_unchanged_row, postpone_writes},
    pauses,
    record::{CallEnd, CallRecord, EndedCall, Lease, StoredRequest},
    rows::{CallsView, QueueName, Turn, WaitingRow, call_key, request_key},
    selection::{Candidate, ReadyCall, follow_row, share_slots},
};

/// Queues that are looked at in one round.
const MAX_QUEUES: usize = 256;

/// Calls that begin in one round.
const MAX_BEGINNING: usize = 200;

/// Rows of one queue that are looked at in one round without the beginning of a call.
const MAX_OUTDATED: usize = 200;

/// Maximum number of calls that are remembered as unreadable.
const MAX_UNREADABLE: usize = 1_000;

impl Dispatcher {
    pub(super) fn begin_due(&self, view: CallsView<'_>, work: &mut Work) -> Vec<Step> {
        let slots = self.queue.config.running.saturating_sub(work.running.len()).min(MAX_BEGINNING);
        if slots == 0 {
            return Vec::new();
        }
        let candidates = find_candidates(view, &self.queue.parts.catalog.borrow().clone(), work, slots);
        let shares = share_slots(&candidates, work.running_by_namespace(), slots);
        let mut steps = Vec::new();
        for (Candidate { queue, .. }, share) in candidates.iter().zip(shares) {
            let calls = find_calls(view, queue, share, work, &mut steps);
            for (row, mut ready) in calls {
                let due_ms = ready.call.due_ms;
                ready.call.discount_step(work.clock_step);
                let is_postponed = ready.call.due_ms != due_ms;
                steps.push(if is_postponed { postpone(&ready, row) } else { self.begin(view, queue, row, ready) });
            }
        }
        steps
    }

    /// Begins an attempt, or ends a call that has become too old.
    fn begin(&self, view: CallsView<'_>, queue: &QueueName, row: Key, ready: ReadyCall) -> Step {
        let ReadyCall { id, mut call, revision } = ready;
        let request = view.read::<StoredRequest>(&request_key(id));
        let request = match request {
            Ok(Some((request, _))) if call.expires_ms() > view.now_ms => request,
            request => {
                let request = request.ok().flatten().map(|(request, _)| request);
                let why = "the call became too old before it could begin again".to_owned();
                let ended = EndedCall { call, end: CallEnd::TooOld, ended_ms: view.now_ms, answer: None, why };
                return self.end(id, ended, revision, request);
            }
        };
        let nodes = self.nodes.borrow().clone();
        let generation = nodes.get(nodes.me).map_or(0, |node| node.generation);
        call.attempts += 1;
        call.lease = Some(Lease { node: nodes.me, generation });
        let writes = begin_writes(id, &call, revision, row);
        let beginning = BeginningCall { call, request, queue: queue.clone() };
        Step { id, writes, effect: Effect::Begin(Box::new(beginning)) }
    }
}

impl Work {
    fn running_by_namespace(&self) -> BTreeMap<&str, usize> {
        let mut running = BTreeMap::new();
        for call in self.running.values() {
            *running.entry(call.queue.namespace.as_str()).or_insert(0) += 1;
        }
        running
    }

    /// Whether an attempt still runs that has to end first: one of the same call, or of a cancelled one with the same
    /// ordering key.
    fn is_blocked(&self, ready: &ReadyCall) -> bool {
        let order = ready.call.order.as_ref().map(|order| &order.key);
        let has_same_order = |running: &RunningCall| running.call.order.as_ref().map(|order| &order.key) == order;
        self.running.contains_key(&ready.id) || (order.is_some() && self.running.values().any(has_same_order))
    }

    /// A record that cannot be read must not stop the others. It stays, since a later build may read it.
    fn report_unreadable(&mut self, row: &WaitingRow<'_>, why: &StoreError) {
        if self.unreadable.len() >= MAX_UNREADABLE {
            self.unreadable.clear();
        }
        if self.unreadable.insert(row.id) {
            error!(id = %row.id, %why, "call cannot be read and does not run");
        }
    }
}

/// Lets a call wait for its new time.
fn postpone(ready: &ReadyCall, row: Key) -> Step {
    Step { id: ready.id, writes: postpone_writes(ready.id, &ready.call, ready.revision, row), effect: Effect::Nothing }
}

/// The queues with calls that may begin as far as their windows allow it.
fn find_candidates(view: CallsView<'_>, catalog: &Catalog, work: &mut Work, slots: usize) -> Vec<Candidate> {
    let now = Instant::now();
    let mut found = Vec::new();
    let mut next = view.next_queue(work.cursor.as_ref());
    for _ in 0..MAX_QUEUES {
        let Some(row) = next else {
            work.cursor = None;
            return found;
        };
        let queue = row.queue();
        next = view.next_queue(Some(&queue));
        let window = work.windows.get(&queue);
        let running = window.map_or(0, |window| window.running());
        let free = window.cloned().unwrap_or_default().free(now).min(slots);
        let is_paused = || queue.function().is_some_and(|function| pauses::is_paused(view, &function, catalog));
        if free > 0 && row.due_ms <= view.now_ms && !is_paused() {
            let ready = view.due_rows(&queue, Turn::New).take(free).count();
            found.push(Candidate { queue: queue.clone(), running, ready });
        }
        work.cursor = Some(queue);
    }
    found
}

/// Deletes a row that leads to no call that may begin. If the first call of its order is not due yet, that one gets its
/// own row again: a leader whose clock was ahead may have deleted it.
fn drop_outdated_row(view: CallsView<'_>, row: &WaitingRow<'_>) -> Step {
    let first = row.order.and_then(|order| view.first_in_order(order));
    if let Some(id) = first
        && let Ok(Some((call, revision))) = view.read::<CallRecord>(&call_key(id))
        && call.lease.is_none()
        && call.due_ms > view.now_ms
    {
        return postpone(&ReadyCall { id, call, revision }, row.key.clone());
    }
    let writes = delete_unchanged_row(row.key.clone(), view.revision(row.key).unwrap_or_default());
    Step { id: row.id, writes, effect: Effect::Nothing }
}

/// The calls of a queue that begin, with the rows that have led to them. Adds a step for each outdated row.
fn find_calls(
    view: CallsView<'_>,
    queue: &QueueName,
    share: usize,
    work: &mut Work,
    steps: &mut Vec<Step>,
) -> Vec<(Key, ReadyCall)> {
    let mut calls: Vec<(Key, ReadyCall)> = Vec::new();
    let mut seen: BTreeSet<InvocationId> = BTreeSet::new();
    let turn = work.windows.get(queue).map_or(Turn::New, |window| window.turn());
    for row in view.due_rows(queue, turn).take(share + MAX_OUTDATED) {
        if calls.len() == share {
            break;
        }
        match follow_row(view, &row) {
            Ok(Some(ready)) if work.is_blocked(&ready) => {}
            Ok(Some(ready)) if seen.insert(ready.id) => calls.push((row.key.clone(), ready)),
            Ok(Some(_) | None) => steps.push(drop_outdated_row(view, &row)),
            Err(why) => work.report_unreadable(&row, &why),
        }
    }
    calls
}
