//! The disk over RocksDB and two plain files.
//!
//! A directory contains `FORMAT` (which state machine it belongs to), `db/`, `snapshot`, `watermark` and tables, and
//! nothing else.

use std::{
    io,
    marker::PhantomData,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use onrush_types::NodeId;
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Direction, ErrorKind,
    FlushOptions, IteratorMode, LogLevel, Options, ReadOptions, WriteBatch, properties::NUM_IMMUTABLE_MEM_TABLE,
};
use tokio::time::Instant;
use tracing::warn;

use super::{
    Storage, StorageConfig, StorageFault, StorageOpenError,
    disk::{Disk, Durability, RowChange, RowStore, RowVisitor, Table},
    files::FileDirectory,
    io_worker::IoWorker,
    load::{StorageWorkers, load, read_log},
    marker::{LAYOUT_VERSION, claim_directory},
    rocksdb_table::{RocksDbTables, TableAccess},
    single_voter,
    state_store::StateWorkers,
};
use crate::{StateMachine, metrics};

const TABLES: [Table; 3] = [Table::Log, Table::Meta, Table::State];
/// The interval at which a directory in use is tried again.
const LOCK_RETRY: Duration = Duration::from_millis(20);
/// The most that a write batch needs for a change beside its key and its row, including its own header.
pub(super) const CHANGE_OVERHEAD: usize = 24;
/// Flushed files of the state at which they are compacted; RocksDB's default is 4. Each of them spans all keys, so a
/// compaction rewrites the whole next level. More files only slow down reads, and the state is read once, at the start.
const STATE_COMPACTION_FILES: i32 = 16;
/// Full write buffers of the log that wait for its next purge. What that deletes never reaches a sorted file.
const WAITING_LOG_BUFFERS: i32 = 4;

/// Opens a group's directory, which is created if it is missing. Blocks on the disk, and up to
/// [`StorageConfig::lock_wait`] while another process has the directory open.
///
/// # Errors
/// The directory is in use, belongs to something else, cannot be read, was written by a newer build, or is damaged.
/// Each error says what to do.
pub fn open<S: StateMachine>(dir: &Path, config: &StorageConfig) -> Result<Storage<S>, StorageOpenError> {
    let at = |fault: StorageFault| fault.at(dir.to_owned());
    metrics::describe();
    let disk = open_disk::<S>(dir, config, TableAccess::ReadWrite)?;
    let workers = spawn_workers::<S>().map_err(|error| at(error.into()))?;
    load(disk, workers, config).map_err(at)
}

/// Makes `node` the only voter of a new group, with the state that `change` makes of what is in the directory, which
/// may be empty. Blocks on the disk. The directory must not be open elsewhere.
///
/// # Errors
/// As for [`open`].
pub fn reset_to_single_voter<S: StateMachine>(
    dir: &Path,
    config: &StorageConfig,
    node: NodeId,
    change: impl FnOnce(&mut S),
) -> Result<S, StorageOpenError> {
    let disk = open_disk::<S>(dir, config, TableAccess::ReadOnly)?;
    single_voter::reset(&disk, node, change).map_err(|fault| fault.at(dir.to_owned()))
}

pub(super) fn open_disk<S: StateMachine>(
    dir: &Path,
    config: &StorageConfig,
    access: TableAccess,
) -> Result<Disk, StorageOpenError> {
    claim_directory::<S>(dir)?;
    let rows = match open_rows::<S>(dir, config, &database_options(config)) {
        Err(StorageOpenError::Damaged { why, .. }) => open_before_tear::<S>(dir, config, &why)?,
        opened => opened?,
    };
    let tables = Arc::new(RocksDbTables::new(dir, config, access));
    Ok(Disk { rows: Arc::new(rows), files: Arc::new(open_files(dir)?), tables })
}

fn open_files(dir: &Path) -> Result<FileDirectory, StorageOpenError> {
    FileDirectory::open(dir).map_err(|error| StorageFault::Io(error).at(dir.to_owned()))
}

/// Opens the database with the writes before the first unreadable one. After a power cut, the writes behind the last
/// synced one can have gaps, because file systems write pages in any order.
///
/// Whether anything acknowledged is missing is checked first, without changing the database.
fn open_before_tear<S: StateMachine>(
    dir: &Path,
    config: &StorageConfig,
    why: &str,
) -> Result<RocksDbRows<S>, StorageOpenError> {
    let mut options = database_options(config);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    let db = DB::open_cf_descriptors_read_only(&options, dir.join("db"), column_families::<S>(config), false);
    let rows = RocksDbRows::<S> { db: db.map_err(|error| open_error(&error, dir))?, machine: PhantomData };
    let tables = Arc::new(RocksDbTables::new(dir, config, TableAccess::ReadOnly));
    let found = Disk { rows: Arc::new(rows), files: Arc::new(open_files(dir)?), tables };
    read_log::<S>(&found).map_err(|fault| fault.at(dir.to_owned()))?;
    drop(found);
    warn!(why, "end of the write-ahead log is torn, as after a power failure; all acknowledged entries are there");
    open_rows::<S>(dir, config, &options)
}

fn spawn_workers<S: StateMachine>() -> io::Result<StorageWorkers> {
    let state = IoWorker::spawn_thread(&format!("raft-{}", S::NAME))?;
    let snapshot = IoWorker::spawn_thread("raft-snapshot")?;
    Ok(StorageWorkers {
        log: IoWorker::spawn_thread("raft-log")?,
        log_reads: IoWorker::BlockingPool,
        bulk: IoWorker::BlockingPool,
        state: StateWorkers { state, snapshot },
    })
}

struct RocksDbRows<S> {
    db: DB,
    machine: PhantomData<fn() -> S>,
}

const fn family_name<S: StateMachine>(table: Table) -> &'static str {
    match table {
        Table::Log => "log",
        Table::Meta => "meta",
        Table::State => S::NAME,
    }
}

fn open_rows<S: StateMachine>(
    dir: &Path,
    config: &StorageConfig,
    options: &Options,
) -> Result<RocksDbRows<S>, StorageOpenError> {
    let path = dir.join("db");
    let mut waited = Duration::ZERO;
    loop {
        let error = match open_database::<S>(&path, config, options) {
            Ok(db) => return Ok(RocksDbRows { db, machine: PhantomData }),
            Err(error) => error,
        };
        if !is_locked(&error) {
            return Err(open_error(&error, dir));
        }
        if waited >= config.lock_wait {
            return Err(StorageOpenError::InUse { dir: dir.to_owned() });
        }
        thread::sleep(LOCK_RETRY);
        waited += LOCK_RETRY;
    }
}

fn open_database<S: StateMachine>(
    path: &Path,
    config: &StorageConfig,
    options: &Options,
) -> Result<DB, rocksdb::Error> {
    let mut options = options.clone();
    if S::ROWS.is_none() {
        // Only the log has write buffers here. The setting limits the changes that the table keeps in memory.
        options.set_db_write_buffer_size(0);
    }
    DB::open_cf_descriptors(&options, path, column_families::<S>(config))
}

fn column_families<S: StateMachine>(config: &StorageConfig) -> [ColumnFamilyDescriptor; TABLES.len()] {
    let cache = Cache::new_lru_cache(to_usize(config.block_cache.as_u64()));
    TABLES.map(|table| {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&cache);
        blocks.set_cache_index_and_filter_blocks(true);
        let mut options = Options::default();
        options.set_block_based_table_factory(&blocks);
        options.set_write_buffer_size(to_usize(config.write_buffer.as_u64()));
        options.set_max_write_buffer_number(2);
        // Entries of the log are deleted soon after they are flushed.
        let compression = if table == Table::Log { DBCompressionType::None } else { DBCompressionType::Lz4 };
        options.set_compression_type(compression);
        if table == Table::Log {
            options.set_min_write_buffer_number_to_merge(WAITING_LOG_BUFFERS);
            options.set_max_write_buffer_number(WAITING_LOG_BUFFERS + 2);
        }
        if table == Table::State {
            options.set_level_zero_file_num_compaction_trigger(STATE_COMPACTION_FILES);
            options.set_level_zero_slowdown_writes_trigger(STATE_COMPACTION_FILES * 3);
            options.set_level_zero_stop_writes_trigger(STATE_COMPACTION_FILES * 4);
        }
        ColumnFamilyDescriptor::new(family_name::<S>(table), options)
    })
}

pub(super) fn database_options(config: &StorageConfig) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    // A power cut can leave a shorter file. `open_before_tear` decides about anything else that does not read back.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_db_write_buffer_size(to_usize(config.write_buffers_total.as_u64()));
    options.set_max_total_wal_size(config.wal_total.as_u64());
    options.set_max_open_files(i32::try_from(config.open_files).unwrap_or(i32::MAX));
    options.set_max_background_jobs(2);
    options.set_max_manifest_file_size(4 << 20);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_log_level(LogLevel::Warn);
    options.set_stats_dump_period_sec(0);
    options
}

pub(super) fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// RocksDB reports a lock in the error's text only. A lock of another process and one of this process both name the
/// file `LOCK`.
fn is_locked(error: &rocksdb::Error) -> bool {
    let text = error.as_ref();
    // RocksDB deletes its old text logs before it takes the lock. One that the owner of the lock deletes first is not
    // damage.
    let log_is_gone = text.contains("No such file") && text.contains("/LOG.old.");
    error.kind() == ErrorKind::IOError
        && (text.contains("lock hold by current process") || text.contains("While lock file") || log_is_gone)
}

fn open_error(error: &rocksdb::Error, dir: &Path) -> StorageOpenError {
    let dir: PathBuf = dir.to_owned();
    match error.kind() {
        ErrorKind::Corruption => StorageOpenError::Damaged { dir, why: error.to_string() },
        ErrorKind::InvalidArgument if error.as_ref().contains("olumn families not opened") => {
            StorageOpenError::Newer { dir, found: LAYOUT_VERSION + 1, known: LAYOUT_VERSION }
        }
        _ => StorageOpenError::Io { dir, cause: to_io_error(error.clone()) },
    }
}

pub(super) fn to_io_error(error: rocksdb::Error) -> io::Error {
    let kind = match error.kind() {
        ErrorKind::Corruption => io::ErrorKind::InvalidData,
        ErrorKind::IOError if error.as_ref().contains("No space left") => io::ErrorKind::StorageFull,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

/// The space that a change takes in a write batch, or a little more.
fn batch_bytes(change: &RowChange) -> usize {
    let content = match change {
        RowChange::Put(_, first, second) | RowChange::DeleteRange(_, first, second) => first.len() + second.len(),
        RowChange::Delete(_, key) => key.len(),
    };
    content + CHANGE_OVERHEAD
}

impl<S: StateMachine> RocksDbRows<S> {
    fn family(&self, table: Table) -> io::Result<&rocksdb::ColumnFamily> {
        let name = family_name::<S>(table);
        self.db.cf_handle(name).ok_or_else(|| io::Error::other(format!("the database has no column family {name}")))
    }

    /// Starts to flush what is left of the log's full write buffers, if it has any.
    fn flush_log(&self) -> io::Result<()> {
        let log = self.family(Table::Log)?;
        if self.db.property_int_value_cf(log, NUM_IMMUTABLE_MEM_TABLE).map_err(to_io_error)? == Some(0) {
            return Ok(());
        }

        let mut options = FlushOptions::default();
        options.set_wait(false);
        // The write-ahead log stays until both are flushed.
        self.db.flush_cfs_opt(&[log, self.family(Table::Meta)?], &options).map_err(to_io_error)
    }
}

impl<S: StateMachine> RowStore for RocksDbRows<S> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.db.get_cf(self.family(table)?, key).map_err(to_io_error)
    }

    fn scan(&self, table: Table, from: &[u8], visit: RowVisitor<'_>) -> Result<(), StorageFault> {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        let rows = self.db.iterator_cf_opt(self.family(table)?, options, IteratorMode::From(from, Direction::Forward));
        for row in rows {
            let (key, value) = row.map_err(to_io_error)?;
            if !visit(&key, &value)? {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, changes: Vec<RowChange>, durability: Durability) -> io::Result<()> {
        // A purge, or the rare truncation.
        let cuts_log = matches!(changes.first(), Some(RowChange::DeleteRange(Table::Log, ..)));
        let mut batch = WriteBatch::with_capacity_bytes(changes.iter().map(batch_bytes).sum());
        for change in changes {
            match change {
                RowChange::Put(table, key, row) => batch.put_cf(self.family(table)?, key, row),
                RowChange::Delete(table, key) => batch.delete_cf(self.family(table)?, key),
                RowChange::DeleteRange(table, from, to) => batch.delete_range_cf(self.family(table)?, from, to),
            }
        }

        let started = Instant::now();
        self.db.write(batch).map_err(to_io_error)?;
        if durability == Durability::Synced {
            // Unlike a write with `sync`, this closes the write-ahead logs of full buffers. While those are open, each
            // sync also writes and syncs the manifest.
            self.db.flush_wal(true).map_err(to_io_error)?;
            metrics::record_sync(started.elapsed());
        }
        if cuts_log {
            self.flush_log()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytesize::ByteSize;
    use rocksdb::{WaitForCompactOptions, statistics::Ticker};

    use super::*;
    use crate::counter::Counter;

    #[test]
    fn only_synced_writes_sync_the_write_ahead_log() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig::default();
        let mut options = database_options(&config);
        options.enable_statistics();
        let db = open_database::<Counter>(dir.path(), &config, &options).unwrap();
        let rows = RocksDbRows::<Counter> { db, machine: PhantomData };
        let syncs = |durability| {
            let before = options.get_ticker_count(Ticker::WalFileSynced);
            rows.write(vec![RowChange::Put(Table::Meta, b"key".to_vec(), b"row".to_vec())], durability).unwrap();
            options.get_ticker_count(Ticker::WalFileSynced) - before
        };
        assert_eq!((syncs(Durability::Ordered), syncs(Durability::Synced)), (0, 1));
    }

    #[test]
    fn a_sync_leaves_the_manifest_alone_while_full_buffers_wait() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig { write_buffer: ByteSize::mib(1), ..StorageConfig::default() };
        let rows = open_rows::<Counter>(dir.path(), &config, &database_options(&config)).unwrap();
        let append = |index, bytes| {
            rows.write(vec![RowChange::Put(Table::Log, vec![index], vec![index; bytes])], Durability::Synced).unwrap();
        };
        (0..15).for_each(|index| append(index, 100_000));
        let full_buffers = rows.db.property_int_value_cf(rows.family(Table::Log).unwrap(), NUM_IMMUTABLE_MEM_TABLE);
        assert_eq!(full_buffers, Ok(Some(1)));
        let manifest = rows.db.path().join(fs::read_to_string(rows.db.path().join("CURRENT")).unwrap().trim());
        let bytes_before = manifest.metadata().unwrap().len();

        append(15, 1);

        assert_eq!(manifest.metadata().unwrap().len(), bytes_before);
    }

    #[test]
    fn entries_that_are_purged_soon_reach_no_sorted_file() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig { write_buffer: ByteSize::mib(1), ..StorageConfig::default() };
        let rows = open_rows::<Counter>(dir.path(), &config, &database_options(&config)).unwrap();
        for index in 0..30 {
            let entry = RowChange::Put(Table::Log, vec![index], vec![index; 100_000]);
            rows.write(vec![entry], Durability::Ordered).unwrap();
        }

        rows.write(vec![RowChange::DeleteRange(Table::Log, vec![0], vec![28])], Durability::Synced).unwrap();
        rows.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();

        let flushed_bytes: usize = rows.db.live_files().unwrap().iter().map(|file| file.size).sum();
        assert!((200_000..300_000).contains(&flushed_bytes), "{flushed_bytes}");
        assert_eq!(rows.get(Table::Log, &[27]).unwrap(), None);
        assert_eq!(rows.get(Table::Log, &[28]).unwrap(), Some(vec![28; 100_000]));
    }
}
