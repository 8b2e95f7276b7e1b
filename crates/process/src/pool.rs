//! The processes of a version: which of them gets a call, and when more are started.
//!
//! A call without a free process waits for the first one that becomes free or starts. So a burst for a function with
//! no running process is served by the first processes that start.

mod compute_demand; // how many calls the cores can finish in time
mod pacing; // whether a start is worth its cost
mod running_calls; // what the calls of a process pass on
mod sampling; // measures what the processes use
mod session_keys; // the processes of sessions that clients name
mod state; // the decisions, without processes

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use onrush_invoke::{Deadline, InvokeError, ParentCall, SessionRoute};
use onrush_runtime::{CallLife, Permit};
use onrush_types::{Code, FunctionName, InvocationId, Origin};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::Instant,
};

pub(crate) use self::running_calls::{RequestOwner, RunningCalls};
use self::{sampling::PoolUsage, session_keys::SessionKeys, state::PoolState};
use crate::{
    http_call::DEADLINE_TOLERANCE,
    instance::{ProcessInstance, ProcessTemplate},
};

/// How often a pool with waiting calls decides again whether to start a process.
const PACING_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct ProcessPool {
    pub(crate) template: Arc<ProcessTemplate>,
    pub(crate) function: FunctionName,
    /// Whether a newer version gets its calls, so that it keeps no warm or frozen process.
    pub(crate) is_replaced: AtomicBool,
    usage: PoolUsage,
    /// One for each call that the configured number of processes can take.
    permits: Arc<Semaphore>,
    state: Mutex<PoolState<ProcessInstance, LeaseSender>>,
    session_keys: Mutex<SessionKeys>,
    /// Whether the next decision about starts is scheduled.
    has_timer: AtomicBool,
}

/// Gives a process, or an error, to a call that waits for one.
type LeaseSender = oneshot::Sender<Result<ProcessLease, InvokeError>>;

impl ProcessPool {
    pub(crate) fn new(template: ProcessTemplate, function: FunctionName) -> Arc<Self> {
        let template = Arc::new(template);
        let state = PoolState::new(&template);
        let capacity = state.max_capacity().min(Semaphore::MAX_PERMITS);
        let permits = Arc::new(Semaphore::new(capacity));
        let state = Mutex::new(state);
        Arc::new(Self {
            template,
            function,
            is_replaced: AtomicBool::new(false),
            usage: PoolUsage::new(capacity),
            permits,
            state,
            session_keys: Mutex::default(),
            has_timer: AtomicBool::new(false),
        })
    }

    /// A permit for one more concurrent call.
    pub(crate) fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, InvokeError> {
        let full = |_| {
            InvokeError::refused(Code::Overloaded, "all processes that the function may have on this node are busy")
        };
        Arc::clone(&self.permits).try_acquire_owned().map_err(full)
    }

    pub(crate) fn has_calls(&self) -> bool {
        self.permits.available_permits() < self.max_capacity()
    }

    /// Waits for a process that can take a call, and starts one if necessary.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        permit: &mut dyn Permit,
        is_background: bool,
    ) -> Result<ProcessLease, InvokeError> {
        let lease = {
            let mut state = self.state.lock();
            if let Some(instance) = state.acquire() {
                return Ok(self.lease(instance));
            }
            if state.is_closed() {
                return Err(shutting_down());
            }
            if let Some(left) = state.backoff_left(Instant::now()) {
                return Err(start_failed(state.last_start_error()).retry_after(left));
            }
            let (sender, lease) = oneshot::channel();
            state.enqueue(sender, is_background);
            lease
        };
        self.spawn_missing();
        permit.set_needs_core(true);
        let lease = lease.await;
        permit.set_needs_core(false);
        lease.unwrap_or_else(|_| Err(shutting_down()))
    }

    /// The process of a session, if it still takes calls.
    pub(crate) fn acquire_for_session(self: &Arc<Self>, route: SessionRoute) -> Option<ProcessLease> {
        let id = match route {
            SessionRoute::Process(route) => route.process,
            SessionRoute::Key(key) => self.session_keys.lock().get(key)?,
        };
        let instance = self.state.lock().acquire_process(id)?;
        Some(self.lease(instance))
    }

    /// Gives the session with this key to the process of the lease, unless a concurrent call has given it to another.
    pub(crate) fn assign_session(self: &Arc<Self>, key: u64, lease: ProcessLease) -> ProcessLease {
        let mut keys = self.session_keys.lock();
        let other = keys.get(key).filter(|id| *id != lease.instance.id);
        let other = other.and_then(|id| self.state.lock().acquire_process(id));
        keys.insert(key, other.as_ref().unwrap_or(&lease.instance).id);
        drop(keys);
        other.map_or(lease, |instance| self.lease(instance))
    }

    /// Whether a process has started, and none has failed to since.
    pub(crate) fn can_start(&self) -> bool {
        self.state.lock().can_start()
    }

    /// Why the last start failed, if no process runs.
    pub(crate) fn start_failure(&self) -> Option<InvokeError> {
        self.state.lock().start_failure().map(start_failed)
    }

    fn lease(self: &Arc<Self>, instance: Arc<ProcessInstance>) -> ProcessLease {
        self.start_sampling();
        let pool = Arc::clone(self);
        ProcessLease { pool, instance, since: Instant::now(), is_reusable: true, is_answered: false, call_key: None }
    }

    /// Starts processes for waiting calls, and those that are kept warm.
    fn spawn_missing(self: &Arc<Self>) {
        // The last calls may be dropped together with the runtime.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let plan = self.state.lock().plan_starts(Instant::now());
        for _ in 0..plan.starts {
            runtime.spawn(start_process(Arc::downgrade(self), Arc::clone(&self.template)));
        }
        if plan.is_deferred && !self.has_timer.swap(true, Ordering::SeqCst) {
            let pool = Arc::downgrade(self);
            runtime.spawn(async move {
                tokio::time::sleep(PACING_INTERVAL).await;
                let Some(pool) = pool.upgrade() else { return };
                pool.has_timer.store(false, Ordering::SeqCst);
                pool.spawn_missing();
            });
        }
    }

    /// Adds a process that has started, or tells waiting calls that none can start.
    fn finish_start(self: &Arc<Self>, started: Result<ProcessInstance, String>) {
        match started {
            Ok(instance) => {
                let cost = instance.start_cost;
                // The start says nothing about the calls.
                self.usage.add(&instance.sample_usage());
                self.state.lock().add_started(Arc::new(instance), cost);
            }
            Err(why) => {
                let refused = self.state.lock().record_failed_start(&why, Instant::now());
                for waiting in refused {
                    // Fails if the caller has gone.
                    drop(waiting.send(Err(start_failed(&why))));
                }
            }
        }
        self.serve_waiting();
        self.spawn_missing();
    }

    /// Gives free processes to waiting calls, the oldest first.
    fn serve_waiting(self: &Arc<Self>) {
        loop {
            let next = self.state.lock().next_waiting();
            let Some((waiting, instance)) = next else { return };
            // If the caller has gone, this drops the lease, which frees the process again.
            drop(waiting.send(Ok(self.lease(instance))));
        }
    }

    /// Ends or freezes processes that have been idle for too long, and starts missing warm ones.
    pub(crate) fn maintain(self: &Arc<Self>) {
        let is_current = !self.is_replaced.load(Ordering::Relaxed);
        let warm = usize::try_from(self.template.spec.process.warm).unwrap_or(usize::MAX);
        let idle = self.state.lock().evict_idle(warm, is_current, Instant::now());
        for instance in idle {
            tokio::spawn(instance.stop());
        }
        self.start_sampling();
        self.spawn_missing();
    }

    /// When the frozen process had its last call; none without one.
    pub(crate) fn frozen_idle_since(&self) -> Option<Instant> {
        self.state.lock().frozen_idle_since()
    }

    /// Removes the frozen process, which the caller has to stop.
    pub(crate) fn take_frozen(&self) -> Option<Arc<ProcessInstance>> {
        self.state.lock().take_frozen()
    }

    /// Refuses further calls. Returns the processes, which the caller has to stop.
    pub(crate) fn close(&self) -> Vec<Arc<ProcessInstance>> {
        let (instances, waiting) = self.state.lock().close();
        // Waiting calls get an error when their channels close, which must not happen under the lock.
        drop(waiting);
        instances
    }
}

impl Drop for ProcessPool {
    fn drop(&mut self) {
        // Without a runtime the processes are killed when they are dropped.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            for instance in self.close() {
                runtime.spawn(instance.stop());
            }
        }
    }
}

async fn start_process(pool: Weak<ProcessPool>, template: Arc<ProcessTemplate>) {
    let started = ProcessInstance::start(&template).await;
    if let Some(pool) = pool.upgrade() {
        pool.finish_start(started);
    }
}

fn shutting_down() -> InvokeError {
    InvokeError::refused(Code::Unavailable, "this node is stopping, and the function's processes with it")
}

/// The error of the function if none of its processes can start. The call did not reach its code.
fn start_failed(why: &str) -> InvokeError {
    let mut error = InvokeError::refused(Code::FunctionFailed, format!("the function's process does not start: {why}"));
    error.origin = Origin::Function;
    error
}

/// The right to one call in a process, until it is dropped.
pub(crate) struct ProcessLease {
    pool: Arc<ProcessPool>,
    instance: Arc<ProcessInstance>,
    since: Instant,
    is_reusable: bool,
    is_answered: bool,
    /// Set while it runs a call.
    call_key: Option<usize>,
}

impl ProcessLease {
    pub(crate) const fn instance(&self) -> &Arc<ProcessInstance> {
        &self.instance
    }

    /// The process has answered the call, at least with a head.
    pub(crate) fn record_reply(&self) {
        self.instance.liveness.record_output();
        self.pool.state.lock().demand.record_reply(self.since.elapsed());
    }

    /// The call goes on after the head of its response, and no longer counts against the limit for computing.
    pub(crate) fn continue_after_head(&mut self) {
        if std::mem::replace(&mut self.is_answered, true) {
            return;
        }
        let mut state = self.pool.state.lock();
        state.count_answered(&self.instance, true);
        self.pool.publish_capacity(state.capacity());
        drop(state);
        self.pool.serve_waiting();
    }

    /// Records the call that the process runs, until the lease is dropped.
    pub(crate) fn running(mut self, call: ParentCall) -> Self {
        self.call_key = Some(self.instance.session.running.add(call));
        self
    }

    /// The same for an engine, whose requests name their call by the returned key.
    pub(crate) fn running_script(mut self, call: ParentCall, life: Arc<CallLife>) -> (Self, usize) {
        let key = self.instance.session.running.insert(call, Some(life));
        self.call_key = Some(key);
        (self, key)
    }

    /// Gives the process no further calls and ends it with its last one.
    pub(crate) fn discard(mut self) {
        self.discard_when_dropped();
    }

    pub(crate) const fn discard_when_dropped(&mut self) {
        self.is_reusable = false;
    }

    /// The same for a process whose call has timed out or was cancelled. The function's log then says why it ends.
    pub(crate) fn discard_unfinished(self, call: InvocationId, life: &CallLife, deadline: Deadline) {
        let is_cancelled = life.is_stopped() && deadline.remaining() >= DEADLINE_TOLERANCE;
        let reason = if is_cancelled { "the call was cancelled" } else { "the function took longer than its timeout" };
        self.pool.template.log_call(call, &format!("{reason}; its process is ended"));
        self.discard();
    }
}

impl Drop for ProcessLease {
    fn drop(&mut self) {
        if let Some(key) = self.call_key {
            self.instance.session.running.remove(key);
        }
        let mut state = self.pool.state.lock();
        if self.is_answered {
            state.count_answered(&self.instance, false);
        }
        let was_last = state.release(&self.instance, self.is_reusable, Instant::now());
        drop(state);
        if was_last {
            // Has no effect if the process has ended already.
            self.instance.session.end("it was discarded after a failed call");
        }
        self.pool.serve_waiting();
        self.pool.spawn_missing();
    }
}
