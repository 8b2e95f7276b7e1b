//! The retry budget: retries are limited to a fraction of the successful calls and a few more per second. Without it,
//! a full cluster would get every call twice.

use std::sync::atomic::{AtomicU32, Ordering};

use tokio::time::Instant;

/// A token bucket of retries.
#[derive(Debug)]
pub(crate) struct RetryBudget {
    per_success: f64,
    per_second: f64,
    capacity: f64,
    tokens: f64,
    updated_at: Instant,
}

impl RetryBudget {
    /// `percent` of the successful calls, and `per_second` besides. Unused retries of the last ten seconds are saved
    /// up.
    pub(crate) fn new(percent: u32, per_second: u32, now: Instant) -> Self {
        let per_second = f64::from(per_second);
        Self {
            per_success: f64::from(percent) / 100.0,
            per_second,
            capacity: (per_second * 10.0).max(1.0),
            tokens: per_second,
            updated_at: now,
        }
    }

    /// Takes one retry, if there is one. `successes` is the number of successful calls since the last time.
    pub(crate) fn try_take(&mut self, now: Instant, successes: u32) -> bool {
        let earned = now.saturating_duration_since(self.updated_at).as_secs_f64() * self.per_second;
        self.updated_at = now;
        self.tokens = (self.tokens + earned + f64::from(successes) * self.per_success).min(self.capacity);
        let is_available = self.tokens >= 1.0;
        if is_available {
            self.tokens -= 1.0;
        }
        is_available
    }
}

/// The successful calls since a [`RetryBudget`] was last used. Counts only as many as fill the budget, so that calls in
/// a healthy cluster read this cache line and do not write it.
#[derive(Debug)]
pub(crate) struct SuccessCount {
    count: AtomicU32,
    limit: u32,
}

impl SuccessCount {
    pub(crate) fn new(budget: &RetryBudget) -> Self {
        // One more than needed, against rounding errors.
        let limit = if budget.per_success > 0.0 { (budget.capacity / budget.per_success).ceil() + 1.0 } else { 0.0 };
        Self { count: AtomicU32::new(0), limit: limit as u32 }
    }

    pub(crate) fn increment(&self) {
        if self.count.load(Ordering::Relaxed) < self.limit {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the count and resets it.
    pub(crate) fn take(&self) -> u32 {
        self.count.swap(0, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn retries_are_a_tenth_of_the_successes_and_ten_a_second() {
        let start = Instant::now();
        let mut budget = RetryBudget::new(10, 10, start);
        assert_eq!((0..100).filter(|_| budget.try_take(start, 0)).count(), 10, "the initial budget");
        assert!(!budget.try_take(start, 9));
        assert!(budget.try_take(start, 1), "ten successes earn one");
        let later = start + Duration::from_secs(1);
        assert_eq!((0..100).filter(|_| budget.try_take(later, 0)).count(), 10, "a second earns ten");
        let much_later = start + Duration::from_secs(3_600);
        let saved = (0..1_000).filter(|_| budget.try_take(much_later, 0)).count();
        assert_eq!(saved, 100, "an hour without retries saves up those of ten seconds");
    }

    #[test]
    fn successes_are_counted_until_they_fill_the_budget() {
        let now = Instant::now();
        for (percent, per_second, capacity) in [(10, 10, 100), (7, 3, 30), (10, 0, 1), (0, 10, 0)] {
            let mut budget = RetryBudget::new(percent, per_second, now);
            while budget.try_take(now, 0) {}
            let successes = SuccessCount::new(&budget);
            (0..5_000).for_each(|_| successes.increment());
            let retries = (0..1_000).filter(|_| budget.try_take(now, successes.take())).count();
            assert_eq!(retries, capacity, "{percent} %, {per_second} a second");
        }
    }

    #[test]
    fn the_count_of_successes_stops_at_its_limit() {
        let successes = SuccessCount::new(&RetryBudget::new(50, 1, Instant::now()));
        (0..100).for_each(|_| successes.increment());
        assert_eq!(successes.take(), 21);
        successes.increment();
        assert_eq!(successes.take(), 1);
    }
}
