//! Log rows. Each has its own checksum and that of the previous row, so that the log is a hash chain: it is broken by
//! a gap, a swap, an old row that reappears or a flipped bit.
//!
//! The format of a row: crc32c of the rest (4 bytes, little-endian), the checksum of the previous row (4 bytes), the
//! stored entry.

use crate::{
    StateMachine, messages,
    raft_types::{Entry, LogId},
    records::{ProtobufRecord as _, required_version, to_u64},
    storage::{
        LogSize,
        disk::{Disk, Table},
        error::StorageFault,
    },
    stored_format::{append_stored, decode_stored},
};

/// The checksum to which the next row refers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ChainLink(u32);

/// The key of an entry. Keys are ordered like indexes.
pub(crate) fn row_key(index: u64) -> Vec<u8> {
    index.to_be_bytes().to_vec()
}

/// A key above that of every entry.
pub(crate) fn end_key() -> Vec<u8> {
    vec![0xff; 9]
}

/// Encodes the row that follows `previous`, and returns the link for the next one.
pub(crate) fn encode_row<S: StateMachine>(entry: &Entry<S>, previous: ChainLink) -> (Vec<u8>, ChainLink) {
    let mut row = vec![0; 4];
    row.extend_from_slice(&previous.0.to_le_bytes());
    append_stored(&mut row, required_version::<S>(entry), &entry.to_message());
    let crc = crc_fast::crc32_iscsi(&row[4..]);
    row[..4].copy_from_slice(&crc.to_le_bytes());
    (row, ChainLink(crc))
}

/// A decoded row.
pub(crate) struct LogRow<S: StateMachine> {
    pub(crate) entry: Entry<S>,
    pub(crate) link: ChainLink,
    previous: ChainLink,
}

pub(crate) fn decode_row<S: StateMachine>(key: &[u8], row: &[u8]) -> Result<LogRow<S>, StorageFault> {
    let index = key.try_into().map(u64::from_be_bytes);
    let index = index.map_err(|_| StorageFault::damaged(format!("the log has a row with the key {key:02x?}")))?;
    let (Some((crc, rest)), Some(previous)) = (row.split_first_chunk::<4>(), row.get(4..8)) else {
        return Err(StorageFault::damaged(format!("log entry {index} is truncated")));
    };
    let crc = u32::from_le_bytes(*crc);
    if crc != crc_fast::crc32_iscsi(rest) {
        return Err(StorageFault::damaged(format!("log entry {index} has changed since it was written (checksum)")));
    }
    let previous = previous.iter().rev().fold(0, |number, byte| number << 8 | u32::from(*byte));
    let entry = Entry::<S>::from_message(decode_stored::<S, messages::Entry>("Entry", &rest[4..])?)?;
    if entry.log_id.index != index {
        return Err(StorageFault::damaged(format!(
            "the row of log entry {index} contains entry {}",
            entry.log_id.index
        )));
    }
    Ok(LogRow { entry, link: ChainLink(crc), previous: ChainLink(previous) })
}

/// Checks the whole log and returns its end: the last log id (the purged one if there is no row) and the link.
pub(crate) fn check_log<S: StateMachine>(
    disk: &Disk,
    purged: Option<LogId>,
    size: &LogSize,
) -> Result<(Option<LogId>, ChainLink), StorageFault> {
    let mut last = purged;
    let mut link: Option<ChainLink> = None;
    disk.rows.scan(Table::Log, &[], &mut |key, row| {
        let bytes = to_u64(row.len());
        let row = decode_row::<S>(key, row)?;
        let id = row.entry.log_id;
        size.append(id.index, bytes);
        let expected = last.map_or(0, |last| last.index + 1);
        if id.index != expected {
            let why = format!("the log continues with entry {}, not with {expected}", id.index);
            return Err(StorageFault::damaged(why));
        }
        if link.is_some_and(|link| link != row.previous) {
            return Err(StorageFault::damaged(format!("log entry {} does not follow the previous one", id.index)));
        }
        if last.is_some_and(|last| last.leader_id > id.leader_id) {
            return Err(StorageFault::damaged(format!(
                "log entry {} has an older term than the previous one",
                id.index
            )));
        }
        last = Some(id);
        link = Some(row.link);
        Ok(true)
    })?;
    Ok((last, link.unwrap_or_default()))
}
