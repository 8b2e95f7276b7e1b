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
    stage: ReclaimStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReclaimStage {
    Watching,
    /// Until the table has this log index. A flush can wait for long, and is dropped if another one is running.
    Flushing(u64),
    Flushed,
}

/// The last log index in the state, and the last one in the table on disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TableIndexes {
    pub(crate) applied: u64,
    pub(crate) flushed: u64,
}

impl ShrinkDetector {
    /// `file_bytes` is the table's size on disk. It stands in for the peak that an earlier process has seen.
    pub(crate) const fn new(file_bytes: u64) -> Self {
        Self { peak_bytes: file_bytes, recent_peak_bytes: 0, checked_at: None, stage: ReclaimStage::Watching }
    }

    /// `bytes` is the current size of the state.
    pub(crate) fn observe(&mut self, bytes: u64, indexes: TableIndexes, now: Instant) -> Option<ReclaimStep> {
        self.peak_bytes = self.peak_bytes.max(bytes);
        self.recent_peak_bytes = self.recent_peak_bytes.max(bytes);
        if matches!(self.stage, ReclaimStage::Flushing(index) if indexes.flushed >= index) {
            self.stage = ReclaimStage::Flushed;
            self.checked_at = Some(now);
        }
        if self.checked_at.is_some_and(|checked_at| now - checked_at < CHECK_INTERVAL) {
            return None;
        }
        self.checked_at = Some(now);

        let is_settled = mem::replace(&mut self.recent_peak_bytes, bytes) - bytes <= MAX_SETTLED_BYTES;
        match self.stage {
            ReclaimStage::Watching => {}
            ReclaimStage::Flushing(_) => return Some(ReclaimStep::Flush),
            ReclaimStage::Flushed => {
                self.stage = ReclaimStage::Watching;
                return Some(ReclaimStep::Compact);
            }
        }
        if !is_settled || self.peak_bytes - bytes < MIN_FREED_BYTES.max(self.peak_bytes / FREED_FRACTION) {
            return None;
        }
        self.peak_bytes = bytes;
        self.stage = ReclaimStage::Flushing(indexes.applied);
        Some(ReclaimStep::Flush)
    }
}

#[cfg(test)]
mod tests {
    use super::{ReclaimStep::*, *};

    /// The steps for one size in MiB at each check, with the number of the check. Flushes end at once from the check
    /// `flushes_from` on, and never before it.
    fn steps_with_late_flush(sizes: &[u64], flushes_from: u32) -> Vec<(u32, ReclaimStep)> {
        let mut detector = ShrinkDetector::new(0);
        let start = Instant::now();
        let mut indexes = TableIndexes { applied: 0, flushed: 0 };
        let observe = |(check, mib): (u32, &u64)| {
            let now = start + CHECK_INTERVAL * check;
            indexes.applied += 1;
            let step = detector.observe(mib << 20, indexes, now)?;
            if step == Flush && check >= flushes_from {
                indexes.flushed = indexes.applied;
                assert_eq!(detector.observe(mib << 20, indexes, now), None);
            }
            Some((check, step))
        };
        (0..).zip(sizes).filter_map(observe).collect()
    }

    fn steps(sizes: &[u64]) -> Vec<(u32, ReclaimStep)> {
        steps_with_late_flush(sizes, 0)
    }

    #[test]
    fn the_compaction_waits_for_a_late_flush() {
        let steps = steps_with_late_flush(&[200, 0, 0, 0, 0, 0, 0], 4);
        assert_eq!(steps, [(2, Flush), (3, Flush), (4, Flush), (5, Compact)]);
    }

    #[test]
    fn a_table_is_compacted_once_after_a_large_deletion_has_ended() {
        assert_eq!(steps(&[1_000, 700, 400, 100, 100, 100, 100, 100]), [(4, Flush), (5, Compact)]);
        assert_eq!(steps(&[1_000, 800, 800, 800]), [], "too small a part");
        assert_eq!(steps(&[30, 0, 0, 0]), [], "too few bytes");
        assert_eq!(steps(&[200, 100, 100, 0, 0, 0]), [(2, Flush), (3, Compact), (4, Flush), (5, Compact)]);
    }
}
