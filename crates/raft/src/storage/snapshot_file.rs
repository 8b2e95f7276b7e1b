//! The format of a snapshot file: magic, crc32c of the rest, the length of the description, the stored description,
//! the state machine's bytes.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use onrush_table::Table;
use onrush_types::ClusterVersion;

use super::{
    applied_state::AppliedState,
    disk::Disk,
    error::StorageFault,
    table_files::{HEAD_KEY, TableVersion, read_pointer},
};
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
/// It is held in memory, except for the rows of a table. The size of one from the network is limited by
/// [`StorageConfig::max_snapshot`](super::StorageConfig::max_snapshot).
#[derive(Clone, Default)]
pub(crate) struct SnapshotFile {
    bytes: Bytes,
    table: Option<TableVersion>,
}

impl PartialEq for SnapshotFile {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotFile({} bytes)", self.bytes.len())
    }
}

impl SnapshotFile {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self { bytes, table: None }
    }

    /// Reads the stored snapshot, and opens its table. Blocks on the disk.
    pub(crate) fn open(disk: &Disk) -> io::Result<Option<Self>> {
        let Some(bytes) = disk.files.read_snapshot()? else { return Ok(None) };
        let Some(name) = read_pointer(&bytes) else { return Ok(Some(Self::new(bytes))) };

        let table = TableVersion::new(disk.tables.open(name)?);
        let head = table.rows.get(HEAD_KEY)?.unwrap_or_default();
        Ok(Some(Self::new(Bytes::from_owner(head)).with_table(table)))
    }

    pub(crate) fn with_table(self, table: TableVersion) -> Self {
        Self { table: Some(table), ..self }
    }

    pub(crate) const fn table(&self) -> Option<&TableVersion> {
        self.table.as_ref()
    }

    /// Makes this the stored snapshot. Its table must be a new one. Blocks on the disk.
    pub(crate) fn store(&self, disk: &Disk) -> io::Result<()> {
        match &self.table {
            Some(table) => table.commit(disk, &self.bytes),
            None => disk.files.replace_snapshot(&self.bytes),
        }
    }

    /// Encodes a state, and copies its table into a new one. Blocks on the disk.
    pub(crate) fn copy_of<S: StateMachine>(
        state: &AppliedState<S>,
        disk: &Disk,
    ) -> Result<(SnapshotMeta, Self), StorageFault> {
        let (meta, file) = Self::encode(state);
        let view = state.machine.view();
        let Some(table) = S::table(view) else { return Ok((meta, file)) };
        Ok((meta, file.with_table(TableVersion::copy_of(table, disk, S::estimated_bytes(view))?)))
    }

    /// Encodes a state without its table. Equal states have equal bytes on every node.
    pub(crate) fn encode<S: StateMachine>(state: &AppliedState<S>) -> (SnapshotMeta, Self) {
        let mut bytes = state.machine.encode_snapshot();
        let meta = SnapshotMeta { last_log_id: state.applied, last_membership: state.membership.clone() };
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
        let crc = crc_fast::crc32_iscsi(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        (meta, Self::new(bytes.into()))
    }

    /// Checks the checksum of the whole file and decodes its description.
    pub(crate) fn describe<S: StateMachine>(&self) -> Result<SnapshotMeta, FormatError> {
        Ok(self.split::<S>()?.0)
    }

    pub(crate) fn decode<S: StateMachine>(&self) -> Result<(SnapshotMeta, AppliedState<S>), FormatError> {
        let (meta, machine) = self.split::<S>()?;
        let mut machine = S::decode_snapshot(machine)?;
        if S::table(machine.view()).is_some() != self.table.is_some() {
            return Err(FormatError::Malformed { what: WHAT, why: "its table is missing, or not its own".to_owned() });
        }
        if let Some(table) = &self.table {
            machine.set_table(Table::over(Arc::clone(&table.rows)));
        }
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
        let bytes: &[u8] = &self.bytes;
        let word = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
        if bytes.get(..8) != Some(MAGIC) {
            return Err(malformed("it does not begin like a snapshot"));
        }
        let (Some(crc), Some(length), Some(body)) = (word(8), word(12), bytes.get(HEADER_BYTES..)) else {
            return Err(malformed("it is truncated"));
        };
        if crc != crc_fast::crc32_iscsi(&bytes[12..]) {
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
        &self.bytes
    }

    pub(crate) fn size(&self) -> u64 {
        to_u64(self.bytes.len())
    }

    /// The checksum of the whole file, which detects a damaged transfer.
    pub(crate) fn crc32c(&self) -> u32 {
        crc_fast::crc32_iscsi(&self.bytes)
    }
}
