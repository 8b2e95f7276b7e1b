//! Entry points for fuzzing: arbitrary messages from peers and arbitrary content of disks are decoded or refused. Each
//! function panics if that is violated.

use std::fmt::Debug;

use prost::Message as _;

use crate::{
    StateMachine, messages,
    peer_messages::{read_append_result, write_append_result},
    raft_types::{AppendRequest, LogId, SnapshotMeta, Vote, VoteReply, VoteRequest},
    records::{ProtobufRecord, read_snapshot_meta, write_snapshot_meta},
    storage::{
        SnapshotFile, Storage, StorageConfig, Table,
        driver::now,
        log_chain::{ChainLink, decode_row, encode_row, row_key},
        memory_disk::{self, MemoryDisk},
    },
};

/// A stored row.
pub type StoredRow = (Table, Vec<u8>, Vec<u8>);

/// Checks a message from another member. The first byte selects its type.
pub fn check_message<S: StateMachine>(input: &[u8]) {
    let Some((selector, bytes)) = input.split_first() else { return };
    match selector % 5 {
        0 => check_record::<AppendRequest<S>>(bytes),
        1 => {
            let vote = Vote::new(1, 1);
            let request = AppendRequest::<S> { vote, prev_log_id: None, entries: vec![], leader_commit: None };
            let Ok(reply) = messages::AppendReply::decode(bytes) else { return };
            let Ok(result) = read_append_result(reply, &request) else { return };
            assert_eq!(Some(write_append_result(&result)), reply.result);
        }
        2 => check_record::<VoteRequest<S>>(bytes),
        3 => check_record::<VoteReply<S>>(bytes),
        _ => {
            let Ok(Ok(meta)) = messages::SnapshotMeta::decode(bytes).map(read_snapshot_meta) else { return };
            assert_eq!(read_snapshot_meta(write_snapshot_meta(&meta)), Ok(meta));
        }
    }
}

/// A decoded record is encoded so that it reads back.
fn check_record<T: ProtobufRecord>(bytes: &[u8])
where
    T::Message: prost::Message + Default + Clone + PartialEq + Debug,
{
    let Ok(Ok(record)) = T::Message::decode(bytes).map(T::from_message) else { return };
    let encoded = record.to_message();
    let again = T::from_message(encoded.clone()).map(|record| record.to_message());
    assert_eq!(again.as_ref(), Ok(&encoded));
}

/// Checks a log row. `input` is the row without its checksum, which is added.
pub fn check_log_row<S: StateMachine>(input: &[u8]) {
    let row = [&crc_fast::crc32_iscsi(input).to_le_bytes(), input].concat();
    let Ok(decoded) = decode_row::<S>(&row_key(3), &row) else { return };
    assert_eq!(decoded.entry.log_id.index, 3);
    let (encoded, _) = encode_row::<S>(&decoded.entry, decoded.link);
    let again = decode_row::<S>(&row_key(3), &encoded).ok().map(|row| row.entry);
    assert_eq!(again, Some(decoded.entry));
}

/// Checks a snapshot file. `input` is what follows its magic and its checksum, which are added.
pub fn check_snapshot<S: StateMachine + PartialEq>(input: &[u8]) {
    let file = [&b"onrsnap\n"[..], &crc_fast::crc32_iscsi(input).to_le_bytes(), input].concat();
    let Ok((_, state)) = SnapshotFile::new(file.into()).decode::<S>() else { return };
    let (_, encoded) = SnapshotFile::encode(&state);
    assert_eq!(encoded.decode::<S>().map(|(_, state)| state.machine), Ok(state.machine));
}

/// Checks a whole disk with changed rows: it is refused, or the member can continue with it. Four bytes of `input`
/// describe a change: which row, what is done to it, at which position, and with which byte.
pub fn check_disk<S: StateMachine>(rows: &[StoredRow], input: &[u8]) {
    let disk = MemoryDisk::new();
    let mut rows = rows.to_vec();
    for change in input.as_chunks::<4>().0 {
        let selected = usize::from(change[0]) % rows.len();
        let can_remove = rows.len() > 1;
        let (_, key, row) = &mut rows[selected];
        let position = usize::from(change[2]) % row.len().max(1);
        match change[1] % 6 {
            0 => row.truncate(position),
            1 | 2 => row.iter_mut().skip(position).take(1).for_each(|byte| *byte = change[3]),
            3 => key.iter_mut().last().into_iter().for_each(|byte| *byte = change[3]),
            4 if can_remove => drop(rows.remove(selected)),
            _ => row.push(change[3]),
        }
        // A wrong checksum would hide all other damage.
        if let Some((Table::Log, _, row)) = rows.get_mut(selected)
            && let Some((crc, rest)) = row.split_first_chunk_mut::<4>()
        {
            *crc = crc_fast::crc32_iscsi(rest).to_le_bytes();
        }
    }
    for (table, key, row) in rows {
        disk.put_row(table, key, row);
    }
    let Ok(mut storage) = memory_disk::open::<S>(&disk, &StorageConfig::default()) else { return };
    let next_index = storage.next_index();
    now(storage.append_blank(u64::MAX, next_index)).expect("the member continues");
}

/// A storage in memory with a membership, an entry with `commands`, and two empty entries.
fn filled_storage<S: StateMachine>(disk: &MemoryDisk, commands: Vec<S::Command>) -> Storage<S> {
    let mut storage = memory_disk::open::<S>(disk, &StorageConfig::default()).expect("an empty disk is valid");
    storage.save_vote(1);
    storage.commit_membership(1, vec![[1, 2, 3].into()], [].into());
    storage.commit(1, commands);
    storage.commit_blank(1);
    storage.commit_blank(1);
    storage
}

/// The rows of a member that has applied a few entries, for [`check_disk`].
pub fn stored_rows<S: StateMachine>(commands: Vec<S::Command>) -> Vec<StoredRow> {
    let disk = MemoryDisk::new();
    drop(filled_storage::<S>(&disk, commands));
    let rows = |table| disk.rows(table).into_iter().map(move |(key, row)| (table, key, row));
    [Table::Log, Table::Meta, Table::State].into_iter().flat_map(rows).collect()
}

/// One input of each type for [`check_message`].
pub fn messages<S: StateMachine>(commands: Vec<S::Command>) -> Vec<Vec<u8>> {
    let mut storage = filled_storage::<S>(&MemoryDisk::new(), commands);
    let vote = Vote::new(1, 2);
    let last: Option<LogId> = storage.last_log_id();
    let entries = storage.log_entries();
    let append = AppendRequest::<S> { vote, prev_log_id: None, entries, leader_commit: last };
    let meta = SnapshotMeta { last_log_id: last, ..SnapshotMeta::default() };
    let result = Some(messages::append_reply::Result::HigherVote(vote.to_message()));
    let encoded = [
        append.to_message().encode_to_vec(),
        messages::AppendReply { result, leader_unreachable: false }.encode_to_vec(),
        VoteRequest::<S>::new(vote, last).to_message().encode_to_vec(),
        VoteReply::<S>::new(vote, last, true).to_message().encode_to_vec(),
        write_snapshot_meta(&meta).encode_to_vec(),
    ];
    (0_u8..).zip(encoded).map(|(selector, bytes)| [vec![selector], bytes].concat()).collect()
}

/// Inputs for [`check_log_row`].
pub fn log_rows<S: StateMachine>(commands: Vec<S::Command>) -> Vec<Vec<u8>> {
    let entries = filled_storage::<S>(&MemoryDisk::new(), commands).log_entries();
    entries.iter().map(|entry| encode_row::<S>(entry, ChainLink::default()).0.split_off(4)).collect()
}

/// Inputs for [`check_snapshot`].
pub fn snapshots<S: StateMachine>(commands: Vec<S::Command>) -> Vec<Vec<u8>> {
    vec![filled_storage::<S>(&MemoryDisk::new(), commands).encode_snapshot()[12..].to_vec()]
}
