//! Checks what is found at the start. An install that a crash interrupted is completed; anything inconsistent is
//! refused.

use std::io;

use tracing::{error, info, warn};

use super::{
    LogSize, SnapshotFile, Storage, StorageConfig, StoredSnapshot,
    applied_state::AppliedState,
    disk::{Disk, Durability, RowChange, Table},
    error::StorageFault,
    io_worker::IoWorker,
    log_chain,
    log_store::{COMMITTED_KEY, LogStore, PURGED_KEY, WrittenLog, read_log_id, read_vote},
    state_store::{StateStore, StateWorkers},
};
use crate::{
    FormatError, StateMachine,
    raft_types::{LogId, SnapshotMeta},
};

/// A state, and the stored snapshot.
type FoundState<S> = (AppliedState<S>, Option<(SnapshotMeta, SnapshotFile)>);

/// The key of a row that is written at each start.
const OPENED_KEY: &[u8] = b"opened";

/// The threads of a storage.
pub(crate) struct StorageWorkers {
    pub(crate) log: IoWorker,
    pub(crate) log_reads: IoWorker,
    /// For long reads and writes that neither the log nor the state may wait for.
    pub(crate) bulk: IoWorker,
    pub(crate) state: StateWorkers,
}

/// Reads and checks everything. Blocks on the disk.
pub(crate) fn load<S: StateMachine>(
    disk: Disk,
    workers: StorageWorkers,
    config: &StorageConfig,
) -> Result<Storage<S>, StorageFault> {
    let size = LogSize::default();
    let mut written = measure_log::<S>(&disk, &size)?;
    let (state, snapshot) = read_state::<S>(&disk, &written)?;
    check_coverage::<S>(&written, state.applied, snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id))?;
    disk.tables.delete_others(snapshot.as_ref().and_then(|(_, file)| file.table()).map(|table| table.files.name()))?;
    sync_recovered(&disk, &mut written)?;
    let last = written.last.map(|id| id.index);
    info!(state = S::NAME, last, applied = state.applied.map(|id| id.index), "storage opened");
    let log = LogStore::new(disk.clone(), workers.log, workers.log_reads, config.max_read.as_u64(), written, size);
    let state = StateStore::new(disk, workers.state, state, StoredSnapshot::new(snapshot), config);
    let view = state.view_sender().subscribe();
    let applied = state.applied();
    Ok(Storage { log, state, bulk_worker: workers.bulk, view, applied, departure: None })
}

#[cfg(feature = "rocksdb")]
pub(super) fn read_log<S: StateMachine>(disk: &Disk) -> Result<WrittenLog, StorageFault> {
    measure_log::<S>(disk, &LogSize::default())
}

/// Reads and checks the log, and adds its entries to `size`.
fn measure_log<S: StateMachine>(disk: &Disk, size: &LogSize) -> Result<WrittenLog, StorageFault> {
    let purged = read_log_id::<S>(disk, PURGED_KEY)?;
    let (last, link) = log_chain::check_log::<S>(disk, purged, size)?;
    let committed = read_log_id::<S>(disk, COMMITTED_KEY)?;
    let mut written = WrittenLog { vote: read_vote::<S>(disk)?, committed, purged, last, link, watermarks: 0 };
    match disk.files.read_watermark()? {
        Some(watermark) => {
            // Compares the terms too: after a lost truncation, the log has old entries with the indexes of newer ones.
            let is_shorter = written.last.map(|id| id.index) < watermark.last.map(|id| id.index);
            if is_shorter || written.last < watermark.last {
                let found = describe(written.last);
                let reached = describe(watermark.last);
                return Err(StorageFault::damaged(format!("its log ends with {found}, but it had reached {reached}")));
            }
            // A node's votes are ordered, and it never returns to an older one.
            if written.vote < watermark.vote {
                return Err(StorageFault::damaged("its vote is older than one that it had given"));
            }
            written.watermarks = watermark.count;
        }
        None if written.vote.is_some() => warn!("watermark is missing, so a truncated log would not be detected"),
        None => {}
    }
    Ok(written)
}

/// The state from its rows, or from the snapshot if it has none or an install was interrupted.
pub(super) fn read_state<S: StateMachine>(disk: &Disk, written: &WrittenLog) -> Result<FoundState<S>, StorageFault> {
    let Some(format) = S::ROWS else { return read_state_without_rows(disk, written) };
    let state = AppliedState::load(disk, &format)?;
    let Some(bytes) = disk.files.read_snapshot()? else { return Ok((state, None)) };
    let file = SnapshotFile::new(bytes);
    match file.decode::<S>() {
        Ok((meta, restored)) if meta.last_log_id > state.applied => {
            info!(last = %describe(meta.last_log_id), "completing the install of a snapshot");
            disk.rows.write(restored.replace_all(), Durability::Synced)?;
            Ok((restored, Some((meta, file))))
        }
        // A gap between the snapshot and the log would make it useless for other members. openraft builds another one.
        Ok((meta, _)) if meta.last_log_id < written.purged => {
            warn!(last = %describe(meta.last_log_id), "stored snapshot ends before the log begins; set aside");
            disk.files.set_snapshot_aside()?;
            Ok((state, None))
        }
        Ok((meta, _)) => Ok((state, Some((meta, file)))),
        Err(error) => {
            error!(%error, "stored snapshot is damaged and set aside; rows and log contain its state. Check the disk");
            disk.files.set_snapshot_aside()?;
            Ok((state, None))
        }
    }
}

/// The state from its snapshot.
fn read_state_without_rows<S: StateMachine>(disk: &Disk, written: &WrittenLog) -> Result<FoundState<S>, StorageFault> {
    let read = || {
        let Some(file) = SnapshotFile::open(disk)? else { return Ok((AppliedState::default(), None)) };
        let (meta, restored) = file.decode::<S>()?;
        Ok((restored, Some((meta, file))))
    };
    match read() {
        Ok(found) => Ok(found),
        Err(error @ StorageFault::Format(FormatError::Newer { .. })) => Err(error),
        Err(StorageFault::Io(error)) if error.kind() != io::ErrorKind::InvalidData => Err(error.into()),
        Err(error) if written.purged.is_some() => {
            Err(StorageFault::damaged(format!("the snapshot of its {} cannot be read: {error}", S::NAME)))
        }
        Err(error) => {
            error!(%error, "stored snapshot is damaged and set aside; the log contains its state. Check the disk");
            disk.files.set_snapshot_aside()?;
            Ok((AppliedState::default(), None))
        }
    }
}

/// The applied entries must be covered by the log or a snapshot, and must include all purged ones.
fn check_coverage<S: StateMachine>(
    written: &WrittenLog,
    applied: Option<LogId>,
    snapshot: Option<LogId>,
) -> Result<(), StorageFault> {
    let name = S::NAME;
    let state_end = describe(applied);
    if applied < written.purged {
        let purged = describe(written.purged);
        return Err(StorageFault::damaged(format!("its {name} ends with {state_end}, its log begins after {purged}")));
    }
    if applied > written.last.max(snapshot) {
        let log_end = describe(written.last);
        let why = format!("its {name} has {state_end} applied, but its log ends with {log_end}");
        return Err(StorageFault::damaged(why));
    }
    Ok(())
}

/// Syncs everything that was recovered, before this node answers anything on its basis.
fn sync_recovered(disk: &Disk, written: &mut WrittenLog) -> Result<(), StorageFault> {
    let row = RowChange::Put(Table::Meta, OPENED_KEY.to_vec(), written.watermarks.to_be_bytes().to_vec());
    disk.rows.write(vec![row], Durability::Synced)?;
    Ok(disk.files.write_watermark(&written.next_watermark(), Durability::Synced)?)
}

fn describe(id: Option<LogId>) -> String {
    id.map_or_else(|| "nothing".to_owned(), |id| format!("entry {} of term {}", id.index, id.leader_id.term))
}
