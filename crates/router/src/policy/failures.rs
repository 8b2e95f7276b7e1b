//! The failures of one version on each worker, and the workers that its calls avoid because of them. A worker whose
//! calls fail or hang looks idle, and would otherwise attract them.
//!
//! Each worker has a fading share of failed calls, and is avoided if that is well above the share of the best workers.
//! It then works like a circuit breaker: after a backoff it gets trial calls until one fails, or its share is normal.
//! Shares fade by calls and backoffs also last for a number of calls, so that the rate of calls does not matter.

use std::collections::BTreeMap;

use onrush_types::Backoff;

/// The weight of one call in a share: it is an average over about 256 calls.
const CALL_WEIGHT: f64 = 1.0 / 256.0;
/// Trial calls are rare, and have to outweigh the failures of a whole outage.
const TRIAL_WEIGHT: f64 = 1.0 / 16.0;
/// A worker starts with two successful calls, so that one failure does not make a version look broken everywhere.
const INITIAL_WEIGHT: f64 = 2.0 * CALL_WEIGHT;

/// How far the square root of a share must exceed that of the normal share. The root has about the same noise at any
/// share, and this is about four standard deviations. If nothing fails elsewhere, it takes four failures.
const MARGIN: f64 = 0.12;
/// Shares up to this multiple of the best workers' share are normal.
const NORMAL_RATIO: f64 = 4.0 / 3.0;
/// Untried workers count as healthy until this many were tried. A program that fails everywhere is started on no more.
const MAX_TRIED: usize = 4;

/// The first backoff lasts for this many calls of the version, and each further one for twice as many.
const BACKOFF_CALLS: u64 = 8;
/// The trials of a worker that stays broken fail at most one call in this many.
const MAX_BACKOFF_CALLS: u64 = 100;
/// Further doublings would only delay the way back.
const MAX_DOUBLINGS: u32 = 6;
/// This many successful trials allow one more concurrent trial, and halve the next backoff.
const SUCCESSES_PER_STEP: u32 = 4;

/// A worker counts as untried again after 30 s without a call, if the version has meanwhile had this many calls for
/// each worker. So a worker that stays broken after an outage of all workers is found.
const STALE: Moment = Moment { time: 30_000_000, calls: 32 };
/// All is forgotten this long after the last failure.
const FORGOTTEN: Moment = Moment { time: 120_000_000, calls: 1_024 };

/// How a call has failed on a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// It trapped, was lost, or got a status of 5xx.
    Error,
    /// Its deadline passed.
    Timeout,
    /// Its client left after far longer than the version usually needs.
    Overdue,
    /// The version does not start there. The next call would fail too.
    CannotStart,
    /// The worker's catalog lacks the version. The next call would fail too.
    Behind,
    /// The worker leaves the calls of a function with a low `concurrency` to others, because they hang there.
    Hanging,
}

impl Failure {
    /// Whether the worker runs no calls of the version at all.
    const fn is_conclusive(self) -> bool {
        matches!(self, Self::CannotStart | Self::Behind | Self::Hanging)
    }
}

/// A call that has succeeded or failed. Other calls, such as refused ones, say nothing about their worker.
#[derive(Debug, Clone, Copy)]
pub struct FinishedCall {
    /// The id of its worker.
    pub worker: u64,
    /// `None` if it has succeeded.
    pub failure: Option<Failure>,
    /// What [`VersionFailures::start_trial`] has returned for it.
    pub is_trial: bool,
    /// Microseconds since the gateway started.
    pub now: u64,
}

/// A worker that should not get the next call.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AvoidedNode {
    /// Its id.
    pub worker: u64,
    /// The share of calls that is expected to fail there.
    pub share: f64,
    /// Whether it has just refused the version altogether.
    pub cannot_run: bool,
}

/// A time in microseconds and a count of the version's calls. It has passed once both have.
#[derive(Debug, Clone, Copy, Default)]
struct Moment {
    time: u64,
    calls: u64,
}

impl Moment {
    const fn plus(self, span: Self) -> Self {
        Self { time: self.time.saturating_add(span.time), calls: self.calls + span.calls }
    }

    const fn has_passed(self, now: Self) -> bool {
        now.time >= self.time && now.calls >= self.calls
    }
}

/// What one gateway knows of the failures of one version.
#[derive(Debug, Default)]
pub struct VersionFailures {
    workers: BTreeMap<u64, WorkerFailures>,
    last_call: Moment,
    last_failure: Moment,
}

#[derive(Debug)]
struct WorkerFailures {
    /// The share of failed calls, if all calls before the known ones have succeeded.
    failed: f64,
    /// How much of the average is made of known calls.
    weight: f64,
    last_call: Moment,
    avoidance: Option<Avoidance>,
}

#[derive(Debug)]
struct Avoidance {
    /// The most recent failure, and its time.
    failure: Failure,
    failed_at: u64,
    doublings: u32,
    backoff_end: Moment,
    running_trials: u32,
    /// Since the last backoff.
    successful_trials: u32,
}

impl VersionFailures {
    /// The workers that should not get the next call.
    pub fn avoided(&self, now: u64) -> impl Iterator<Item = AvoidedNode> {
        let now = Moment { time: now, ..self.last_call };
        self.workers.iter().filter_map(move |(id, worker)| {
            let avoidance = worker.avoidance.as_ref().filter(|avoidance| !avoidance.allows_trial(now))?;
            let is_conclusive = avoidance.failure.is_conclusive();
            let share = if is_conclusive { 1.0 } else { worker.share() };
            Some(AvoidedNode {
                worker: *id,
                share,
                cannot_run: is_conclusive && !avoidance.backoff_end.has_passed(now),
            })
        })
    }

    /// Whether a call that is sent to this worker is a trial. If so, [`Self::finish_trial`] must follow.
    pub fn start_trial(&mut self, worker: u64, now: u64) -> bool {
        let now = Moment { time: now, ..self.last_call };
        let Some(avoidance) = self.avoidance_mut(worker).filter(|avoidance| avoidance.allows_trial(now)) else {
            return false;
        };
        avoidance.running_trials += 1;
        true
    }

    /// A trial has ended, however it did.
    pub fn finish_trial(&mut self, worker: u64) {
        if let Some(avoidance) = self.avoidance_mut(worker) {
            avoidance.running_trials = avoidance.running_trials.saturating_sub(1);
        }
    }

    /// Learns from a call. `serving` has the ids of all workers in ascending order. Returns whether the call's worker
    /// is avoided from now on.
    pub fn record(&mut self, call: FinishedCall, serving: &[u64], backoff: Backoff) -> bool {
        let now = Moment { time: call.now, calls: self.last_call.calls + 1 };
        self.last_call = now;
        let worker = self.workers.entry(call.worker).or_insert(WorkerFailures::UNTRIED);
        worker.record(call, now, backoff);
        let was_avoided = worker.avoidance.is_some();
        if call.failure.is_none() && !was_avoided {
            return false;
        }

        let stale = Moment { calls: STALE.calls * serving.len() as u64, ..STALE };
        self.workers.retain(|id, worker| {
            let is_current = worker.avoidance.is_some() || !worker.last_call.plus(stale).has_passed(now);
            is_current && serving.binary_search(id).is_ok()
        });
        let normal = self.normal_share(serving.len());
        // A worker's own successes must take it well below the threshold, so that it does not flap.
        let margin = if call.failure.is_none() { MARGIN / 2.0 } else { MARGIN };
        for worker in self.workers.values_mut().filter(|worker| worker.avoidance.is_some() && !worker.cannot_run()) {
            if !worker.exceeds(normal, margin) {
                worker.avoidance = None;
            }
        }

        let Some(failure) = call.failure else { return false };
        self.last_failure = now;
        let Some(worker) = self.workers.get_mut(&call.worker).filter(|_| !was_avoided) else { return false };
        if failure.is_conclusive() || worker.exceeds(normal, MARGIN) {
            worker.avoidance = Some(Avoidance::new(failure, now, backoff));
        }
        worker.avoidance.is_some()
    }

    /// Whether any worker is avoided, or on trial.
    pub fn avoids_any(&self) -> bool {
        self.workers.values().any(|worker| worker.avoidance.is_some())
    }

    /// Whether the last failure is so long ago that nothing needs to be remembered.
    pub const fn is_obsolete(&self) -> bool {
        self.last_failure.plus(FORGOTTEN).has_passed(self.last_call)
    }

    /// When the last call ended.
    pub const fn last_call_at(&self) -> u64 {
        self.last_call.time
    }

    /// The avoided workers that have failed since this time, with their last failure. None before calls have shown
    /// that the other workers do better.
    pub fn proven_outliers(&self, since: u64) -> impl Iterator<Item = (u64, Failure)> {
        const MIN_CALLS: f64 = 6.0;
        let others = || self.workers.values().filter(|worker| worker.avoidance.is_none());
        let failed: f64 = others().map(|worker| worker.failed).sum();
        let known: f64 = others().map(|worker| worker.weight - INITIAL_WEIGHT).sum();
        let elsewhere = (known >= MIN_CALLS * CALL_WEIGHT).then(|| failed / known);
        self.workers.iter().filter_map(move |(id, worker)| {
            let Avoidance { failure, failed_at, doublings, successful_trials, .. } = *worker.avoidance.as_ref()?;
            let elsewhere = elsewhere?;
            // A worker that restarts refuses all versions once.
            let is_worse = (failure.is_conclusive() && doublings > 0) || worker.exceeds(elsewhere, MARGIN / 2.0);
            let seems_mended = failed_at < since || successful_trials >= 2 * SUCCESSES_PER_STEP;
            (is_worse && !seems_mended).then_some((*id, failure))
        })
    }

    /// The share of the best worker. In a large cluster some worker is always lucky, so the best fifth is left out.
    fn normal_share(&self, serving: usize) -> f64 {
        let able = self.workers.values().filter(|worker| !worker.cannot_run());
        let mut shares: Vec<_> = able.map(WorkerFailures::share).collect();
        if shares.is_empty() || self.workers.len() < serving.min(MAX_TRIED) {
            return 0.0;
        }
        let rank = (shares.len() - 1) / 5;
        *shares.select_nth_unstable_by(rank, f64::total_cmp).1
    }

    fn avoidance_mut(&mut self, worker: u64) -> Option<&mut Avoidance> {
        self.workers.get_mut(&worker)?.avoidance.as_mut()
    }
}

impl WorkerFailures {
    const UNTRIED: Self =
        Self { failed: 0.0, weight: INITIAL_WEIGHT, last_call: Moment { time: 0, calls: 0 }, avoidance: None };

    /// The share of failures among the known calls.
    fn share(&self) -> f64 {
        self.failed / self.weight
    }

    /// Whether clearly more calls have failed than the `normal` share of its known calls.
    fn exceeds(&self, normal: f64, margin: f64) -> bool {
        self.failed.sqrt() > (normal * NORMAL_RATIO * self.weight).sqrt() + margin
    }

    fn cannot_run(&self) -> bool {
        self.avoidance.as_ref().is_some_and(|avoidance| avoidance.failure.is_conclusive())
    }

    fn record(&mut self, call: FinishedCall, now: Moment, backoff: Backoff) {
        self.last_call = now;
        // One call that runs disproves a conclusive failure, so that is not part of the share.
        if !call.failure.is_some_and(Failure::is_conclusive) {
            let weight = if call.is_trial && !self.cannot_run() { TRIAL_WEIGHT } else { CALL_WEIGHT };
            self.failed += (f64::from(u8::from(call.failure.is_some())) - self.failed) * weight;
            self.weight += (1.0 - self.weight) * weight;
        }
        if let Some(avoidance) = &mut self.avoidance {
            avoidance.record(call, now, backoff);
        }
    }
}

impl Avoidance {
    fn new(failure: Failure, now: Moment, backoff: Backoff) -> Self {
        let backoff_end = now.plus(backoff_span(0, backoff));
        Self { failure, failed_at: now.time, doublings: 0, backoff_end, running_trials: 0, successful_trials: 0 }
    }

    /// Trials start one at a time, because a hanging call fails only at its deadline.
    const fn allows_trial(&self, now: Moment) -> bool {
        self.backoff_end.has_passed(now) && self.running_trials <= self.successful_trials / SUCCESSES_PER_STEP
    }

    fn record(&mut self, call: FinishedCall, now: Moment, backoff: Backoff) {
        // Calls that were in flight when the backoff began do not change it.
        let is_trial = call.is_trial && self.backoff_end.has_passed(now);
        let Some(failure) = call.failure else {
            self.successful_trials += u32::from(is_trial);
            if self.failure.is_conclusive() {
                self.failure = Failure::Error;
            }
            return;
        };
        self.failure = failure;
        self.failed_at = now.time;
        if is_trial {
            let halvings = std::mem::take(&mut self.successful_trials) / SUCCESSES_PER_STEP;
            self.doublings = (self.doublings + 1).saturating_sub(halvings).min(MAX_DOUBLINGS);
            self.backoff_end = now.plus(backoff_span(self.doublings, backoff));
        }
    }
}

fn backoff_span(doublings: u32, backoff: Backoff) -> Moment {
    let time = u64::try_from(backoff.delay(doublings).as_micros()).unwrap_or(u64::MAX);
    Moment { time, calls: (BACKOFF_CALLS << doublings).min(MAX_BACKOFF_CALLS) }
}
