//! Whether more processes would serve waiting calls sooner, and how many may start concurrently. Pure.

use std::time::Duration;

use onrush_sandbox::StartCost;
use tokio::time::Instant;

/// A start that waited for a core predicts the next one only up to this multiple of its own time.
const MAX_SLOWDOWN: u32 = 4;

#[derive(Default)]
pub(super) struct StartPacing {
    last_start: Option<StartCost>,
    /// How long calls have waited since the last start, without the current queue.
    queued_before: Duration,
    /// None while no call waits.
    queue: Option<QueueProgress>,
}

struct QueueProgress {
    since: Instant,
    /// Calls that have finished since then.
    finished: u32,
}

impl StartPacing {
    pub(super) fn record_start(&mut self, cost: StartCost) {
        *self = Self { last_start: Some(cost), ..Self::default() };
    }

    pub(super) const fn has_started(&self) -> bool {
        self.last_start.is_some()
    }

    pub(super) fn record_finished_call(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.finished = queue.finished.saturating_add(1);
        }
    }

    /// Whether the queue lasts longer than a start: by the time for which calls have waited, and by the rate at which
    /// they finish. Must be called whenever the number of waiting calls changes.
    pub(super) fn outlasts_start(&mut self, waiting: usize, now: Instant) -> bool {
        if waiting == 0 {
            let ended = self.queue.take().map(|queue| now.saturating_duration_since(queue.since));
            self.queued_before += ended.unwrap_or_default();
            return false;
        }
        let queue = self.queue.get_or_insert(QueueProgress { since: now, finished: 0 });
        let queued = now.saturating_duration_since(queue.since);
        // As if the next call finished now, so that the estimate grows while none does.
        let per_call = queued / queue.finished.saturating_add(1);
        let remaining = per_call.saturating_mul(u32::try_from(waiting).unwrap_or(u32::MAX));

        let start = self.last_start.unwrap_or_default();
        self.queued_before + queued + remaining >= start.elapsed.min(start.own_time() * MAX_SLOWDOWN)
    }

    /// The number of concurrent starts that keep the cores busy. Until one was measured, a start is assumed to compute
    /// all the time.
    pub(super) fn concurrent_starts(&self, cores: usize) -> usize {
        let Some(start) = self.last_start else { return cores };
        let starts = start.own_time().as_micros() * cores as u128 / start.computing.as_micros().max(1);
        usize::try_from(starts).unwrap_or(usize::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn after_start(elapsed_ms: u32, computing_ms: u32) -> StartPacing {
        let mut pacing = StartPacing::default();
        let cost = StartCost { elapsed: elapsed_ms * MS, computing: computing_ms * MS, ..StartCost::default() };
        pacing.record_start(cost);
        pacing
    }

    #[test]
    fn a_burst_of_short_calls_needs_no_second_process() {
        let mut pacing = after_start(1_500, 1_500);
        let start = Instant::now();
        for (finished, waiting) in (0..200).rev().enumerate() {
            assert!(!pacing.outlasts_start(waiting, start + 2 * MS * u32::try_from(finished).unwrap()));
            pacing.record_finished_call();
        }
    }

    #[test]
    fn long_calls_get_more_processes_before_the_first_one_ends() {
        let mut pacing = after_start(1_500, 1_500);
        let start = Instant::now();
        assert!(!pacing.outlasts_start(49, start));
        assert!(pacing.outlasts_start(49, start + 30 * MS));
    }

    #[test]
    fn a_short_queue_that_keeps_returning_gets_another_process() {
        let mut pacing = after_start(1_000, 1_000);
        let start = Instant::now();
        let first = (0..1_000).find(|round| {
            let now = start + 20 * MS * *round;
            let is_needed = pacing.outlasts_start(1, now);
            pacing.outlasts_start(0, now + 10 * MS);
            is_needed
        });
        assert_eq!(first, Some(100));
    }

    #[test]
    fn starts_that_mostly_wait_overlap() {
        assert_eq!(StartPacing::default().concurrent_starts(2), 2);
        assert_eq!(after_start(1_500, 1_500).concurrent_starts(2), 2);
        assert_eq!(after_start(1_500, 6_000).concurrent_starts(2), 1, "it has many threads");
        assert_eq!(after_start(1_500, 100).concurrent_starts(2), 30);
    }
}
