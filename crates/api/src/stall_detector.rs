//! Tells lasting reasons against stopping a node, which need an operator, from those of an election or a busy moment.

use std::time::Duration;

use tokio::time::Instant;

const MIN_TIME: Duration = Duration::from_secs(5);

/// On a busy machine, a single check can take longer than [`MIN_TIME`].
const MIN_CHECKS: u32 = 6;

/// Observes the checks of a node that may not be stopped yet.
#[derive(Debug, Default)]
pub struct StallDetector {
    /// The first of the latest checks without progress, and their number.
    stalled: Option<(Instant, u32)>,
}

impl StallDetector {
    /// Records a check. `is_handing_over` says whether anything was pending. Returns whether waiting is in vain.
    pub fn has_stalled(&mut self, is_handing_over: bool) -> bool {
        let (since, checks) = self.stalled.unwrap_or_else(|| (Instant::now(), 0));
        self.stalled = (!is_handing_over).then_some((since, checks + 1));
        self.stalled.is_some_and(|(since, checks)| checks >= MIN_CHECKS && since.elapsed() >= MIN_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stall_needs_both_time_and_several_checks_without_progress() {
        let mut detector = StallDetector::default();
        assert!((0..20).all(|_| !detector.has_stalled(false)), "quick checks");
        tokio::time::advance(MIN_TIME).await;
        assert!(detector.has_stalled(false) && !detector.has_stalled(true));

        for check in 1..=MIN_CHECKS {
            assert_eq!(detector.has_stalled(false), check == MIN_CHECKS, "slow checks");
            tokio::time::advance(MIN_TIME).await;
        }
    }
}
