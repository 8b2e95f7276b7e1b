//! The vote and log id that the disk must have reached.
//!
//! Rows have checksums, but nothing in a table shows that its end is missing. The watermark is in a file of its own
//! and is written after each synced write, itself unsynced: it survives a crash of the process, may lag behind after a
//! power cut, and is never ahead. Only a truncation lowers it, and then it is synced first.

use crate::raft_types::{LeaderId, LogId, Vote};

/// The file has two slots that are written in turn, so that a torn write leaves the other one intact. File systems
/// write whole pages, and most disks whole sectors of this size, so each slot has its own.
const SLOT_DISTANCE: u64 = 4_096;
/// Slots begin at multiples of this. Older builds had two neighbouring ones, and read all of them.
const SLOT_BYTES: usize = 512;
const USED_BYTES: usize = 64;
const MAGIC: [u8; 4] = *b"onrw";
const VERSION: u32 = 1;

/// What was acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Watermark {
    /// Counts the writes: the newer slot has the larger number.
    pub(crate) count: u64,
    pub(crate) vote: Option<Vote>,
    pub(crate) last: Option<LogId>,
}

impl Watermark {
    /// Where it is written in the file.
    pub(crate) const fn position(&self) -> u64 {
        self.count % 2 * SLOT_DISTANCE
    }

    pub(crate) fn encode(&self) -> [u8; USED_BYTES] {
        let vote = self.vote.unwrap_or(Vote::new(0, 0));
        let last = self.last.unwrap_or(LogId::new(LeaderId { term: 0, node_id: 0 }, 0));
        let flags =
            u32::from(self.vote.is_some()) | u32::from(vote.committed) << 1 | u32::from(self.last.is_some()) << 2;
        let numbers = [
            self.count,
            vote.leader_id.term,
            vote.leader_id.node_id,
            last.leader_id.term,
            last.leader_id.node_id,
            last.index,
        ];
        let mut bytes = [0; USED_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&(VERSION << 8 | flags).to_le_bytes());
        for (field, number) in bytes[12..60].as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
            field.copy_from_slice(&number.to_le_bytes());
        }
        let crc = crc_fast::crc32_iscsi(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The newest intact slot of the file, if there is one.
    pub(crate) fn newest(file: &[u8]) -> Option<Self> {
        let slots = file.chunks(SLOT_BYTES).filter_map(|slot| Self::decode(slot.get(..USED_BYTES)?));
        slots.max_by_key(|watermark| watermark.count)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
        let number = |n: usize| Some(u64::from_le_bytes(bytes.get(12 + 8 * n..20 + 8 * n)?.try_into().ok()?));
        if bytes.get(..4)? != MAGIC || word(4)? != crc_fast::crc32_iscsi(bytes.get(8..)?) || word(8)? >> 8 != VERSION {
            return None;
        }
        let flags = word(8)?;
        let mut vote = Vote::new(number(1)?, number(2)?);
        vote.committed = flags & 2 != 0;
        let last = LogId::new(LeaderId { term: number(3)?, node_id: number(4)? }, number(5)?);
        Some(Self { count: number(0)?, vote: (flags & 1 != 0).then_some(vote), last: (flags & 4 != 0).then_some(last) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watermark(count: u64) -> Watermark {
        let last = Some(LogId::new(LeaderId { term: 3, node_id: 1 }, 7));
        Watermark { count, vote: Some(Vote::new_committed(4, 2)), last }
    }

    #[test]
    fn a_torn_write_leaves_the_previous_watermark() {
        let mut file = vec![0; 2 * SLOT_BYTES];
        file[..USED_BYTES].copy_from_slice(&watermark(2).encode());
        file[SLOT_BYTES..SLOT_BYTES + USED_BYTES].copy_from_slice(&watermark(3).encode());
        assert_eq!(Watermark::newest(&file), Some(watermark(3)));
        file[SLOT_BYTES + 20] ^= 1;
        assert_eq!(Watermark::newest(&file), Some(watermark(2)));
        file[20] ^= 1;
        assert_eq!(Watermark::newest(&file), None);
    }

    #[test]
    fn format_1_stays_readable() {
        let golden = include_bytes!("tests/golden/watermark");
        assert_eq!(Watermark::newest(golden), Some(watermark(5)));
        assert_eq!(watermark(5).encode(), golden[..]);
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..1200)) {
            let _ = Watermark::newest(&bytes);
        }
    }
}
