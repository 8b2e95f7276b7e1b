//! Spaces call starts evenly (GCRA). The state is a row that is written with each start, so a new leader continues
//! where the previous one stopped. Pure.

use onrush_kv::{Change, Key, Write};
use onrush_types::Rate;

use crate::rows::CallsView;

/// Calls start this much below their rate, so that jitter in transit does not push them above it.
const MARGIN_PERCENT: u64 = 3;

/// How far the pacer catches up after late starts, in microseconds. Each dispatcher round waits for a write.
const CATCH_UP_US: u64 = 50_000;

/// A stored time more than one interval plus this tolerance ahead comes from a wrong clock or a lower rate.
const TOLERANCE_US: u64 = 1_000_000;

/// The rate limit of a function or of a key. Times are in microseconds since the Unix epoch.
#[derive(Debug)]
pub(crate) struct Pacer {
    row: Key,
    interval_us: u64,
    /// The earliest time of the next start.
    next_us: u64,
    now_us: u64,
}

impl Pacer {
    pub(crate) fn read(view: CallsView<'_>, row: Key, rate: Rate) -> Self {
        let stored = view.entry(&row).and_then(|entry| std::str::from_utf8(&entry.value).ok()?.parse().ok());
        Self::new(row, rate, stored, view.now_ms.saturating_mul(1_000))
    }

    fn new(row: Key, rate: Rate, stored_us: Option<u64>, now_us: u64) -> Self {
        let interval_us = u64::try_from(rate.interval().as_micros()).unwrap_or(u64::MAX);
        let interval_us = interval_us.saturating_mul(100 + MARGIN_PERCENT).div_ceil(100).max(1);
        let earliest_us = now_us.saturating_sub(CATCH_UP_US.saturating_sub(interval_us));
        let stored_us = stored_us.filter(|next_us| next_us.saturating_sub(now_us) <= interval_us + TOLERANCE_US);
        Self { row, interval_us, next_us: stored_us.unwrap_or(now_us).max(earliest_us), now_us }
    }

    /// How many calls may start now.
    pub(crate) fn allowance(&self) -> usize {
        let Some(late_us) = self.now_us.checked_sub(self.next_us) else { return 0 };
        usize::try_from(1 + late_us / self.interval_us).unwrap_or(usize::MAX)
    }

    /// When the next call may start, in milliseconds since the Unix epoch.
    pub(crate) const fn next_ms(&self) -> u64 {
        self.next_us.div_ceil(1_000)
    }

    /// Counts a start. The write belongs in its batch.
    pub(crate) fn record_start(&mut self) -> Write {
        self.next_us = self.next_us.saturating_add(self.interval_us);
        let expires_ms = Some(self.next_ms().saturating_add(TOLERANCE_US / 1_000));
        Write::new(self.row.clone(), Change::Set { value: self.next_us.to_string().into(), expires_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The start times within 20 s, if the dispatcher's rounds cycle through these intervals.
    fn start_times(rate: &str, intervals_ms: &[u64]) -> Vec<u64> {
        let mut stored_us = None;
        let mut now_us = 1_000_000;
        let mut starts = Vec::new();
        for interval_ms in intervals_ms.iter().cycle() {
            let mut pacer = Pacer::new("l".parse().unwrap(), rate.parse().unwrap(), stored_us, now_us);
            for _ in 0..pacer.allowance() {
                pacer.record_start();
                stored_us = Some(pacer.next_us);
                starts.push(now_us);
            }
            now_us += interval_ms * 1_000;
            if now_us >= 21_000_000 {
                break;
            }
        }
        starts
    }

    fn most_within(starts: &[u64], window_us: u64) -> usize {
        let after = |(index, at): (usize, &u64)| starts[index..].partition_point(|later| *later <= at + window_us);
        starts.iter().enumerate().map(after).max().unwrap()
    }

    #[test]
    fn starts_reach_nearly_the_rate_and_never_exceed_it() {
        let starts = start_times("200/s", &[5, 1, 40, 9]);
        assert!(starts.len() > 3_800 && most_within(&starts, 5_000_000) <= 1_000, "{}", starts.len());
        assert!(most_within(&start_times("200/s", &[5, 5, 3_000, 1]), 5_000_000) <= 1_000, "a pause earns no burst");
        let starts = start_times("1/s", &[7]);
        assert_eq!((starts.len(), most_within(&starts, 1_000_000)), (20, 1));
    }

    #[test]
    fn a_time_from_a_wrong_clock_does_not_stop_the_calls() {
        let pacer = |stored_us| Pacer::new("l".parse().unwrap(), "1/m".parse().unwrap(), Some(stored_us), 1_000_000);
        assert_eq!(pacer(61_000_000).allowance(), 0);
        assert_eq!(pacer(3_600_000_000).allowance(), 1);
    }
}
