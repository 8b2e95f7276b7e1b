//! The interface to tables on disk, which hold the rows of a state that outgrows memory.
//!
//! A directory has one table that counts: the one that its file `snapshot` names. Others are being written, or were
//! replaced and still have readers. The row with [`HEAD_KEY`] has the rest of the state, with its last log id.

use std::{io, sync::Arc};

use bytes::Bytes;
use onrush_table::{BaseRows, Row, RowPage, Table, all_keys, catch_read_error};
use tokio::sync::watch;

use super::{
    disk::{Disk, Durability},
    error::StorageFault,
};

/// The key of the row with the [`SnapshotFile`](super::SnapshotFile).
pub(crate) const HEAD_KEY: &[u8] = &[0];

/// What the file `snapshot` has before the name of a table.
const POINTER: &[u8] = b"onrush table ";

/// A key with its new value; `None` deletes.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

pub(crate) type TableChanges<'a, 'b> = &'a mut dyn Iterator<Item = Change<'b>>;

/// The tables of one directory.
pub(crate) trait TableStore: Send + Sync {
    /// An empty table that is not kept. Fails if the disk has no space for rows of this size.
    fn create(&self, bytes: u64) -> io::Result<Arc<dyn TableFiles>>;
    /// A table that is kept.
    fn open(&self, name: &str) -> io::Result<Arc<dyn TableFiles>>;
    /// Deletes what a crash has left.
    fn delete_others(&self, kept: Option<&str>) -> io::Result<()>;
    /// Why a read of the table that is kept has failed.
    fn read_failure(&self) -> watch::Receiver<Option<String>>;
}

/// One table.
pub(crate) trait TableFiles: Send + Sync {
    fn name(&self) -> &str;
    /// Writes changes atomically. Their keys are in order. Only a synced write is durable, together with all before it;
    /// it must not be empty.
    fn write(&self, changes: TableChanges<'_, '_>, durability: Durability) -> io::Result<()>;
    /// The rows as they are now.
    fn rows(self: Arc<Self>) -> Arc<dyn BaseRows>;
    /// The size on disk, which includes deleted rows until their compaction.
    fn file_bytes(&self) -> u64;
    /// Frees the space of deleted rows that no reader sees, in the background.
    fn start_compaction(self: Arc<Self>);
    /// Whether a compaction is running or due.
    fn needs_compaction(&self) -> bool {
        false
    }
    /// A table that is not kept is deleted after its last reader.
    fn set_kept(&self, is_kept: bool);
}

/// The rows of one snapshot.
#[derive(Clone)]
pub(crate) struct TableVersion {
    pub(crate) files: Arc<dyn TableFiles>,
    pub(crate) rows: Arc<dyn BaseRows>,
}

impl TableVersion {
    pub(crate) fn new(files: Arc<dyn TableFiles>) -> Self {
        Self { rows: Arc::clone(&files).rows(), files }
    }

    /// Copies all rows into a new table, which does not count yet. Blocks on the disk.
    pub(crate) fn copy_of(table: &Table, disk: &Disk, bytes: u64) -> Result<Self, StorageFault> {
        let files = disk.tables.create(bytes)?;
        catch_read_error(|| {
            let mut page = RowPage::default();
            for row in table.scan(all_keys()) {
                page.push(row, usize::MAX);
                if page.is_full {
                    append_rows(&*files, &std::mem::take(&mut page).rows)?;
                }
            }
            append_rows(&*files, &page.rows)
        })??;
        Ok(Self::new(files))
    }

    /// Makes a new table the one that counts. A crash leaves it or the previous snapshot.
    pub(crate) fn commit(&self, disk: &Disk, head: &[u8]) -> io::Result<()> {
        self.files.write(&mut std::iter::once((HEAD_KEY, Some(head))), Durability::Synced)?;
        // Before the file is replaced, which may take effect although it fails.
        self.files.set_kept(true);
        disk.files.replace_snapshot(&Bytes::from([POINTER, self.files.name().as_bytes()].concat()))
    }
}

/// Adds rows to a table that does not count yet.
pub(crate) fn append_rows(files: &dyn TableFiles, rows: &[Row]) -> io::Result<()> {
    files.write(&mut rows.iter().map(|(key, value)| (&**key, Some(&**value))), Durability::Ordered)
}

/// The name of the table that the file `snapshot` points to; `None` if the file is a snapshot itself.
pub(crate) fn read_pointer(file: &[u8]) -> Option<&str> {
    let name = std::str::from_utf8(file.strip_prefix(POINTER)?).ok()?;
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-').then_some(name)
}
