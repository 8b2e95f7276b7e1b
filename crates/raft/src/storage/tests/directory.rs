use std::{assert_matches, fs, path::Path};

use super::*;
use crate::storage::{Storage, StorageOpenError, open};

fn open_counter(dir: &Path) -> Result<Storage<Counter>, StorageOpenError> {
    open(dir, &without_lock_wait())
}

#[test]
fn a_directory_in_use_is_refused_until_it_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open_counter(dir.path()).unwrap();
    let error = open_counter(dir.path()).unwrap_err();
    assert!(matches!(error, StorageOpenError::InUse { .. }), "{error:?}");
    assert!(error.to_string().contains("in use by another process"));
    // A node that restarts waits for the previous process.
    let path = dir.path().to_owned();
    let successor = std::thread::spawn(move || {
        let config = StorageConfig { lock_wait: std::time::Duration::from_secs(30), ..StorageConfig::default() };
        open::<Counter>(&path, &config).map(drop)
    });
    drop(storage);
    successor.join().unwrap().unwrap();
}

#[test]
fn a_foreign_directory_is_refused_and_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("thesis.txt"), "years of work").unwrap();
    let error = open_counter(dir.path()).unwrap_err();
    assert!(matches!(&error, StorageOpenError::NotOurs { why, .. } if why.contains("thesis.txt")), "{error:?}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);

    let file = dir.path().join("thesis.txt");
    assert_matches!(open_counter(&file).unwrap_err(), StorageOpenError::NotOurs { .. });
    assert_matches!(open_counter(&file.join("below")).unwrap_err(), StorageOpenError::Io { .. });

    let dir = tempfile::tempdir().unwrap();
    let markers: [&[u8]; 5] = [
        b"something else",
        b"onrush counter, format one",
        b"onrush counter, format 0",
        b"onrush catalog, format 1",
        b"\xff\xfe",
    ];
    for marker in markers {
        fs::write(dir.path().join("FORMAT"), marker).unwrap();
        assert_matches!(open_counter(dir.path()).unwrap_err(), StorageOpenError::NotOurs { .. });
    }
}

#[test]
fn a_newer_layout_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("FORMAT"), "onrush counter, format 2\n").unwrap();
    let error = open_counter(dir.path()).unwrap_err();
    assert!(matches!(error, StorageOpenError::Newer { found: 2, known: 1, .. }), "{error:?}");
}

#[test]
fn a_crash_during_the_first_start_leaves_a_usable_directory() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("FORMAT.new"), "onru").unwrap();
    drop(open_counter(dir.path()).unwrap());
    drop(open::<Counter>(dir.path(), &StorageConfig::default()).unwrap());
}

#[tokio::test]
async fn a_lost_database_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut storage = open_counter(dir.path()).unwrap();
    storage.log.blocking_append([blank(1, 0)]).await.unwrap();
    drop(storage);
    fs::remove_dir_all(dir.path().join("db")).unwrap();
    let error = open::<Counter>(dir.path(), &StorageConfig::default()).unwrap_err();
    assert!(
        matches!(&error, StorageOpenError::Damaged { why, .. } if why.contains("had reached entry 0")),
        "{error:?}"
    );
}
