//! Tables in RocksDB, each a database of its own in `table-NAME/`: its compactions cannot stall the log, and another
//! one can be received beside it. It has no write-ahead log, since the Raft log is one.

use std::{
    fs, io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use onrush_system::{DiskSpace, sync_dir};
use onrush_table::{BaseRows, ReadError, RowBytes, RowPage};
use onrush_types::RequestId;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, ErrorKind, Options, ReadOptions, ReadTier, Snapshot, WriteBatch,
    WriteOptions,
};
use tokio::sync::watch;
use tracing::{error, warn};

use super::{
    StorageConfig,
    disk::Durability,
    rocksdb_disk::{CHANGE_OVERHEAD, to_io_error, to_usize},
    rocksdb_flush::ingest,
    rocksdb_table_options::{CACHE_BYTES, flush_options, table_options},
    table_files::{Change, TableChanges, TableFiles, TableStore},
};

const PREFIX: &str = "table-";

/// What a large new table leaves to the logs, which stop on a full disk.
const MAX_HEADROOM_BYTES: u64 = 32 << 20;

/// How often a write is tried again while RocksDB's flushes are behind.
const STALL_INTERVAL: Duration = Duration::from_millis(5);

/// The time after a failed compaction, which doubles.
const COMPACTION_PAUSES: Range<Duration> = Duration::from_secs(5)..Duration::from_secs(300);

/// Reading ahead ends at this many deleted rows.
const MAX_SKIPPED_AHEAD: u64 = 512;

/// Whether tables are opened for a running replica, or only read, which needs no lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TableAccess {
    ReadWrite,
    ReadOnly,
}

pub(super) struct RocksDbTables {
    dir: PathBuf,
    config: StorageConfig,
    access: TableAccess,
    failure: watch::Sender<Option<String>>,
}

impl RocksDbTables {
    pub(super) fn new(dir: &Path, config: &StorageConfig, access: TableAccess) -> Self {
        Self { dir: dir.to_owned(), config: config.clone(), access, failure: watch::Sender::default() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{PREFIX}{name}"))
    }

    fn options(&self) -> io::Result<Options> {
        table_options(&self.config, DiskSpace::of(&self.dir).map_or(0, |space| space.total))
    }

    fn table(&self, name: String, db: DB, options: Options, is_kept: bool) -> Arc<dyn TableFiles> {
        let failure = self.failure.clone();
        let flush_options = flush_options(options);
        Arc::new(RocksDbTable { name, db: Some(db), flush_options, is_kept: AtomicBool::new(is_kept), failure })
    }
}

impl TableStore for RocksDbTables {
    fn create(&self, bytes: u64) -> io::Result<Arc<dyn TableFiles>> {
        let needed = bytes.saturating_add(bytes.min(MAX_HEADROOM_BYTES));
        if let Some(space) = DiskSpace::of(&self.dir).filter(|space| space.free < needed) {
            let why =
                format!("a table of {} MiB does not fit into {} MiB of free disk", needed >> 20, space.free >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }

        // A name is never used twice: a reader may still have the table of a deleted replica open.
        let name = RequestId::new().0.to_string();
        let options = self.options()?;
        let path = self.path(&name);
        let db = DB::open(&options, &path).inspect_err(|_| delete_directory(&path)).map_err(to_io_error)?;
        let table = self.table(name, db, options, false);
        sync_dir(&self.dir)?;
        Ok(table)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn TableFiles>> {
        let path = self.path(name);
        if !path.join("CURRENT").try_exists()? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{PREFIX}{name} is missing")));
        }

        let options = self.options()?;
        let db = match self.access {
            TableAccess::ReadWrite => DB::open(&options, path),
            TableAccess::ReadOnly => DB::open_for_read_only(&options, path, false),
        };
        let db = db.map_err(|error| match error.as_ref().contains("No such file") {
            true => io::Error::new(io::ErrorKind::InvalidData, error),
            false => to_io_error(error),
        })?;
        Ok(self.table(name.to_owned(), db, options, true))
    }

    fn delete_others(&self, kept: Option<&str>) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let file_name = entry.file_name();
            if file_name.to_str().and_then(|name| name.strip_prefix(PREFIX)).is_some_and(|name| Some(name) != kept) {
                delete_directory(&entry.path());
            }
        }
        Ok(())
    }

    fn read_failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }
}

struct RocksDbTable {
    name: String,
    /// `None` only while it is dropped.
    db: Option<DB>,
    flush_options: Options,
    is_kept: AtomicBool,
    failure: watch::Sender<Option<String>>,
}

impl RocksDbTable {
    fn db(&self) -> &DB {
        self.db.as_ref().expect("it is only taken by drop")
    }

    /// Returns whether it has succeeded, which RocksDB tells only indirectly.
    fn try_compact(&self) -> bool {
        let count_errors = || self.db().property_int_value("rocksdb.background-errors").ok();
        let errors_before = count_errors();
        let mut options = CompactOptions::default();
        // An earlier compaction may have moved deleted rows there, for a reader.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db().compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
        // A flush fails while an earlier error still keeps compactions from starting.
        count_errors() == errors_before && self.db().flush().is_ok()
    }

    /// Waits for flushes outside of RocksDB. A writer that waits inside blocks the recovery from a flush that has failed
    /// on a full disk, and then waits forever.
    fn write_buffered(&self, changes: &[Change<'_>]) -> io::Result<()> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        options.set_memtable_insert_hint_per_batch(true);
        options.set_no_slowdown(true);
        loop {
            match self.db().write_opt(to_batch(changes), &options) {
                Err(error) if error.kind() == ErrorKind::Incomplete => thread::sleep(STALL_INTERVAL),
                written => return written.map_err(to_io_error),
            }
        }
    }
}

fn to_batch(changes: &[Change<'_>]) -> WriteBatch {
    let bytes = changes.iter().map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len) + CHANGE_OVERHEAD);
    let mut batch = WriteBatch::with_capacity_bytes(bytes.sum());
    for (key, value) in changes {
        match value {
            Some(value) => batch.put(key, value),
            None => batch.delete(key),
        }
    }
    batch
}

impl TableFiles for RocksDbTable {
    fn name(&self) -> &str {
        &self.name
    }

    fn write(&self, changes: TableChanges<'_, '_>, durability: Durability) -> io::Result<()> {
        let changes: Vec<_> = changes.collect();
        match durability {
            Durability::Ordered => self.write_buffered(&changes),
            Durability::Synced => {
                // Also waits while compactions are far behind.
                self.db().flush().map_err(to_io_error)?;
                ingest(self.db(), &self.flush_options, &changes)
            }
        }
    }

    fn rows(self: Arc<Self>) -> Arc<dyn BaseRows> {
        // Blocks are cached without compression.
        let exceeds_cache = to_usize(self.file_bytes()) > CACHE_BYTES / 4;
        Arc::new(RocksDbRows { version: DatabaseVersion::new(self, |table| table.db().snapshot()), exceeds_cache })
    }

    fn file_bytes(&self) -> u64 {
        self.db().property_int_value("rocksdb.live-sst-files-size").ok().flatten().unwrap_or_default()
    }

    fn start_compaction(self: Arc<Self>) {
        let table = Arc::downgrade(&self);
        let compact = move || {
            let mut pause = COMPACTION_PAUSES.start;
            while table.upgrade().is_some_and(|table| !table.try_compact()) {
                warn!(?pause, "compaction failed, and is tried again; check the space on the disk");
                thread::sleep(pause);
                pause = COMPACTION_PAUSES.end.min(pause * 2);
            }
        };
        if let Err(error) = thread::Builder::new().name("raft-compact".to_owned()).spawn(compact) {
            warn!(%error, "space of deleted entries returns only with later writes");
        }
    }

    fn needs_compaction(&self) -> bool {
        let is_set = |property: &str| self.db().property_int_value(property).is_ok_and(|value| value > Some(0));
        is_set("rocksdb.num-running-compactions") || is_set("rocksdb.compaction-pending")
    }

    fn set_kept(&self, is_kept: bool) {
        self.is_kept.store(is_kept, Ordering::SeqCst);
    }
}

impl Drop for RocksDbTable {
    /// The last reader may be on any thread, and deleting gigabytes takes time.
    fn drop(&mut self) {
        let Some(db) = self.db.take().filter(|_| !*self.is_kept.get_mut()) else { return };
        let delete = move || {
            let path = db.path().to_owned();
            drop(db);
            delete_directory(&path);
        };
        if let Err(error) = thread::Builder::new().name("raft-delete".to_owned()).spawn(delete) {
            warn!(%error, "unused table stays until the next start");
        }
    }
}

fn delete_directory(path: &Path) {
    if let Err(error) = fs::remove_dir_all(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        warn!(path = %path.display(), %error, "unused table stays until the next start");
    }
}

self_cell::self_cell!(
    struct DatabaseVersion {
        owner: Arc<RocksDbTable>,
        #[covariant]
        dependent: Snapshot,
    }
);

struct RocksDbRows {
    version: DatabaseVersion,
    exceeds_cache: bool,
}

impl RocksDbRows {
    fn read_page(&self, range: Range<&[u8]>, max_rows: usize, mut options: ReadOptions) -> io::Result<RowPage> {
        options.set_iterate_upper_bound(range.end);
        // A long scan would evict the hot keys.
        options.fill_cache(max_rows < 1_000);
        let mut cursor = self.version.borrow_dependent().raw_iterator_opt(options);

        let mut page = RowPage::default();
        cursor.seek(range.start);
        while let Some((key, value)) = cursor.item() {
            page.push((key.into(), value.into()), max_rows);
            if page.is_full {
                break;
            }
            cursor.next();
        }
        match cursor.status() {
            Err(error) if error.kind() == ErrorKind::Incomplete => page.is_full = true,
            status => status.map_err(to_io_error)?,
        }
        Ok(page)
    }
}

impl BaseRows for RocksDbRows {
    fn get(&self, key: &[u8]) -> io::Result<Option<RowBytes>> {
        let value = self.version.borrow_dependent().get_pinned(key).map_err(to_io_error)?;
        Ok(value.map(|value| RowBytes::from(&*value)))
    }

    fn scan(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage> {
        self.read_page(range, max_rows, ReadOptions::default())
    }

    fn read_ahead(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage> {
        let mut options = ReadOptions::default();
        options.set_max_skippable_internal_keys(MAX_SKIPPED_AHEAD);
        self.read_page(range, max_rows, options)
    }

    fn exceeds_cache(&self) -> bool {
        self.exceeds_cache
    }

    fn get_cached(&self, key: &[u8]) -> io::Result<Option<RowBytes>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        match self.version.borrow_dependent().get_pinned_opt(key, options) {
            Err(error) if error.kind() == ErrorKind::Incomplete => Err(io::ErrorKind::WouldBlock.into()),
            found => Ok(found.map_err(to_io_error)?.map(|value| RowBytes::from(&*value))),
        }
    }

    fn report(&self, error: &ReadError) {
        let table = self.version.borrow_owner();
        error!(path = %table.db().path().display(), %error, "read of a table failed; check the disk");
        if table.is_kept.load(Ordering::SeqCst) {
            table.failure.send_replace(Some(error.to_string()));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytesize::ByteSize;

    use super::*;

    #[test]
    fn writes_that_are_faster_than_the_flushes_all_arrive() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig { write_buffer: ByteSize::kib(64), ..StorageConfig::default() };
        let table = RocksDbTables::new(dir.path(), &config, TableAccess::ReadWrite).create(0).unwrap();
        let value = vec![7; 128 << 10];
        for key in 0..30_u8 {
            table.write(&mut std::iter::once((&[key][..], Some(&value[..]))), Durability::Ordered).unwrap();
        }

        let rows = table.rows();
        assert!((0..30).all(|key| rows.get(&[key]).unwrap().is_some()));
    }
}
