//! The tables of a disk in memory. A write that is not synced is lost with its open table, as in RocksDB without a
//! write-ahead log.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use onrush_table::{BaseRows, ReadError, RowBytes, RowPage, fake::FakeRows};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{MemoryDisk, WriteTarget};
use crate::storage::{
    disk::Durability,
    table_files::{TableChanges, TableFiles, TableStore},
};

/// Names are unique among all disks, since one disk may get the content of another.
static NEXT_NAME: AtomicU64 = AtomicU64::new(0);

#[derive(Clone)]
pub(super) struct MemoryTables {
    pub(super) disk: MemoryDisk,
    pub(super) failure: watch::Sender<Option<String>>,
}

impl MemoryTables {
    fn table(&self, name: String, rows: FakeRows, is_kept: bool) -> Arc<dyn TableFiles> {
        Arc::new(MemoryTable { store: self.clone(), name, rows: Mutex::new(rows), is_kept: Arc::new(is_kept.into()) })
    }
}

impl TableStore for MemoryTables {
    fn create(&self, bytes: u64) -> io::Result<Arc<dyn TableFiles>> {
        if self.disk.0.lock().space_for_tables.is_some_and(|space| space < bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(self.table(NEXT_NAME.fetch_add(1, Ordering::Relaxed).to_string(), FakeRows::default(), false))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn TableFiles>> {
        let rows = self.disk.0.lock().tables.get(name).cloned();
        let rows = rows.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "its table is missing"))?;
        Ok(self.table(name.to_owned(), rows, true))
    }

    fn delete_others(&self, kept: Option<&str>) -> io::Result<()> {
        self.disk.0.lock().tables.retain(|name, _| Some(name.as_str()) == kept);
        Ok(())
    }

    fn read_failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }
}

struct MemoryTable {
    store: MemoryTables,
    name: String,
    rows: Mutex<FakeRows>,
    is_kept: Arc<AtomicBool>,
}

impl TableFiles for MemoryTable {
    fn name(&self) -> &str {
        &self.name
    }

    fn write(&self, changes: TableChanges<'_, '_>, durability: Durability) -> io::Result<()> {
        let mut content = self.store.disk.0.lock();
        let is_kept = self.is_kept.load(Ordering::SeqCst);
        content.begin_write(if is_kept { WriteTarget::KeptTable } else { WriteTarget::NewTable })?;
        let mut rows = self.rows.lock();
        rows.write(changes);
        if durability == Durability::Synced {
            if let Some(is_lost) = content.is_lost.take() {
                rows.delete_where(is_lost);
            }
            content.counters.flushes += 1;
            content.tables.insert(self.name.clone(), rows.clone());
        }
        Ok(())
    }

    fn rows(self: Arc<Self>) -> Arc<dyn BaseRows> {
        let rows = self.rows.lock().clone();
        Arc::new(MemoryRows { rows, is_kept: Arc::clone(&self.is_kept), failure: self.store.failure.clone() })
    }

    fn file_bytes(&self) -> u64 {
        0
    }

    /// Deleted rows take no space here.
    fn start_compaction(self: Arc<Self>) {}

    fn set_kept(&self, is_kept: bool) {
        self.is_kept.store(is_kept, Ordering::SeqCst);
        if !is_kept {
            self.store.disk.0.lock().tables.remove(&self.name);
        }
    }
}

struct MemoryRows {
    rows: FakeRows,
    is_kept: Arc<AtomicBool>,
    failure: watch::Sender<Option<String>>,
}

impl BaseRows for MemoryRows {
    fn get(&self, key: &[u8]) -> io::Result<Option<RowBytes>> {
        self.rows.get(key)
    }

    fn scan(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage> {
        self.rows.scan(range, max_rows)
    }

    fn report(&self, error: &ReadError) {
        if self.is_kept.load(Ordering::SeqCst) {
            self.failure.send_replace(Some(error.to_string()));
        }
    }
}
