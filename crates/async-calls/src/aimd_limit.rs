//! The adaptive concurrency limit of one queue: additive increase, multiplicative decrease (AIMD). Pure.

use std::time::Duration;

use onrush_invoke::LoadReport;
use tokio::time::Instant;

use crate::rows::Turn;

/// The limit of a queue without history.
const INITIAL_LIMIT: usize = 4;

/// The backoff of a queue after its first refusal.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);

/// The cap on the backoff of a queue whose calls keep being refused.
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// A queue at its limit is stalled after this time without a start. Its limit doubles if the cluster has capacity.
const STALL_TIME: Duration = Duration::from_millis(50);

/// For this long after a refusal, only responses raise the limit, because the bottleneck may be a database.
const CAUTION_TIME: Duration = Duration::from_secs(30);

/// Estimates the capacity of a queue's receiver from its responses.
#[derive(Debug, Clone)]
pub(crate) struct AimdLimit {
    limit: usize,
    running: usize,
    /// The highest concurrency since the last refusal.
    peak: usize,
    backoff: Duration,
    backoff_until: Option<Instant>,
    refused_at: Option<Instant>,
    /// When the receiver itself last answered that it is overloaded.
    throttled_at: Option<Instant>,
    /// The last start or probe.
    changed_at: Option<Instant>,
    /// Alternates with each start, so that new and delayed calls both make progress even at a limit of one.
    turn: Turn,
}

impl Default for AimdLimit {
    fn default() -> Self {
        Self {
            limit: INITIAL_LIMIT,
            running: 0,
            peak: 0,
            backoff: INITIAL_BACKOFF,
            backoff_until: None,
            refused_at: None,
            throttled_at: None,
            changed_at: None,
            turn: Turn::New,
        }
    }
}

impl AimdLimit {
    /// How many more calls may start now.
    pub(crate) fn available(&self, now: Instant) -> usize {
        let is_backing_off = self.backoff_until.is_some_and(|until| until > now);
        if is_backing_off { 0 } else { self.limit.saturating_sub(self.running) }
    }

    pub(crate) const fn running(&self) -> usize {
        self.running
    }

    pub(crate) const fn turn(&self) -> Turn {
        self.turn
    }

    /// When the queue stalls unless a call ends first. `None` if only responses may raise the limit.
    pub(crate) fn stalls_at(&self, now: Instant) -> Option<Instant> {
        let is_cautious = self.refused_at.is_some_and(|at| now < at + CAUTION_TIME);
        self.changed_at.filter(|_| self.running >= self.limit && !is_cautious).map(|at| at + STALL_TIME)
    }

    /// Records whether a load probe has found spare capacity in the cluster.
    pub(crate) fn record_probe(&mut self, has_capacity: bool, now: Instant) {
        if has_capacity && self.stalls_at(now).is_some() {
            self.limit = 2 * self.running;
        }
        self.changed_at = Some(now);
    }

    pub(crate) fn record_start(&mut self) {
        self.changed_at = Some(Instant::now());
        self.running += 1;
        self.turn = self.turn.next();
        self.peak = self.peak.max(self.running);
    }

    /// Records an attempt whose outcome says nothing about the receiver's capacity.
    pub(crate) fn record_end(&mut self) {
        self.running = self.running.saturating_sub(1);
    }

    /// Records a response. If calls are queueing on the worker, the limit shrinks, so that synchronous clients go
    /// first. Otherwise it grows, but only up to twice the peak concurrency, because more is untested.
    pub(crate) fn record_response(&mut self, load: Option<LoadReport>) {
        self.record_end();
        self.backoff = INITIAL_BACKOFF;
        self.backoff_until = None;
        if load.is_some_and(|load| load.queued > 0) {
            self.limit = self.limit.saturating_sub(1).max(1);
        } else if self.limit < 2 * self.peak {
            self.limit += 1;
        }
    }

    /// Records a refusal by the receiver itself, not by a worker.
    pub(crate) fn record_throttling(&mut self, now: Instant) {
        self.throttled_at = Some(now);
        self.record_refusal(now);
    }

    /// Whether the receiver has recently asked for fewer calls.
    pub(crate) fn is_throttled(&self, now: Instant) -> bool {
        self.throttled_at.is_some_and(|at| now < at + CAUTION_TIME)
    }

    /// Records a refusal: halves the limit, and backs off.
    pub(crate) fn record_refusal(&mut self, now: Instant) {
        self.record_end();
        self.refused_at = Some(now);
        // Refusals of calls that were sent together count once.
        if self.backoff_until.is_none_or(|until| until <= now) {
            self.limit = (self.limit / 2).max(1);
            self.peak = self.running;
            self.backoff_until = Some(now + self.backoff);
            // Grows slowly: with doubling, a receiver that refuses every second call would get almost none.
            self.backoff = (self.backoff + self.backoff / 4).min(MAX_BACKOFF);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start_calls(aimd: &mut AimdLimit, calls: usize) {
        (0..calls).for_each(|_| aimd.record_start());
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_grows_with_responses_and_halves_once_for_consecutive_refusals() {
        let mut aimd = AimdLimit::default();
        start_calls(&mut aimd, INITIAL_LIMIT);
        assert_eq!(aimd.available(Instant::now()), 0);
        (0..INITIAL_LIMIT).for_each(|_| aimd.record_response(None));
        assert_eq!(aimd.available(Instant::now()), 2 * INITIAL_LIMIT);
        start_calls(&mut aimd, 3);
        (0..3).for_each(|_| aimd.record_refusal(Instant::now()));
        assert_eq!(aimd.available(Instant::now()), 0, "paused");
        tokio::time::advance(INITIAL_BACKOFF).await;
        assert_eq!(aimd.available(Instant::now()), INITIAL_LIMIT);
    }

    /// Sends calls sequentially, each as soon as the limit allows. Returns the total time.
    async fn time_for(aimd: &mut AimdLimit, refusals: impl Iterator<Item = bool>) -> Duration {
        let started = Instant::now();
        for is_refused in refusals {
            tokio::time::sleep_until(aimd.backoff_until.unwrap_or(started)).await;
            aimd.record_start();
            if is_refused { aimd.record_refusal(Instant::now()) } else { aimd.record_response(None) }
        }
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_receiver_gets_calls_and_one_that_refuses_all_gets_few() {
        let mut aimd = AimdLimit::default();
        let busy = time_for(&mut aimd, (0..8).map(|call| call < 7)).await;
        assert!(busy < Duration::from_secs(2), "seven refusals in a row took {busy:?}");
        let down = time_for(&mut aimd, (0..30).map(|_| true)).await;
        assert!(down > Duration::from_mins(2), "thirty refusals in a row took {down:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unused_limit_does_not_grow() {
        let mut aimd = AimdLimit::default();
        for _ in 0..1_000 {
            start_calls(&mut aimd, 1);
            aimd.record_response(None);
        }
        assert_eq!(aimd.available(Instant::now()), INITIAL_LIMIT);
    }

    #[tokio::test(start_paused = true)]
    async fn calls_give_way_where_others_wait() {
        let mut aimd = AimdLimit::default();
        let busy = LoadReport { queued: 1, ..LoadReport::default() };
        for _ in 0..9 {
            aimd.record_start();
            aimd.record_response(Some(busy));
        }
        assert_eq!(aimd.available(Instant::now()), 1, "it never stops");
    }
}
