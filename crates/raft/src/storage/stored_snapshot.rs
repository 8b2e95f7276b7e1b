//! The one snapshot that is kept, and when the next one may be built.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_progress::Progress;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;

use super::{
    SnapshotFile,
    applied_state::AppliedState,
    disk::{Disk, Durability},
    error::StorageFault,
    table_files::{HEAD_KEY, TableFiles, TableVersion},
};
use crate::{
    StateMachine,
    raft_types::{LogId, SnapshotMeta},
};

/// The pause after a snapshot, in multiples of the time that it took to build. Without it, a large state under many
/// writes would be written again and again. The log grows meanwhile, as it should for a large state (Ongaro's
/// dissertation, 5.1.3).
const PAUSE_FACTOR: u32 = 20;

/// The longest pause, however slow the disk was.
const MAX_PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    /// The last log id in the stored file.
    last: Mutex<Option<LogId>>,
    /// Size and last index; 0 without a snapshot. Atomics, so that readers do not wait for the disk.
    bytes: AtomicU64,
    last_index: AtomicU64,
    next_build: Mutex<Instant>,
    /// The stored snapshot, if it has a table. That stays open.
    with_table: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    /// Of the next snapshot.
    pub(crate) progress: Progress,
}

impl StoredSnapshot {
    /// `found` is what the disk has.
    pub(crate) fn new(found: Option<(SnapshotMeta, SnapshotFile)>) -> Self {
        let snapshot = Self {
            last: Mutex::new(found.as_ref().and_then(|(meta, _)| meta.last_log_id)),
            bytes: AtomicU64::new(0),
            last_index: AtomicU64::new(0),
            next_build: Mutex::new(Instant::now()),
            with_table: Mutex::default(),
            progress: Progress::default(),
        };
        if let Some((meta, file)) = found {
            snapshot.remember(&meta, &file);
        }
        snapshot
    }

    pub(crate) fn with_table(&self) -> Option<(SnapshotMeta, SnapshotFile)> {
        self.with_table.lock().clone()
    }

    /// The table of the latest snapshot, if it has one.
    pub(crate) fn table_files(&self) -> Option<Arc<dyn TableFiles>> {
        let snapshot = self.with_table.lock();
        let (_, file) = snapshot.as_ref()?;
        Some(Arc::clone(&file.table()?.files))
    }

    /// The size of the latest snapshot, without its table.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The index of the last entry in the latest snapshot.
    pub(crate) fn last_index(&self) -> u64 {
        self.last_index.load(Ordering::Relaxed)
    }

    pub(crate) fn next_build(&self) -> Instant {
        *self.next_build.lock()
    }

    pub(crate) fn pause_after(&self, build_time: Duration) {
        *self.next_build.lock() = Instant::now() + build_time.saturating_mul(PAUSE_FACTOR).min(MAX_PAUSE);
    }

    /// Stores a snapshot, unless a newer one is stored already. Its table must be a new one. Blocks on the disk.
    pub(crate) fn store(&self, disk: &Disk, meta: &SnapshotMeta, file: &SnapshotFile) -> Result<(), StorageFault> {
        let mut stored = self.last.lock();
        if meta.last_log_id < *stored {
            return Ok(());
        }

        file.store(disk)?;
        *stored = meta.last_log_id;
        let replaced = self.remember(meta, file);
        if let Some(table) = replaced.as_ref().and_then(SnapshotFile::table) {
            table.files.set_kept(false);
        }
        Ok(())
    }

    /// Stores a state whose table is over the stored one, or has no base yet. Blocks on the disk.
    pub(crate) fn flush<S: StateMachine>(
        &self,
        disk: &Disk,
        state: &AppliedState<S>,
    ) -> Result<(SnapshotMeta, SnapshotFile), StorageFault> {
        let stored = self.with_table().and_then(|(_, file)| file.table().cloned());
        let Some((table, stored)) = S::table(state.machine.view()).zip(stored) else {
            let (meta, file) = SnapshotFile::copy_of(state, disk)?;
            self.store(disk, &meta, &file)?;
            info!(state = S::NAME, bytes = S::estimated_bytes(state.machine.view()), "state moved to the disk");
            return Ok((meta, file));
        };

        let (meta, file) = SnapshotFile::encode(state);
        let head = (HEAD_KEY, Some(&file.bytes()[..]));
        stored.files.write(&mut std::iter::once(head).chain(table.changes()), Durability::Synced)?;
        let file = file.with_table(TableVersion::new(stored.files));
        *self.last.lock() = meta.last_log_id;
        self.remember(&meta, &file);
        Ok((meta, file))
    }

    /// Returns the previous snapshot, if that had a table.
    fn remember(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> Option<SnapshotFile> {
        self.bytes.store(file.size(), Ordering::Relaxed);
        self.last_index.store(meta.last_log_id.map_or(0, |id| id.index), Ordering::Relaxed);
        let current = file.table().map(|_| (meta.clone(), file.clone()));
        std::mem::replace(&mut *self.with_table.lock(), current).map(|(_, file)| file)
    }
}
