//! Decides when a table gives back the space of deleted rows. Otherwise only later writes flush and compact it, and a
//! disk that is almost full accepts none.

use std::{mem, time::Duration};

use tokio::time::Instant;

/// Also the time between the flush and the compaction, in which readers release the rows before the flush.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A compaction rewrites the whole table, so it must free this fraction of it, and this many bytes.
const FREED_FRACTION: u64 = 4;
const MIN_FREED_BYTES: u64 = 32 << 20;

/// A state that loses more between two checks is still being deleted or drained.
const MAX_SETTLED_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReclaimStep {
    Flush,
    Compact,
}

#[derive(Debug)]
pub(crate) struct ShrinkDetector {
    /// The largest size since the last flush that this has asked for.
    peak_bytes: u64,
    /// The same since the last check.
    recent_peak_bytes: u64,
    checked_at: Option<Instant>,
    has_flushed: bool,
}

impl ShrinkDetector {
    /// `file_bytes` is the table's size on disk. It stands in for the peak that an earlier process has seen.
    pub(crate) const fn new(file_bytes: u64) -> Self {
        Self { peak_bytes: file_bytes, recent_peak_bytes: 0, checked_at: None, has_flushed: false }
    }

    /// `bytes` is the current size of the state.
    pub(crate) fn observe(&mut self, bytes: u64, now: Instant) -> Option<ReclaimStep> {
        self.peak_bytes = self.peak_bytes.max(bytes);
        self.recent_peak_bytes = self.recent_peak_bytes.max(bytes);
        if self.checked_at.is_some_and(|checked_at| now - checked_at < CHECK_INTERVAL) {
            return None;
        }
        self.checked_at = Some(now);

        let is_settled = mem::replace(&mut self.recent_peak_bytes, bytes) - bytes <= MAX_SETTLED_BYTES;
        if mem::take(&mut self.has_flushed) {
            return Some(ReclaimStep::Compact);
        }
        if !is_settled || self.peak_bytes - bytes < MIN_FREED_BYTES.max(self.peak_bytes / FREED_FRACTION) {
            return None;
        }
        self.peak_bytes = bytes;
        self.has_flushed = true;
        Some(ReclaimStep::Flush)
    }
}

#[cfg(test)]
mod tests {
    use super::{ReclaimStep::*, *};

    /// The steps for one size in MiB at each check, with the number of the check.
    fn steps(sizes: &[u64]) -> Vec<(u32, ReclaimStep)> {
        let mut detector = ShrinkDetector::new(0);
        let start = Instant::now();
        let observe = |(check, mib): (u32, &u64)| {
            detector.observe(mib << 20, start + CHECK_INTERVAL * check).map(|step| (check, step))
        };
        (0..).zip(sizes).filter_map(observe).collect()
    }

    #[test]
    fn a_table_is_compacted_once_after_a_large_deletion_has_ended() {
        assert_eq!(steps(&[1_000, 700, 400, 100, 100, 100, 100, 100]), [(4, Flush), (5, Compact)]);
        assert_eq!(steps(&[1_000, 800, 800, 800]), [], "too small a part");
        assert_eq!(steps(&[30, 0, 0, 0]), [], "too few bytes");
        assert_eq!(steps(&[200, 100, 100, 0, 0, 0]), [(2, Flush), (3, Compact), (4, Flush), (5, Compact)]);
    }
}
