//! Whether a call may queue: the limits of calls, bytes and waiting time.

use std::time::Duration;

use tokio::time::Instant;

use super::{CallQueue, DropReason, QueueRefusal, QueueRequest, reservations::QueueUsage};
use crate::{
    call_counts::CallCounts, function_table::FunctionState, limits::percent_of, overload::QueueMode,
    wait_estimate::WaitEstimate,
};

impl<T> CallQueue<T> {
    /// Checks the expected wait against the deadline and, in an overload, against `overload-wait`.
    pub(super) fn check_wait(
        &mut self,
        request: &QueueRequest<'_>,
        counts: &CallCounts,
        now: Instant,
    ) -> Result<(), QueueRefusal> {
        let estimate = self.estimate_wait(request.function, counts);
        let expected_wait = estimate.expected_wait();
        if let Some(queue) = self.functions.get_mut(&request.function.id)
            && queue.overload.mode() == QueueMode::Overloaded
        {
            let overload_wait = self.limits.overload_wait;
            let max_wait = if request.is_retry { overload_wait * 2 } else { overload_wait };
            // Two calls for each slot may always queue, so that no slot becomes idle.
            if expected_wait > max_wait && estimate.calls_ahead >= 2 * self.limits.capacity.slots {
                queue.overload.record_refusal(now);
                return Err(QueueRefusal::Overload(expected_wait));
            }
        }
        let time_left = request.deadline.saturating_duration_since(now);
        // An asynchronous call can wait in the cluster's queue instead, where it uses neither its timeout nor a retry.
        let should_wait_outside = request.function.namespace.is_background() && estimate.may_time_out(time_left);
        if should_wait_outside || estimate.starts_too_late(time_left) {
            return Err(QueueRefusal::WaitTooLong(expected_wait));
        }
        Ok(())
    }

    /// Checks the numbers of calls and bytes.
    pub(super) fn check_limits(&mut self, request: &QueueRequest<'_>, counts: &CallCounts) -> Result<(), QueueRefusal> {
        let limits = self.limits;
        let of_function = self.function_usage(request.function);
        let of_namespace = self.namespace_usage(request.function);
        if of_function.calls >= percent_of(limits.queued_calls, limits.function_queue_percent)
            || of_namespace.calls >= percent_of(limits.queued_calls, limits.namespace_queue_percent)
        {
            return Err(QueueRefusal::TooManyCalls);
        }
        self.check_bytes(request.bytes, of_function, of_namespace)?;
        let max_calls =
            if request.is_retry { limits.queued_calls } else { limits.queued_calls - limits.queued_calls / 10 };
        if self.calls + self.reservations.calls < max_calls || self.displace_call(of_namespace.calls, counts) {
            Ok(())
        } else {
            Err(QueueRefusal::TooManyCalls)
        }
    }

    /// A function or namespace without queued bytes may exceed its share with one body, as far as the queue has space.
    pub(super) fn check_bytes(
        &self,
        bytes: usize,
        of_function: QueueUsage,
        of_namespace: QueueUsage,
    ) -> Result<(), QueueRefusal> {
        let limits = self.limits;
        let exceeds = |queued: usize, percent| bytes > 0 && queued + bytes > percent_of(limits.queued_bytes, percent);
        if exceeds(self.bytes, 100)
            || of_function.bytes > 0 && exceeds(of_function.bytes, limits.function_queue_percent)
            || of_namespace.bytes > 0 && exceeds(of_namespace.bytes, limits.namespace_queue_percent)
        {
            return Err(QueueRefusal::TooManyBytes);
        }
        Ok(())
    }

    /// In a full queue, a namespace with less than its share displaces a call of the namespace with the most calls.
    fn displace_call(&mut self, own_calls: usize, counts: &CallCounts) -> bool {
        let namespaces = self.namespaces.len() + usize::from(own_calls == 0);
        let share = self.calls / namespaces.max(1);
        let Some((largest, queue)) = self.namespaces.iter().max_by_key(|(_, queue)| queue.calls) else {
            return false;
        };
        if own_calls >= share || queue.calls <= own_calls + 1 {
            return false;
        }
        let functions = self.functions.iter().filter(|(_, queue)| queue.function.namespace.id == *largest);
        let longest = functions.max_by_key(|(_, queue)| queue.queued.len());
        let Some((function, queue)) = longest.map(|(id, queue)| (*id, queue)) else { return false };
        let oldest = queue.queued.keys().next().copied();
        oldest.is_some_and(|number| self.drop_call(function, number, DropReason::Displaced, counts))
    }

    fn estimate_wait(&self, function: &FunctionState, counts: &CallCounts) -> WaitEstimate {
        let current = counts.snapshot();
        let capacity = self.limits.capacity;
        let namespace = self.namespaces.get(&function.namespace.id);
        let waiting_functions = namespace.map_or(0, |queue| queue.scheduler.waiting_flows());
        // The function's own namespace counts even while nothing of it waits.
        let waiting_namespaces = self.scheduler.waiting_flows() + usize::from(waiting_functions == 0);
        let permit_limit = function.permit_limit().min(capacity.permits);
        let may_use_spare_slot =
            function.namespace.may_use_spare_slot() && current.computing() < capacity.slots + self.limits.spare_slots;
        WaitEstimate {
            calls_ahead: self.functions.get(&function.id).map_or(0, |queue| queue.queued.len()),
            compute_time: function.compute_time.get(),
            residence_time: function.residence_time.get(),
            permit_limit,
            sharers: waiting_functions.max(1) * waiting_namespaces.max(1),
            backlog: if may_use_spare_slot { Duration::ZERO } else { Duration::from_nanos(self.backlog) },
            slots: capacity.slots,
            is_slot_free: may_use_spare_slot || current.computing() < capacity.slots,
            is_permit_free: function.running.get() < permit_limit && current.running() < capacity.permits,
        }
    }

    /// By how many calls an overloaded queue exceeds what it may keep: `overload-wait` of work, or two calls for each
    /// slot if that is more.
    pub(super) fn surplus(&self, function: u64, counts: &CallCounts) -> usize {
        let Some(queue) = self.functions.get(&function) else { return 0 };
        let estimate = self.estimate_wait(&queue.function, counts);
        let wait_per_call = WaitEstimate { calls_ahead: 0, is_slot_free: false, ..estimate }.expected_wait();
        let kept = self.limits.overload_wait.as_nanos() / wait_per_call.max(Duration::from_nanos(1)).as_nanos();
        let kept = usize::try_from(kept).unwrap_or(usize::MAX).max(2 * self.limits.capacity.slots);
        queue.queued.len().saturating_sub(kept)
    }
}
