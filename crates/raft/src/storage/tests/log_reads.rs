use std::collections::BTreeSet;

use openraft::{RaftLogReader as _, storage::RaftLogStorage as _};

use super::*;
use crate::{
    raft_types::Membership,
    storage::{Table, log_chain},
};

#[tokio::test]
async fn each_batch_is_answered_in_order_and_published_once() {
    let mut storage = open_memory(&MemoryDisk::new());
    let mut view = storage.view.clone();
    let mut applied = storage.applied.clone();
    let voters = Membership::new_with_defaults(vec![BTreeSet::from([1])], None);
    let entries = vec![
        CounterEntry::new_membership(log_id(0, 0), voters.clone()),
        additions(1, &[3, 4]),
        CounterEntry { log_id: log_id(1, 2), payload: additions(1, &[3, 4]).payload },
    ];
    let outcomes = commit(&mut storage, entries).await;
    assert_eq!(outcomes, [vec![], vec![3, 7], vec![3, 7]], "a repeated command has its first outcome");
    assert!(view.has_changed().unwrap() && applied.has_changed().unwrap());
    assert_eq!(view.borrow_and_update().total, 7);
    assert_eq!(*applied.borrow_and_update(), 2);
    let stored = storage.state.applied_state().await.unwrap().1;
    assert_eq!((*stored.log_id(), stored.membership()), (Some(log_id(0, 0)), &voters));

    commit(&mut storage, vec![blank(1, 3)]).await;
    assert!(!view.has_changed().unwrap(), "a blank entry does not change the state");
    assert_eq!(*applied.borrow_and_update(), 3);
}

#[tokio::test]
async fn a_read_is_limited_but_never_empty() {
    let config = StorageConfig { max_read: bytesize::ByteSize::b(300), ..StorageConfig::default() };
    let mut storage: CounterStorage = memory_disk::open(&MemoryDisk::new(), &config).unwrap();
    let entries = [blank(0, 0), blank(1, 1), blank(1, 2), additions(3, &[1; 100]), blank(1, 4)];
    storage.log.blocking_append(entries).await.unwrap();
    let mut reader = storage.log.get_log_reader().await;
    let indexes = |entries: Vec<CounterEntry>| entries.iter().map(|entry| entry.log_id.index).collect::<Vec<_>>();
    assert_eq!(indexes(reader.limited_get_log_entries(0, 5).await.unwrap()), [0, 1, 2]);
    assert_eq!(indexes(reader.limited_get_log_entries(3, 5).await.unwrap()), [3], "over the limit, but the first");
    assert_eq!(indexes(reader.try_get_log_entries(1..=3).await.unwrap()), [1, 2, 3], "a read without a limit");
}

#[tokio::test]
async fn a_leader_that_is_replaced_while_it_sends_finds_nothing_to_send() {
    let mut storage = open_memory(&MemoryDisk::new());
    storage.log.blocking_append((0..6).map(|index| blank(1, index))).await.unwrap();
    let mut reader = storage.log.get_log_reader().await;
    storage.log.purge(log_id(1, 3)).await.unwrap();
    assert_eq!(reader.limited_get_log_entries(3, 6).await.unwrap(), [], "never with a gap before the first");
    assert_eq!(reader.limited_get_log_entries(4, 6).await.unwrap().len(), 2);
    storage.log.truncate_after(Some(log_id(1, 3))).await.unwrap();
    assert_eq!(reader.limited_get_log_entries(4, 6).await.unwrap(), []);
}

#[tokio::test]
async fn the_end_of_the_log_is_read_from_memory_as_it_is_on_disk() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.blocking_append((0..6).map(|index| blank(1, index))).await.unwrap();
    let mut reader = storage.log.get_log_reader().await;
    storage.log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    storage.log.blocking_append((3..5).map(|index| blank(2, index))).await.unwrap();
    let in_memory = reader.try_get_log_entries(1..).await.unwrap();
    let terms: Vec<_> = in_memory.iter().map(|entry| entry.log_id.leader_id.term).collect();
    assert_eq!(terms, [1, 1, 2, 2], "without the truncated ones");
    assert_eq!(open_memory(&disk).log.reader().try_get_log_entries(1..).await.unwrap(), in_memory);
    for index in 0..5 {
        disk.delete_row(Table::Log, log_chain::row_key(index));
    }
    assert_eq!(reader.limited_get_log_entries(1, 5).await.unwrap(), in_memory, "without a look at the disk");
}
