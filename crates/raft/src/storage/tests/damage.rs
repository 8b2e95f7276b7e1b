use openraft::storage::RaftLogStorage as _;

use super::*;
use crate::{
    raft_types::Vote,
    storage::{
        StorageOpenError, Table,
        log_chain::{decode_row, row_key},
        log_store::VOTE_KEY,
    },
};

async fn disk_with_ten_entries() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.save_vote(&Vote::new(2, 1)).await.unwrap();
    storage.log.blocking_append((0..5).map(|index| blank(1, index))).await.unwrap();
    storage.log.blocking_append((5..10).map(|index| blank(2, index))).await.unwrap();
    disk
}

fn log_row(disk: &MemoryDisk, index: u64) -> Vec<u8> {
    disk.rows(Table::Log).into_iter().find(|(key, _)| *key == row_key(index)).unwrap().1
}

fn put_log_row(disk: &MemoryDisk, index: u64, row: Vec<u8>) {
    disk.put_row(Table::Log, row_key(index), row);
}

/// Why the disk is refused.
fn damage(disk: &MemoryDisk) -> String {
    let error = memory_disk::open::<Counter>(disk, &StorageConfig::default()).unwrap_err();
    assert!(matches!(error, StorageOpenError::Damaged { .. }), "{error:?}");
    error.to_string()
}

#[tokio::test]
async fn an_undamaged_log_opens() {
    let mut storage = open_memory(&disk_with_ten_entries().await);
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(2, 9)));
}

#[tokio::test]
async fn each_flipped_byte_of_a_log_row_is_detected() {
    let disk = disk_with_ten_entries().await;
    let intact = log_row(&disk, 4);
    for position in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[position] ^= 0x10;
        put_log_row(&disk, 4, flipped);
        assert!(damage(&disk).contains("entry 4"), "byte {position}");
    }
    for length in 0..intact.len() {
        put_log_row(&disk, 4, intact[..length].to_vec());
        assert!(damage(&disk).contains("entry 4"), "truncated to {length} bytes");
    }
    put_log_row(&disk, 4, intact);
    open_memory(&disk);
}

#[tokio::test]
async fn a_gap_a_lost_beginning_and_a_lost_end_are_detected() {
    for (lost, expected) in
        [(4, "continues with entry 5, not with 4"), (0, "continues with entry 1"), (9, "had reached entry 9")]
    {
        let disk = disk_with_ten_entries().await;
        disk.delete_row(Table::Log, row_key(lost));
        let why = damage(&disk);
        assert!(why.contains(expected), "{why}");
    }
}

#[tokio::test]
async fn swapped_and_reappeared_rows_are_detected() {
    let disk = disk_with_ten_entries().await;
    let third = log_row(&disk, 3);
    let fourth = log_row(&disk, 4);
    put_log_row(&disk, 3, fourth);
    put_log_row(&disk, 4, third);
    assert!(damage(&disk).contains("the row of log entry 3 contains entry 4"));

    // A row that was truncated after a conflict reappears: intact, with the right index and a valid term.
    let disk = disk_with_ten_entries().await;
    let old = log_row(&disk, 8);
    let mut storage = open_memory(&disk);
    storage.log.truncate_after(Some(log_id(2, 6))).await.unwrap();
    let addition = |index| CounterEntry { log_id: log_id(2, index), ..additions(index, &[1]) };
    storage.log.blocking_append([addition(7), addition(8), addition(9)]).await.unwrap();
    drop(storage);
    put_log_row(&disk, 8, old);
    let why = damage(&disk);
    assert!(why.contains("entry 8 does not follow the previous one"), "{why}");
}

#[tokio::test]
async fn a_lost_vote_is_detected() {
    let disk = disk_with_ten_entries().await;
    disk.delete_row(Table::Meta, VOTE_KEY.to_vec());
    assert!(damage(&disk).contains("vote"));
}

#[tokio::test]
async fn a_state_that_the_log_does_not_cover_is_refused() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, vec![blank(0, 0), additions(1, &[1]), additions(2, &[1])]).await;
    storage.log.truncate_after(Some(log_id(1, 1))).await.unwrap();
    drop(storage);
    assert!(damage(&disk).contains("entry 2 of term 1 applied"));

    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.blocking_append((0..4).map(|index| blank(1, index))).await.unwrap();
    storage.log.purge(log_id(1, 2)).await.unwrap();
    drop(storage);
    assert!(damage(&disk).contains("its log begins after"));
}

#[tokio::test]
async fn a_row_of_a_newer_build_is_reported_as_such() {
    let disk = disk_with_ten_entries().await;
    disk.put_row(Table::State, b"a".to_vec(), vec![99, 1, 2]);
    let error = memory_disk::open::<Counter>(&disk, &StorageConfig::default()).unwrap_err();
    let newest = u32::from(onrush_types::ClusterVersion::NEWEST.0);
    assert!(matches!(error, StorageOpenError::Newer { found: 99, known, .. } if known == newest), "{error:?}");
}

proptest::proptest! {
    #[test]
    fn arbitrary_rows_cause_no_panic(row in proptest::collection::vec(proptest::num::u8::ANY, 0..200)) {
        decode_row::<Counter>(&row_key(1), &row).ok();
        // With a valid checksum in front, the decoder gets the same bytes.
        let with_checksum = [&crc_fast::crc32_iscsi(&row).to_le_bytes()[..], &row].concat();
        decode_row::<Counter>(&row_key(1), &with_checksum).ok();
    }
}
