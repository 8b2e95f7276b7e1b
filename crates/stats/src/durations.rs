//! Durations of calls in fixed buckets, so that those of all nodes can be added.

use std::time::Duration;

/// The upper limits of the buckets, in microseconds. Nodes exchange the numbers in the buckets by position: with other
/// limits, they need another field in the message.
const LIMITS_US: [u64; 37] = [
    50, 70, // below 100 µs
    100, 150, 200, 300, 500, 700, // below 1 ms
    1_000, 1_500, 2_000, 3_000, 5_000, 7_000, // below 10 ms
    10_000, 15_000, 20_000, 30_000, 50_000, 70_000, // below 100 ms
    100_000, 150_000, 200_000, 300_000, 500_000, 700_000, // below 1 s
    1_000_000, 1_500_000, 2_000_000, 3_000_000, 5_000_000, 7_000_000, // below 10 s
    10_000_000, 15_000_000, 20_000_000, 30_000_000, 60_000_000,
];

/// The number of buckets: the last one has no limit.
pub(crate) const BUCKETS: usize = LIMITS_US.len() + 1;

/// The number of durations in each bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Durations {
    buckets: [u64; BUCKETS],
    longest_us: u64,
}

impl Default for Durations {
    fn default() -> Self {
        Self { buckets: [0; BUCKETS], longest_us: 0 }
    }
}

impl Durations {
    /// Adds one duration.
    pub(crate) fn record(&mut self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.buckets[LIMITS_US.partition_point(|limit| *limit < micros)] += 1;
        self.raise_longest(micros);
    }

    /// The longest duration in microseconds; 0 if it is not known.
    pub const fn longest_us(&self) -> u64 {
        self.longest_us
    }

    /// Notes that one of the durations had this many microseconds.
    pub fn raise_longest(&mut self, micros: u64) {
        self.longest_us = self.longest_us.max(micros);
    }

    /// Adds to the number in a bucket. One that does not exist is ignored: it comes from another build.
    pub fn add_to_bucket(&mut self, bucket: usize, count: u64) {
        if let Some(own) = self.buckets.get_mut(bucket) {
            *own = own.saturating_add(count);
        }
    }

    /// Adds all durations of another set.
    pub fn add(&mut self, other: &Self) {
        for (bucket, count) in other.buckets.iter().enumerate() {
            self.add_to_bucket(bucket, *count);
        }
        self.raise_longest(other.longest_us);
    }

    /// The numbers in the buckets, by position.
    pub fn buckets(&self) -> &[u64] {
        &self.buckets
    }

    /// The number of all durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The number of durations up to a limit in microseconds, which has to be that of a bucket.
    pub(crate) fn count_up_to(&self, limit_us: u64) -> u64 {
        LIMITS_US.iter().zip(&self.buckets).take_while(|(limit, _)| **limit <= limit_us).map(|(_, count)| count).sum()
    }

    /// The duration in milliseconds that this fraction of the calls does not exceed, interpolated within its bucket.
    /// `None` without calls.
    pub fn quantile_ms(&self, fraction: f64) -> Option<f64> {
        let rank = fraction * self.count() as f64;
        let mut below = 0.0;
        let mut lower = 0;
        for (bucket, count) in self.buckets.iter().enumerate() {
            // The last bucket has no upper limit.
            let upper = LIMITS_US.get(bucket).copied().unwrap_or(lower);
            let count = *count as f64;
            if count > 0.0 && below + count >= rank {
                let position = (rank - below) / count;
                let estimate = lower as f64 + (upper - lower) as f64 * position;
                // Nodes of the previous release do not tell their longest duration.
                let longest = if self.longest_us > lower { self.longest_us } else { upper };
                return Some(estimate.min(longest as f64) / 1_000.0);
            }
            below += count;
            lower = upper;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_millis(millis: impl IntoIterator<Item = u64>) -> Durations {
        let mut durations = Durations::default();
        millis.into_iter().for_each(|millis| durations.record(Duration::from_millis(millis)));
        durations
    }

    #[test]
    fn the_limits_ascend_and_each_belongs_to_its_bucket() {
        assert!(LIMITS_US.is_sorted_by(|one, next| one < next));
        for (bucket, limit) in LIMITS_US.into_iter().enumerate() {
            let mut durations = Durations::default();
            durations.record(Duration::from_micros(limit));
            durations.record(Duration::from_micros(limit + 1));
            assert_eq!(durations.buckets()[bucket..bucket + 2], [1, 1]);
            assert_eq!(durations.count_up_to(limit), 1);
        }
    }

    #[test]
    fn quantiles_are_close_to_the_real_ones() {
        let durations = of_millis(1..=1_000);
        for (fraction, expected) in [(0.5, 500.0), (0.9, 900.0), (0.99, 990.0)] {
            let found = durations.quantile_ms(fraction).unwrap();
            assert!((found - expected).abs() < expected * 0.05, "{found} instead of {expected}");
        }
        assert_eq!(Durations::default().quantile_ms(0.5), None);
        assert_eq!(of_millis([100_000]).quantile_ms(0.5), Some(60_000.0), "the highest limit");
        assert_eq!(of_millis([30_001]).quantile_ms(0.99), Some(30_001.0), "no more than the longest");
        assert!(of_millis([3]).quantile_ms(0.99).unwrap() <= 3.0);
    }

    #[test]
    fn sets_are_added_and_unknown_buckets_ignored() {
        let mut sum = of_millis([1, 5]);
        sum.add(&of_millis([5, 70_000]));
        sum.add_to_bucket(1_000, 7);
        assert_eq!(sum, of_millis([1, 5, 5, 70_000]));
        assert_eq!(sum.count(), 4);
    }
}
