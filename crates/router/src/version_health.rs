//! The versions that fail on one node while the node itself is healthy. Their calls avoid the node for a while: it
//! answers faster than the others, and would otherwise attract them.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{config::Config, outlier::ejection_time};

/// Maximum number of versions whose failures are remembered for one node.
const MAX_VERSIONS: usize = 1_024;

/// Versions are given by their hashes.
#[derive(Default)]
pub(crate) struct VersionHealth {
    /// Has the bit of each version in `failures`, so that calls of other versions take no lock.
    filter: AtomicU64,
    failures: Mutex<HashMap<u64, VersionFailures>>,
}

/// What has happened since the last successful call.
#[derive(Default)]
struct VersionFailures {
    failed_calls: u32,
    exclusions: u32,
    excluded_until: Option<Instant>,
}

impl VersionFailures {
    fn is_excluded(&self, now: Instant) -> bool {
        self.excluded_until.is_some_and(|until| until > now)
    }

    /// Calls that were in flight when the version was excluded do not extend that.
    fn exclude(&mut self, now: Instant, config: &Config) -> bool {
        let is_new = !self.is_excluded(now);
        if is_new {
            self.excluded_until = Some(now + ejection_time(self.exclusions, config));
            self.exclusions += 1;
        }
        is_new
    }
}

const fn filter_bit(version: u64) -> u64 {
    1 << (version % 64)
}

impl VersionHealth {
    fn may_contain(&self, version: u64) -> bool {
        self.filter.load(Ordering::Relaxed) & filter_bit(version) != 0
    }

    pub(crate) fn is_excluded(&self, version: u64) -> bool {
        self.may_contain(version)
            && self.failures.lock().get(&version).is_some_and(|failures| failures.is_excluded(Instant::now()))
    }

    pub(crate) fn record_success(&self, version: u64) {
        if self.may_contain(version) {
            let mut failures = self.failures.lock();
            if failures.remove(&version).is_some() {
                self.filter
                    .store(failures.keys().fold(0, |bits, version| bits | filter_bit(*version)), Ordering::Relaxed);
            }
        }
    }

    /// Counts a call that ran and failed. Returns whether enough have failed in a row to exclude the version.
    pub(crate) fn record_failed_call(&self, version: u64, config: &Config) -> bool {
        self.change(version, |failures| {
            failures.failed_calls = (failures.failed_calls + 1) % config.ejection_failures.max(1);
            failures.failed_calls == 0
        })
    }

    /// Excludes the version, each time for longer. Returns false if it was excluded already.
    pub(crate) fn exclude(&self, version: u64, config: &Config) -> bool {
        self.change(version, |failures| failures.exclude(Instant::now(), config))
    }

    fn change(&self, version: u64, change: impl FnOnce(&mut VersionFailures) -> bool) -> bool {
        let mut failures = self.failures.lock();
        if failures.len() >= MAX_VERSIONS {
            failures.clear();
            self.filter.store(0, Ordering::Relaxed);
        }
        self.filter.fetch_or(filter_bit(version), Ordering::Relaxed);
        change(failures.entry(version).or_default())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_exclusion_concerns_one_version_and_doubles_until_a_call_succeeds() {
        let config = Config::default();
        let health = VersionHealth::default();
        for seconds in [1, 2, 4] {
            assert!(health.exclude(7, &config) && !health.exclude(7, &config));
            tokio::time::advance(Duration::from_millis(seconds * 1_000 - 1)).await;
            assert!(health.is_excluded(7) && !health.is_excluded(7 + 64));
            tokio::time::advance(Duration::from_millis(1)).await;
            assert!(!health.is_excluded(7));
        }
        health.exclude(7, &config);
        health.record_success(7);
        assert!(!health.is_excluded(7) && !health.may_contain(7));
    }

    #[test]
    fn a_success_resets_the_count_of_failed_calls() {
        let config = Config::default();
        let health = VersionHealth::default();
        let fail = |calls| (0..calls).filter(|_| health.record_failed_call(7, &config)).count();
        assert_eq!(fail(4), 0);
        health.record_success(7);
        assert_eq!((fail(4), fail(1)), (0, 1));
    }
}
