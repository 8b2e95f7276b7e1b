//! The life of a group on disk: conversion, flushes, damage, and its way to other members.

mod members; // three replicas over a network in memory

use std::{fs, path::Path, time::Duration};

use onrush_kv::{Change, Quota, Write, fake::proposal};
use onrush_raft::storage::{
    self, Storage, StorageConfig,
    memory_disk::{self, MemoryDisk},
};
use onrush_types::NodeId;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use tokio::time::{sleep, timeout};

use super::*;

fn set(key: usize, value: impl Into<Bytes>) -> Write {
    Write::new(format!("key-{key:06}").parse().unwrap(), Change::Set { value: value.into(), expires_ms: None })
}

fn delete(key: usize) -> Write {
    Write { change: Change::Delete, ..set(key, "") }
}

fn move_to_disk() -> Proposal {
    Proposal { disk_bytes: 1 << 30, ..proposal(1, Vec::new()) }
}

fn open(disk: &MemoryDisk) -> Storage<KeySpaceState> {
    let mut storage = memory_disk::open(disk, &StorageConfig::default()).unwrap();
    storage.apply_log();
    storage
}

#[tokio::test]
async fn a_power_cut_at_any_write_of_a_conversion_or_a_flush_loses_nothing() {
    let add = || Write::new("count".parse().unwrap(), Change::Add { amount: 1, expires_ms: Some(9) });
    let rounds = [
        vec![proposal(1, vec![set(1, "a"), set(2, "a"), add()])],
        vec![move_to_disk(), proposal(2, vec![delete(1), set(3, "b"), add()])],
        vec![proposal(3, vec![delete(2), set(3, "c"), add()])],
        vec![proposal(10, vec![set(1, "d")])],
    ];
    let mut failures = 0;
    for (last_round, writes_left) in (1..rounds.len()).flat_map(|round| (0..5).map(move |left| (round, left))) {
        let disk = MemoryDisk::new();
        let mut storage = open(&disk);
        let mut expected = KeySpace::default();
        for (round, proposals) in rounds.iter().enumerate().take(last_round + 1) {
            proposals.iter().for_each(|proposal| drop(expected.apply(proposal).unwrap()));
            storage.commit(1, proposals.clone());
            disk.fail_after((round == last_round).then_some(writes_left));
            let is_built = storage.build_snapshot().await.is_ok();
            disk.fail_after(None);
            failures += usize::from(!is_built);
            if is_built {
                storage.purge_applied();
            }
        }
        drop(storage);

        disk.cut_power();
        let state = Arc::clone(&open(&disk).view.borrow());
        assert!(*state == expected && state.reader().matches_checksum(), "round {last_round}, {writes_left} writes");
    }
    assert_eq!(failures, 3 + 1 + 1, "a conversion has three writes, and a flush one");
}

#[tokio::test(start_paused = true)]
async fn a_conversion_without_space_keeps_the_old_snapshot_and_waits() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    storage.commit(1, vec![proposal(1, (0..100).map(|key| set(key, "x")).collect())]);
    storage.build_snapshot().await.unwrap();
    storage.purge_applied();
    storage.commit(1, vec![move_to_disk()]);
    disk.set_space_for_tables(Some(1_000));
    assert!(timeout(Duration::from_mins(5), storage.build_snapshot()).await.is_err(), "it neither ends nor fails");
    drop(storage);

    let mut storage = open(&disk);
    let free_space = async {
        sleep(Duration::from_mins(5)).await;
        disk.set_space_for_tables(None);
    };
    tokio::join!(storage.build_snapshot(), free_space).0.unwrap();
    let state = Arc::clone(&storage.view.borrow());
    assert!(state.table.has_base() && state.reader().entries().count() == 100);
}

#[tokio::test]
async fn a_flush_frees_the_memory_of_an_idle_group() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    storage.commit(1, vec![proposal(1, (0..100).map(|key| set(key, "x")).collect()), move_to_disk()]);
    storage.build_snapshot().await.unwrap();

    let state = Arc::clone(&storage.view.borrow());
    assert_eq!((state.table.overlay_bytes(), state.reader().entries().count()), (0, 100));
}

#[tokio::test]
async fn entries_wait_for_a_disk_that_is_slower_than_the_writes() {
    let config = StorageConfig { write_buffers_total: bytesize::ByteSize::kib(10), ..StorageConfig::default() };
    let mut storage = memory_disk::open::<KeySpaceState>(&MemoryDisk::new(), &config).unwrap();
    storage.commit(1, vec![move_to_disk()]);
    storage.build_snapshot().await.unwrap();
    for key in 0..200 {
        storage.commit(1, vec![proposal(1, vec![set(key, vec![7; 1_000])])]);
        assert!(storage.view.borrow().table.overlay_bytes() < 40 << 10);
    }
}

/// A directory whose entries are only in its table.
fn write_directory(dir: &Path) -> KeySpace {
    let mut state = KeySpace::default();
    state.apply(&move_to_disk()).unwrap();
    state.apply(&proposal(1, (0..1_000).map(|key| set(key, format!("{:x}", key * 7_919))).collect())).unwrap();
    let replace = |old: &mut KeySpaceState| *old = KeySpaceState::new(state.clone());
    storage::reset_to_single_voter(dir, &StorageConfig::default(), NodeId(1), replace).unwrap();
    state
}

fn table_directories(dir: &Path) -> Vec<std::path::PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("table-")).collect()
}

#[test]
fn a_table_that_was_replaced_is_deleted_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    write_directory(dir.path());
    let expected = write_directory(dir.path());
    assert_eq!(table_directories(dir.path()).len(), 2);

    let storage = storage::open::<KeySpaceState>(dir.path(), &StorageConfig::default()).unwrap();
    assert!(**storage.view.borrow() == expected);
    assert_eq!(table_directories(dir.path()).len(), 1);
}

#[tokio::test]
async fn a_flush_on_a_real_disk_outlasts_the_file_that_a_killed_one_has_left() {
    let dir = tempfile::tempdir().unwrap();
    let mut expected = write_directory(dir.path());
    let table = table_directories(dir.path()).remove(0);
    for round in 0..3 {
        let files = fs::read_dir(&table).unwrap().map(|entry| entry.unwrap().path());
        let newest = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).max().unwrap();
        fs::hard_link(newest, table.join("incoming-0")).unwrap();

        let mut storage = storage::open::<KeySpaceState>(dir.path(), &StorageConfig::default()).unwrap();
        let change = proposal(2, vec![set(round, "new"), delete(10 + round), set(2_000 + round, "new")]);
        expected.apply(&change).unwrap();
        storage.commit_on_any_disk(9, vec![change]).await;
        storage.build_snapshot().await.unwrap();
    }

    let storage = storage::open::<KeySpaceState>(dir.path(), &StorageConfig::default()).unwrap();
    assert!(**storage.view.borrow() == expected);
}

#[test]
fn a_key_of_a_large_table_may_block_only_until_it_is_cached() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = SmallRng::seed_from_u64(1);
    let values: Vec<Vec<u8>> =
        (0..10_000).map(|key| (0..100 + key % 2 * 2_500).map(|_| random.random()).collect()).collect();
    let writes: Vec<_> = values.iter().enumerate().map(|(key, value)| set(key, value.clone())).collect();
    let mut state = KeySpace::default();
    state
        .apply(&Proposal { writes: writes.clone(), quota: Quota::fixed(u64::MAX, u64::MAX, 0), ..move_to_disk() })
        .unwrap();
    let replace = |old: &mut KeySpaceState| *old = KeySpaceState::new(state.clone());
    storage::reset_to_single_voter(dir.path(), &StorageConfig::default(), NodeId(1), replace).unwrap();

    let storage = storage::open::<KeySpaceState>(dir.path(), &StorageConfig::default()).unwrap();
    let state = Arc::clone(&storage.view.borrow());
    let store = move_to_disk().store;
    for (Write { key, .. }, value) in writes.iter().zip(&values).step_by(501) {
        assert!(state.may_block_on(&store, key), "{key}");
        assert_eq!(state.reader().get(&store, key, 0).unwrap().value, value);
        assert!(!state.may_block_on(&store, key), "{key}");
    }
}

#[test]
fn a_damaged_file_of_a_table_is_refused_or_fails_its_read_and_never_hides_an_entry() {
    type Damage = fn(&Path);
    let remove: Damage = |file| fs::remove_file(file).unwrap();
    let empty: Damage = |file| fs::write(file, "").unwrap();
    let change: Damage = |file| {
        let mut bytes = fs::read(file).unwrap();
        let middle = bytes.len() / 2;
        bytes.get_mut(middle).into_iter().for_each(|byte| *byte ^= 1);
        fs::write(file, bytes).unwrap();
    };

    let mut refusals = 0;
    let mut failed_reads = 0;
    for name in ["CURRENT", "MANIFEST", ".sst", "OPTIONS", "IDENTITY"] {
        for damage in [remove, empty, change] {
            let dir = tempfile::tempdir().unwrap();
            let expected = write_directory(dir.path());
            let files = fs::read_dir(&table_directories(dir.path())[0]).unwrap().map(|entry| entry.unwrap().path());
            let files = files.filter(|path| path.file_name().unwrap().to_str().unwrap().contains(name));
            damage(&files.max_by_key(|file| file.metadata().unwrap().len()).unwrap());

            let is_recoverable = storage::read_member::<KeySpaceState>(dir.path(), &StorageConfig::default()).is_ok();
            match storage::open::<KeySpaceState>(dir.path(), &StorageConfig::default()) {
                Ok(storage) => match storage.view.borrow().read(|reader| reader.entries().count()) {
                    Ok(_) => assert!(**storage.view.borrow() == expected && is_recoverable, "{name}"),
                    Err(_) => {
                        assert!(!is_recoverable, "{name}: `recover` could choose this replica");
                        failed_reads += 1;
                    }
                },
                Err(error) => {
                    assert!(error.to_string().contains("onrush node remove"), "{name}: {error}");
                    assert_eq!(table_directories(dir.path()).len(), 1, "{name}: what is left is kept");
                    refusals += 1;
                }
            }
        }
    }
    assert!(refusals >= 8 && failed_reads == 1, "{refusals} refusals, {failed_reads} failed reads");
}
