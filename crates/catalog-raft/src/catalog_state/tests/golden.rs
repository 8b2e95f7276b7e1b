use std::{collections::BTreeSet, path::PathBuf};

use onrush_proto::catalog::FORMAT;
use onrush_raft::storage::Table;
use uuid::Uuid;

use super::*;

const LOG_ROWS: [&str; 3] = ["membership.row", "blank.row", "batch.row"];

/// Each format has a folder that never changes.
fn golden_file(format: u8, name: &str) -> PathBuf {
    let folder = format!("src/catalog_state/tests/golden/format-{format}");
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(folder).join(name)
}

fn read_golden(format: u8, name: &str) -> Vec<u8> {
    std::fs::read(golden_file(format, name)).unwrap()
}

/// The entries in the files of a format. Those of format 2 also have a route.
fn commit_entries(storage: &mut CatalogStorage, format: u8) {
    let with_id = |number, proposal| Proposal { request: RequestId(Uuid::from_u128(number)), ..proposal };
    let form_cluster = propose(Command::FormCluster {
        cluster: ClusterId(Uuid::from_u128(0xc1)),
        voters: 3,
        name: label("a"),
        peer: "127.0.0.1:7071".into(),
        roles: Roles::default(),
    });
    let mut proposals = vec![with_id(1, form_cluster), with_id(2, put_function("thumbnail", 7))];
    if format > 1 {
        proposals.push(with_id(3, set_route("thumb", "thumbnail", "/thumb/{*rest}")));
    }
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2, 3])];
    storage.commit_membership(0, voters, BTreeSet::from([4]));
    storage.commit_blank(1);
    storage.commit(1, proposals);
}

fn expected_catalog(format: u8) -> Arc<Catalog> {
    let mut storage = open(&MemoryDisk::new());
    commit_entries(&mut storage, format);
    // A statement of its own, because the borrow must end before the storage is dropped.
    let catalog = Arc::clone(&storage.view.borrow());
    drop(storage);
    catalog
}

/// The files that this build writes.
fn current_files() -> Vec<(&'static str, Vec<u8>)> {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    commit_entries(&mut storage, FORMAT);
    let rows = disk.rows(Table::Log).into_iter().map(|(_, row)| row);
    let snapshot = storage.encode_snapshot().to_vec();
    LOG_ROWS.into_iter().zip(rows).chain([("snapshot", snapshot)]).collect()
}

fn check_golden_files(format: u8) {
    let expected = expected_catalog(format);
    assert_eq!(expected.routes.len(), usize::from(format > 1));

    let disk = MemoryDisk::new();
    for (index, name) in (0_u64..).zip(LOG_ROWS) {
        disk.put_row(Table::Log, index.to_be_bytes().to_vec(), read_golden(format, name));
    }
    let mut storage = open(&disk);
    storage.apply_log();
    assert_eq!(*storage.view.borrow(), expected, "the log");

    let disk = MemoryDisk::new();
    disk.put_snapshot(read_golden(format, "snapshot").into());
    let storage = open(&disk);
    assert_eq!((*storage.applied.borrow(), storage.view.borrow().clone()), (2, expected), "the snapshot");
}

#[test]
fn files_of_format_1_stay_readable() {
    check_golden_files(1);
}

#[test]
fn files_of_format_2_stay_readable() {
    check_golden_files(2);
}

/// Written by the last build in which the log and the catalog were one crate.
#[test]
fn files_of_format_6_stay_readable_and_are_written_unchanged() {
    check_golden_files(6);
    // The entries need nothing newer, so later builds write the same.
    for (name, bytes) in current_files().into_iter().take(LOG_ROWS.len()) {
        assert_eq!(read_golden(6, name), bytes, "{name}");
    }
}

/// Run by hand, once for each new format.
#[test]
#[ignore = "writes the golden files of the current format"]
fn write_golden_files() {
    for (name, bytes) in current_files() {
        let path = golden_file(FORMAT, name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}
