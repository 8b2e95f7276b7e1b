//! How many bytes the log has, and up to which entry it must be purged to have fewer.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;

/// Entries are counted in segments of at least this size, so that a long log of small entries needs little memory.
const SEGMENT_BYTES: u64 = 64 << 10;

/// The size of a log, to within a segment. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogSize(Arc<Mutex<VecDeque<Segment>>>);

#[derive(Debug)]
struct Segment {
    last_index: u64,
    bytes: u64,
}

impl LogSize {
    pub(crate) fn append(&self, index: u64, bytes: u64) {
        let mut segments = self.0.lock();
        match segments.back_mut().filter(|last| last.bytes < SEGMENT_BYTES) {
            Some(last) => *last = Segment { last_index: index, bytes: last.bytes + bytes },
            None => segments.push_back(Segment { last_index: index, bytes }),
        }
    }

    pub(crate) fn truncate_from(&self, index: u64) {
        self.0.lock().retain(|segment| segment.last_index < index);
    }

    pub(crate) fn purge_to(&self, index: u64) {
        self.0.lock().retain(|segment| segment.last_index > index);
    }

    /// The size of the entries after `index`.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        let segments = self.0.lock();
        segments.iter().rev().take_while(|segment| segment.last_index > index).map(|segment| segment.bytes).sum()
    }

    /// The newest entry that must be purged so that at most `bytes` remain; none if the log is that small.
    pub(crate) fn last_beyond(&self, bytes: u64) -> Option<u64> {
        let mut total = 0_u64;
        let is_beyond = |segment: &&Segment| {
            total += segment.bytes;
            total > bytes
        };
        self.0.lock().iter().rev().find(is_beyond).map(|segment| segment.last_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_appends_truncations_and_purges() {
        let size = LogSize::default();
        (1..=10).for_each(|index| size.append(index, SEGMENT_BYTES));
        assert_eq!(size.last_beyond(10 * SEGMENT_BYTES), None);
        assert_eq!(size.last_beyond(3 * SEGMENT_BYTES), Some(7));
        assert_eq!((size.bytes_after(7), size.bytes_after(10)), (3 * SEGMENT_BYTES, 0));

        size.truncate_from(9);
        assert_eq!(size.last_beyond(3 * SEGMENT_BYTES), Some(5));
        size.purge_to(5);
        assert_eq!(size.last_beyond(3 * SEGMENT_BYTES), None);
    }
}
