//! Whether the queue of a function is an overload. Pure.
//!
//! CoDel drops calls from a queue whose delay has exceeded a target for an interval. Here such a queue is most often a
//! burst, which this platform exists to serve, or a fixed number of clients that each wait for a reply before they
//! send the next call. All of these calls can still be served in time, and such queues do not grow. So growth is what
//! counts: a growing queue is served newest first, because the newest calls have most time left, and a queue that
//! grows on, or stays very long, is an overload. See `docs/internals/design/scheduling.md`.

use std::time::Duration;

use tokio::time::Instant;

/// Consecutive windows of growth before a queue is an overload, however slow its calls are.
const OVERLOAD_WINDOWS: u32 = 5;
/// Consecutive windows of slight growth before a queue counts as growing. With few clients that wait for their
/// replies, a tenth more arrivals than starts in one window is chance, and serving newest first would starve one of
/// them. Twice as many arrivals as starts are not chance.
const GROWTH_WINDOWS: u32 = 2;

/// When a queue grows, and when that is an overload.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OverloadThresholds {
    /// Delay that is always acceptable.
    pub(crate) target_delay: Duration,
    /// How long the delay may exceed the target before growth is measured, and the length of each window after that.
    pub(crate) interval: Duration,
    /// How long a queue may grow before it is an overload.
    pub(crate) patience: Duration,
    /// Delay above which a queue that does not shrink is an overload, even if it does not grow.
    pub(crate) max_delay: Duration,
}

/// How a queue is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueMode {
    /// Oldest first.
    Stable,
    /// Newest first.
    Growing,
    /// Only a short queue is kept, the rest refused.
    Overloaded,
}

/// The recent history of one queue.
#[derive(Debug)]
pub(crate) struct OverloadDetector {
    mode: QueueMode,
    above_target_since: Option<Instant>,
    /// The current window, with the arrivals and starts in it.
    window_started: Instant,
    arrivals: u32,
    starts: u32,
    /// Consecutive windows in which the queue grew or was very long, and when the first of them began.
    bad_windows: u32,
    bad_since: Instant,
    last_refusal: Instant,
}

impl OverloadDetector {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            mode: QueueMode::Stable,
            above_target_since: None,
            window_started: now,
            arrivals: 0,
            starts: 0,
            bad_windows: 0,
            bad_since: now,
            last_refusal: now,
        }
    }

    pub(crate) fn mode(&self) -> QueueMode {
        self.mode
    }

    /// Whether it has no history to keep.
    pub(crate) fn is_reset(&self) -> bool {
        self.mode == QueueMode::Stable && self.above_target_since.is_none()
    }

    /// A call arrived, whether it was queued or refused.
    pub(crate) fn record_arrival(&mut self) {
        self.arrivals = self.arrivals.saturating_add(1);
    }

    /// A call was refused because of the overload.
    pub(crate) fn record_refusal(&mut self, now: Instant) {
        self.last_refusal = now;
    }

    /// A queued call was started.
    pub(crate) fn record_start(&mut self) {
        self.starts = self.starts.saturating_add(1);
    }

    /// Updates the mode. `oldest_wait` is how long the oldest call has waited, `None` for an empty queue;
    /// `compute_time` is that of an average call.
    pub(crate) fn update(
        &mut self,
        thresholds: &OverloadThresholds,
        oldest_wait: Option<Duration>,
        compute_time: Duration,
        now: Instant,
    ) -> QueueMode {
        // Long calls explain a delay of a quarter of their time.
        let target = thresholds.target_delay.max(compute_time / 4);
        let is_above_target = oldest_wait.is_some_and(|wait| wait > target);
        match self.mode {
            QueueMode::Overloaded if now - self.last_refusal >= thresholds.interval => self.reset(),
            QueueMode::Overloaded => {}
            QueueMode::Stable | QueueMode::Growing if !is_above_target => self.reset(),
            QueueMode::Stable | QueueMode::Growing => {
                let since = self.above_target_since.unwrap_or_else(|| self.start_measuring(now));
                if now - since >= thresholds.interval {
                    let is_very_long = oldest_wait.is_some_and(|wait| wait > thresholds.max_delay);
                    self.measure_growth(thresholds, is_very_long, now);
                }
            }
        }
        self.mode
    }

    fn reset(&mut self) {
        self.mode = QueueMode::Stable;
        self.above_target_since = None;
    }

    fn start_measuring(&mut self, now: Instant) -> Instant {
        self.above_target_since = Some(now);
        self.bad_windows = 0;
        self.bad_since = now;
        self.start_window(now);
        now
    }

    fn start_window(&mut self, now: Instant) {
        self.window_started = now;
        self.arrivals = 0;
        self.starts = 0;
    }

    fn measure_growth(&mut self, thresholds: &OverloadThresholds, is_very_long: bool, now: Instant) {
        // A window without a start says nothing about growth, so it goes on until there is one.
        if now - self.window_started < thresholds.interval || self.starts == 0 {
            return;
        }
        let arrivals = u64::from(self.arrivals);
        let starts = u64::from(self.starts);
        // A tenth more arrivals than starts: clients that wait for their replies cannot keep that up.
        let is_growing = arrivals * 10 > starts * 11;
        if is_growing || is_very_long && arrivals >= starts {
            self.bad_windows += 1;
        } else {
            self.bad_windows = 0;
            self.bad_since = now;
        }
        let is_certain = arrivals >= starts * 2 || self.bad_windows >= GROWTH_WINDOWS;
        self.mode = if is_growing && is_certain { QueueMode::Growing } else { QueueMode::Stable };
        self.start_window(now);
        if self.bad_windows >= OVERLOAD_WINDOWS && now - self.bad_since >= thresholds.patience {
            self.mode = QueueMode::Overloaded;
            self.last_refusal = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: OverloadThresholds = OverloadThresholds {
        target_delay: Duration::from_millis(5),
        interval: Duration::from_millis(100),
        patience: Duration::from_secs(1),
        max_delay: Duration::from_secs(10),
    };

    /// Simulates a queue that serves one call every `service_ms` and gets `arrivals(ms)` calls in each millisecond.
    /// Returns the modes of the queue, each with the millisecond at which it began.
    fn simulate(service_ms: u64, length_ms: u64, arrivals: impl Fn(u64) -> u32) -> Vec<(u64, QueueMode)> {
        let begin = Instant::now();
        let mut detector = OverloadDetector::new(begin);
        let mut queue = std::collections::VecDeque::new();
        let mut modes = vec![(0, QueueMode::Stable)];
        for ms in 0..length_ms {
            let now = begin + Duration::from_millis(ms);
            for _ in 0..arrivals(ms) {
                detector.record_arrival();
                if detector.mode() == QueueMode::Overloaded && queue.len() > 4 {
                    detector.record_refusal(now);
                } else {
                    queue.push_back(now);
                }
            }
            if ms % service_ms == 0 && queue.pop_front().is_some() {
                detector.record_start();
            }
            let oldest_wait = queue.front().map(|arrived| now - *arrived);
            let mode = detector.update(&THRESHOLDS, oldest_wait, Duration::from_millis(service_ms), now);
            if modes.last().unwrap().1 != mode {
                modes.push((ms, mode));
            }
            while mode == QueueMode::Overloaded && queue.len() > 5 {
                queue.pop_front();
            }
        }
        modes
    }

    fn overloaded_at(modes: &[(u64, QueueMode)]) -> u64 {
        modes.iter().find(|(_, mode)| *mode == QueueMode::Overloaded).unwrap().0
    }

    #[test]
    fn a_burst_is_served_completely() {
        for service in [1, 20, 300] {
            let modes = simulate(service, 400 * service, |ms| if ms == 0 { 300 } else { 0 });
            assert!(modes.iter().all(|(_, mode)| *mode != QueueMode::Overloaded), "{service} ms: {modes:?}");
        }
    }

    #[test]
    fn clients_that_wait_for_their_replies_never_cause_an_overload() {
        // Each reply is followed by the next call: 64 calls of 20 ms wait all the time.
        let modes = simulate(20, 30_000, |ms| if ms == 0 { 64 } else { u32::from(ms % 20 == 0) });
        assert!(modes.iter().all(|(_, mode)| *mode != QueueMode::Overloaded), "{modes:?}");
        assert_eq!(modes.last().unwrap().1, QueueMode::Stable, "served in order: {modes:?}");
    }

    #[test]
    fn a_queue_that_grows_and_shrinks_in_turns_is_served_in_order() {
        // 200/s are served; arrivals are a fifth more in every other tenth of a second, and a fifth less in between.
        let arrivals = |ms: u64| match ms {
            0 => 8,
            _ => u32::from(ms.is_multiple_of(if (ms / 100).is_multiple_of(2) { 4 } else { 6 })),
        };
        let modes = simulate(5, 20_000, arrivals);
        assert!(modes.iter().all(|(_, mode)| *mode == QueueMode::Stable), "{modes:?}");
        let modes = simulate(5, 900, |ms| u32::from(ms % 4 == 0) * 2);
        assert_eq!(modes.last().unwrap().1, QueueMode::Growing, "{modes:?}");
    }

    #[test]
    fn a_very_long_queue_that_does_not_shrink_is_an_overload() {
        let modes = simulate(20, 60_000, |ms| if ms == 0 { 1_000 } else { u32::from(ms % 20 == 0) });
        assert!((10_000..13_000).contains(&overloaded_at(&modes)), "{modes:?}");
    }

    #[test]
    fn an_overload_begins_after_the_patience_and_ends_soon_after_the_last_refusal() {
        let modes = simulate(5, 10_000, |ms| if ms < 5_000 { 2 } else { 0 });
        assert!((1_000..1_400).contains(&overloaded_at(&modes)), "{modes:?}");
        let (end, last) = *modes.last().unwrap();
        assert!(last == QueueMode::Stable && (5_000..5_400).contains(&end), "{modes:?}");
    }

    #[test]
    fn slow_calls_are_measured_for_longer() {
        let modes = simulate(2_000, 60_000, |ms| u32::from(ms % 500 == 0));
        assert!(overloaded_at(&modes) > 8_000, "{modes:?}");
    }

    #[test]
    fn a_short_wait_changes_nothing() {
        let modes = simulate(5, 5_000, |ms| u32::from(ms % 6 == 0));
        assert_eq!(modes, [(0, QueueMode::Stable)]);
    }
}
