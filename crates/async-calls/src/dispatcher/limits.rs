//! Applies the rate and concurrency limits of functions, keys and workflow steps to one round.

use std::{
    cell::{Cell, OnceCell},
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
};

use onrush_catalog::Catalog;
use onrush_kv::{Key, Write};
use onrush_types::{FlowLimits, InvocationId, QueueLimits};

use super::RunningCall;
use crate::{
    flow::{FlowKey, limits_of_flow},
    pacer::Pacer,
    record::CallRecord,
    rows::{CallsView, QueueName, call_key},
};

/// The limits in one state of the store.
pub(super) struct RoundLimits<'a> {
    view: CallsView<'a>,
    catalog: &'a Catalog,
    running: &'a BTreeMap<InvocationId, RunningCall>,
    /// Attempts that have ended, although the view still shows them as running.
    ended: &'a BTreeSet<InvocationId>,
    /// Whether the view lacks starts that this node has written.
    is_outdated: bool,
    /// Computed lazily, because only concurrency limits need it.
    counts: OnceCell<BTreeMap<QueueName, RunningCounts>>,
    /// The rate limits that this round has used.
    pacers: BTreeMap<Key, Pacer>,
    /// The earliest time at which a rate lets a waiting call start.
    next_start_ms: Cell<Option<u64>>,
}

#[derive(Default)]
struct RunningCounts {
    total: usize,
    by_flow: BTreeMap<String, usize>,
}

impl<'a> RoundLimits<'a> {
    /// `written_revision` is the revision of this node's last rate-limited start.
    pub(super) fn new(
        view: CallsView<'a>,
        catalog: &'a Catalog,
        running: &'a BTreeMap<InvocationId, RunningCall>,
        ended: &'a BTreeSet<InvocationId>,
        written_revision: u64,
    ) -> Self {
        Self {
            view,
            catalog,
            running,
            ended,
            is_outdated: view.state.revision < written_revision,
            counts: OnceCell::new(),
            pacers: BTreeMap::new(),
            next_start_ms: Cell::new(None),
        }
    }

    /// The limits from the newest version of the queue's function.
    pub(super) fn of_queue(&self, queue: &QueueName) -> QueueLimits {
        let function = queue.function().and_then(|name| self.catalog.functions.get(&name));
        function.map(|function| function.latest.spec.async_policy.queue).unwrap_or_default()
    }

    /// How many calls may start in a queue, or in one of its flows.
    pub(super) fn allowance(&self, queue: &QueueName, function: &QueueLimits, flow: Option<&str>) -> usize {
        let FlowLimits { rate, concurrency } = select_limits(function, flow);
        let by_concurrency = concurrency.map_or(usize::MAX, |limit| {
            usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(self.count_running(queue, flow))
        });
        let Some(rate) = rate.filter(|_| by_concurrency > 0) else { return by_concurrency };
        if self.is_outdated {
            return 0;
        }

        let pacer = Pacer::read(self.view, queue.pacer_row(flow), rate);
        if pacer.allowance() == 0 {
            let next_ms = self.next_start_ms.get().unwrap_or(u64::MAX).min(pacer.next_ms());
            self.next_start_ms.set(Some(next_ms));
        }
        pacer.allowance().min(by_concurrency)
    }

    /// The writes that count the start of a call against its rates.
    pub(super) fn record_start(&mut self, queue: &QueueName, function: &QueueLimits, flow: Option<&str>) -> Vec<Write> {
        let mut writes = Vec::new();
        for flow in std::iter::once(None).chain(flow.map(Some)) {
            let Some(rate) = select_limits(function, flow).rate else { continue };
            let pacer = match self.pacers.entry(queue.pacer_row(flow)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let pacer = Pacer::read(self.view, new.key().clone(), rate);
                    new.insert(pacer)
                }
            };
            writes.push(pacer.record_start());
        }
        writes
    }

    pub(super) fn next_start_ms(&self) -> Option<u64> {
        self.next_start_ms.get()
    }

    fn count_running(&self, queue: &QueueName, flow: Option<&str>) -> usize {
        let Some(counts) = self.counts.get_or_init(|| self.count_all()).get(queue) else { return 0 };
        flow.map_or(counts.total, |flow| counts.by_flow.get(flow).copied().unwrap_or_default())
    }

    /// Includes the attempts of former leaders.
    fn count_all(&self) -> BTreeMap<QueueName, RunningCounts> {
        let mut all = BTreeMap::<QueueName, RunningCounts>::new();
        let mut add = |queue: QueueName, call: &CallRecord| {
            let counts = all.entry(queue).or_default();
            counts.total += 1;
            if let Some(flow) = call.policy.flow.as_ref().map(FlowKey::flow_name) {
                *counts.by_flow.entry(flow).or_default() += 1;
            }
        };
        for running in self.running.values() {
            add(running.queue.clone(), &running.call);
        }
        for id in self.view.running_ids().filter(|id| !self.running.contains_key(id) && !self.ended.contains(id)) {
            if let Ok(Some((call, _))) = self.view.read::<CallRecord>(&call_key(id)) {
                add(QueueName::of(&call), &call);
            }
        }
        all
    }
}

fn select_limits(function: &QueueLimits, flow: Option<&str>) -> FlowLimits {
    flow.map_or_else(|| function.total(), |flow| limits_of_flow(flow, function))
}
