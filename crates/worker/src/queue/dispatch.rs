//! Which waiting call starts next.

use std::sync::{Arc, atomic::Ordering};

use tokio::time::Instant;

use super::{CallQueue, DropReason, StartedCall};
use crate::{
    call_counts::{CallCounts, Capacity},
    fair_scheduler::BURST_CREDIT,
    function_table::NamespaceState,
    overload::QueueMode,
};

/// How many calls an overloaded queue drops at once. The next start drops more, so that no start takes long.
const MAX_DROPPED_AT_ONCE: usize = 64;

impl<T> CallQueue<T> {
    /// Starts the next waiting call, if there is capacity for one.
    pub(crate) fn start_next(&mut self, counts: &CallCounts, now: Instant) -> Option<StartedCall<T>> {
        let capacity = self.limits.capacity;
        loop {
            let current = counts.snapshot();
            if !current.has_waiting() || current.computing() >= capacity.slots {
                return None;
            }
            let function = self.next_function(current.running() < capacity.permits)?;
            if let Some(started) = self.start_call_of(function, capacity, counts, now) {
                return Some(started);
            }
        }
    }

    /// Starts a waiting call of a namespace without computing calls, for which there are spare slots.
    pub(crate) fn start_next_on_spare_slot(
        &mut self,
        namespace: &NamespaceState,
        counts: &CallCounts,
        now: Instant,
    ) -> Option<StartedCall<T>> {
        let capacity = Capacity { slots: self.limits.capacity.slots + self.limits.spare_slots, ..self.limits.capacity };
        let current = counts.snapshot();
        if !current.has_waiting() || !namespace.may_use_spare_slot() || current.computing() >= capacity.slots {
            return None;
        }
        let is_permit_free =
            current.running() < capacity.permits && namespace.running() < self.limits.namespace_permits;
        let function = self.namespaces.get(&namespace.id)?.scheduler.next_flows(is_permit_free).next()?;
        self.start_call_of(function, capacity, counts, now)
    }

    /// The function that is served next. Without a free permit, only resuming calls can start.
    fn next_function(&self, is_permit_free: bool) -> Option<u64> {
        self.scheduler.next_flows(is_permit_free).find_map(|namespace| {
            let functions = &self.namespaces.get(&namespace)?.scheduler;
            let next = functions.next_flows(is_permit_free).next()?;
            let queue = self.functions.get(&next);
            let is_full =
                queue.is_some_and(|queue| queue.function.namespace.running() >= self.limits.namespace_permits);
            if is_permit_free && is_full { functions.next_flows(false).next() } else { Some(next) }
        })
    }

    /// Starts the next call of this function. `None` if no call of it can start, or the capacity was taken meanwhile.
    fn start_call_of(
        &mut self,
        function_id: u64,
        capacity: Capacity,
        counts: &CallCounts,
        now: Instant,
    ) -> Option<StartedCall<T>> {
        let queue = self.functions.get_mut(&function_id)?;
        let function = Arc::clone(&queue.function);
        let charged = function.slice_time.nanos();
        let ticket = if queue.resuming.is_empty() {
            self.start_queued_call(function_id, capacity, counts, now)
        } else if counts.try_start_resuming(capacity.slots) {
            function.namespace.resume();
            queue.resuming.pop_first().map(|(_, ticket)| ticket)
        } else {
            None
        };
        let is_sparse = self.is_sparse(&function.namespace);
        if ticket.is_some() {
            function.namespace.busy_time.fetch_add(charged, Ordering::Relaxed);
            if let Some(namespace) = self.namespaces.get_mut(&function.namespace.id) {
                namespace.scheduler.start_call(function_id, charged);
            }
            let weighted = function.namespace.weigh(i64::try_from(charged).unwrap_or(i64::MAX));
            self.scheduler.start_call(function.namespace.id, weighted.unsigned_abs());
        }
        self.update_demand(function_id);
        ticket.map(|ticket| StartedCall { ticket, charged, is_sparse })
    }

    /// Whether the namespace was idle a moment ago, and has less than an equal part of the queue. The length alone is
    /// not enough: a flood that is being refused has a short queue too, and so have a few clients that never pause.
    fn is_sparse(&self, namespace: &NamespaceState) -> bool {
        let calls = self.namespaces.get(&namespace.id).map_or(0, |queue| queue.calls);
        let was_idle = namespace.busy_time.load(Ordering::Relaxed) < BURST_CREDIT;
        was_idle && !namespace.is_background() && calls * self.namespaces.len() < self.calls
    }

    /// Starts a queued call of this function. Drops those that it finds late, or too many in an overload.
    fn start_queued_call(
        &mut self,
        function_id: u64,
        capacity: Capacity,
        counts: &CallCounts,
        now: Instant,
    ) -> Option<T> {
        let mode = self.functions.get_mut(&function_id)?.update_mode(&self.limits.overload, now);
        let surplus = if mode == QueueMode::Overloaded { self.surplus(function_id, counts) } else { 0 };
        for _ in 0..surplus.min(MAX_DROPPED_AT_ONCE) {
            let oldest = *self.functions.get(&function_id)?.queued.keys().next()?;
            self.drop_call(function_id, oldest, DropReason::Overload, counts);
            if let Some(queue) = self.functions.get_mut(&function_id) {
                queue.overload.record_refusal(now);
            }
        }
        let newest_first = mode == QueueMode::Growing || surplus > MAX_DROPPED_AT_ONCE;
        loop {
            let queue = self.functions.get(&function_id)?;
            let next = if newest_first { queue.queued.last_key_value() } else { queue.oldest_in_time(now) };
            let (number, is_late) = next.map(|(number, call)| (*number, call.deadline <= now))?;
            if is_late {
                self.drop_call(function_id, number, DropReason::DeadlinePassed, counts);
                continue;
            }
            let function = Arc::clone(&queue.function);
            if !function.try_acquire(self.limits.namespace_permits) {
                return None;
            }
            if !counts.try_start_queued(capacity) {
                function.release(true);
                return None;
            }
            let started = self.remove_queued(function_id, number);
            if let Some(queue) = self.functions.get_mut(&function_id) {
                queue.overload.record_start();
                queue.update_mode(&self.limits.overload, now);
            }
            return started.map(|call| call.ticket);
        }
    }

    /// Drops a queued call; [`CallQueue::take_dropped`] returns it. Returns false if it is not queued any more.
    pub(super) fn drop_call(&mut self, function_id: u64, number: u64, reason: DropReason, counts: &CallCounts) -> bool {
        let Some(call) = self.remove_queued(function_id, number) else { return false };
        counts.remove_queued();
        self.dropped.push((call.ticket, reason));
        self.update_demand(function_id);
        true
    }
}
