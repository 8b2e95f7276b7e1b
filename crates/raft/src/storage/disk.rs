//! The interface to the disk: rows, one snapshot, one watermark, tables. Implemented by RocksDB with plain files, and
//! in memory.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;

use super::{error::StorageFault, table_files::TableStore, watermark::Watermark};

/// A column family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// Log entries by index.
    Log,
    /// The vote, the last committed and the last purged log id.
    Meta,
    /// The state with its last applied log id.
    State,
}

/// A change of one row, or of a range of rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RowChange {
    Put(Table, Vec<u8>, Vec<u8>),
    Delete(Table, Vec<u8>),
    /// From the first key (inclusive) to the second one (exclusive).
    DeleteRange(Table, Vec<u8>, Vec<u8>),
}

/// When a write must be on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    /// Before the call returns.
    Synced,
    /// No later than the next synced write. Writes reach the disk in their order.
    Ordered,
}

/// Called for each row; `false` ends the scan.
pub(crate) type RowVisitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, StorageFault>;

/// Rows in tables, ordered by key.
pub(crate) trait RowStore: Send + Sync {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>>;
    /// Visits the rows from `from` upwards.
    fn scan(&self, table: Table, from: &[u8], visit: RowVisitor<'_>) -> Result<(), StorageFault>;
    /// Writes all changes atomically, after all previous writes.
    fn write(&self, changes: Vec<RowChange>, durability: Durability) -> io::Result<()>;
}

/// The files beside the rows.
pub(crate) trait FileStore: Send + Sync {
    fn read_snapshot(&self) -> io::Result<Option<Bytes>>;
    /// Replaces the snapshot. A crash leaves either the old or the new one, complete.
    fn replace_snapshot(&self, snapshot: &Bytes) -> io::Result<()>;
    /// Renames a damaged snapshot, so that it can be examined.
    fn set_snapshot_aside(&self) -> io::Result<()>;
    fn read_watermark(&self) -> io::Result<Option<Watermark>>;
    fn write_watermark(&self, watermark: &Watermark, durability: Durability) -> io::Result<()>;
}

#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) rows: Arc<dyn RowStore>,
    pub(crate) files: Arc<dyn FileStore>,
    pub(crate) tables: Arc<dyn TableStore>,
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Disk")
    }
}
