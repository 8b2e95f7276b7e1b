//! The log, the vote, the state and its snapshot on disk.
//!
//! Knows: what must be on disk before what, and how to detect a disk that has lost or changed something.
//! Does not know: who leads, how peers are reached.
//!
//! [`open`] stores everything in RocksDB and two files. `memory_disk::open` (feature `test-util`) models the same disk
//! in memory.
mod applied_state; // the state machine with the index that it has reached, as rows
mod config;
mod current_state; // the state that entries change, and the flush of its table
mod disk; // the interface: rows, one snapshot, one watermark
#[cfg(any(test, feature = "test-util"))]
pub(crate) mod driver; // commits entries without openraft
mod error;
#[cfg(feature = "rocksdb")]
mod files; // the snapshot and the watermark
mod io_worker; // the threads that may block
mod load; // checks what is found at the start, and completes or refuses it
pub(crate) mod log_chain; // log rows with checksums, and the check of the whole log
mod log_size; // how many bytes the log has
mod log_store; // openraft's log storage
#[cfg(feature = "rocksdb")]
mod marker; // the file that says what a directory contains
#[cfg(any(test, feature = "test-util"))]
pub mod memory_disk;
mod recent_entries; // the end of the log in memory
#[cfg(feature = "rocksdb")]
mod rocksdb_disk; // the interface over RocksDB and files
#[cfg(feature = "rocksdb")]
mod rocksdb_flush; // the changes of a table as files
#[cfg(feature = "rocksdb")]
mod rocksdb_table; // tables in RocksDB
#[cfg(feature = "rocksdb")]
mod rocksdb_table_options;
#[cfg(feature = "rocksdb")]
mod scratch_table; // for a state that is being restored
#[cfg(feature = "rocksdb")]
mod single_voter; // turns one member's data into a new group
mod snapshot_file; // the snapshot's format
mod state_store; // openraft's state machine storage
mod stored_snapshot; // the snapshot that is kept, and when the next one is due
mod table_files; // the interface to tables, and how one replaces another
#[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only files encode it"))]
mod watermark; // how far the log must reach
mod write_latency; // how long appends take

use std::sync::Arc;

use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftStateMachine as _};
use tokio::sync::watch;

pub use self::{
    config::StorageConfig,
    disk::Table,
    error::{StorageFault, StorageOpenError},
};
pub(crate) use self::{
    disk::{Disk, RowChange, RowStore},
    io_worker::IoWorker,
    log_size::LogSize,
    log_store::LogStore,
    snapshot_file::SnapshotFile,
    state_store::StateStore,
    stored_snapshot::StoredSnapshot,
    table_files::{TableStore, TableVersion, append_rows},
    write_latency::WriteLatency,
};
#[cfg(feature = "rocksdb")]
pub use self::{
    rocksdb_disk::{open, reset_to_single_voter},
    scratch_table::ScratchTable,
    single_voter::{StoredMember, read_member},
};
use crate::{Departure, LogPosition, StateMachine};

/// Everything that a member stores of a group. Its directory is released when all parts are dropped.
#[derive(Debug)]
pub struct Storage<S: StateMachine> {
    pub(crate) log: LogStore<S>,
    pub(crate) state: StateStore<S>,
    pub(crate) bulk_worker: IoWorker,
    /// The latest view of the state; notifies on every change.
    pub view: watch::Receiver<Arc<S::View>>,
    /// The index of the last applied entry, 0 before the first. Notifies after `view` shows the entry's effects.
    pub applied: watch::Receiver<u64>,
    /// When this node last left the group and deleted its state. The user of this crate stores it.
    pub departure: Option<Departure>,
}

impl<S: StateMachine> Storage<S> {
    /// Lets `prepare` add what is not stored to the state: now, and to each snapshot from the leader.
    ///
    /// # Errors
    /// `prepare` has failed, or the storage's thread has ended.
    pub async fn prepare_states(
        &mut self,
        prepare: impl Fn(&mut S) -> Result<(), crate::ReadError> + Send + Sync + 'static,
    ) -> Result<(), String> {
        self.state.prepare_states(Arc::new(prepare)).await.map_err(|fault| fault.to_string())
    }

    /// The vote and the last log entry on this disk, or the last applied one after a snapshot has gone beyond the log.
    ///
    /// # Errors
    /// Why the log cannot be read.
    pub async fn position(&mut self) -> Result<LogPosition, String> {
        let describe = |error: std::io::Error| error.to_string();
        let vote = self.log.reader().read_vote().await.map_err(describe)?;
        let logged = self.log.get_log_state().await.map_err(describe)?.last_log_id;
        let (applied, _) = self.state.applied_state().await.map_err(describe)?;
        Ok(LogPosition { vote, last_log: logged.max(applied) })
    }
}

#[cfg(test)]
mod tests;
