//! Exponential backoff. Pure: callers add their own jitter, and do the waiting.

use std::time::Duration;

/// Delays that double with each failure, up to a maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first failure.
    pub initial: Duration,
    /// The longest delay. It also applies if it is below `initial`.
    pub max: Duration,
}

impl Backoff {
    /// The delay after a failure that follows `earlier_failures` consecutive failures.
    pub fn delay(self, earlier_failures: u32) -> Duration {
        self.initial.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(self.max)
    }

    /// The delay that follows `previous`, which is zero at the first failure.
    pub fn next_delay(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.initial).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_up_to_the_maximum() {
        let backoff = Backoff { initial: SECOND, max: SECOND * 5 };
        let mut previous = Duration::ZERO;
        for (earlier_failures, seconds) in (0..).zip([1, 2, 4, 5, 5]) {
            previous = backoff.next_delay(previous);
            assert_eq!(previous, SECOND * seconds);
            assert_eq!(backoff.delay(earlier_failures), previous);
        }
    }

    #[test]
    fn extreme_values_stay_within_the_maximum() {
        for initial in [SECOND, Duration::MAX] {
            let backoff = Backoff { initial, max: SECOND * 5 };
            assert_eq!(backoff.delay(u32::MAX), backoff.max);
            assert_eq!(backoff.next_delay(Duration::MAX), backoff.max);
        }
    }
}
