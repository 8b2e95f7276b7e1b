//! A disk in memory, for tests and simulation: the same storage over the same rows, without threads and without
//! RocksDB.
//!
//! It distinguishes synced from ordered writes, so that power cuts can be simulated.

mod shortage;
mod tables;

use std::{collections::BTreeMap, io, mem, sync::Arc};

use bytes::Bytes;
use onrush_table::fake::FakeRows;
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::shortage::{RefusedWrites, SpaceShortage};
use self::{shortage::WriteTarget, tables::MemoryTables};
pub use super::io_worker::WriteDelay;
use super::{
    Storage, StorageConfig, StorageFault, StorageOpenError,
    disk::{Disk, Durability, FileStore, RowChange, RowStore, RowVisitor, Table},
    io_worker::IoWorker,
    load::{StorageWorkers, load},
    log_chain,
    state_store::StateWorkers,
    watermark::Watermark,
};
use crate::StateMachine;

/// A disk that outlives the storage on it. Clones share its content.
#[derive(Debug, Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<DiskContent>>);

/// Counts rare events, so that a simulation can check whether it has covered them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskCounters {
    /// Times that the end of the log was replaced by another leader's.
    pub truncations: u64,
    /// States that were replaced by a snapshot, at once or by completing the install at the next start.
    pub installs: u64,
    /// Synced writes of tables.
    pub flushes: u64,
}

#[derive(Debug, Clone, Default)]
struct DiskContent {
    current: DiskImage,
    /// What certainly survives a power cut.
    synced: DiskImage,
    /// Later writes, of which any number may survive, in their order.
    unsynced: Vec<UnsyncedWrite>,
    /// By name, with what is synced of them.
    tables: BTreeMap<String, FakeRows>,
    /// Selects the rows that the next flush loses.
    is_lost: Option<fn(&[u8]) -> bool>,
    /// The number of writes that still succeed; `None` means all.
    writes_left: Option<u64>,
    space_for_tables: Option<u64>,
    shortage: Option<SpaceShortage>,
    refused: RefusedWrites,
    /// The next snapshot is the last write that succeeds.
    fails_after_snapshot: bool,
    /// The next synced write of rows reaches only the page cache, and all later writes fail.
    fails_next_sync: bool,
    counters: DiskCounters,
}

#[derive(Debug, Clone)]
enum UnsyncedWrite {
    Rows(Vec<RowChange>),
    Watermark(Watermark),
}

#[derive(Debug, Clone, Default)]
struct DiskImage {
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    snapshot: Option<Bytes>,
    watermark: Option<Watermark>,
}

impl DiskContent {
    fn begin_write(&mut self, target: WriteTarget) -> io::Result<()> {
        if let Some(shortage) = &mut self.shortage {
            shortage.begin_write(target).inspect_err(|_| self.refused.count(target))?;
        }
        match &mut self.writes_left {
            Some(0) => return Err(io::Error::other("this disk was told to fail")),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    fn count(&mut self, change: &RowChange) {
        match change {
            RowChange::DeleteRange(Table::Log, _, to) if *to == log_chain::end_key() => self.counters.truncations += 1,
            RowChange::DeleteRange(Table::State, ..) => self.counters.installs += 1,
            RowChange::DeleteRange(..) | RowChange::Put(..) | RowChange::Delete(..) => {}
        }
    }

    fn cut_power(&mut self, surviving_writes: usize) {
        let mut image = mem::take(&mut self.synced);
        self.unsynced.drain(..).take(surviving_writes).for_each(|write| image.write(write));
        self.current = image.clone();
        self.synced = image;
    }
}

impl DiskImage {
    fn write(&mut self, write: UnsyncedWrite) {
        match write {
            UnsyncedWrite::Rows(changes) => changes.into_iter().for_each(|change| self.apply(change)),
            UnsyncedWrite::Watermark(watermark) => self.watermark = Some(watermark),
        }
    }

    fn apply(&mut self, change: RowChange) {
        match change {
            RowChange::Put(table, key, row) => drop(self.rows.insert((table, key), row)),
            RowChange::Delete(table, key) => drop(self.rows.remove(&(table, key))),
            RowChange::DeleteRange(table, from, to) => {
                let range = self.rows.range((table, from)..(table, to));
                let keys: Vec<_> = range.map(|(key, _)| key.clone()).collect();
                keys.iter().for_each(|key| drop(self.rows.remove(key)));
            }
        }
    }
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Loses all writes that were not synced. Storage that is open on the disk must be dropped.
    pub fn cut_power(&self) {
        self.0.lock().cut_power(0);
    }

    /// Loses some of the writes that were not synced: `choose` gets their number and returns how many survive.
    pub fn cut_power_late(&self, choose: impl FnOnce(usize) -> usize) {
        let mut content = self.0.lock();
        let surviving_writes = choose(content.unsynced.len());
        content.cut_power(surviving_writes);
    }

    /// A copy of the disk as a power cut at this moment would leave it.
    #[must_use]
    pub fn after_power_cut(&self) -> Self {
        let mut content = self.0.lock().clone();
        content.cut_power(0);
        Self(Arc::new(Mutex::new(content)))
    }

    /// Lets this many writes succeed and all later ones fail; `None` lets all succeed again.
    pub fn fail_after(&self, writes: Option<u64>) {
        self.0.lock().writes_left = writes;
    }

    /// Lets writes succeed up to the next snapshot file and fails all later ones, so that the rows cannot follow it.
    pub fn fail_after_snapshot(&self) {
        self.0.lock().fails_after_snapshot = true;
    }

    /// Lets the next sync of rows fail after its write, as if the process had died there, and all later writes.
    pub fn fail_next_sync(&self) {
        self.0.lock().fails_next_sync = true;
    }

    /// Lets the disk be full for a time; `None` ends that.
    pub fn set_shortage(&self, shortage: Option<SpaceShortage>) {
        self.0.lock().shortage = shortage;
    }

    /// Whether a shortage has begun and not ended.
    pub fn is_full(&self) -> bool {
        self.0.lock().shortage.is_some_and(SpaceShortage::is_active)
    }

    /// The writes that shortages have refused so far.
    pub fn refused_writes(&self) -> RefusedWrites {
        self.0.lock().refused
    }

    /// Refuses new tables of more bytes than this.
    pub fn set_space_for_tables(&self, bytes: Option<u64>) {
        self.0.lock().space_for_tables = bytes;
    }

    /// Decides whether reads of the stored tables fail.
    pub fn set_tables_failing(&self, is_failing: bool) {
        self.0.lock().tables.values().for_each(|rows| rows.set_failing(is_failing));
    }

    /// Lets the next synced write of a table lose the rows with these keys, as a faulty disk would.
    pub fn lose_table_rows(&self, is_lost: fn(&[u8]) -> bool) {
        self.0.lock().is_lost = Some(is_lost);
    }

    fn to_disk(&self) -> Disk {
        let tables = MemoryTables { disk: self.clone(), failure: watch::Sender::default() };
        Disk { rows: Arc::new(self.clone()), files: Arc::new(self.clone()), tables: Arc::new(tables) }
    }

    /// Replaces the disk by an empty one, which lacks space if this one does.
    pub fn replace(&self) {
        let mut content = self.0.lock();
        let DiskContent { counters, refused, shortage, space_for_tables, .. } = *content;
        *content = DiskContent { counters, refused, shortage, space_for_tables, ..DiskContent::default() };
    }

    /// Replaces the content by that of another disk.
    pub fn set_to(&self, other: &Self) {
        let other = other.0.lock().clone();
        let mut content = self.0.lock();
        *content = DiskContent { counters: content.counters, refused: content.refused, ..other };
    }

    /// The events counted so far.
    pub fn counters(&self) -> DiskCounters {
        self.0.lock().counters
    }

    /// All rows of a table, in the order of their keys.
    pub fn rows(&self, table: Table) -> Vec<(Vec<u8>, Vec<u8>)> {
        let content = self.0.lock();
        let rows = content.current.rows.iter().filter(|((row_table, _), _)| *row_table == table);
        rows.map(|((_, key), row)| (key.clone(), row.clone())).collect()
    }

    /// Writes and syncs a row, as damage or as the content of another build.
    pub fn put_row(&self, table: Table, key: Vec<u8>, row: Vec<u8>) {
        self.change_row(RowChange::Put(table, key, row));
    }

    /// Deletes a row and syncs that.
    pub fn delete_row(&self, table: Table, key: Vec<u8>) {
        self.change_row(RowChange::Delete(table, key));
    }

    fn change_row(&self, change: RowChange) {
        let mut content = self.0.lock();
        content.current.apply(change.clone());
        content.synced.apply(change);
    }

    /// The stored snapshot file.
    pub fn snapshot(&self) -> Option<Bytes> {
        self.0.lock().current.snapshot.clone()
    }

    /// Replaces the stored snapshot file.
    pub fn put_snapshot(&self, file: Bytes) {
        let mut content = self.0.lock();
        content.current.snapshot = Some(file.clone());
        content.synced.snapshot = Some(file);
    }
}

/// Opens a group's storage on a disk in memory.
///
/// # Errors
/// As for a real disk, whose directory is then called `memory`.
pub fn open<S: StateMachine>(disk: &MemoryDisk, config: &StorageConfig) -> Result<Storage<S>, StorageOpenError> {
    open_with(disk, config, &IoWorker::Inline)
}

/// The same on a disk whose writes take time.
///
/// # Errors
/// As for [`open`].
pub fn open_delayed<S: StateMachine>(
    disk: &MemoryDisk,
    config: &StorageConfig,
    delay: WriteDelay,
) -> Result<Storage<S>, StorageOpenError> {
    open_with(disk, config, &IoWorker::Delayed(delay))
}

/// As [`reset_to_single_voter`](super::reset_to_single_voter), on a disk in memory.
///
/// # Errors
/// As for [`open`].
#[cfg(feature = "rocksdb")]
pub fn reset_to_single_voter<S: StateMachine>(
    disk: &MemoryDisk,
    node: onrush_types::NodeId,
    change: impl FnOnce(&mut S),
) -> Result<S, StorageOpenError> {
    let disk = disk.to_disk();
    super::single_voter::reset(&disk, node, change).map_err(|fault| fault.at("memory".into()))
}

fn open_with<S: StateMachine>(
    disk: &MemoryDisk,
    config: &StorageConfig,
    writer: &IoWorker,
) -> Result<Storage<S>, StorageOpenError> {
    let disk = disk.to_disk();
    let state = StateWorkers { state: writer.clone(), snapshot: writer.clone() };
    let workers = StorageWorkers { log: writer.clone(), log_reads: IoWorker::Inline, bulk: writer.clone(), state };
    load(disk, workers, config).map_err(|fault| fault.at("memory".into()))
}

impl RowStore for MemoryDisk {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.lock().current.rows.get(&(table, key.to_vec())).cloned())
    }

    fn scan(&self, table: Table, from: &[u8], visit: RowVisitor<'_>) -> Result<(), StorageFault> {
        let content = self.0.lock();
        let rows = content.current.rows.range((table, from.to_vec())..);
        for ((_, key), row) in rows.take_while(|((row_table, _), _)| *row_table == table) {
            if !visit(key, row)? {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, changes: Vec<RowChange>, durability: Durability) -> io::Result<()> {
        let mut content = self.0.lock();
        content.begin_write(WriteTarget::Log)?;
        for change in &changes {
            content.count(change);
            content.current.apply(change.clone());
        }
        content.unsynced.push(UnsyncedWrite::Rows(changes));
        if durability == Durability::Synced {
            if mem::take(&mut content.fails_next_sync) {
                content.writes_left = Some(0);
                return content.begin_write(WriteTarget::Log);
            }
            // A sync includes all previous writes.
            for write in mem::take(&mut content.unsynced) {
                content.synced.write(write);
            }
        }
        Ok(())
    }
}

impl FileStore for MemoryDisk {
    fn read_snapshot(&self) -> io::Result<Option<Bytes>> {
        Ok(self.snapshot())
    }

    fn replace_snapshot(&self, snapshot: &Bytes) -> io::Result<()> {
        // A file is synced by itself, whatever was written to the rows.
        let mut content = self.0.lock();
        content.begin_write(WriteTarget::SnapshotFile)?;
        if mem::take(&mut content.fails_after_snapshot) {
            content.writes_left = Some(0);
        }
        content.current.snapshot = Some(snapshot.clone());
        content.synced.snapshot = Some(snapshot.clone());
        Ok(())
    }

    fn set_snapshot_aside(&self) -> io::Result<()> {
        let mut content = self.0.lock();
        content.current.snapshot = None;
        content.synced.snapshot = None;
        Ok(())
    }

    fn read_watermark(&self) -> io::Result<Option<Watermark>> {
        Ok(self.0.lock().current.watermark.clone())
    }

    fn write_watermark(&self, watermark: &Watermark, durability: Durability) -> io::Result<()> {
        let mut content = self.0.lock();
        content.begin_write(WriteTarget::Log)?;
        content.current.watermark = Some(watermark.clone());
        if durability == Durability::Synced {
            content.synced.watermark = Some(watermark.clone());
            content.unsynced.retain(|write| matches!(write, UnsyncedWrite::Rows(_)));
        } else {
            content.unsynced.push(UnsyncedWrite::Watermark(watermark.clone()));
        }
        Ok(())
    }
}
