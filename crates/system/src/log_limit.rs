//! Limits repeated log lines, so that clients and peers cannot fill the disk.

use std::{collections::BTreeMap, mem::take, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);

/// How many keys can use all their lines in one interval.
const FULL_KEYS: u32 = 5;

/// Admits a number of log lines per interval, by default one per minute, and counts the suppressed ones. Each key has
/// lines of its own, so that a flood about one subject does not hide the others.
#[derive(Debug)]
pub struct LogLimit<K = ()> {
    lines_per_key: u32,
    interval: Duration,
    state: Mutex<LimitState<K>>,
}

#[derive(Debug)]
struct LimitState<K> {
    /// An interval starts with its first line.
    started: Option<Instant>,
    lines: BTreeMap<K, u32>,
    total: u32,
    suppressed: u64,
}

impl<K> Default for LimitState<K> {
    fn default() -> Self {
        Self { started: None, lines: BTreeMap::new(), total: 0, suppressed: 0 }
    }
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new(1, DEFAULT_INTERVAL)
    }
}

impl LogLimit {
    /// If a line may be written now, the number of lines that were suppressed and not reported yet.
    pub fn admit(&self) -> Option<u64> {
        self.admit_for(&()).then(|| self.take_suppressed())
    }
}

impl<K: Ord + Clone> LogLimit<K> {
    /// A limit of this many lines for each key in each interval.
    pub fn new(lines_per_key: u32, interval: Duration) -> Self {
        Self { lines_per_key, interval, state: Mutex::default() }
    }

    /// Whether a line about this key may be written now. Report the others with [`Self::take_suppressed`].
    pub fn admit_for(&self, key: &K) -> bool {
        let now = Instant::now();
        let state = &mut *self.state.lock();
        if state.started.is_none_or(|started| now - started >= self.interval) {
            *state = LimitState { started: Some(now), suppressed: state.suppressed, ..LimitState::default() };
        }
        let has_room = state.total < self.lines_per_key.saturating_mul(FULL_KEYS)
            && state.lines.get(key).is_none_or(|lines| *lines < self.lines_per_key);
        if has_room {
            *state.lines.entry(key.clone()).or_default() += 1;
            state.total += 1;
        } else {
            state.suppressed += 1;
        }
        has_room
    }

    /// The number of lines that were suppressed since the last report.
    pub fn take_suppressed(&self) -> u64 {
        take(&mut self.state.lock().suppressed)
    }

    /// Like [`Self::take_suppressed`], but only once an interval has ended, for callers that ask more often.
    pub fn take_suppressed_after_interval(&self) -> Option<u64> {
        let state = &mut *self.state.lock();
        let has_ended = state.started.is_some_and(|started| started.elapsed() >= self.interval);
        (has_ended && state.suppressed > 0).then(|| take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_per_minute_is_admitted_with_the_number_of_suppressed_ones() {
        let limit = LogLimit::default();
        assert_eq!(limit.admit(), Some(0));
        assert_eq!((limit.admit(), limit.admit()), (None, None));
        tokio::time::advance(DEFAULT_INTERVAL).await;
        assert_eq!(limit.admit(), Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_about_one_key_leaves_lines_for_others_and_all_are_bounded() {
        let limit = LogLimit::new(10, DEFAULT_INTERVAL);
        let admitted = |key: char| (0..100).filter(|_| limit.admit_for(&key)).count();
        assert_eq!(['a', 'a', 'b', 'c', 'd', 'e', 'f'].map(admitted), [10, 0, 10, 10, 10, 10, 0]);
        assert_eq!(limit.take_suppressed_after_interval(), None);
        tokio::time::advance(DEFAULT_INTERVAL).await;
        assert_eq!(limit.take_suppressed_after_interval(), Some(650));
        assert_eq!(admitted('f'), 10);
        assert_eq!([(); 2].map(|()| limit.take_suppressed()), [90, 0]);
    }
}
