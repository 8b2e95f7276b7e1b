//! The failures of all versions that have any. Calls of other versions read one atomic, and take no lock.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use onrush_invoke::CallTarget;
use onrush_types::{AvoidedWorker, Backoff, NodeId};
use parking_lot::Mutex;

use crate::policy::{AvoidedNode, Failure, FinishedCall, VersionFailures};

/// Maximum number of versions whose failures are remembered.
const MAX_VERSIONS: usize = 1_024;

/// A version without a call for two hours is forgotten.
const MAX_IDLE_MICROS: u64 = 2 * 3_600_000_000;
const SWEEP_INTERVAL_MICROS: u64 = 60_000_000;

/// An avoided worker is reported for five minutes after its last failure.
const REPORT_MICROS: u64 = 300_000_000;
const MAX_REPORTED: usize = 32;

/// Versions are given by their hashes, and times in microseconds since the gateway started.
#[derive(Default)]
pub(crate) struct VersionHealth {
    /// Has the bit of each version in the table.
    tracked: AtomicU64,
    /// Has the bit of each version that avoids a worker.
    avoiding: AtomicU64,
    table: Mutex<VersionTable>,
}

#[derive(Default)]
struct VersionTable {
    versions: HashMap<u64, TrackedVersion>,
    swept_at: u64,
}

struct TrackedVersion {
    target: CallTarget,
    failures: VersionFailures,
    avoids_any: bool,
}

const fn filter_bit(version: u64) -> u64 {
    1 << (version % 64)
}

impl VersionHealth {
    /// Whether successful calls of this version may have to be recorded.
    pub(crate) fn is_tracked(&self, version: u64) -> bool {
        self.tracked.load(Relaxed) & filter_bit(version) != 0
    }

    /// See [`VersionFailures::avoided`].
    pub(crate) fn avoided(&self, version: u64, now: u64) -> Vec<AvoidedNode> {
        self.if_avoiding(version, |failures| failures.avoided(now).collect()).unwrap_or_default()
    }

    /// See [`VersionFailures::start_trial`].
    pub(crate) fn start_trial(&self, version: u64, worker: NodeId, now: impl FnOnce() -> u64) -> bool {
        self.if_avoiding(version, |failures| failures.start_trial(worker.0, now())).unwrap_or(false)
    }

    pub(crate) fn finish_trial(&self, version: u64, worker: NodeId) {
        self.if_avoiding(version, |failures| failures.finish_trial(worker.0));
    }

    fn if_avoiding<T>(&self, version: u64, work: impl FnOnce(&mut VersionFailures) -> T) -> Option<T> {
        if self.avoiding.load(Relaxed) & filter_bit(version) == 0 {
            return None;
        }
        self.table.lock().versions.get_mut(&version).map(|tracked| work(&mut tracked.failures))
    }

    /// See [`VersionFailures::record`].
    pub(crate) fn record(
        &self,
        version: u64,
        target: &CallTarget,
        call: FinishedCall,
        serving: &[u64],
        backoff: Backoff,
    ) -> bool {
        let mut table = self.table.lock();
        let mut has_changed = table.sweep(call.now);
        if call.failure.is_some() && !table.versions.contains_key(&version) {
            table.insert(version, target);
            has_changed = true;
        }

        let mut is_newly_avoided = false;
        if let Some(tracked) = table.versions.get_mut(&version) {
            is_newly_avoided = tracked.failures.record(call, serving, backoff);
            if is_newly_avoided || tracked.avoids_any {
                let avoids_any = tracked.failures.avoids_any();
                has_changed |= std::mem::replace(&mut tracked.avoids_any, avoids_any) != avoids_any;
            }
        }
        if has_changed {
            let avoiding = table.versions.iter().filter(|(_, tracked)| tracked.avoids_any);
            self.avoiding.store(avoiding.fold(0, |bits, (version, _)| bits | filter_bit(*version)), Relaxed);
            self.tracked.store(table.versions.keys().fold(0, |bits, version| bits | filter_bit(*version)), Relaxed);
        }
        is_newly_avoided
    }

    /// The workers that are avoided because a current version fails there and not elsewhere.
    pub(crate) fn report(&self, now: u64, is_current: impl Fn(&CallTarget) -> bool) -> Vec<AvoidedWorker> {
        let table = self.table.lock();
        let mut report = Vec::new();
        for TrackedVersion { target, failures, .. } in table.versions.values().filter(|found| is_current(&found.target))
        {
            for (worker, failure) in failures.proven_outliers(now.saturating_sub(REPORT_MICROS)) {
                report.push(AvoidedWorker {
                    worker: NodeId(worker),
                    function: target.function.clone(),
                    reason: describe_failure(failure).to_owned(),
                });
            }
        }
        report.sort_unstable();
        report.dedup();
        report.truncate(MAX_REPORTED);
        report
    }
}

impl VersionTable {
    fn insert(&mut self, version: u64, target: &CallTarget) {
        if self.versions.len() >= MAX_VERSIONS
            && let Some((&oldest, _)) = self.versions.iter().min_by_key(|(_, tracked)| tracked.failures.last_call_at())
        {
            self.versions.remove(&oldest);
        }
        let tracked =
            TrackedVersion { target: target.clone(), failures: VersionFailures::default(), avoids_any: false };
        self.versions.insert(version, tracked);
    }

    /// Forgets the versions that have recovered or are not called any more, if that is due. Returns whether it was.
    fn sweep(&mut self, now: u64) -> bool {
        let is_due = now >= self.swept_at + SWEEP_INTERVAL_MICROS;
        if is_due {
            self.swept_at = now;
            self.versions.retain(|_, TrackedVersion { failures, .. }| {
                !failures.is_obsolete() && now < failures.last_call_at() + MAX_IDLE_MICROS
            });
        }
        is_due
    }
}

pub(crate) const fn describe_failure(failure: Failure) -> &'static str {
    match failure {
        Failure::Error => "calls fail there",
        Failure::Timeout => "calls time out there",
        Failure::Overdue => "calls hang there until their clients leave",
        Failure::Hanging => "calls hang there",
        Failure::CannotStart => "it does not start there",
        Failure::Behind => "its catalog is behind",
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::{FunctionName, Revision, VersionNumber};

    use super::*;
    use crate::{Config, policy::PolicyParams};

    fn record(health: &VersionHealth, version: u64, failure: Option<Failure>, now: u64) {
        let function = FunctionName::new("default".parse().unwrap(), "f".parse().unwrap());
        let target = CallTarget::new(function, VersionNumber(1), Revision(0));
        let call = FinishedCall { worker: 1, failure, is_trial: false, now };
        health.record(version, &target, call, &[1, 2], PolicyParams::from(&Config::default()).backoff);
    }

    #[test]
    fn a_version_is_tracked_from_its_first_failure_until_long_after_its_last() {
        let health = VersionHealth::default();
        record(&health, 7, None, 0);
        assert!(!health.is_tracked(7));
        record(&health, 7, Some(Failure::CannotStart), 0);
        assert_eq!((health.avoided(7, 0).len(), health.avoided(7 + 64, 0).len()), (1, 0));
        (0..2_000).for_each(|second| record(&health, 7, None, second * 1_000_000));
        assert!(!health.is_tracked(7));
    }

    #[test]
    fn a_full_table_forgets_the_version_with_the_oldest_call() {
        let health = VersionHealth::default();
        (0..=MAX_VERSIONS as u64).for_each(|version| record(&health, version, Some(Failure::CannotStart), version));
        assert_eq!((health.avoided(0, 2_000).len(), health.avoided(1, 2_000).len()), (0, 1));
    }
}
