//! Applies log entries to the state machine, and builds and installs snapshots.
//!
//! Applying is total: entries were decoded when they were read from the log, and [`StateMachine::apply`] returns an
//! outcome for a violated rule. Only the disk can fail. The published state then stays as it was, and the node stops.
//!
//! The effects of a batch, the last applied log id and the membership are one write. It is ordered, not synced: the
//! entries themselves are synced in the log, so a power cut that loses the effects loses the log id with them, and the
//! same entries are applied again. A purge is a later synced write, so no entry is deleted before its effects are on
//! disk. A state machine without rows writes nothing here: only entries that a stored snapshot contains are purged.

use std::sync::Arc;

use openraft::{OptionalSend, RaftSnapshotBuilder, storage::RaftStateMachine};
use tokio::{sync::watch, time::Instant};
use tracing::{error, info};

use super::{
    SnapshotFile, StoredSnapshot,
    applied_state::{AppliedState, Transition},
    disk::{Disk, Durability},
    error::StorageFault,
    io_worker::IoWorker,
    log_store::any_error,
};
use crate::{
    StateMachine,
    raft_types::{Entry, LogId, Snapshot, SnapshotMeta, StorageError, StorageIOError, StoredMembership, TypeConfig},
};

/// The threads of a [`StateStore`].
#[derive(Debug)]
pub(crate) struct StateWorkers {
    pub(crate) state: IoWorker,
    pub(crate) snapshot: IoWorker,
}

#[derive(Debug)]
pub(crate) struct StateStore<S: StateMachine> {
    disk: Disk,
    workers: StateWorkers,
    snapshot: Arc<StoredSnapshot>,
    max_snapshot: u64,
    state: AppliedState<S>,
    view: watch::Sender<Arc<S::View>>,
    applied: watch::Sender<u64>,
}

/// Builds a snapshot of one state while entries are applied to the next ones.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder<S> {
    disk: Disk,
    worker: IoWorker,
    snapshot: Arc<StoredSnapshot>,
    state: AppliedState<S>,
}

impl<S: StateMachine> StateStore<S> {
    pub(crate) fn new(
        disk: Disk,
        workers: StateWorkers,
        state: AppliedState<S>,
        snapshot: Option<LogId>,
        max_snapshot: u64,
    ) -> Self {
        let view = watch::Sender::new(Arc::clone(state.machine.view()));
        let applied = watch::Sender::new(state.applied.map_or(0, |id| id.index));
        let snapshot = Arc::new(StoredSnapshot::new(snapshot));
        Self { disk, workers, snapshot, max_snapshot, state, view, applied }
    }

    /// Keeps the last view readable after this store is gone: a node whose disk is full still serves calls.
    pub(crate) fn view_sender(&self) -> watch::Sender<Arc<S::View>> {
        self.view.clone()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(crate) fn stored_snapshot(&self) -> Arc<StoredSnapshot> {
        Arc::clone(&self.snapshot)
    }

    /// The thread for work with snapshots that entries must not wait for.
    pub(crate) fn snapshot_worker(&self) -> IoWorker {
        self.workers.snapshot.clone()
    }

    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn current(&self) -> &AppliedState<S> {
        &self.state
    }

    /// Publishes a state: first its view, then its index.
    fn publish(&mut self, state: AppliedState<S>) {
        let view = state.machine.view();
        if !Arc::ptr_eq(self.state.machine.view(), view) {
            self.view.send_replace(Arc::clone(view));
        }
        self.applied.send_replace(state.applied.map_or(0, |id| id.index));
        self.state = state;
    }

    fn snapshot_builder(&self) -> SnapshotBuilder<S> {
        SnapshotBuilder {
            disk: self.disk.clone(),
            worker: self.workers.snapshot.clone(),
            snapshot: Arc::clone(&self.snapshot),
            state: self.state.clone(),
        }
    }
}

impl<S: StateMachine> RaftStateMachine<TypeConfig<S>> for StateStore<S> {
    type SnapshotBuilder = SnapshotBuilder<S>;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok((self.state.applied, self.state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Vec<S::Outcome>>, StorageError>
    where
        I: IntoIterator<Item = Entry<S>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry<S>> = entries.into_iter().collect();
        let state = self.state.clone();
        let disk = self.disk.clone();
        let apply = move || {
            let Transition { state, outcomes, changes } = state.apply(&entries);
            if !changes.is_empty() {
                disk.rows.write(changes, Durability::Ordered)?;
            }
            Ok((state, outcomes))
        };
        let applied = self.workers.state.run(apply).await;
        let (state, outcomes) = applied.map_err(|fault| StorageIOError::write_state_machine(any_error(fault)))?;
        self.publish(state);
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<S> {
        self.snapshot_builder()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotFile>, StorageError> {
        Ok(Box::default())
    }

    /// Stores the file first, then all rows in one batch. A crash in between is completed at the next start, because
    /// the file is then ahead of the rows.
    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: Box<SnapshotFile>) -> Result<(), StorageError> {
        let disk = self.disk.clone();
        let snapshot = Arc::clone(&self.snapshot);
        let expected = meta.clone();
        let max_snapshot = self.max_snapshot;
        let install = move || {
            if file.size() > max_snapshot {
                let why = format!("the snapshot has more than {max_snapshot} bytes (max-snapshot)");
                return Err(StorageFault::damaged(why));
            }
            let state = file.decode_received::<S>(&expected)?;
            snapshot.store(&disk, state.applied, &file)?;
            disk.rows.write(state.replace_all(), Durability::Synced)?;
            Ok(state)
        };
        let installed = self.workers.state.run(install).await;
        let signature = Some(meta.signature());
        self.publish(installed.map_err(|fault| StorageIOError::write_snapshot(signature, any_error(fault)))?);
        let last_index = meta.last_log_id.map(|id| id.index);
        info!(state = S::NAME, last_index, "installed a snapshot from the leader");
        Ok(())
    }

    /// Entries are not applied meanwhile, so this does not wait for a snapshot that is being built: files are replaced
    /// atomically.
    ///
    /// A damaged file is not a reason to stop: another one is built from the state in memory.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<S>>, StorageError> {
        let disk = self.disk.clone();
        let snapshot = Arc::clone(&self.snapshot);
        let read = move || {
            let Some(bytes) = disk.files.read_snapshot()? else { return Ok(None) };
            let file = SnapshotFile::new(bytes);
            let meta = file.describe::<S>();
            // Otherwise it is known, and that of a newer file may just have been set.
            if snapshot.bytes() == 0 {
                snapshot.set_size(&file, meta.as_ref().ok().and_then(|meta| meta.last_log_id));
            }
            Ok(Some((meta, file)))
        };
        let found = self.workers.state.run(read).await;
        match found.map_err(|fault| StorageIOError::read_snapshot(None, any_error(fault)))? {
            None => Ok(None),
            Some((Ok(meta), file)) => Ok(Some(Snapshot::<S> { meta, snapshot: Box::new(file) })),
            Some((Err(error), _)) => {
                error!(state = S::NAME, %error, "stored snapshot is damaged, building another one; check the disk");
                self.snapshot_builder().build().await.map(Some)
            }
        }
    }
}

impl<S: StateMachine> RaftSnapshotBuilder<TypeConfig<S>> for SnapshotBuilder<S> {
    async fn build_snapshot(&mut self) -> Result<Snapshot<S>, StorageError> {
        tokio::time::sleep_until(self.snapshot.next_build()).await;
        self.build().await
    }
}

impl<S: StateMachine> SnapshotBuilder<S> {
    async fn build(&self) -> Result<Snapshot<S>, StorageError> {
        let disk = self.disk.clone();
        let snapshot = Arc::clone(&self.snapshot);
        let state = self.state.clone();
        let build = move || {
            let started = Instant::now();
            let (meta, file) = SnapshotFile::encode(&state);
            snapshot.store(&disk, state.applied, &file)?;
            snapshot.pause_after(started.elapsed());
            Ok((meta, file))
        };
        let built = self.worker.run(build).await;
        let (meta, file) = built.map_err(|fault| StorageIOError::write_snapshot(None, any_error(fault)))?;
        Ok(Snapshot::<S> { meta, snapshot: Box::new(file) })
    }
}
