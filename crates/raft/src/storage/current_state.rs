//! The state to which entries are applied, and the flush of its table.
//!
//! A flush writes one state while entries are applied to the next ones. Then it moves the latest state onto the rows
//! that it has written, which frees their memory.

use std::sync::Arc;

use onrush_table::Table;
use tokio::sync::{Mutex, watch};

use super::{
    SnapshotFile, StoredSnapshot, applied_state::AppliedState, disk::Disk, error::StorageFault,
    state_store::StateWorkers,
};
use crate::{StateMachine, raft_types::Snapshot};

pub(crate) struct CurrentState<S: StateMachine> {
    pub(super) disk: Disk,
    pub(super) workers: StateWorkers,
    pub(super) snapshot: Arc<StoredSnapshot>,
    pub(super) state: Mutex<AppliedState<S>>,
    /// Held by a flush and by an install, before `state`. The overlay of a state is relative to what is on disk.
    pub(super) table_lock: Mutex<()>,
    pub(super) view: watch::Sender<Arc<S::View>>,
}

impl<S: StateMachine> CurrentState<S> {
    /// Replaces the locked state, and publishes its view.
    pub(super) fn publish(&self, locked: &mut AppliedState<S>, state: AppliedState<S>) {
        let view = state.machine.view();
        if !Arc::ptr_eq(locked.machine.view(), view) {
            self.view.send_replace(Arc::clone(view));
        }
        *locked = state;
    }

    /// Writes the latest state to its table, and returns it as a snapshot. The first flush converts a state in memory.
    pub(super) async fn flush(&self) -> Result<Snapshot, StorageFault> {
        let _table = self.table_lock.lock().await;
        let state = self.state.lock().await.clone();
        let stored = self.snapshot.with_table();
        if let Some((meta, file)) = stored.filter(|(meta, _)| meta.last_log_id == state.applied) {
            return Ok(Snapshot { meta, snapshot: file });
        }

        let flushed = S::table(state.machine.view()).cloned();
        let flushed = flushed.ok_or_else(|| StorageFault::damaged(format!("its {} has no table", S::NAME)))?;
        let disk = self.disk.clone();
        let snapshot = Arc::clone(&self.snapshot);
        let (meta, file) = self.workers.snapshot.run(move || snapshot.flush(&disk, &state)).await?;

        self.rebase(flushed, &file).await?;
        Ok(Snapshot { meta, snapshot: file })
    }

    async fn rebase(&self, flushed: Table, file: &SnapshotFile) -> Result<(), StorageFault> {
        let rows = file.table().map(|table| Arc::clone(&table.rows));
        let mut locked = self.state.lock().await;
        let mut state = locked.clone();
        let rebase = move || {
            if let Some((table, rows)) = S::table(state.machine.view()).zip(rows) {
                let rebased = table.rebase(&flushed, rows);
                state.machine.set_table(rebased);
            }
            Ok((state, flushed))
        };
        let (state, flushed) = self.workers.state.run(rebase).await?;
        self.publish(&mut locked, state);
        drop(locked);

        // Freeing many rows takes time.
        self.workers.snapshot.drop_there(flushed).await
    }
}
