//! The calls that wait on this node, and which of them is next: bookkeeping without clock, lock or channel. Calls that
//! hold a permit or a slot are counted in [`CallCounts`] and [`FunctionState`], which calls that need not wait change
//! without using the queue.
//!
//! Namespaces share the slots fairly by compute time, and so do the functions of a namespace ([`FairScheduler`]).
//! Within a function, calls that are already running go first; queued ones are served in the order that [`QueueMode`]
//! gives. Asynchronous calls queue like a namespace of their own, which is charged more for its compute time.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::time::Instant;

use self::{
    function_queue::{FunctionQueue, QueuedCall},
    reservations::Reservations,
};
use crate::{
    call_counts::CallCounts,
    fair_scheduler::{Demand, FairScheduler},
    function_table::FunctionState,
    limits::AdmissionLimits,
    overload::QueueMode,
};

mod acceptance; // whether a call may queue
mod dispatch; // which call starts next
mod function_queue;
mod reservations; // places for calls whose version is being prepared

/// A call that wants to queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueRequest<'a> {
    pub(crate) function: &'a Arc<FunctionState>,
    /// Size of its buffered body.
    pub(crate) bytes: usize,
    pub(crate) deadline: Instant,
    /// Another node has refused the call, so only the hard limits apply.
    pub(crate) is_retry: bool,
    /// The call had a reservation, so it has passed the limits already.
    pub(crate) had_reservation: bool,
}

/// Why a call may not queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueRefusal {
    /// Too many calls are queued: in total, or of its function or namespace.
    TooManyCalls,
    /// Too many bytes are queued: in total, or of its function or namespace.
    TooManyBytes,
    /// The expected wait is longer than the time until its deadline.
    WaitTooLong(Duration),
    /// Its function is overloaded; the calls in its queue have this expected wait.
    Overload(Duration),
}

impl QueueRefusal {
    /// How long the queue needs, where that was the reason.
    pub(crate) const fn expected_wait(self) -> Duration {
        match self {
            Self::TooManyCalls | Self::TooManyBytes => Duration::ZERO,
            Self::WaitTooLong(wait) | Self::Overload(wait) => wait,
        }
    }
}

/// Why a queued call was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// Its deadline has passed.
    DeadlinePassed,
    /// Its function is overloaded.
    Overload,
    /// The queue was full, and a namespace with less than its share took the place.
    Displaced,
}

/// A call that may compute now; it is already counted as computing.
#[derive(Debug)]
pub(crate) struct StartedCall<T> {
    pub(crate) ticket: T,
    /// The nanoseconds that its function was charged in advance.
    pub(crate) charged: u64,
    /// Whether its namespace was idle a moment ago, and has fewer queued calls than others (fq_codel's sparse flow).
    pub(crate) is_sparse: bool,
}

/// The queues of one namespace's functions.
#[derive(Default)]
struct NamespaceQueue {
    scheduler: FairScheduler,
    calls: usize,
    bytes: usize,
}

/// All waiting calls of this node. `T` is the ticket that stands for a call.
pub(crate) struct CallQueue<T> {
    limits: AdmissionLimits,
    /// Queued calls, without reservations and resuming calls.
    calls: usize,
    reservations: Reservations,
    /// Bytes of bodies, of queued calls and of reservations.
    bytes: usize,
    /// Estimated compute time of all queued calls, in nanoseconds.
    backlog: u64,
    last_number: u64,
    functions: HashMap<u64, FunctionQueue<T>>,
    scheduler: FairScheduler,
    namespaces: HashMap<u64, NamespaceQueue>,
    dropped: Vec<(T, DropReason)>,
}

impl<T> CallQueue<T> {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        Self {
            limits,
            calls: 0,
            reservations: Reservations::default(),
            bytes: 0,
            backlog: 0,
            last_number: 0,
            functions: HashMap::new(),
            scheduler: FairScheduler::default(),
            namespaces: HashMap::new(),
            dropped: Vec::new(),
        }
    }

    /// Bytes of buffered bodies in the queue.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Estimated compute time of all queued calls, in nanoseconds.
    pub(crate) fn backlog(&self) -> u64 {
        self.backlog
    }

    /// How many calls of this function wait for a permit.
    pub(crate) fn count_calls(&self, function: &FunctionState) -> usize {
        self.functions.get(&function.id).map_or(0, |queue| queue.queued.len())
    }

    /// The number of functions whose queue is an overload.
    pub(crate) fn overloaded_functions(&self) -> usize {
        self.functions.values().filter(|queue| queue.overload.mode() == QueueMode::Overloaded).count()
    }

    /// The calls that were dropped since the last time.
    pub(crate) fn take_dropped(&mut self) -> Vec<(T, DropReason)> {
        std::mem::take(&mut self.dropped)
    }

    /// Queues a call that waits for a permit and a slot. Returns its number.
    pub(crate) fn enqueue(
        &mut self,
        request: &QueueRequest<'_>,
        counts: &CallCounts,
        now: Instant,
        ticket: T,
    ) -> Result<u64, QueueRefusal> {
        let function = request.function;
        if let Some(queue) = self.functions.get_mut(&function.id) {
            queue.overload.record_arrival();
            queue.update_mode(&self.limits.overload, now);
            // The function's permit limit may have risen since its other calls began to wait.
            self.update_demand(function.id);
        }
        self.check_wait(request, counts, now)?;
        if !request.had_reservation {
            self.check_limits(request, counts)?;
        }
        let number = self.next_number();
        let cost = function.compute_time.nanos();
        let call = QueuedCall { ticket, bytes: request.bytes, queued_at: now, deadline: request.deadline, cost };
        let queue = self.functions.entry(function.id).or_insert_with(|| FunctionQueue::new(function, now));
        queue.queued.insert(number, call);
        queue.bytes += request.bytes;
        if !self.namespaces.contains_key(&function.namespace.id) && function.namespace.computing() == 0 {
            function.namespace.busy_time.store(0, Ordering::Relaxed);
        }
        let namespace = self.namespaces.entry(function.namespace.id).or_default();
        namespace.calls += 1;
        namespace.bytes += request.bytes;
        self.calls += 1;
        self.bytes += request.bytes;
        self.backlog += cost;
        counts.add_queued();
        self.update_demand(function.id);
        Ok(number)
    }

    /// Queues a running call that waits for a slot to go on. Returns its number.
    pub(crate) fn enqueue_resuming(
        &mut self,
        function: &Arc<FunctionState>,
        counts: &CallCounts,
        now: Instant,
        ticket: T,
    ) -> u64 {
        let number = self.next_number();
        let queue = self.functions.entry(function.id).or_insert_with(|| FunctionQueue::new(function, now));
        queue.resuming.insert(number, ticket);
        counts.add_resuming();
        self.update_demand(function.id);
        number
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Corrects what a function was charged once a call has computed for longer, or for less, than estimated.
    pub(crate) fn adjust_charge(&mut self, function: &FunctionState, nanos: i64) {
        if let Some(namespace) = self.namespaces.get_mut(&function.namespace.id) {
            namespace.scheduler.adjust_charge(function.id, nanos);
        }
        self.scheduler.adjust_charge(function.namespace.id, function.namespace.weigh(nanos));
    }

    /// Removes a waiting call that was cancelled. Returns false if it does not wait any more.
    pub(crate) fn cancel(&mut self, function: &FunctionState, number: u64, counts: &CallCounts) -> bool {
        let queue = self.functions.get_mut(&function.id);
        if queue.is_some_and(|queue| queue.resuming.remove(&number).is_some()) {
            counts.remove_resuming();
        } else if self.remove_queued(function.id, number).is_some() {
            counts.remove_queued();
        } else {
            return false;
        }
        self.update_demand(function.id);
        true
    }

    fn remove_queued(&mut self, function: u64, number: u64) -> Option<QueuedCall<T>> {
        let queue = self.functions.get_mut(&function)?;
        let call = queue.queued.remove(&number)?;
        queue.bytes -= call.bytes;
        self.calls -= 1;
        self.bytes -= call.bytes;
        self.backlog -= call.cost;
        if let Some(namespace) = self.namespaces.get_mut(&queue.function.namespace.id) {
            namespace.calls -= 1;
            namespace.bytes -= call.bytes;
        }
        Some(call)
    }

    /// Tells the schedulers what a function could start now, after a call of it came or went or its limit changed.
    pub(crate) fn update_demand(&mut self, function: u64) {
        let Some(queue) = self.functions.get(&function) else { return };
        let demand = if !queue.resuming.is_empty() {
            Demand::ResumingCalls
        } else if !queue.queued.is_empty() && queue.function.running.get() < queue.function.permit_limit() {
            Demand::NewCalls
        } else {
            Demand::Idle
        };
        let namespace_id = queue.function.namespace.id;
        let is_finished = queue.is_empty() && queue.overload.is_reset();
        let namespace = self.namespaces.entry(namespace_id).or_default();
        namespace.scheduler.set_demand(function, demand);
        let namespace_demand = namespace.scheduler.total_demand();
        self.scheduler.set_demand(namespace_id, namespace_demand);
        if namespace_demand == Demand::Idle && namespace.calls == 0 {
            self.namespaces.remove(&namespace_id);
        }
        if is_finished {
            self.functions.remove(&function);
        }
    }

    /// Removes the queues of functions that have been idle for a while.
    pub(crate) fn remove_idle_queues(&mut self, now: Instant) {
        let empty: Vec<_> = self.functions.iter().filter(|(_, queue)| queue.is_empty()).map(|(id, _)| *id).collect();
        for function in empty {
            if let Some(queue) = self.functions.get_mut(&function) {
                queue.update_mode(&self.limits.overload, now);
            }
            self.update_demand(function);
        }
    }
}

#[cfg(test)]
mod tests;
