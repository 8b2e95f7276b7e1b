//! The format of a snapshot file: magic, crc32c of the rest, the length of the description, the stored description,
//! the state machine's bytes.

use std::fmt;

use bytes::Bytes;
use onrush_types::ClusterVersion;

use super::applied_state::AppliedState;
use crate::{
    FormatError, StateMachine, messages,
    raft_types::SnapshotMeta,
    records::{read_snapshot_meta, to_u64, write_snapshot_meta},
    stored_format::{decode_stored, encode_stored},
};

const WHAT: &str = "snapshot";
const MAGIC: &[u8; 8] = b"onrsnap\n";
const HEADER_BYTES: usize = 16;

/// A snapshot as it is stored and sent: self-contained, with its own checksum.
///
/// It is held in memory, like the state itself. The size of one from the network is limited by
/// [`StorageConfig::max_snapshot`](super::StorageConfig::max_snapshot).
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct SnapshotFile(Bytes);

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotFile({} bytes)", self.0.len())
    }
}

impl SnapshotFile {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Encodes a state. Equal states have equal bytes and equal ids on every node.
    pub(crate) fn encode<S: StateMachine>(state: &AppliedState<S>) -> (SnapshotMeta, Self) {
        let mut bytes = state.machine.encode_snapshot();
        let position = state.applied.map_or_else(|| "empty".to_owned(), |id| id.to_string());
        let meta = SnapshotMeta {
            last_log_id: state.applied,
            last_membership: state.membership.clone(),
            snapshot_id: format!("{position}-{:08x}", crc32c::crc32c(&bytes)),
        };
        let description = encode_stored(ClusterVersion::FIRST, &write_snapshot_meta(&meta));
        let length = u32::try_from(description.len()).expect("a description contains a few ids, not 4 GiB");
        let mut head = Vec::with_capacity(HEADER_BYTES + description.len());
        head.extend_from_slice(MAGIC);
        head.extend_from_slice(&[0; 4]);
        head.extend_from_slice(&length.to_le_bytes());
        head.extend_from_slice(&description);
        // In place, so that a large state is not in memory once more.
        bytes.reserve_exact(head.len());
        drop(bytes.splice(..0, head));
        let crc = crc32c::crc32c(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        (meta, Self(bytes.into()))
    }

    /// Checks the checksum of the whole file and decodes its description.
    pub(crate) fn describe<S: StateMachine>(&self) -> Result<SnapshotMeta, FormatError> {
        Ok(self.split::<S>()?.0)
    }

    pub(crate) fn decode<S: StateMachine>(&self) -> Result<(SnapshotMeta, AppliedState<S>), FormatError> {
        let (meta, machine) = self.split::<S>()?;
        let machine = S::decode_snapshot(machine)?;
        let state = AppliedState { machine, applied: meta.last_log_id, membership: meta.last_membership.clone() };
        Ok((meta, state))
    }

    /// Decodes a snapshot that another member has sent with this description.
    pub(crate) fn decode_received<S: StateMachine>(
        &self,
        description: &SnapshotMeta,
    ) -> Result<AppliedState<S>, FormatError> {
        let (found, state) = self.decode::<S>()?;
        if found.last_log_id == description.last_log_id && found.last_membership == description.last_membership {
            return Ok(state);
        }
        Err(FormatError::Malformed { what: WHAT, why: "it differs from its sender's description".to_owned() })
    }

    fn split<S: StateMachine>(&self) -> Result<(SnapshotMeta, &[u8]), FormatError> {
        let malformed = |why: &str| FormatError::Malformed { what: WHAT, why: why.to_owned() };
        let bytes: &[u8] = &self.0;
        let word = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
        if bytes.get(..8) != Some(MAGIC) {
            return Err(malformed("it does not begin like a snapshot"));
        }
        let (Some(crc), Some(length), Some(body)) = (word(8), word(12), bytes.get(HEADER_BYTES..)) else {
            return Err(malformed("it is truncated"));
        };
        if crc != crc32c::crc32c(&bytes[12..]) {
            return Err(malformed("its checksum is wrong"));
        }
        let length = usize::try_from(length).map_err(|_| malformed("its description is too long"))?;
        let (description, machine) =
            body.split_at_checked(length).ok_or_else(|| malformed("its description is truncated"))?;
        let description: messages::SnapshotMeta = decode_stored::<S, _>("SnapshotMeta", description)?;
        Ok((read_snapshot_meta(description)?, machine))
    }

    /// The whole file. Slices share its memory.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub(crate) fn size(&self) -> u64 {
        to_u64(self.0.len())
    }

    /// The checksum of the whole file, which detects a damaged transfer.
    pub(crate) fn crc32c(&self) -> u32 {
        crc32c::crc32c(&self.0)
    }
}
