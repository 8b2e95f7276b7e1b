//! Keeps waits and lifetimes correct when the wall clock steps. Steps are detected by comparison with the monotonic
//! clock. Skipped time has not passed, so it ends no wait and ages no call or run. The store adjusts expiries itself.

use std::ops::RangeInclusive;

use onrush_types::to_millis;
use tokio::time::Instant;

/// How far a stored time may be ahead of the clock before one of the two counts as wrong, in milliseconds.
pub const CLOCK_TOLERANCE_MS: u64 = 1_000;

/// Smaller steps count as ordinary clock corrections.
const MIN_STEP_MS: u64 = 5_000;

/// A discontinuous change of the wall clock, in either direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockStep {
    /// The time that the clock would show without the step.
    pub from_ms: u64,
    /// The time that it showed instead.
    pub to_ms: u64,
}

/// The time that `step` has skipped, if `period` was in progress and the step jumped past its end.
pub fn skipped_ms(period: RangeInclusive<u64>, step: Option<ClockStep>) -> Option<u64> {
    let step = step.filter(|step| period.contains(&step.from_ms) && *period.end() < step.to_ms)?;
    Some(step.to_ms - step.from_ms)
}

/// For a wait that starts in the future, its end by the current clock. Without a known step, the wait restarts now.
pub fn corrected_end_ms(wait: RangeInclusive<u64>, now_ms: u64, step: Option<ClockStep>) -> Option<u64> {
    let (start_ms, end_ms) = wait.into_inner();
    if start_ms <= now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
        return None;
    }
    let step = step.filter(|step| (step.to_ms..=step.from_ms).contains(&start_ms));
    Some(end_ms.saturating_sub(step.map_or(start_ms - now_ms, |step| step.from_ms - step.to_ms)))
}

/// Detects steps of the wall clock, and remembers the last one.
#[derive(Debug, Default)]
pub struct ClockStepDetector {
    last_reading: Option<(Instant, u64)>,
    step: Option<ClockStep>,
}

impl ClockStepDetector {
    /// Records a reading of the wall clock, and returns the most recent step.
    pub fn observe(&mut self, now_ms: u64) -> Option<ClockStep> {
        if let Some((read_at, read_ms)) = self.last_reading.replace((Instant::now(), now_ms)) {
            let expected_ms = read_ms.saturating_add(to_millis(read_at.elapsed()));
            if now_ms.abs_diff(expected_ms) > MIN_STEP_MS {
                self.step = Some(ClockStep { from_ms: expected_ms, to_ms: now_ms });
            }
        }
        self.step
    }
}
