//! The decisions of a pool: which process gets a call, how many are started, which idle ones are evicted. Without I/O.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use onrush_sandbox::StartCost;
use onrush_types::Backoff;
use tokio::{sync::oneshot, time::Instant};

use super::{compute_demand::ComputeDemand, pacing::StartPacing};
use crate::{
    instance::{ProcessInstance, ProcessTemplate},
    usage_meter::SampledUsage,
};

pub(super) trait PooledProcess {
    /// The number by which sessions name the process.
    fn id(&self) -> u32;
    /// Whether the process takes no more calls.
    fn has_ended(&self) -> bool;
    /// Whether the process takes no calls for now.
    fn is_blocked(&self) -> bool {
        false
    }

    /// Freezes the process, or resumes it. Happens under the pool's lock, so that no call gets a frozen process.
    fn set_frozen(&self, is_frozen: bool);
}

impl PooledProcess for ProcessInstance {
    fn id(&self) -> u32 {
        self.id
    }

    fn has_ended(&self) -> bool {
        self.session.end_reason().is_some() || self.was_killed_while_frozen()
    }

    fn is_blocked(&self) -> bool {
        self.liveness.is_blocked()
    }

    fn set_frozen(&self, is_frozen: bool) {
        if is_frozen { self.freeze() } else { self.resume() }
    }
}

pub(super) trait WaitingCall {
    /// Whether the caller has gone.
    fn is_cancelled(&self) -> bool;
}

impl<T> WaitingCall for oneshot::Sender<T> {
    fn is_cancelled(&self) -> bool {
        self.is_closed()
    }
}

pub(super) struct PoolState<P, W> {
    limits: PoolLimits,
    members: Vec<PoolMember<P>>,
    starting: usize,
    /// Synchronous calls, then asynchronous ones.
    waiting: VecDeque<QueuedCall<W>>,
    pacing: StartPacing,
    pub(super) demand: ComputeDemand,
    failures: StartFailures,
    /// Number of processes that are kept although they are idle.
    warm: usize,
    is_closed: bool,
}

struct QueuedCall<W> {
    call: W,
    is_background: bool,
}

/// What the pool has to do for its waiting calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct StartPlan {
    /// Processes to start now. They count as starting already.
    pub(super) starts: usize,
    /// More processes may become worth their start while the calls wait.
    pub(super) is_deferred: bool,
}

#[derive(Debug, Clone, Copy)]
struct PoolLimits {
    /// Concurrent calls per process.
    calls: usize,
    processes: usize,
    /// Processes that start at the same time.
    starts: usize,
    cores: usize,
    call_timeout: Duration,
    idle_timeout: Duration,
    may_freeze: bool,
    backoff: Backoff,
}

impl PoolLimits {
    fn new(template: &ProcessTemplate) -> Self {
        let config = &template.config;
        Self {
            calls: template.max_calls(),
            processes: config.instances.max(1),
            starts: config.starts.max(1),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            call_timeout: template.spec.limits.timeout,
            idle_timeout: config.idle_timeout,
            may_freeze: config.freeze && template.spec.process.freeze,
            backoff: Backoff { initial: config.start_backoff, max: config.start_backoff_max },
        }
    }
}

struct PoolMember<P> {
    process: Arc<P>,
    calls: usize,
    /// The part of `calls` that goes on after the head of its response: streams, sockets and background work.
    answered: usize,
    idle_since: Instant,
    /// How long it had calls since the last sample, until `busy_since`.
    busy_time: Duration,
    /// `None` without calls.
    busy_since: Option<Instant>,
    is_reusable: bool,
    is_frozen: bool,
}

impl<P: PooledProcess> PoolMember<P> {
    fn is_usable(&self) -> bool {
        self.is_reusable && !self.process.has_ended() && !self.process.is_blocked()
    }

    fn is_full_of_answered_calls(&self, limits: &PoolLimits) -> bool {
        self.answered >= limits.calls
    }

    fn add_call(&mut self) -> Arc<P> {
        self.calls += 1;
        self.busy_since.get_or_insert_with(Instant::now);
        if std::mem::take(&mut self.is_frozen) {
            self.process.set_frozen(false);
        }
        Arc::clone(&self.process)
    }

    fn update_busy_time(&mut self, now: Instant) {
        let since = std::mem::replace(&mut self.busy_since, (self.calls > 0).then_some(now));
        self.busy_time += since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
    }

    /// Whether the process has had no calls for at least this time.
    fn is_idle(&self, timeout: Duration, now: Instant) -> bool {
        self.calls == 0 && now.saturating_duration_since(self.idle_since) >= timeout
    }
}

/// Consecutive starts that failed.
#[derive(Default)]
struct StartFailures {
    count: u32,
    backoff_until: Option<Instant>,
    last_error: String,
    /// Whether waiting calls have had their second start.
    was_repeated: bool,
}

impl StartFailures {
    /// How long no process may be started.
    fn backoff_left(&self, now: Instant) -> Option<Duration> {
        self.backoff_until.map(|until| until.saturating_duration_since(now)).filter(|left| !left.is_zero())
    }

    fn add(&mut self, why: &str, limits: &PoolLimits, now: Instant) {
        why.clone_into(&mut self.last_error);
        // Processes that were started together fail together, which counts as one failure.
        if self.backoff_left(now).is_none() {
            self.backoff_until = Some(now + limits.backoff.delay(self.count));
            self.count += 1;
        }
    }
}

impl<P, W> PoolState<P, W> {
    pub(super) fn new(template: &ProcessTemplate) -> Self {
        Self::with_limits(PoolLimits::new(template))
    }

    fn with_limits(limits: PoolLimits) -> Self {
        Self {
            limits,
            members: Vec::new(),
            starting: 0,
            waiting: VecDeque::new(),
            pacing: StartPacing::default(),
            demand: ComputeDemand::default(),
            failures: StartFailures::default(),
            warm: 0,
            is_closed: false,
        }
    }

    /// The configured number of concurrent calls in all processes together.
    pub(super) const fn max_capacity(&self) -> usize {
        self.limits.processes.saturating_mul(self.limits.calls)
    }

    /// The number of concurrent calls now. Only calls that wait for their head count against the limit for computing.
    pub(super) fn capacity(&self) -> usize {
        let answered = self.members.iter().map(|member| member.answered).sum();
        self.max_processes().saturating_mul(self.max_calls()).saturating_add(answered).min(self.max_capacity())
    }

    /// Records that a call goes on after the head of its response or, with `false`, that such a call has ended.
    pub(super) fn count_answered(&mut self, process: &Arc<P>, is_open: bool) {
        if let Some(member) = self.members.iter_mut().find(|member| Arc::ptr_eq(&member.process, process)) {
            member.answered = if is_open { member.answered + 1 } else { member.answered - 1 };
        }
    }

    fn max_processes(&self) -> usize {
        self.limits.processes.min(self.demand.max_processes(self.limits.cores))
    }

    /// How many calls may wait for their head in each process.
    fn max_calls(&self) -> usize {
        self.limits.calls.min(self.demand.max_calls(self.limits.call_timeout))
    }

    /// See [`ComputeDemand::record_sample`].
    pub(super) fn record_sample(&mut self, processes: &[(Duration, SampledUsage)]) {
        self.demand.record_sample(processes, self.limits.cores);
    }

    /// Adds a process that has started.
    pub(super) fn add_started(&mut self, process: Arc<P>, cost: StartCost) {
        self.starting -= 1;
        self.failures = StartFailures::default();
        self.pacing.record_start(cost);
        if !self.is_closed {
            let idle_since = Instant::now();
            self.members.push(PoolMember {
                process,
                calls: 0,
                answered: 0,
                idle_since,
                busy_time: Duration::ZERO,
                busy_since: None,
                is_reusable: true,
                is_frozen: false,
            });
        }
    }

    /// Adds a call that waits for a process.
    pub(super) fn enqueue(&mut self, call: W, is_background: bool) {
        let position = self.waiting.partition_point(|queued| is_background || !queued.is_background);
        self.waiting.insert(position, QueuedCall { call, is_background });
    }

    fn take_waiting(&mut self) -> Vec<W> {
        self.waiting.drain(..).map(|queued| queued.call).collect()
    }

    /// Whether a process has started, and none has failed to since.
    pub(super) const fn can_start(&self) -> bool {
        self.pacing.has_started() && self.failures.count == 0
    }

    /// Why the last start failed.
    pub(super) fn last_start_error(&self) -> &str {
        &self.failures.last_error
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Closes the pool. Returns all processes and all waiting calls.
    pub(super) fn close(&mut self) -> (Vec<Arc<P>>, Vec<W>) {
        self.is_closed = true;
        (self.members.drain(..).map(|member| member.process).collect(), self.take_waiting())
    }
}

impl<P: PooledProcess, W: WaitingCall> PoolState<P, W> {
    /// Assigns a call to the process with the fewest calls. Among equals it is the oldest, so that the others become
    /// idle and can be evicted.
    pub(super) fn acquire(&mut self) -> Option<Arc<P>> {
        self.remove_ended();
        let max_waiting = self.max_calls();
        let max_calls = self.limits.calls;
        let has_room =
            |member: &PoolMember<P>| member.calls < max_calls && member.calls - member.answered < max_waiting;
        let free = self.members.iter_mut().filter(|member| has_room(member) && member.is_usable());
        free.min_by_key(|member| member.calls).map(PoolMember::add_call)
    }

    /// Assigns a call to the process of its session, however many calls that has: they may be streams that end only
    /// after this call. None if the process takes no more calls.
    pub(super) fn acquire_process(&mut self, id: u32) -> Option<Arc<P>> {
        self.members.iter_mut().find(|member| member.process.id() == id && member.is_usable()).map(PoolMember::add_call)
    }

    /// Removes processes that have ended, unless they have calls that did not notice it yet.
    fn remove_ended(&mut self) {
        self.members.retain(|member| member.calls > 0 || !member.process.has_ended());
    }

    /// The oldest waiting call, and the process that it is assigned to.
    pub(super) fn next_waiting(&mut self) -> Option<(W, Arc<P>)> {
        self.waiting.retain(|queued| !queued.call.is_cancelled());
        if self.waiting.is_empty() {
            return None;
        }
        let process = self.acquire()?;
        self.waiting.pop_front().map(|queued| (queued.call, process))
    }

    /// Ends a call. Returns whether it was the last one of a process that gets no more calls.
    pub(super) fn release(&mut self, process: &Arc<P>, is_reusable: bool, now: Instant) -> bool {
        let position = self.members.iter().position(|member| Arc::ptr_eq(&member.process, process));
        let Some(position) = position else { return true };
        let member = &mut self.members[position];
        self.pacing.record_finished_call();
        member.calls -= 1;
        member.idle_since = now;
        member.update_busy_time(now);
        member.is_reusable &= is_reusable && !process.has_ended();
        let was_last = !member.is_reusable && member.calls == 0;
        if was_last {
            self.members.remove(position);
        }
        was_last
    }

    /// The processes that are not frozen, with the time for which each had calls since the last sample.
    pub(super) fn take_busy_times(&mut self, now: Instant) -> Vec<(Duration, Arc<P>)> {
        let take = |member: &mut PoolMember<P>| {
            member.update_busy_time(now);
            (std::mem::take(&mut member.busy_time), Arc::clone(&member.process))
        };
        self.members.iter_mut().filter(|member| !member.is_frozen).map(take).collect()
    }

    /// How long calls are refused because starts have failed. None if a process is there or starting.
    pub(super) fn backoff_left(&self, now: Instant) -> Option<Duration> {
        self.failures.backoff_left(now).filter(|_| !self.has_processes())
    }

    fn has_processes(&self) -> bool {
        self.starting > 0 || self.members.iter().any(PoolMember::is_usable)
    }

    /// Why the last start failed, if no process runs.
    pub(super) fn start_failure(&self) -> Option<&str> {
        let has_failed = self.failures.count > 0 && !self.members.iter().any(PoolMember::is_usable);
        has_failed.then_some(&self.failures.last_error)
    }

    /// Decides how many processes start now.
    pub(super) fn plan_starts(&mut self, now: Instant) -> StartPlan {
        self.waiting.retain(|queued| !queued.call.is_cancelled());
        let outlasts_start = self.pacing.outlasts_start(self.waiting.len(), now);
        if self.is_closed {
            return StartPlan::default();
        }
        let PoolLimits { processes, starts, cores, .. } = self.limits;
        let usable = self.members.iter().filter(|member| member.is_usable()).count();
        let is_serving =
            |member: &&PoolMember<P>| member.is_usable() && !member.is_full_of_answered_calls(&self.limits);
        let serving = self.members.iter().filter(is_serving).count();
        let allowed =
            processes.saturating_sub(self.members.len()).min(starts).min(self.pacing.concurrent_starts(cores));
        let missing = |needed: usize| needed.min(allowed).saturating_sub(self.starting);
        let for_calls = missing(self.waiting.len().div_ceil(self.max_calls()));
        let for_cores = missing(self.max_processes().saturating_sub(serving));
        let for_warm = missing(self.warm.saturating_sub(usable));

        let starts = match self.failures.backoff_left(now) {
            Some(_) => 0,
            None if outlasts_start || usable == 0 => for_calls.min(for_cores).max(for_warm),
            None => for_warm,
        };
        self.starting += starts;
        StartPlan { starts, is_deferred: starts < for_calls }
    }

    /// Records that a process did not start. Returns the waiting calls if no process can serve them. Several calls get
    /// a second start first, so that one accident does not fail a whole burst.
    pub(super) fn record_failed_start(&mut self, why: &str, now: Instant) -> Vec<W> {
        self.starting -= 1;
        self.failures.add(why, &self.limits, now);
        if self.has_processes() {
            return Vec::new();
        }
        if self.waiting.len() > 1 && !std::mem::replace(&mut self.failures.was_repeated, true) {
            self.failures.backoff_until = None;
            self.failures.count = self.failures.count.saturating_sub(1);
            return Vec::new();
        }
        self.take_waiting()
    }

    /// Removes processes that have been idle for too long, and returns them. A version that is not replaced keeps
    /// `warm` ones, or else its last one, which is frozen.
    pub(super) fn evict_idle(&mut self, warm: usize, is_current: bool, now: Instant) -> Vec<Arc<P>> {
        self.warm = if is_current { warm } else { 0 };
        self.remove_ended();
        let timeout = self.limits.idle_timeout;
        let freezes = is_current && self.limits.may_freeze && warm == 0;
        let kept = if freezes { 1 } else { self.warm };
        let mut left = self.members.len();
        let evicted = self.members.extract_if(.., |member| {
            let is_evicted = member.is_idle(timeout, now) && left > kept;
            left -= usize::from(is_evicted);
            is_evicted
        });
        let evicted = evicted.map(|member| member.process).collect();

        if let [last] = &mut self.members[..]
            && freezes
            && last.is_idle(timeout, now)
            && !std::mem::replace(&mut last.is_frozen, true)
        {
            last.process.set_frozen(true);
        }
        evicted
    }

    /// When the frozen process had its last call.
    pub(super) fn frozen_idle_since(&self) -> Option<Instant> {
        self.members.iter().find(|member| member.is_frozen).map(|member| member.idle_since)
    }

    pub(super) fn take_frozen(&mut self) -> Option<Arc<P>> {
        let position = self.members.iter().position(|member| member.is_frozen)?;
        Some(self.members.remove(position).process)
    }
}

#[cfg(test)]
mod tests;
