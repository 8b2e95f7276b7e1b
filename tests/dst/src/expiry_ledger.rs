//! What clients observe of keys with a `ttl` and of a lock, and what must hold for them: a `ttl` is a duration of
//! simulated time, whatever the clocks show. All times are since the start of the run.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

/// How much earlier a key may expire. Smaller differences between clocks do not count as steps.
const EARLY_TOLERANCE: Duration = Duration::from_millis(1_100);
/// How much later it may expire. A leader without writes advances its group's time once per second.
const LATE_TOLERANCE: Duration = Duration::from_millis(2_200);
/// The most time between a change of the leader and the moment at which the simulation sees it.
const OBSERVATION_DELAY: Duration = Duration::from_millis(100);
/// How long a new leader may take to stamp a proposal.
const FIRST_STAMP_DELAY: Duration = Duration::from_millis(1_200);

/// An acknowledged write with a `ttl`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpiringWrite {
    pub(crate) sent_at: Duration,
    pub(crate) acknowledged_at: Duration,
    pub(crate) ttl: Duration,
}

impl ExpiringWrite {
    fn earliest_end(self) -> Duration {
        (self.sent_at + self.ttl).saturating_sub(EARLY_TOLERANCE)
    }

    fn latest_end(self) -> Duration {
        self.acknowledged_at + self.ttl + LATE_TOLERANCE
    }
}

#[derive(Debug)]
struct ObservedKey {
    write: ExpiringWrite,
    /// The start of the last read that found it.
    last_found_at: Option<Duration>,
    /// The end of the first read that did not.
    first_missed_at: Option<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct ExpiryLedger {
    keys: BTreeMap<u64, ObservedKey>,
    /// The acquisitions of the lock, which is released only by its `ttl`.
    locks: Vec<ExpiringWrite>,
    /// When the keys got another leader. The time between two leaders may not count.
    leader_changes: Vec<Duration>,
    /// When a step of the clocks may have counted as elapsed time.
    unmeasured_steps: Vec<Duration>,
}

impl ExpiryLedger {
    pub(crate) fn record_key(&mut self, key: u64, write: ExpiringWrite) {
        self.keys.insert(key, ObservedKey { write, last_found_at: None, first_missed_at: None });
    }

    pub(crate) fn record_lock(&mut self, write: ExpiringWrite) {
        self.locks.push(write);
    }

    /// Records a fresh read that began after the key was acknowledged.
    pub(crate) fn record_read(&mut self, key: u64, read: &RangeInclusive<Duration>, is_found: bool) {
        let Some(observed) = self.keys.get_mut(&key) else { return };
        if is_found {
            observed.last_found_at = observed.last_found_at.max(Some(*read.start()));
        } else {
            observed.first_missed_at.get_or_insert(*read.end());
        }
    }

    pub(crate) fn record_leader_change(&mut self, now: Duration) {
        self.leader_changes.push(now);
    }

    /// Most clocks are wrong, or were until recently. Only the wall clock spans the time from the last stamp of one
    /// leader to the first of the next.
    pub(crate) fn record_wrong_time(&mut self, now: Duration) {
        if self.leader_changes.last().is_some_and(|changed_at| now < *changed_at + FIRST_STAMP_DELAY) {
            self.unmeasured_steps.push(now);
        }
    }

    /// All keys, also those that have expired: they must not return.
    pub(crate) fn keys(&self) -> Vec<u64> {
        self.keys.keys().copied().collect()
    }

    /// Whether all keys from before this time have expired, and the lock was acquired since then.
    pub(crate) fn has_recovered_since(&self, start: Duration) -> bool {
        self.keys.values().all(|key| key.write.sent_at > start || key.first_missed_at.is_some())
            && self.locks.last().is_some_and(|lock| lock.acknowledged_at > start)
    }

    pub(crate) fn expired_count(&self) -> u64 {
        self.keys.values().filter(|key| key.first_missed_at.is_some()).count() as u64
    }

    pub(crate) fn write_count(&self) -> usize {
        self.keys.len() + self.locks.len()
    }

    pub(crate) fn lock_count(&self) -> u64 {
        self.locks.len() as u64
    }

    /// The first guarantee that was violated.
    pub(crate) fn find_violation(&self) -> Option<String> {
        let of_key = |key: &ObservedKey| Some(format!("a key with a ttl {}: {key:?}", self.check_key(key)?));
        self.keys.values().find_map(of_key).or_else(|| self.check_locks())
    }

    fn check_key(&self, key: &ObservedKey) -> Option<&'static str> {
        let write = key.write;
        if key.first_missed_at.is_some_and(|missed_at| key.last_found_at > Some(missed_at)) {
            return Some("had expired and is valid again");
        }
        if key.first_missed_at.is_some_and(|missed_at| self.is_early(write, missed_at)) {
            return Some("expired early");
        }
        let is_late = |found_at| found_at > write.latest_end() && !has_event(&self.leader_changes, write, found_at);
        key.last_found_at.is_some_and(is_late).then_some("expired late")
    }

    fn check_locks(&self) -> Option<String> {
        let mut locks = self.locks.iter().zip(self.locks.iter().skip(1));
        let overlaps = |first: ExpiringWrite, second: ExpiringWrite| {
            self.is_early(first, second.acknowledged_at) && self.is_early(second, first.acknowledged_at)
        };
        let (first, second) = locks.find(|(first, second)| overlaps(**first, **second))?;
        Some(format!("two clients held the lock at the same time: {first:?} and {second:?}"))
    }

    fn is_early(&self, write: ExpiringWrite, ended_at: Duration) -> bool {
        ended_at < write.earliest_end() && !has_event(&self.unmeasured_steps, write, ended_at)
    }
}

/// Whether one of the events was between a write and `end`.
fn has_event(events: &[Duration], write: ExpiringWrite, end: Duration) -> bool {
    events.iter().any(|at| (write.sent_at..=end + OBSERVATION_DELAY).contains(at))
}
