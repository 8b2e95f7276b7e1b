use std::{
    fs,
    path::{Path, PathBuf},
};

use openraft::{RaftLogReader as _, storage::RaftLogStorage as _};

use super::*;
use crate::{
    raft_types::Vote,
    storage::{Storage, StorageOpenError, open},
};

fn open_counter(dir: &Path) -> Result<Storage<Counter>, StorageOpenError> {
    open(dir, &StorageConfig::default())
}

/// Copies a directory in use: what another process finds after `kill -9`.
fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy_directory(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).unwrap()),
        }
    }
}

/// The newest file of RocksDB's write-ahead log.
fn write_ahead_log(dir: &Path) -> PathBuf {
    let files = fs::read_dir(dir.join("db")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap()
}

fn truncate_write_ahead_log(dir: &Path, bytes: u64) {
    let file = fs::File::options().write(true).open(write_ahead_log(dir)).unwrap();
    file.set_len(file.metadata().unwrap().len() - bytes).unwrap();
}

async fn fill(storage: &mut CounterStorage) {
    storage.log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    commit(storage, vec![blank(0, 0), additions(1, &[1])]).await;
    commit(storage, vec![additions(2, &[2]), additions(3, &[3])]).await;
    storage.log.blocking_append([blank(1, 4)]).await.unwrap();
}

#[tokio::test]
async fn a_killed_process_leaves_everything_that_it_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(&dir.path().join("a")).unwrap();
    fill(&mut storage).await;
    copy_directory(&dir.path().join("a"), &dir.path().join("b"));

    let mut found = open_counter(&dir.path().join("b")).unwrap();
    assert_eq!(found.log.reader().read_vote().await.unwrap(), Some(Vote::new_committed(1, 1)));
    let state = found.log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (None, Some(log_id(1, 4))));
    let entries = found.log.reader().try_get_log_entries(0..).await.unwrap();
    assert_eq!(entries.len(), 5);
    assert_eq!(entries, storage.log.reader().try_get_log_entries(0..).await.unwrap());
    assert_eq!(found.state.applied_state().await.unwrap(), storage.state.applied_state().await.unwrap());
    assert_eq!(**found.view.borrow(), **storage.view.borrow());
    assert_eq!(*found.applied.borrow(), 3);
}

#[tokio::test]
async fn a_dropped_storage_releases_its_directory_and_opens_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(dir.path()).unwrap();
    fill(&mut storage).await;
    for _ in 0..3 {
        drop(storage);
        storage = open(dir.path(), &without_lock_wait()).unwrap();
        assert_eq!(total(&storage), 6, "applied entries are not applied again");
    }
}

#[tokio::test]
async fn a_truncated_log_is_refused_while_the_watermark_shows_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(&dir.path().join("a")).unwrap();
    fill(&mut storage).await;
    copy_directory(&dir.path().join("a"), &dir.path().join("b"));
    copy_directory(&dir.path().join("a"), &dir.path().join("c"));

    let truncated = dir.path().join("b");
    truncate_write_ahead_log(&truncated, 5);
    let error = open_counter(&truncated).unwrap_err();
    assert!(matches!(error, StorageOpenError::Damaged { .. }), "{error:?}");
    assert!(error.to_string().contains("entry 3") && error.to_string().contains("onrush node remove"), "{error}");

    // A power cut also loses the unsynced watermark. A torn end then is what it looks like: a write in progress.
    let torn = dir.path().join("c");
    truncate_write_ahead_log(&torn, 5);
    fs::remove_file(torn.join("watermark")).unwrap();
    let mut storage = open_counter(&torn).unwrap();
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 3)));
}

/// File systems write pages in any order, so a power cut can leave a gap in what was not synced.
#[tokio::test]
async fn a_gap_behind_the_last_synced_write_loses_nothing_that_was_acknowledged() {
    const PAGE_BYTES: usize = 4_096;
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(&dir.path().join("a")).unwrap();
    fill(&mut storage).await;
    let large = additions(5, &[1; 1_000]);
    storage.log.blocking_append([large.clone()]).await.unwrap();
    // Applying does not sync, and writes some 20 KB here.
    storage.state.apply_entries([blank(1, 4), large]).await.unwrap();
    let torn = dir.path().join("b");
    copy_directory(&dir.path().join("a"), &torn);
    let path = write_ahead_log(&torn);
    let mut bytes = fs::read(&path).unwrap();
    let gap = (bytes.len() - 12_000) / PAGE_BYTES * PAGE_BYTES;
    bytes[gap..gap + PAGE_BYTES].fill(0);
    fs::write(&path, bytes).unwrap();

    let mut found = open_counter(&torn).unwrap();
    assert_eq!(found.log.reader().read_vote().await.unwrap(), Some(Vote::new_committed(1, 1)));
    assert_eq!(found.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 5)));
    assert_eq!(*found.applied.borrow(), 3, "the entries are applied again from the log");
}

#[tokio::test]
async fn a_flipped_byte_in_the_write_ahead_log_is_never_a_silent_loss() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(&dir.path().join("a")).unwrap();
    fill(&mut storage).await;
    let length = fs::metadata(write_ahead_log(&dir.path().join("a"))).unwrap().len();
    let mut refused = 0;
    for step in 0..12 {
        let position = usize::try_from(step * length / 12 + 8).unwrap();
        let damaged = dir.path().join(format!("at-{position}"));
        copy_directory(&dir.path().join("a"), &damaged);
        let path = write_ahead_log(&damaged);
        let mut bytes = fs::read(&path).unwrap();
        bytes[position] ^= 0x20;
        fs::write(&path, bytes).unwrap();
        match open_counter(&damaged) {
            Err(StorageOpenError::Damaged { .. }) => refused += 1,
            Err(error) => panic!("byte {position}: {error:?}"),
            Ok(mut found) => {
                assert_eq!(
                    found.log.reader().read_vote().await.unwrap(),
                    Some(Vote::new_committed(1, 1)),
                    "byte {position}"
                );
                let last = found.log.get_log_state().await.unwrap().last_log_id;
                assert_eq!(last, Some(log_id(1, 4)), "byte {position}");
            }
        }
    }
    assert!(refused > 0, "no flip hit anything");
}

#[tokio::test]
async fn acknowledged_votes_and_entries_survive_a_power_cut() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.save_vote(&Vote::new(3, 1)).await.unwrap();
    drop(storage);
    disk.cut_power();
    let mut storage = open_memory(&disk);
    assert_eq!(storage.log.reader().read_vote().await.unwrap(), Some(Vote::new(3, 1)), "it could vote twice in a term");
    storage.log.blocking_append([blank(3, 0)]).await.unwrap();
    drop(storage);
    disk.cut_power();
    let last = open_memory(&disk).log.get_log_state().await.unwrap().last_log_id;
    assert_eq!(last, Some(log_id(3, 0)), "the leader relies on this entry");
}

#[tokio::test]
async fn a_power_cut_loses_effects_and_applied_index_together() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    let entries = vec![blank(0, 0), additions(1, &[1, 2]), additions(2, &[3])];
    commit(&mut storage, entries.clone()).await;
    storage.log.save_committed(Some(log_id(1, 2))).await.unwrap();
    drop(storage);
    disk.cut_power();

    let mut storage = open_memory(&disk);
    assert_eq!(storage.state.applied_state().await.unwrap().0, None, "applying does not sync");
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 2)), "appending does");
    storage.state.apply_entries(entries).await.unwrap();
    assert_eq!(total(&storage), 6);
}

#[tokio::test]
async fn a_purge_syncs_the_effects_of_the_purged_entries() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, vec![blank(0, 0), additions(1, &[1])]).await;
    storage.log.purge(log_id(1, 1)).await.unwrap();
    drop(storage);
    disk.cut_power();
    let mut storage = open_memory(&disk);
    assert_eq!(storage.state.applied_state().await.unwrap().0, Some(log_id(1, 1)));
    let state = storage.log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(1, 1)), Some(log_id(1, 1))));
    storage.log.blocking_append([blank(1, 2), blank(1, 3)]).await.unwrap();
    assert_eq!(open_memory(&disk).log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 3)));
}

/// openraft purges when it has passed a snapshot to the state machine, not when the snapshot is installed. Found by
/// the simulation (seed 614): a node that ended in between had lost entries whose effects it did not have.
#[tokio::test]
async fn entries_are_purged_only_after_they_were_applied() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.purge_only_applied(storage.applied.clone());
    storage.log.blocking_append((0..4).map(|index| blank(1, index))).await.unwrap();
    storage.state.apply_entries((0..3).map(|index| blank(1, index))).await.unwrap();
    let Storage { mut log, state, .. } = storage;
    let mut purge = Box::pin(log.purge(log_id(1, 3)));
    assert!(futures::poll!(&mut purge).is_pending(), "entry 3 is not applied yet");
    let mut found = open_memory(&disk.after_power_cut());
    assert_eq!(found.log.get_log_state().await.unwrap().last_purged_log_id, None);
    state.apply_entries([blank(1, 3)]).await.unwrap();
    purge.await.unwrap();

    drop(state);
    let why = log.purge(log_id(1, 9)).await.unwrap_err().to_string();
    assert!(why.contains("the counter has stopped"), "{why}");
}

#[tokio::test]
async fn a_truncated_end_of_the_log_does_not_return() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.blocking_append((0..6).map(|index| blank(1, index))).await.unwrap();
    storage.log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 2)));
    drop(storage);
    disk.cut_power();
    let mut storage = open_memory(&disk);
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 2)));
    storage.log.blocking_append([blank(2, 3)]).await.unwrap();
    drop(storage);
    disk.cut_power();
    let mut storage = open_memory(&disk);
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(2, 3)));
    storage.log.truncate_after(None).await.unwrap();
    assert_eq!(open_memory(&disk).log.get_log_state().await.unwrap().last_log_id, None);
}

#[tokio::test]
async fn a_failing_disk_acknowledges_nothing() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    storage.log.blocking_append([blank(1, 0)]).await.unwrap();
    disk.fail_after(Some(0));
    assert!(storage.log.blocking_append([blank(1, 1)]).await.is_err());
    assert!(storage.log.save_vote(&Vote::new(2, 1)).await.is_err());
    assert!(storage.log.truncate_after(None).await.is_err());
    assert!(storage.log.purge(log_id(1, 0)).await.is_err());
    assert!(storage.state.apply_entries([blank(1, 0)]).await.is_err());
    assert_eq!(*storage.applied.borrow(), 0);
    assert_eq!(storage.log.reader().read_vote().await.unwrap(), None);
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 0)));
    disk.fail_after(None);
    drop(storage);
    assert_eq!(open_memory(&disk).log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 0)));
}

#[tokio::test]
async fn the_commit_index_is_stored_with_the_next_entry() {
    let disk = MemoryDisk::new();
    let mut storage = open_memory(&disk);
    commit(&mut storage, vec![blank(0, 0), additions(1, &[1])]).await;
    storage.log.save_committed(Some(log_id(1, 1))).await.unwrap();
    commit(&mut storage, vec![additions(2, &[2])]).await;
    drop(storage);
    disk.cut_power();
    assert_eq!(open_memory(&disk).log.read_committed().await.unwrap(), Some(log_id(1, 1)));
}
