//! The permit of one call: it counts the call from admission until its guest ends, and on a slot while the guest
//! computes.

use std::{
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
    time::Duration,
};

use onrush_invoke::{InvokeError, LentPermit, to_micros_u32};
use onrush_runtime::{CallLife, CallPriority, Permit};
use tokio::{sync::OwnedSemaphorePermit, time::Instant};

use crate::{
    adaptive_limit::CallEnding,
    admission::{AdmissionController, AdmissionRequest},
    function_table::FunctionState,
    moving_average::to_nanos,
    refusal::RefusalReason,
    ticket::Ticket,
    upload::UploadGuard,
};

/// A running call, or a call in the queue that will get a permit.
pub(crate) struct CallPermit {
    admission: Arc<AdmissionController>,
    function: Arc<FunctionState>,
    state: PermitState,
    /// When the call started; until then, when it was queued.
    since: Instant,
    /// When the call times out; `None` if its reply may stream on after that.
    deadline: Option<Instant>,
    /// Its route or caller allowed so little time that a timeout says nothing about what the function waits for.
    has_short_deadline: bool,
    compute_time: Duration,
    needs_core: bool,
    /// Whether its function's [`CallAges`](crate::call_ages::CallAges) have it.
    is_listed: bool,
    /// Set for a nested call that has started beyond the limits.
    nested_permit: Option<OwnedSemaphorePermit>,
    /// Set for a call whose request is streamed.
    upload: Option<UploadGuard>,
    /// Set for a call that runs on another worker's share.
    loan: Option<LentPermit>,
    /// Learns when the call's work has ended.
    life: Option<Arc<CallLife>>,
}

enum PermitState {
    /// Queued for a permit and a slot or, if `is_resuming`, with a permit for a slot.
    Waiting { ticket: Arc<Ticket>, number: u64, is_resuming: bool },
    /// Holds a slot since `began`, for which its function was charged `charged` nanoseconds in advance.
    Computing { began: Instant, charged: u64 },
    /// Holds a permit but no slot.
    Paused,
    /// Dropped from the queue.
    Refused,
}

impl CallPermit {
    /// A call that starts at once.
    pub(crate) fn computing(
        admission: &Arc<AdmissionController>,
        request: &AdmissionRequest<'_>,
        now: Instant,
    ) -> Self {
        Self::new(admission, request, now, PermitState::Computing { began: now, charged: 0 })
    }

    /// A call in the queue, under this number.
    pub(crate) fn queued(
        admission: &Arc<AdmissionController>,
        request: &AdmissionRequest<'_>,
        now: Instant,
        ticket: Arc<Ticket>,
        number: u64,
    ) -> Self {
        Self::new(admission, request, now, PermitState::Waiting { ticket, number, is_resuming: false })
    }

    fn new(
        admission: &Arc<AdmissionController>,
        request: &AdmissionRequest<'_>,
        now: Instant,
        state: PermitState,
    ) -> Self {
        if request.function.namespace.is_background() {
            admission.background_calls.fetch_add(1, Ordering::Relaxed);
        }
        let time_left = request.deadline.saturating_duration_since(now);
        Self {
            admission: Arc::clone(admission),
            function: Arc::clone(request.function),
            state,
            since: now,
            deadline: (!request.is_streaming).then_some(request.deadline),
            has_short_deadline: time_left < request.timeout / 2,
            compute_time: Duration::ZERO,
            needs_core: false,
            is_listed: false,
            nested_permit: None,
            upload: None,
            loan: None,
            life: None,
        }
    }

    /// Holds an extra permit for as long as the call runs.
    pub(crate) fn with_nested_permit(mut self, permit: OwnedSemaphorePermit) -> Self {
        self.nested_permit = Some(permit);
        self
    }

    /// Tells the call's upload when the call ends.
    pub(crate) fn with_upload(mut self, upload: UploadGuard) -> Self {
        self.upload = Some(upload);
        self
    }

    /// Holds another worker's permit for as long as the call runs.
    pub(crate) fn with_loan(mut self, loan: Option<LentPermit>) -> Self {
        self.loan = loan;
        self
    }

    /// Tells the call's life when its work has ended.
    pub(crate) fn with_life(mut self, life: &Arc<CallLife>) -> Self {
        self.life = Some(Arc::clone(life));
        self
    }

    pub(crate) const fn has_loan(&self) -> bool {
        self.loan.is_some()
    }

    pub(crate) fn function(&self) -> &FunctionState {
        &self.function
    }

    /// The ticket that tells whether the call has started; `None` if it started at once.
    pub(crate) fn ticket(&self) -> Option<Arc<Ticket>> {
        match &self.state {
            PermitState::Waiting { ticket, is_resuming: false, .. } => Some(Arc::clone(ticket)),
            PermitState::Waiting { .. }
            | PermitState::Computing { .. }
            | PermitState::Paused
            | PermitState::Refused => None,
        }
    }

    /// Records a time slice that ends now. Returns the nanoseconds that its function is still to be charged.
    fn end_slice(&mut self, began: Instant, charged: u64, now: Instant) -> i64 {
        let slice = now.saturating_duration_since(began);
        self.compute_time += slice;
        self.function.slice_time.add(slice);
        self.function.unsampled_compute.fetch_add(to_nanos(slice), Ordering::Relaxed);
        let to_signed = |nanos: u64| i64::try_from(nanos).unwrap_or(i64::MAX);
        to_signed(to_nanos(slice)).saturating_sub(to_signed(charged))
    }

    /// Records the whole call after its last time slice.
    fn record_call(&self, now: Instant) {
        let residence_time = now.saturating_duration_since(self.since);
        self.function.compute_time.add(self.compute_time);
        self.function.residence_time.add(residence_time);
        self.admission.mean_compute_time.add(self.compute_time);
        self.admission.metrics.service.record(residence_time);
        let waited = residence_time.saturating_sub(self.compute_time);
        let timed_out = self.deadline.is_some_and(|deadline| deadline <= now);
        let timed_out_waiting = waited > self.compute_time && timed_out;
        if !(timed_out_waiting && self.has_short_deadline) {
            let ending = if timed_out_waiting { CallEnding::TimedOutWaiting } else { CallEnding::InTime };
            let running = self.function.running.get();
            self.function.adaptive_limit.adapt(ending, running, self.admission.adaptive_limit_bounds());
        }
    }

    /// Whether this is the only computing call of its namespace, beside asynchronous calls. There are more slots than
    /// threads, so even with a slot it would wait for the threads that those calls occupy.
    fn overtakes_background(&self) -> bool {
        let namespace = &self.function.namespace;
        !namespace.is_background()
            && namespace.computing() <= 1
            && self.admission.background_calls.load(Ordering::Relaxed) > 0
    }

    /// Tries to get a slot for a paused call, or queues it for one.
    fn resume(&mut self) {
        let now = Instant::now();
        self.state = if self.admission.try_resume(&self.function) {
            PermitState::Computing { began: now, charged: 0 }
        } else {
            let (ticket, number) = self.admission.queue_resuming(&self.function, now);
            PermitState::Waiting { ticket, number, is_resuming: true }
        };
    }
}

impl Permit for CallPermit {
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<CallPriority> {
        let mut is_sparse = false;
        if let PermitState::Waiting { ticket, .. } = &self.state {
            // `poll_compute` reads the outcome.
            let _outcome: Result<_, _> = ready!(ticket.poll_outcome(cx));
            is_sparse = ticket.is_sparse();
        }
        Poll::Ready(if is_sparse || self.overtakes_background() { CallPriority::Express } else { CallPriority::Normal })
    }

    fn poll_compute(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), InvokeError>> {
        loop {
            match &self.state {
                PermitState::Computing { .. } => return Poll::Ready(Ok(())),
                PermitState::Paused => self.resume(),
                PermitState::Waiting { ticket, is_resuming, .. } => {
                    let outcome = ready!(ticket.poll_outcome(cx));
                    let is_resuming = *is_resuming;
                    let now = Instant::now();
                    match outcome {
                        Ok(charged) => {
                            if !is_resuming {
                                let waited = now.saturating_duration_since(self.since);
                                self.admission.metrics.wait.record(waited);
                                ticket.set_waited(to_micros_u32(waited));
                                self.since = now;
                            }
                            self.state = PermitState::Computing { began: now, charged };
                        }
                        Err(reason) => {
                            self.state = PermitState::Refused;
                            self.function.record_refusal();
                            return Poll::Ready(Err(self.admission.refuse(reason.into(), self.since.elapsed())));
                        }
                    }
                }
                PermitState::Refused => {
                    let reason = RefusalReason::DeadlinePassed;
                    return Poll::Ready(Err(self.admission.refuse(reason, Duration::ZERO)));
                }
            }
        }
    }

    fn pause(&mut self) {
        if let PermitState::Computing { began, charged } = self.state {
            let now = Instant::now();
            let uncharged = self.end_slice(began, charged, now);
            self.state = PermitState::Paused;
            if !std::mem::replace(&mut self.is_listed, true) {
                self.function.ages.add(self.since);
            }
            self.admission.pause(&self.function, uncharged, now);
        }
    }

    fn start_clock(&mut self) {
        if let PermitState::Computing { began, .. } = &mut self.state {
            *began = Instant::now();
        }
    }

    fn has_rivals(&self) -> bool {
        self.admission.has_rivals_of(&self.function)
    }

    fn set_needs_core(&mut self, needs_core: bool) {
        let calls = &self.admission.needing_core;
        match (std::mem::replace(&mut self.needs_core, needs_core), needs_core) {
            (false, true) => drop(calls.fetch_add(1, Ordering::Relaxed)),
            (true, false) => drop(calls.fetch_sub(1, Ordering::Relaxed)),
            (false, false) | (true, true) => {}
        }
    }
}

/// Returns what the call holds, wherever it was cancelled (P8).
impl Drop for CallPermit {
    fn drop(&mut self) {
        self.life.iter().for_each(|life| life.end.finish());
        self.set_needs_core(false);
        if self.is_listed {
            self.function.ages.remove(self.since);
        }
        if self.function.namespace.is_background() {
            self.admission.background_calls.fetch_sub(1, Ordering::Relaxed);
        }

        let now = Instant::now();
        let (is_computing, uncharged) = match std::mem::replace(&mut self.state, PermitState::Refused) {
            PermitState::Computing { began, charged } => (true, self.end_slice(began, charged, now)),
            PermitState::Paused => (false, 0),
            PermitState::Waiting { ticket, number, is_resuming } => {
                self.admission.cancel(&self.function, number);
                match ticket.outcome() {
                    // The call was started, but its task has not polled since.
                    Some(Ok(charged)) => (true, 0_i64.saturating_sub_unsigned(charged)),
                    None | Some(Err(_)) if is_resuming => (false, 0),
                    // The call never had a permit, and its place in the queue is free already.
                    None | Some(Err(_)) => {
                        self.function.record_refusal();
                        return self.admission.notify_if_idle();
                    }
                }
            }
            PermitState::Refused => return self.admission.notify_if_idle(),
        };
        if self.is_listed && self.deadline.is_some_and(|deadline| deadline <= now) {
            let waited = now.saturating_duration_since(self.since);
            self.function.hangs.record_timeout(waited, self.function.residence_time.get());
        }
        if !self.compute_time.is_zero() {
            self.record_call(now);
        }
        self.admission.finish(&self.function, is_computing, uncharged, now);
    }
}
