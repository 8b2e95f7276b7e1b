//! Estimates how long a backlog takes, from the calls that have ended recently.

use std::{collections::VecDeque, time::Duration};

use onrush_stats::DrainEstimate;
use tokio::time::Instant;

/// The rate is the mean of this time, or of a longer one in which [`MIN_ENDS`] calls have ended.
const WINDOW: Duration = Duration::from_secs(30);

const MIN_ENDS: u64 = 10;

/// The ends of one function's calls while it has a backlog.
#[derive(Default)]
pub(super) struct DrainMeter {
    ends: u64,
    /// Earlier counts, the oldest first. No two are equal.
    samples: VecDeque<Sample>,
    pub(super) has_warned: bool,
}

struct Sample {
    at: Instant,
    ends: u64,
}

impl DrainMeter {
    pub(super) const fn record_end(&mut self) {
        self.ends += 1;
    }

    /// `due` calls wait, and the next of them reaches its maximum age after `remaining`. `None` before the first end.
    pub(super) fn estimate(&mut self, due: u64, remaining: Option<Duration>, now: Instant) -> Option<DrainEstimate> {
        if self.samples.back().is_none_or(|last| last.ends < self.ends) {
            self.samples.push_back(Sample { at: now, ends: self.ends });
        }
        while self.samples.get(1).is_some_and(|next| now - next.at >= WINDOW && self.ends - next.ends >= MIN_ENDS) {
            self.samples.pop_front();
        }

        let first = self.samples.front().filter(|first| first.ends < self.ends)?;
        let seconds = ((now - first.at).as_secs_f64() * due as f64 / (self.ends - first.ends) as f64).ceil() as u64;
        let exceeds_max_age = remaining.is_some_and(|remaining| seconds > remaining.as_secs());
        Some(DrainEstimate { seconds, exceeds_max_age })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_recent_rate_and_grows_while_nothing_ends() {
        let mut meter = DrainMeter::default();
        let mut now = Instant::now();
        let mut after = |seconds: u64, ends_per_s: u64| {
            let mut estimate = None;
            for _ in 0..seconds {
                now += Duration::from_secs(1);
                (0..ends_per_s).for_each(|_| meter.record_end());
                estimate = meter.estimate(6_000, Some(Duration::from_secs(100)), now);
            }
            estimate.map(|estimate| (estimate.seconds, estimate.exceeds_max_age))
        };
        assert_eq!(after(5, 0), None);
        assert_eq!(after(40, 100), Some((60, false)));
        assert_eq!(after(40, 10), Some((600, true)));
        assert!(after(600, 0).unwrap().0 > 100_000);
    }
}
