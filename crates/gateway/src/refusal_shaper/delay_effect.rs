//! Finds out whether delays reduce the number of refused calls. Pure.
//!
//! Clients that retry after each reply (a closed loop) are slowed by a delay. In a flood of many independent clients
//! (an open loop) a delay changes nothing, and costs a timer and a second wake-up for each refusal. Both look alike
//! while every delay is at its maximum, so delays are suspended then: if the rate of refusals stays as it was, the
//! flood is an open loop, and if it rises, delays resume immediately, with a higher maximum.

use std::time::Duration;

use tokio::time::Instant;

/// The rate is compared in windows of this length.
pub(super) const WINDOW: Duration = Duration::from_millis(100);

/// How long all delays must have been at their maximum, beyond that maximum, before they are suspended. The rate is
/// then that of clients that have all been delayed.
const SETTLING_TIME: Duration = Duration::from_millis(500);

/// Delays are not suspended again within this time after they had to resume.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The rate without delays may be higher by this factor, since arrivals vary.
const TOLERANCE: u32 = 2;

/// Unused refusals are saved up to the limit of this many windows. After a short stall of the network or the node, the
/// calls of several windows arrive together, which must not look like a closed loop.
const SAVED_WINDOWS: u32 = 2;

#[derive(Debug, Clone, Copy)]
enum Mode {
    /// Refusals are delayed. `since`: from when on all delays were at their maximum.
    Delaying { since: Instant, refusals: u32 },
    /// Refusals are answered immediately while they have `credit`. Each window adds `limit`.
    Suspended { limit: u32, credit: u32 },
}

/// Whether refusals are delayed at the moment.
#[derive(Debug)]
pub(super) struct DelayEffect {
    /// The maximum delay while the flood may be an open loop.
    open_loop_delay: Duration,
    closed_loop_delay: Duration,
    /// One of the two.
    max_delay: Duration,
    mode: Mode,
    /// Refusals in the current window.
    refusals: u32,
    /// The start of the last window with refusals.
    last_refusals: Instant,
}

impl DelayEffect {
    pub(super) fn new(open_loop_delay: Duration, closed_loop_delay: Duration, now: Instant) -> Self {
        let mode = Mode::Delaying { since: now, refusals: 0 };
        Self { open_loop_delay, closed_loop_delay, max_delay: open_loop_delay, mode, refusals: 0, last_refusals: now }
    }

    pub(super) const fn max_delay(&self) -> Duration {
        self.max_delay
    }

    /// Counts a refusal that comes too early, and the delay that the budget gives it. Returns the delay that it gets.
    pub(super) fn apply(&mut self, delay: Duration, now: Instant) -> Duration {
        self.refusals = self.refusals.saturating_add(1);
        match self.mode {
            Mode::Suspended { credit, .. } if self.refusals <= credit => return Duration::ZERO,
            Mode::Suspended { .. } => {
                self.mode = Mode::Delaying { since: now + RETRY_INTERVAL, refusals: 0 };
                self.max_delay = self.closed_loop_delay;
            }
            // The last tenth: the budget's delay shrinks between two refusals.
            Mode::Delaying { since, .. } if delay < self.max_delay / 10 * 9 => {
                self.mode = Mode::Delaying { since: since.max(now), refusals: 0 };
            }
            Mode::Delaying { .. } => {}
        }
        delay
    }

    /// Ends a window, which took `elapsed`.
    pub(super) fn end_window(&mut self, elapsed: Duration, now: Instant) {
        let refusals = std::mem::take(&mut self.refusals);
        if refusals > 0 {
            self.last_refusals = now - elapsed;
        }
        // The clients of a closed loop may all be waiting. After a longer silence the flood has ended, and the next one
        // may be of the other kind.
        let max_silence = if self.max_delay > self.open_loop_delay { self.max_delay } else { Duration::ZERO };
        let has_gap = refusals == 0 || elapsed > 2 * WINDOW;
        if has_gap && now - self.last_refusals > max_silence {
            *self = Self::new(self.open_loop_delay, self.closed_loop_delay, now);
            return;
        }

        match &mut self.mode {
            Mode::Delaying { since, .. } if now < *since + self.max_delay => {}
            Mode::Delaying { since, refusals: total } => {
                *total = total.saturating_add(refusals);
                let measured = now - (*since + self.max_delay);
                if measured >= SETTLING_TIME {
                    let windows = u32::try_from(measured.as_millis() / WINDOW.as_millis()).unwrap_or(u32::MAX);
                    let limit = (*total / windows.max(1)).saturating_mul(TOLERANCE);
                    self.mode = Mode::Suspended { limit, credit: limit };
                }
            }
            Mode::Suspended { limit, credit } => {
                let unused = credit.saturating_sub(refusals);
                *credit = unused.saturating_add(*limit).min(limit.saturating_mul(SAVED_WINDOWS));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_DELAY: Duration = Duration::from_secs(1);

    /// Refuses `per_window` calls evenly in each window, and returns in how many windows of `count` all were delayed.
    fn delayed_windows(effect: &mut DelayEffect, now: &mut Instant, count: u32, per_window: u32) -> u32 {
        let mut delayed = 0;
        for _ in 0..count {
            let all_delayed = (0..per_window).fold(true, |all, _| all & (effect.apply(MAX_DELAY, *now) == MAX_DELAY));
            delayed += u32::from(all_delayed);
            *now += WINDOW;
            effect.end_window(WINDOW, *now);
        }
        delayed
    }

    #[test]
    fn delays_that_do_not_reduce_the_refusals_are_suspended() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, MAX_DELAY, now);
        let delayed = delayed_windows(&mut effect, &mut now, 100, 400);
        assert!((15..=17).contains(&delayed), "until the rate is known: {delayed}");
        assert_eq!(delayed_windows(&mut effect, &mut now, 50, 600), 0, "arrivals vary");
    }

    #[test]
    fn a_short_stall_does_not_look_like_a_closed_loop() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, 5 * MAX_DELAY, now);
        delayed_windows(&mut effect, &mut now, 30, 400);
        for per_window in [10, 1_200, 400, 400] {
            assert_eq!(delayed_windows(&mut effect, &mut now, 1, per_window), 0);
        }
        assert_eq!(effect.max_delay(), MAX_DELAY);
    }

    #[test]
    fn delays_resume_within_a_window_when_clients_retry_at_once() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, MAX_DELAY, now);
        delayed_windows(&mut effect, &mut now, 20, 400);
        let answered_at_once = (0..10_000).filter(|_| effect.apply(MAX_DELAY, now).is_zero()).count();
        assert!((1_400..=2_000).contains(&answered_at_once), "{answered_at_once}");
        now += WINDOW;
        effect.end_window(WINDOW, now);
        let delayed = delayed_windows(&mut effect, &mut now, 200, 400);
        assert!((110..=125).contains(&delayed), "10 s pass before the next attempt: {delayed}");
    }

    #[test]
    fn the_longer_delay_applies_only_to_a_proven_closed_loop_and_ends_with_it() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, 5 * MAX_DELAY, now);
        delayed_windows(&mut effect, &mut now, 100, 400);
        assert_eq!(effect.max_delay(), MAX_DELAY, "an open loop");

        delayed_windows(&mut effect, &mut now, 1, 10_000);
        assert_eq!(effect.max_delay(), 5 * MAX_DELAY);
        delayed_windows(&mut effect, &mut now, 40, 0);
        assert_eq!(effect.max_delay(), 5 * MAX_DELAY, "all clients are waiting");
        delayed_windows(&mut effect, &mut now, 20, 0);
        assert_eq!(effect.max_delay(), MAX_DELAY);
    }

    #[test]
    fn shorter_delays_work_and_are_never_suspended() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, MAX_DELAY, now);
        let delay = MAX_DELAY * 2 / 3;
        for _ in 0..100 {
            assert!((0..300).all(|_| effect.apply(delay, now) == delay));
            now += WINDOW;
            effect.end_window(WINDOW, now);
        }
    }

    #[test]
    fn the_next_flood_is_delayed_again() {
        let mut now = Instant::now();
        let mut effect = DelayEffect::new(MAX_DELAY, MAX_DELAY, now);
        delayed_windows(&mut effect, &mut now, 20, 400);
        assert_eq!(effect.apply(MAX_DELAY, now), Duration::ZERO);
        now += 5 * WINDOW;
        effect.end_window(5 * WINDOW, now);
        assert_eq!(effect.apply(MAX_DELAY, now), MAX_DELAY);
    }
}
