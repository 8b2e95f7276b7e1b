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
};

use onrush_system::{DiskSpace, sync_dir};
use onrush_table::{BaseRows, ReadError, RowBytes, RowPage};
use onrush_types::RequestId;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, Env, ErrorKind, Options, ReadOptions,
    ReadTier, Snapshot, WriteBatch, WriteOptions,
};
use tokio::sync::watch;
use tracing::{error, warn};

use super::{
    StorageConfig,
    disk::Durability,
    rocksdb_disk::{CHANGE_OVERHEAD, database_options, to_io_error, to_usize},
    table_files::{TableChanges, TableFiles, TableStore},
};

const PREFIX: &str = "table-";

/// For blocks, indexes and filters together. The kernel's page cache holds what exceeds it.
const CACHE_BYTES: usize = 32 << 20;

/// The threads for compactions, and those for flushes, which all databases of a process share. Each database uses one
/// of each, so the tables of three groups leave one to the logs.
const BACKGROUND_THREADS: i32 = 4;

/// Flushed files at which they are compacted. Each spans all keys, so a compaction rewrites the whole next level.
const COMPACTION_FILES: i32 = 8;

/// A file is compacted if this many of twice as many consecutive rows are deletions, as at the head of a queue.
const DELETIONS_TO_COMPACT: usize = 8_192;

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

    fn table(&self, name: String, db: DB, is_kept: bool) -> Arc<dyn TableFiles> {
        let failure = self.failure.clone();
        Arc::new(RocksDbTable { name, db: Some(db), is_kept: AtomicBool::new(is_kept), failure })
    }
}

impl TableStore for RocksDbTables {
    fn create(&self, bytes: u64) -> io::Result<Arc<dyn TableFiles>> {
        if let Some(space) = DiskSpace::of(&self.dir).filter(|space| space.free < bytes) {
            let why = format!("a table of {} MiB does not fit into {} MiB of free disk", bytes >> 20, space.free >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }

        // A name is never used twice: a reader may still have the table of a deleted replica open.
        let name = RequestId::new().0.to_string();
        let db = DB::open(&table_options(&self.config)?, self.path(&name)).map_err(to_io_error)?;
        let table = self.table(name, db, false);
        sync_dir(&self.dir)?;
        Ok(table)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn TableFiles>> {
        let path = self.path(name);
        if !path.join("CURRENT").try_exists()? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{PREFIX}{name} is missing")));
        }

        let options = table_options(&self.config)?;
        let db = match self.access {
            TableAccess::ReadWrite => DB::open(&options, path),
            TableAccess::ReadOnly => DB::open_for_read_only(&options, path, false),
        };
        let db = db.map_err(|error| match error.as_ref().contains("No such file") {
            true => io::Error::new(io::ErrorKind::InvalidData, error),
            false => to_io_error(error),
        })?;
        Ok(self.table(name.to_owned(), db, true))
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

fn table_options(config: &StorageConfig) -> io::Result<Options> {
    let mut env = Env::new().map_err(to_io_error)?;
    env.set_low_priority_background_threads(BACKGROUND_THREADS);
    env.set_high_priority_background_threads(BACKGROUND_THREADS);

    // Partitioned, so that the indexes and filters of any number of rows share the cache.
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
    blocks.set_bloom_filter(10.0, false);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = database_options(config);
    options.set_block_based_table_factory(&blocks);
    options.set_write_buffer_size(to_usize(config.write_buffer.as_u64()));
    options.set_db_write_buffer_size(0);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_zero_file_num_compaction_trigger(COMPACTION_FILES);
    options.set_level_zero_slowdown_writes_trigger(COMPACTION_FILES * 4);
    options.set_level_zero_stop_writes_trigger(COMPACTION_FILES * 6);
    options.set_max_bytes_for_level_base(128 << 20);
    options.add_compact_on_deletion_collector_factory(2 * DELETIONS_TO_COMPACT, DELETIONS_TO_COMPACT, 0.0);
    // The syncs of the logs must not wait for a whole file.
    options.set_bytes_per_sync(1 << 20);
    // Otherwise the last reader of a file deletes it.
    options.set_avoid_unnecessary_blocking_io(true);
    Ok(options)
}

struct RocksDbTable {
    name: String,
    /// `None` only while it is dropped.
    db: Option<DB>,
    is_kept: AtomicBool,
    failure: watch::Sender<Option<String>>,
}

impl RocksDbTable {
    fn db(&self) -> &DB {
        self.db.as_ref().expect("it is only taken by drop")
    }
}

impl TableFiles for RocksDbTable {
    fn name(&self) -> &str {
        &self.name
    }

    /// A batch goes into one write buffer, and that becomes one file.
    fn write(&self, changes: TableChanges<'_, '_>, durability: Durability) -> io::Result<()> {
        let changes: Vec<_> = changes.collect();
        let bytes = changes.iter().map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len) + CHANGE_OVERHEAD);
        let mut batch = WriteBatch::with_capacity_bytes(bytes.sum());
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }

        let mut options = WriteOptions::default();
        options.disable_wal(true);
        options.set_memtable_insert_hint_per_batch(true);
        self.db().write_opt(batch, &options).map_err(to_io_error)?;
        match durability {
            Durability::Synced => self.db().flush().map_err(to_io_error),
            Durability::Ordered => Ok(()),
        }
    }

    fn rows(self: Arc<Self>) -> Arc<dyn BaseRows> {
        let file_bytes = self.db().property_int_value("rocksdb.live-sst-files-size").ok().flatten();
        // Blocks are cached without compression.
        let exceeds_cache = file_bytes.is_none_or(|bytes| to_usize(bytes) > CACHE_BYTES / 4);
        Arc::new(RocksDbRows { version: DatabaseVersion::new(self, |table| table.db().snapshot()), exceeds_cache })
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

    fn is_cached(&self, key: &[u8]) -> bool {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        let found = self.version.borrow_dependent().get_pinned_opt(key, options);
        !found.is_err_and(|error| error.kind() == ErrorKind::Incomplete)
    }

    fn report(&self, error: &ReadError) {
        let table = self.version.borrow_owner();
        error!(path = %table.db().path().display(), %error, "read of a table failed; check the disk");
        if table.is_kept.load(Ordering::SeqCst) {
            table.failure.send_replace(Some(error.to_string()));
        }
    }
}
