//! Admission control: decides whether a call runs now, waits in the queue or is refused.
//!
//! A call needs a permit, which it holds until its guest ends, and a slot while it computes. While both are free and
//! no call waits, it takes them with a few atomic operations. Otherwise the lock of the queue is taken, and whatever
//! becomes free goes to the call that is next. What a call holds is returned when it is dropped, wherever it is
//! cancelled (P8).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use onrush_invoke::InvokeError;
use onrush_types::FunctionName;
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::Notify, time::Instant};

use crate::{
    adaptive_limit::LimitBounds,
    call_counts::{CallCounts, CountsSnapshot},
    config::Config,
    function_table::{FunctionState, FunctionTable},
    limits::AdmissionLimits,
    metrics::WorkerMetrics,
    moving_average::MovingAverage,
    permit::CallPermit,
    queue::{CallQueue, QueueRefusal, QueueRequest},
    refusal::RefusalReason,
    ticket::Ticket,
};

mod load; // what the node reports of its load
mod nested; // calls that another function waits for
mod reservation; // places in the queue for calls whose version is being prepared

use self::nested::NestedPermits;
pub(crate) use self::{
    nested::{is_recursive, nested_depth},
    reservation::QueueReservation,
};

/// A call as admission control sees it.
pub(crate) struct AdmissionRequest<'a> {
    pub(crate) function: &'a Arc<FunctionState>,
    /// Permits that the function may hold on this node.
    pub(crate) concurrency_cap: usize,
    /// Size of the buffered body. 0 for a streamed one, which is not in memory yet.
    pub(crate) body_bytes: usize,
    pub(crate) has_body: bool,
    pub(crate) deadline: Instant,
    /// The time that the function allows for a call.
    pub(crate) timeout: Duration,
    /// Whether the reply may stream on after the deadline.
    pub(crate) is_streaming: bool,
    pub(crate) attempt: u8,
}

/// Admission control of one node.
pub(crate) struct AdmissionController {
    limits: AdmissionLimits,
    counts: CallCounts,
    nested_permits: NestedPermits,
    /// Calls that wait until their version is prepared.
    reserved: AtomicUsize,
    /// Running calls without a slot that wait for an instance, or for which a process computes.
    pub(crate) needing_core: AtomicUsize,
    /// Asynchronous calls in flight.
    pub(crate) background_calls: AtomicUsize,
    /// Compute time of the queued calls in nanoseconds, copied from the queue so that it can be read without the lock.
    backlog: AtomicU64,
    is_draining: AtomicBool,
    is_memory_short: AtomicBool,
    functions: Mutex<FunctionTable>,
    queue: Mutex<CallQueue<Arc<Ticket>>>,
    /// Of all functions.
    pub(crate) mean_compute_time: MovingAverage,
    /// Refused calls so far: spreads the times at which clients retry.
    refusals: AtomicU64,
    became_idle: Notify,
    pub(crate) metrics: Arc<WorkerMetrics>,
}

impl AdmissionController {
    pub(crate) fn new(config: &Config, metrics: Arc<WorkerMetrics>) -> Arc<Self> {
        let limits = AdmissionLimits::new(config);
        Arc::new(Self {
            limits,
            counts: CallCounts::default(),
            nested_permits: NestedPermits::new(config.nested_running),
            reserved: AtomicUsize::new(0),
            needing_core: AtomicUsize::new(0),
            background_calls: AtomicUsize::new(0),
            backlog: AtomicU64::new(0),
            is_draining: AtomicBool::new(false),
            is_memory_short: AtomicBool::new(false),
            functions: Mutex::default(),
            queue: Mutex::new(CallQueue::new(limits)),
            mean_compute_time: MovingAverage::default(),
            refusals: AtomicU64::new(0),
            became_idle: Notify::new(),
            metrics,
        })
    }

    /// The state of a function. Its history is kept as long as the returned reference.
    pub(crate) fn function(&self, name: &FunctionName) -> Arc<FunctionState> {
        self.functions.lock().get_or_insert(name)
    }

    /// Admits a call, queues it or refuses it. The permit of a queued call waits for its start.
    pub(crate) fn admit(self: &Arc<Self>, request: &AdmissionRequest<'_>) -> Result<CallPermit, InvokeError> {
        if self.is_draining() {
            return Err(self.refuse(RefusalReason::Draining, Duration::ZERO));
        }
        self.admit_or_queue(request, None)
    }

    fn admit_or_queue(
        self: &Arc<Self>,
        request: &AdmissionRequest<'_>,
        reservation: Option<QueueReservation>,
    ) -> Result<CallPermit, InvokeError> {
        let now = Instant::now();
        let function = request.function;
        let cap = request.concurrency_cap.min(self.limits.function_permits);
        if cap == 0 {
            return Err(self.refuse(RefusalReason::NoShare, Duration::ZERO));
        }
        if request.has_body && self.is_memory_short.load(Ordering::Relaxed) {
            function.record_refusal();
            return Err(self.refuse(RefusalReason::MemoryPressure, Duration::ZERO));
        }
        function.set_concurrency_cap(cap);
        if self.try_start_new(function) {
            return Ok(CallPermit::computing(self, request, now));
        }
        // A failed attempt may have held a permit for a moment in which another call found none. So the queue is
        // served in any case.
        let ticket = Arc::new(Ticket::default());
        let queue_request = QueueRequest {
            function,
            bytes: request.body_bytes,
            deadline: request.deadline,
            is_retry: request.attempt > 1,
            had_reservation: reservation.is_some(),
        };
        let mut queue = self.lock_queue();
        if let Some(reservation) = reservation {
            reservation.release_in(&mut queue);
        }
        let queued = queue.enqueue(&queue_request, &self.counts, now, Arc::clone(&ticket));
        self.start_waiting_calls(queue, function, now);
        match queued {
            Ok(number) => Ok(CallPermit::queued(self, request, now, ticket, number)),
            Err(refusal) => {
                function.record_refusal();
                Err(self.refuse_queueing(refusal))
            }
        }
    }

    /// The path without the lock.
    fn try_start_new(&self, function: &FunctionState) -> bool {
        let current = self.counts.snapshot();
        if current.has_waiting()
            || !current.fits_another(self.limits.capacity)
            || !function.try_acquire(self.limits.namespace_permits)
        {
            return false;
        }
        let is_started = self.counts.try_start_new(self.limits.capacity);
        if !is_started {
            function.release(true);
        }
        is_started
    }

    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.is_draining.store(is_draining, Ordering::SeqCst);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::SeqCst)
    }

    /// While memory is short, calls with a body are refused.
    pub(crate) fn set_memory_short(&self, is_short: bool) {
        self.is_memory_short.store(is_short, Ordering::Relaxed);
    }

    fn lock_queue(&self) -> MutexGuard<'_, CallQueue<Arc<Ticket>>> {
        self.queue.lock()
    }

    /// Counts a refusal and returns its error. `expected_wait` is how long the waiting calls take.
    pub(crate) fn refuse(&self, reason: RefusalReason, expected_wait: Duration) -> InvokeError {
        self.metrics.count_refusal(reason);
        let jitter_seed = self.refusals.fetch_add(1, Ordering::Relaxed);
        reason.into_error(expected_wait, jitter_seed).with_load(self.load())
    }

    fn refuse_queueing(&self, refusal: QueueRefusal) -> InvokeError {
        self.refuse(refusal.into(), refusal.expected_wait())
    }

    /// Gives free permits and slots to waiting calls. If the namespace of `function` has no computing call, one of its
    /// calls may start on a spare slot.
    fn start_waiting_calls(
        &self,
        mut queue: MutexGuard<'_, CallQueue<Arc<Ticket>>>,
        function: &FunctionState,
        now: Instant,
    ) {
        // Mostly one call starts, which needs no allocation.
        let mut first: Option<Arc<Ticket>> = None;
        let mut others = Vec::new();
        let start_next = |queue: &mut CallQueue<Arc<Ticket>>| {
            queue
                .start_next(&self.counts, now)
                .or_else(|| queue.start_next_on_spare_slot(&function.namespace, &self.counts, now))
        };
        while let Some(started) = start_next(&mut queue) {
            started.ticket.start(started.charged, started.is_sparse);
            if let Some(ticket) = first.replace(started.ticket) {
                others.push(ticket);
            }
        }
        let dropped = queue.take_dropped();
        for (ticket, reason) in &dropped {
            ticket.reject(*reason);
        }
        self.backlog.store(queue.backlog(), Ordering::Relaxed);
        drop(queue);
        // Woken after the lock is released, or the calls would only wait for it.
        first.iter().chain(&others).for_each(|ticket| ticket.wake());
        dropped.iter().for_each(|(ticket, _)| ticket.wake());
    }

    /// A computing call returns its slot. Its function is charged `uncharged` more nanoseconds.
    pub(crate) fn pause(&self, function: &FunctionState, uncharged: i64, now: Instant) {
        function.namespace.pause();
        let current = self.counts.pause();
        self.reuse_capacity(current, function, uncharged, now);
    }

    /// A running call returns its permit, and its slot if it is computing.
    pub(crate) fn finish(&self, function: &FunctionState, is_computing: bool, uncharged: i64, now: Instant) {
        function.release(is_computing);
        let current = self.counts.release(is_computing);
        self.reuse_capacity(current, function, uncharged, now);
    }

    fn reuse_capacity(&self, current: CountsSnapshot, function: &FunctionState, uncharged: i64, now: Instant) {
        if current.has_waiting() {
            let mut queue = self.lock_queue();
            queue.adjust_charge(function, uncharged);
            queue.update_demand(function.id);
            queue.update_demand(function.sibling_id());
            self.start_waiting_calls(queue, function, now);
        }
        self.notify_if_idle_at(current);
    }

    /// Starts the waiting calls that a higher concurrency cap allows. Otherwise only a new call brings the cap.
    pub(crate) fn raise_cap(&self, function: &FunctionState, cap: usize) {
        let cap = cap.min(self.limits.function_permits);
        if cap > function.concurrency_cap() {
            function.set_concurrency_cap(cap);
            self.reuse_capacity(self.counts.snapshot(), function, 0, Instant::now());
        }
    }

    /// The permits that a function's calls hold, or that its queued calls are going to take.
    pub(crate) fn count_used_permits(&self, function: &FunctionState) -> usize {
        let queue = self.lock_queue();
        let running = function.running.get();
        let wanted = function.with_background().map(|kind| match queue.count_calls(kind) {
            0 => running,
            queued => kind.concurrency_cap().min(running + queued),
        });
        wanted.fold(running, usize::max)
    }

    /// Whether calls of other functions hold permits.
    pub(crate) fn has_rivals_of(&self, function: &FunctionState) -> bool {
        self.counts.snapshot().running() > function.running.get()
    }

    /// The bounds of every function's adaptive limit.
    pub(crate) fn adaptive_limit_bounds(&self) -> LimitBounds {
        LimitBounds { min: self.limits.min_adaptive_limit, max: self.limits.function_permits }
    }

    /// Gives a paused call a slot, if one is free and no call waits.
    pub(crate) fn try_resume(&self, function: &FunctionState) -> bool {
        let is_resumed = self.counts.try_resume_paused(self.limits.capacity.slots);
        if is_resumed {
            function.namespace.resume();
        }
        is_resumed
    }

    /// Queues a paused call for a slot, under the returned number.
    pub(crate) fn queue_resuming(&self, function: &Arc<FunctionState>, now: Instant) -> (Arc<Ticket>, u64) {
        let ticket = Arc::new(Ticket::default());
        let mut queue = self.lock_queue();
        let number = queue.enqueue_resuming(function, &self.counts, now, Arc::clone(&ticket));
        self.start_waiting_calls(queue, function, now);
        (ticket, number)
    }

    /// Removes a call from the queue, unless it was started or dropped before.
    pub(crate) fn cancel(&self, function: &FunctionState, number: u64) {
        let mut queue = self.lock_queue();
        queue.cancel(function, number, &self.counts);
        self.backlog.store(queue.backlog(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
