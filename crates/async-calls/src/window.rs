//! The adaptive concurrency limit of one queue: additive increase, multiplicative decrease (AIMD). Pure.

use std::time::Duration;

use onrush_invoke::LoadReport;
use tokio::time::Instant;

use crate::rows::Turn;

/// The limit of a queue without history.
const FIRST_SIZE: usize = 4;

/// The first pause of a queue whose calls are refused, and the longest one.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// A queue at its limit is stalled after this time without a start. Its limit doubles if the cluster has capacity.
const STALL_TIME: Duration = Duration::from_millis(50);

/// For this long after a refusal, only responses raise the limit, because the bottleneck may be a database.
const CAUTION_TIME: Duration = Duration::from_secs(30);

/// Estimates the capacity of a queue's receiver from its responses.
#[derive(Debug, Clone)]
pub(crate) struct Window {
    size: usize,
    running: usize,
    /// The highest concurrency since the last refusal.
    peak: usize,
    pause: Duration,
    paused_until: Option<Instant>,
    refused_at: Option<Instant>,
    /// The last start or probe.
    changed_at: Option<Instant>,
    /// Alternates with each start, so that new and delayed calls both make progress even at a limit of one.
    turn: Turn,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: FIRST_SIZE,
            running: 0,
            peak: 0,
            pause: PAUSES.0,
            paused_until: None,
            refused_at: None,
            changed_at: None,
            turn: Turn::New,
        }
    }
}

impl Window {
    /// How many more calls may start now.
    pub(crate) fn free(&self, now: Instant) -> usize {
        let is_paused = self.paused_until.is_some_and(|until| until > now);
        if is_paused { 0 } else { self.size.saturating_sub(self.running) }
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
        self.changed_at.filter(|_| self.running >= self.size && !is_cautious).map(|at| at + STALL_TIME)
    }

    /// Records whether a load probe has found spare capacity in the cluster.
    pub(crate) fn probed(&mut self, has_room: bool, now: Instant) {
        if has_room && self.stalls_at(now).is_some() {
            self.size = 2 * self.running;
        }
        self.changed_at = Some(now);
    }

    pub(crate) fn begin(&mut self) {
        self.changed_at = Some(Instant::now());
        self.running += 1;
        self.turn = self.turn.next();
        self.peak = self.peak.max(self.running);
    }

    /// Records an attempt whose outcome says nothing about the receiver's capacity.
    pub(crate) fn end(&mut self) {
        self.running = self.running.saturating_sub(1);
    }

    /// Records a response. If calls are queueing on the worker, the limit shrinks, so that synchronous clients go
    /// first. Otherwise it grows, but only up to twice the peak concurrency, because more is untested.
    pub(crate) fn answered(&mut self, load: Option<LoadReport>) {
        self.end();
        self.pause = PAUSES.0;
        self.paused_until = None;
        if load.is_some_and(|load| load.queued > 0) {
            self.size = self.size.saturating_sub(1).max(1);
        } else if self.size < 2 * self.peak {
            self.size += 1;
        }
    }

    /// Records a refusal: halves the limit, and backs off.
    pub(crate) fn refused(&mut self, now: Instant) {
        self.end();
        self.refused_at = Some(now);
        // Refusals of calls that were sent together count once.
        if self.paused_until.is_none_or(|until| until <= now) {
            self.size = (self.size / 2).max(1);
            self.peak = self.running;
            self.paused_until = Some(now + self.pause);
            // Grows slowly: with doubling, a receiver that refuses every second call would get almost none.
            self.pause = (self.pause + self.pause / 4).min(PAUSES.1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(window: &mut Window, calls: usize) {
        (0..calls).for_each(|_| window.begin());
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_grows_by_answers_and_halves_once_by_refusals_in_a_row() {
        let mut window = Window::default();
        begin(&mut window, FIRST_SIZE);
        assert_eq!(window.free(Instant::now()), 0);
        (0..FIRST_SIZE).for_each(|_| window.answered(None));
        assert_eq!(window.free(Instant::now()), 2 * FIRST_SIZE);
        begin(&mut window, 3);
        (0..3).for_each(|_| window.refused(Instant::now()));
        assert_eq!(window.free(Instant::now()), 0, "paused");
        tokio::time::advance(PAUSES.0).await;
        assert_eq!(window.free(Instant::now()), FIRST_SIZE);
    }

    /// Sends calls sequentially, each as soon as the limit allows. Returns the total time.
    async fn time_for(window: &mut Window, refused: impl Iterator<Item = bool>) -> Duration {
        let started = Instant::now();
        for is_refused in refused {
            tokio::time::sleep_until(window.paused_until.unwrap_or(started)).await;
            window.begin();
            if is_refused { window.refused(Instant::now()) } else { window.answered(None) }
        }
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_receiver_gets_calls_and_one_that_refuses_all_gets_few() {
        let mut window = Window::default();
        let busy = time_for(&mut window, (0..8).map(|call| call < 7)).await;
        assert!(busy < Duration::from_secs(2), "seven refusals in a row took {busy:?}");
        let down = time_for(&mut window, (0..30).map(|_| true)).await;
        assert!(down > Duration::from_mins(2), "thirty refusals in a row took {down:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_window_that_is_not_used_does_not_grow() {
        let mut window = Window::default();
        for _ in 0..1_000 {
            begin(&mut window, 1);
            window.answered(None);
        }
        assert_eq!(window.free(Instant::now()), FIRST_SIZE);
    }

    #[tokio::test(start_paused = true)]
    async fn calls_give_way_where_others_wait() {
        let mut window = Window::default();
        let busy = LoadReport { queued: 1, ..LoadReport::default() };
        for _ in 0..9 {
            window.begin();
            window.answered(Some(busy));
        }
        assert_eq!(window.free(Instant::now()), 1, "it never stops");
    }
}
