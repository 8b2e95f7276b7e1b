use std::time::Duration;

use openraft::{RaftSnapshotBuilder as _, storage::RaftLogStorage as _};
use tokio::time::Instant;

use super::*;
use crate::{
    raft_types::Snapshot,
    storage::{SnapshotFile, open},
};

/// The total in the snapshot of [`leader_snapshot`].
const LEADER_TOTAL: u64 = 210;

/// The snapshot of a leader with entries up to index 2.
async fn leader_snapshot() -> Snapshot {
    let mut storage = open_memory(&MemoryDisk::new());
    let amounts: Vec<u64> = (1..=20).collect();
    commit(&mut storage, vec![blank(0, 0), additions(1, &amounts[..10]), additions(2, &amounts[10..])]).await;
    storage.state.get_snapshot_builder().await.build_snapshot().await.unwrap()
}

/// Two entries, of which the leader's snapshot has other ones.
fn old_entries() -> Vec<CounterEntry> {
    vec![blank(0, 0), additions(1, &[5])]
}

#[tokio::test]
async fn a_snapshot_brings_another_member_to_the_same_state() {
    let snapshot = leader_snapshot().await;
    let dir = tempfile::tempdir().unwrap();
    let mut follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    commit(&mut follower, old_entries()).await;
    follower.state.install_snapshot(&snapshot.meta, snapshot.snapshot.clone()).await.unwrap();
    assert_eq!((total(&follower), *follower.applied.borrow()), (LEADER_TOTAL, 2));
    follower.log.purge(log_id(1, 2)).await.unwrap();
    drop(follower);

    let mut follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    assert_eq!(total(&follower), LEADER_TOTAL);
    let found = follower.state.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!((found.meta, found.snapshot), (snapshot.meta, snapshot.snapshot));
    commit(&mut follower, vec![additions(3, &[7])]).await;
    drop(follower);
    let follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    assert_eq!(total(&follower), LEADER_TOTAL + 7);
}

#[tokio::test]
async fn an_interrupted_install_leaves_the_old_state_or_is_completed() {
    let snapshot = leader_snapshot().await;
    let file = snapshot.snapshot.bytes();
    let dir = tempfile::tempdir().unwrap();
    let mut follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    commit(&mut follower, old_entries()).await;
    drop(follower);

    // While the file was being written.
    std::fs::write(dir.path().join("snapshot.new"), &file[..file.len() / 2]).unwrap();
    let mut follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    assert_eq!(total(&follower), 5);
    assert!(follower.state.get_current_snapshot().await.unwrap().is_none());
    drop(follower);

    // After the file, before the rows.
    std::fs::write(dir.path().join("snapshot"), file).unwrap();
    let mut follower: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    assert_eq!(total(&follower), LEADER_TOTAL);
    assert_eq!(follower.state.applied_state().await.unwrap().0, Some(log_id(1, 2)));
    assert_eq!(follower.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 1)), "openraft purges it next");
}

#[tokio::test]
async fn an_install_is_atomic_wherever_the_disk_fails() {
    let snapshot = leader_snapshot().await;
    let mut unchanged = 0;
    let mut installed = 0;
    for writes in 0..4 {
        for power_cut in [false, true] {
            let disk = MemoryDisk::new();
            let mut follower = open_memory(&disk);
            commit(&mut follower, old_entries()).await;
            follower.log.save_vote(&crate::raft_types::Vote::new(1, 1)).await.unwrap();
            disk.fail_after(Some(writes));
            let result = follower.state.install_snapshot(&snapshot.meta, snapshot.snapshot.clone()).await;
            disk.fail_after(None);
            drop(follower);
            if power_cut {
                disk.cut_power();
            }
            match total(&open_memory(&disk)) {
                5 => {
                    assert!(result.is_err(), "an acknowledged install survives");
                    unchanged += 1;
                }
                LEADER_TOTAL => installed += 1,
                other => panic!("{other} after {writes} writes, power cut: {power_cut}"),
            }
        }
    }
    assert!(unchanged > 0 && installed > 0, "both results occur");
}

#[tokio::test]
async fn a_failed_install_keeps_the_old_state() {
    let snapshot = leader_snapshot().await;
    let disk = MemoryDisk::new();
    let mut follower = open_memory(&disk);
    commit(&mut follower, old_entries()).await;
    disk.fail_after(Some(0));
    assert!(follower.state.install_snapshot(&snapshot.meta, snapshot.snapshot.clone()).await.is_err());
    disk.fail_after(None);
    let mut damaged = snapshot.snapshot.bytes().to_vec();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    let damaged = SnapshotFile::new(damaged.into());
    assert!(follower.state.install_snapshot(&snapshot.meta, damaged).await.is_err());
    assert_eq!(total(&follower), 5);
    assert_eq!(total(&open_memory(&disk)), 5);
}

#[tokio::test]
async fn a_snapshot_over_the_limit_is_not_installed() {
    let snapshot = leader_snapshot().await;
    let config = StorageConfig { max_snapshot: bytesize::ByteSize::b(100), ..StorageConfig::default() };
    let mut follower: CounterStorage = memory_disk::open(&MemoryDisk::new(), &config).unwrap();
    let error = follower.state.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap_err();
    assert!(error.to_string().contains("max-snapshot"), "{error}");
}

#[tokio::test]
async fn a_damaged_snapshot_is_built_again() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, old_entries()).await;
    let intact = storage.state.get_snapshot_builder().await.build_snapshot().await.unwrap();
    disk.put_snapshot(intact.snapshot.bytes().slice(..40));
    let found = storage.state.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(found.snapshot, intact.snapshot);

    disk.put_snapshot(intact.snapshot.bytes().slice(..40));
    drop(storage);
    let mut storage = open_memory(&disk);
    assert!(storage.state.get_current_snapshot().await.unwrap().is_none(), "set aside; openraft builds another one");
    assert_eq!(total(&storage), 5);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_snapshot_is_replaced_without_the_pause_between_two_builds() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, old_entries()).await;
    storage.state.stored_snapshot().pause_after(Duration::from_secs(1));
    disk.put_snapshot(leader_snapshot().await.snapshot.bytes().slice(..40));
    let started = Instant::now();
    assert!(storage.state.get_current_snapshot().await.unwrap().is_some());
    assert_eq!(started.elapsed(), Duration::ZERO, "entries wait for this");
}

#[tokio::test]
async fn a_stored_snapshot_is_read_while_the_next_one_is_built() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage: CounterStorage = open(dir.path(), &StorageConfig::default()).unwrap();
    commit(&mut storage, old_entries()).await;
    let stored = storage.state.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let builder = storage.state.snapshot_worker();
    let (start, started) = tokio::sync::oneshot::channel();
    let (finish, finished) = std::sync::mpsc::channel();
    let build = move || {
        start.send(()).unwrap();
        Ok(finished.recv().is_ok())
    };
    let building = tokio::spawn(async move { builder.run(build).await });
    started.await.unwrap();
    let read = tokio::time::timeout(Duration::from_secs(10), storage.state.get_current_snapshot()).await;
    assert_eq!(read.expect("the builder is not done yet").unwrap().unwrap().snapshot, stored.snapshot);
    finish.send(()).unwrap();
    assert!(building.await.unwrap().unwrap());
}

#[tokio::test]
async fn a_slow_builder_does_not_replace_a_newer_snapshot() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, old_entries()).await;
    let mut slow = storage.state.get_snapshot_builder().await;
    commit(&mut storage, vec![additions(2, &[1])]).await;
    storage.state.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let late = slow.build_snapshot().await.unwrap();
    assert_eq!(late.meta.last_log_id, Some(log_id(1, 1)), "the state at the time of the request");
    let stored = storage.state.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(stored.meta.last_log_id, Some(log_id(1, 2)));
}

#[tokio::test]
async fn every_flipped_byte_of_a_snapshot_is_detected() {
    let snapshot = leader_snapshot().await;
    let intact = snapshot.snapshot.bytes();
    for position in 0..intact.len() {
        let mut flipped = intact.to_vec();
        flipped[position] ^= 0x04;
        assert!(SnapshotFile::new(flipped.into()).decode::<Counter>().is_err(), "byte {position}");
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_snapshots_cause_no_panic(tail in proptest::collection::vec(proptest::num::u8::ANY, 0..300)) {
        SnapshotFile::new(tail.clone().into()).decode::<Counter>().ok();
        let mut file = b"onrsnap\n".to_vec();
        file.extend_from_slice(&crc_fast::crc32_iscsi(&tail).to_le_bytes());
        file.extend_from_slice(&tail);
        SnapshotFile::new(file.into()).decode::<Counter>().ok();
    }
}
