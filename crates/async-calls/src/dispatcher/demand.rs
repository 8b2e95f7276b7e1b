//! Finds the backlogs that more workers would shorten. Calls that a pause, a delay, an order or the limit of a key
//! holds back do not count, and neither do those of a function that answers 429 or 503.
//!
//! The time that a backlog takes is estimated from all its calls that are not delayed.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use onrush_stats::{DrainEstimate, FunctionBacklog};
use onrush_types::{FunctionName, QueueLimits};
use tokio::time::Instant;
use tracing::warn;

use super::{Dispatcher, DispatcherState, limits::RoundLimits};
use crate::{
    aimd_limit::AimdLimit,
    fair_rows::FairRows,
    pauses::is_paused,
    record::CallRecord,
    rows::{CallsView, QueueName, Turn, call_key, count_key},
};

const INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of queues in a survey.
const MAX_QUEUES: usize = 256;

/// The due rows that a survey reads, of all queues together. Longer queues are estimated from their counters.
const MAX_ROWS: usize = 8_192;

impl Dispatcher {
    pub(super) fn survey_backlogs(&self, view: CallsView<'_>, state: &mut DispatcherState) {
        if state.last_survey.is_some_and(|last| last.elapsed() < INTERVAL) {
            return;
        }
        let now = *state.last_survey.insert(Instant::now());

        let catalog = Arc::clone(&self.queue.deps.catalog.borrow());
        let in_sources = self.queue.demand.source_backlogs();
        let queued = view.queues().take(MAX_QUEUES).filter_map(|row| row.queue().function());
        let functions: BTreeSet<_> = queued.chain(in_sources.keys().cloned()).collect();
        let ended = BTreeSet::new();
        let limits = RoundLimits::new(view, &catalog, &state.running, &ended, 0);
        let counter = DueCounter { view, limits: &limits, max_rows: MAX_ROWS / functions.len().max(1) };

        let mut backlogs = Vec::new();
        let mut meters = std::mem::take(&mut state.drain_meters);
        for name in functions {
            let queue = QueueName::of_function(&name);
            let aimd_limit = state.aimd_limits.get(&queue);
            if is_paused(view, &name, &catalog) {
                continue;
            }

            let function = limits.of_queue(&queue);
            let running = aimd_limit.map_or(0, AimdLimit::running) as u64;
            let in_source = in_sources.get(&name).copied().unwrap_or_default();
            let is_throttled = aimd_limit.is_some_and(|limit| limit.is_throttled(now));
            let due = if is_throttled { 0 } else { counter.count(&name, &function, running) + in_source };
            let waiting = due.max(counter.count_waiting(&name, running) + in_source);
            if waiting == 0 {
                continue;
            }

            let mut meter = meters.remove(&name).unwrap_or_default();
            let drain = meter.estimate(waiting, counter.remaining_age(&queue), now);
            if let Some(DrainEstimate { seconds, exceeds_max_age: true }) = drain
                && !std::mem::replace(&mut meter.has_warned, true)
            {
                warn!(function = %name, waiting, seconds, "calls may reach max-age before their backlog has drained");
            }
            state.drain_meters.insert(name.clone(), meter);

            let max_per_s = function.rate.map(|rate| rate.interval().as_secs_f64().recip());
            let configured = self.queue.config.running.map(|limit| limit as u64);
            let max_running = function.concurrency.map(u64::from).into_iter().chain(configured).min();
            if due > 0 || drain.is_some() {
                backlogs.push(FunctionBacklog { name, due, running, max_per_s, max_running, drain });
            }
        }
        self.queue.demand.set_backlogs(backlogs);
    }
}

struct DueCounter<'a> {
    view: CallsView<'a>,
    limits: &'a RoundLimits<'a>,
    /// For each queue.
    max_rows: usize,
}

impl DueCounter<'_> {
    /// The calls that could start now, but for the limits of the whole function.
    fn count(&self, name: &FunctionName, function: &QueueLimits, running: u64) -> u64 {
        let queue = QueueName::of_function(name);
        let allowance = |flow: &str| self.limits.allowance(&queue, function, Some(flow));
        let mut read = 0;
        let mut unordered = 0;
        let mut orders = BTreeSet::new();
        for row in FairRows::new(self.view, &queue, Turn::New, String::new(), allowance).take(self.max_rows) {
            read += 1;
            match row.order() {
                Some(order) => drop(orders.insert(order.to_owned())),
                None => unordered += 1,
            }
        }
        let ready = unordered + orders.len() as u64;
        if read == 0 {
            return self.is_backing_off(&queue).into();
        }
        if read < self.max_rows || !function.per_key.is_unlimited() {
            return ready;
        }

        let later = self.view.later_rows(&queue).take(self.max_rows).count();
        if later == self.max_rows {
            return ready;
        }
        let due = self.count_unfinished(name).saturating_sub(running + later as u64);
        // Calls that share an ordering key say nothing about the rest of the queue.
        if ready < read as u64 { ready.max(due * unordered / read as u64) } else { ready.max(due) }
    }

    /// The calls that neither run nor are delayed. If both kinds are too many to read, delayed ones are included.
    fn count_waiting(&self, name: &FunctionName, running: u64) -> u64 {
        let queue = QueueName::of_function(name);
        let later = self.view.later_rows(&queue).take(self.max_rows).count();
        if later == self.max_rows {
            let rows = FairRows::new(self.view, &queue, Turn::New, String::new(), |_: &str| usize::MAX);
            let due = rows.take(self.max_rows).count();
            if due < self.max_rows {
                return due as u64;
            }
        }
        self.count_unfinished(name).saturating_sub(running + later as u64)
    }

    fn count_unfinished(&self, name: &FunctionName) -> u64 {
        self.view.entry(&count_key(name)).and_then(|entry| entry.as_counter()).unwrap_or_default().unsigned_abs()
    }

    /// The time until the next call of a queue reaches its maximum age.
    fn remaining_age(&self, queue: &QueueName) -> Option<Duration> {
        let row = self.view.due_rows(queue, Turn::New).next().or_else(|| self.view.first_flow_row(queue))?;
        let (mut call, _) = self.view.read::<CallRecord>(&call_key(row.id)).ok()??;
        // The steps of a run wait for their turn without aging.
        let max_age_ms = call.policy.max_age_ms;
        call.discount_wait_for_turn(self.view.now_ms);
        let remaining = Duration::from_millis(call.expires_ms().saturating_sub(self.view.now_ms));
        (call.policy.max_age_ms == max_age_ms).then_some(remaining)
    }

    /// Whether the next call waits because it was refused, as all are in a cluster without workers.
    fn is_backing_off(&self, queue: &QueueName) -> bool {
        let Some(next) = self.view.later_rows(queue).next() else { return false };
        matches!(self.view.read::<CallRecord>(&call_key(next.id)), Ok(Some((call, _))) if call.refusals > 0)
    }
}
