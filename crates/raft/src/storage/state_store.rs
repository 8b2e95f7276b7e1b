//! Applies log entries to the state machine, and builds and installs snapshots.
//!
//! Applying is total: entries were decoded when they were read from the log, and [`StateMachine::apply`] returns an
//! outcome for a violated rule. Only the disk can fail. The published state then stays as it was, and the node stops.
//!
//! The effects of a batch, the last applied log id and the membership are one write. It is ordered, not synced: the
//! entries themselves are synced in the log, so a power cut that loses the effects loses the log id with them, and the
//! same entries are applied again. A purge is a later synced write, so no entry is deleted before its effects are on
//! disk. A state machine without rows writes nothing here: only entries that a stored snapshot contains are purged.

use std::{fmt, io, sync::Arc, time::Duration};

use futures::{Stream, TryStreamExt as _};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep},
};
use tracing::{error, info, warn};

use super::{
    SnapshotFile, StorageConfig, StoredSnapshot, TableStore,
    applied_state::{AppliedState, Transition},
    current_state::CurrentState,
    disk::{Disk, Durability},
    error::StorageFault,
    io_worker::IoWorker,
    table_files::read_pointer,
};
use crate::{
    ReadError, StateMachine,
    raft_types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig},
};

/// Entries wait for a flush once the overlay of a table has this many times the size at which a flush starts.
const MAX_OVERLAY_FACTOR: u64 = 3;

/// The backoff of a conversion that lacks space. It doubles, since an attempt may write most of the table.
const MIN_CONVERSION_BACKOFF: Duration = Duration::from_secs(1);
const MAX_CONVERSION_BACKOFF: Duration = Duration::from_secs(16);

/// Adds what is not stored to a state.
type Prepare<S> = Arc<dyn Fn(&mut S) -> Result<(), ReadError> + Send + Sync>;

/// The threads of a [`StateStore`].
#[derive(Debug)]
pub(crate) struct StateWorkers {
    pub(crate) state: IoWorker,
    pub(crate) snapshot: IoWorker,
}

pub(crate) struct StateStore<S: StateMachine> {
    current: Arc<CurrentState<S>>,
    max_snapshot: u64,
    max_overlay: u64,
    applied: watch::Sender<u64>,
    prepare: Option<Prepare<S>>,
}

impl<S: StateMachine> fmt::Debug for StateStore<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateStore")
    }
}

/// Builds a snapshot of one state while entries are applied to the next ones.
pub(crate) struct SnapshotBuilder<S: StateMachine> {
    current: Arc<CurrentState<S>>,
    /// `None` for a state with a table, whose snapshot is a flush.
    state: Option<AppliedState<S>>,
    /// Closed when the store is dropped.
    applied: watch::Receiver<u64>,
}

impl<S: StateMachine> StateStore<S> {
    pub(crate) fn new(
        disk: Disk,
        workers: StateWorkers,
        state: AppliedState<S>,
        snapshot: StoredSnapshot,
        config: &StorageConfig,
    ) -> Self {
        let view = watch::Sender::new(Arc::clone(state.machine.view()));
        let applied = watch::Sender::new(state.applied.map_or(0, |id| id.index));
        let snapshot = Arc::new(snapshot);
        let state = Mutex::new(state);
        Self {
            current: Arc::new(CurrentState { disk, workers, snapshot, state, table_lock: Mutex::default(), view }),
            max_snapshot: config.max_snapshot.0,
            max_overlay: config.write_buffers_total.0.saturating_mul(MAX_OVERLAY_FACTOR),
            applied,
            prepare: None,
        }
    }

    /// Keeps the last view readable after this store is gone: a node whose disk is full still serves calls.
    pub(crate) fn view_sender(&self) -> watch::Sender<Arc<S::View>> {
        self.current.view.clone()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(crate) fn stored_snapshot(&self) -> Arc<StoredSnapshot> {
        Arc::clone(&self.current.snapshot)
    }

    #[cfg(test)]
    pub(crate) fn snapshot_worker(&self) -> IoWorker {
        self.current.workers.snapshot.clone()
    }

    pub(crate) fn tables(&self) -> Arc<dyn TableStore> {
        Arc::clone(&self.current.disk.tables)
    }

    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn current(&self) -> AppliedState<S> {
        self.current.state.try_lock().expect("no flush runs").clone()
    }

    pub(crate) async fn prepare_states(&mut self, prepare: Prepare<S>) -> Result<(), StorageFault> {
        self.prepare = Some(Arc::clone(&prepare));
        let mut locked = self.current.state.lock().await;
        let mut state = locked.clone();
        let change = move || {
            prepare(&mut state.machine)?;
            Ok(state)
        };
        let state = self.current.workers.state.run(change).await?;
        self.current.publish(&mut locked, state);
        Ok(())
    }

    /// Publishes a state: first its view, then its index.
    fn publish(&self, locked: &mut AppliedState<S>, state: AppliedState<S>) {
        let index = state.applied.map_or(0, |id| id.index);
        self.current.publish(locked, state);
        self.applied.send_replace(index);
    }

    /// Whether the disk is slower than the writes. A state that is being converted was that large before.
    fn is_overlay_full(&self) -> bool {
        let view = self.current.view.borrow();
        S::table(&view).is_some_and(|table| table.has_base() && table.overlay_bytes() >= self.max_overlay)
    }

    /// Returns the outcomes of each entry.
    pub(crate) async fn apply_entries(
        &self,
        entries: impl IntoIterator<Item = Entry<S>>,
    ) -> Result<Vec<Vec<S::Outcome>>, StorageFault> {
        let entries: Vec<_> = entries.into_iter().collect();
        if self.is_overlay_full() {
            // A flush that is running may free enough.
            drop(self.current.table_lock.lock().await);
            if self.is_overlay_full() {
                self.current.flush().await?;
            }
        }

        let mut locked = self.current.state.lock().await;
        let state = locked.clone();
        let disk = self.current.disk.clone();
        let apply = move || {
            let Transition { state, outcomes, changes } = state.apply(&entries)?;
            if !changes.is_empty() {
                disk.rows.write(changes, Durability::Ordered)?;
            }
            Ok((state, outcomes))
        };
        let (state, outcomes) = self.current.workers.state.run(apply).await?;
        self.publish(&mut locked, state);
        Ok(outcomes)
    }

    /// Stores the file first, then all rows in one batch. A crash in between is completed at the next start, because
    /// the file is then ahead of the rows.
    async fn install(&self, meta: SnapshotMeta, file: SnapshotFile) -> Result<(), StorageFault> {
        if file.size() > self.max_snapshot {
            let why = format!("the snapshot has more than {} bytes (max-snapshot)", self.max_snapshot);
            return Err(StorageFault::damaged(why));
        }

        let disk = self.current.disk.clone();
        let snapshot = self.stored_snapshot();
        let prepare = self.prepare.clone();
        let install = move || {
            let mut state = file.decode_received::<S>(&meta)?;
            prepare.iter().try_for_each(|prepare| prepare(&mut state.machine))?;
            snapshot.store(&disk, &meta, &file)?;
            disk.rows.write(state.replace_all(), Durability::Synced)?;
            Ok(state)
        };
        let _table = self.current.table_lock.lock().await;
        let mut locked = self.current.state.lock().await;
        let state = self.current.workers.state.run(install).await?;
        self.publish(&mut locked, state);
        Ok(())
    }
}

impl<S: StateMachine> RaftStateMachine<TypeConfig<S>> for StateStore<S> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder<S>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.current.state.lock().await;
        Ok((state.applied, state.membership.clone()))
    }

    /// Clients get their outcomes once the new state is published.
    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<TypeConfig<S>>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        for (outcomes, responder) in self.apply_entries(entries).await?.into_iter().zip(responders) {
            if let Some(responder) = responder {
                responder.send(outcomes);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<S> {
        let state = self.current.state.lock().await;
        let state = S::table(state.machine.view()).is_none().then(|| state.clone());
        SnapshotBuilder { current: Arc::clone(&self.current), state, applied: self.applied() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: SnapshotFile) -> io::Result<()> {
        self.install(meta.clone(), file).await?;
        let last_index = meta.last_log_id.map(|id| id.index);
        info!(state = S::NAME, last_index, "installed a snapshot from the leader");
        Ok(())
    }

    /// Entries are not applied meanwhile, so this does not wait for a snapshot that is being built: files are replaced
    /// atomically.
    ///
    /// A damaged file is not a reason to stop: another one is built from the state in memory.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if let Some((meta, file)) = self.current.snapshot.with_table() {
            return Ok(Some(Snapshot { meta, snapshot: file }));
        }

        let disk = self.current.disk.clone();
        let read =
            move || Ok(disk.files.read_snapshot()?.map(SnapshotFile::new).map(|file| (file.describe::<S>(), file)));
        match self.current.workers.state.run(read).await? {
            None => Ok(None),
            Some((Ok(meta), file)) => Ok(Some(Snapshot { meta, snapshot: file })),
            Some((Err(error), file)) => {
                // Unless the first flush has just replaced it.
                if read_pointer(file.bytes()).is_none() {
                    error!(state = S::NAME, %error, "stored snapshot is damaged, building another one; check the disk");
                }
                self.get_snapshot_builder().await.build().await.map(Some)
            }
        }
    }
}

impl<S: StateMachine> RaftSnapshotBuilder<TypeConfig<S>> for SnapshotBuilder<S> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if self.state.is_some() {
            tokio::time::sleep_until(self.current.snapshot.next_build()).await;
        }
        self.build().await
    }
}

impl<S: StateMachine> SnapshotBuilder<S> {
    async fn build(&self) -> io::Result<Snapshot> {
        let built = match &self.state {
            Some(state) => self.encode(state.clone()).await,
            None => self.flush().await,
        };
        Ok(built?)
    }

    /// A conversion waits for space, while the previous snapshot and the log hold the state. If it stopped the replica,
    /// the next start would only try the same.
    async fn flush(&self) -> Result<Snapshot, StorageFault> {
        let mut backoff = MIN_CONVERSION_BACKOFF;
        loop {
            let flushed = self.current.flush().await;
            let is_conversion = self.current.snapshot.table_files().is_none();
            match flushed {
                Err(StorageFault::Io(error)) if error.kind() == io::ErrorKind::StorageFull && is_conversion => {
                    warn!(state = S::NAME, %error, "state stays in memory until the disk has space for its table");
                    self.current.snapshot.progress.fail(error);
                }
                flushed => return flushed,
            }

            let mut applied = self.applied.clone();
            tokio::select! {
                biased;
                _closed = applied.wait_for(|_| false) => return Err(io::Error::from(io::ErrorKind::StorageFull).into()),
                () = sleep(backoff) => backoff = MAX_CONVERSION_BACKOFF.min(backoff * 2),
            }
        }
    }

    async fn encode(&self, state: AppliedState<S>) -> Result<Snapshot, StorageFault> {
        let disk = self.current.disk.clone();
        let snapshot = Arc::clone(&self.current.snapshot);
        let build = move || {
            let started = Instant::now();
            let (meta, file) = SnapshotFile::encode(&state);
            snapshot.store(&disk, &meta, &file)?;
            snapshot.pause_after(started.elapsed());
            Ok(Snapshot { meta, snapshot: file })
        };
        self.current.workers.snapshot.run(build).await
    }
}
