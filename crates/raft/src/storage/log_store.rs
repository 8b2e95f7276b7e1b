//! The log and the vote. One thread executes all their writes, each as one synced batch, so that votes and entries
//! reach the disk in the order in which Raft wrote them.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{Arc, Weak},
};

use onrush_types::ClusterVersion;
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::sync::watch;

use super::{
    LogSize, WriteLatency,
    disk::{Disk, Durability, RowChange, RowStore, Table},
    error::StorageFault,
    io_worker::IoWorker,
    log_chain::{self, ChainLink},
    recent_entries::{RecentEntries, SizedEntry},
    watermark::Watermark,
};
use crate::{
    StateMachine, messages,
    raft_types::{Entry, LogId, TypeConfig, Vote},
    records::{ProtobufRecord as _, to_u64},
    stored_format::{decode_stored, encode_stored},
};

pub(crate) const VOTE_KEY: &[u8] = b"vote";
pub(crate) const COMMITTED_KEY: &[u8] = b"committed";
pub(crate) const PURGED_KEY: &[u8] = b"purged";

/// Appends wait while committed entries of this size are not applied. openraft keeps those in memory, and a follower
/// that catches up receives entries faster than it applies them.
const MAX_UNAPPLIED_BYTES: u64 = 32 << 20;

/// Reads the log. Several readers may read at once.
#[derive(Debug, Clone)]
pub(crate) struct LogReader<S: StateMachine> {
    disk: Disk,
    worker: IoWorker,
    max_read: u64,
    /// Followers that are up to date need no older ones.
    recent: RecentEntries<S>,
}

/// Writes the log and the vote.
#[derive(Debug)]
pub(crate) struct LogStore<S: StateMachine> {
    disk: Disk,
    writer: IoWorker,
    reader: LogReader<S>,
    written: WrittenLog,
    /// Whether `written.committed` waits for the next write.
    has_new_commit: bool,
    size: LogSize,
    latency: WriteLatency,
    is_saving_vote: watch::Sender<bool>,
    /// The last applied index, if purging waits for it.
    applied: Option<watch::Receiver<u64>>,
}

/// What is on disk, so that it need not be read again.
#[derive(Debug, Clone, Default)]
pub(crate) struct WrittenLog {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    /// The last entry, or the last purged one if there is none.
    pub(crate) last: Option<LogId>,
    pub(crate) link: ChainLink,
    /// The number of watermarks written so far.
    pub(crate) watermarks: u64,
}

impl WrittenLog {
    pub(crate) fn next_watermark(&mut self) -> Watermark {
        self.watermarks += 1;
        Watermark { count: self.watermarks, vote: self.vote, last: self.last }
    }
}

impl<S: StateMachine> LogStore<S> {
    pub(crate) fn new(
        disk: Disk,
        writer: IoWorker,
        readers: IoWorker,
        max_read: u64,
        written: WrittenLog,
        size: LogSize,
    ) -> Self {
        let recent = RecentEntries::new(max_read);
        let reader = LogReader { disk: disk.clone(), worker: readers, max_read, recent };
        Self {
            disk,
            writer,
            reader,
            written,
            has_new_commit: false,
            size,
            latency: WriteLatency::default(),
            is_saving_vote: watch::Sender::new(false),
            applied: None,
        }
    }

    pub(crate) fn reader(&self) -> LogReader<S> {
        self.reader.clone()
    }

    /// The size of this log, from now on.
    pub(crate) fn size(&self) -> LogSize {
        self.size.clone()
    }

    /// How long appends to this log take, from now on.
    pub(crate) fn write_latency(&self) -> WriteLatency {
        self.latency.clone()
    }

    /// Whether a vote is being written.
    pub(crate) fn is_saving_vote(&self) -> watch::Receiver<bool> {
        self.is_saving_vote.subscribe()
    }

    /// Can be upgraded for as long as any part of the storage has the disk open.
    pub(crate) fn open_rows(&self) -> Weak<dyn RowStore> {
        Arc::downgrade(&self.disk.rows)
    }

    /// Makes purging wait until the state has the effects of the purged entries, by itself or by a snapshot.
    ///
    /// openraft purges as soon as it has passed a leader's snapshot to the state machine, which may still be applying
    /// older entries. A node that ended in between would have neither.
    pub(crate) fn purge_only_applied(&mut self, applied: watch::Receiver<u64>) {
        self.applied = Some(applied);
    }

    async fn wait_until_applied(&mut self, index: u64) -> Result<(), StorageFault> {
        let Some(applied) = &mut self.applied else { return Ok(()) };
        let reached = applied.wait_for(|applied| *applied >= index).await.map(drop);
        reached.map_err(|_| {
            let why = format!("the {} has stopped without the effects of committed entries", S::NAME);
            StorageFault::Io(io::Error::other(why))
        })
    }

    fn take_commit_row(&mut self) -> Option<RowChange> {
        let id = self.written.committed.filter(|_| std::mem::take(&mut self.has_new_commit))?;
        let stored = encode_stored(ClusterVersion::FIRST, &id.to_message());
        Some(RowChange::Put(Table::Meta, COMMITTED_KEY.to_vec(), stored))
    }

    /// Writes `changes` and then the watermark of `next`, which is the new state of the log once both succeed.
    async fn write(&mut self, mut changes: Vec<RowChange>, mut next: WrittenLog) -> Result<(), StorageFault> {
        changes.extend(self.take_commit_row());
        let watermark = next.next_watermark();
        let disk = self.disk.clone();
        let write = move || {
            disk.rows.write(changes, Durability::Synced)?;
            Ok(disk.files.write_watermark(&watermark, Durability::Ordered)?)
        };
        self.writer.run(write).await?;
        self.written = next;
        Ok(())
    }

    async fn append_entries(&mut self, entries: Vec<Entry<S>>) -> Result<(), StorageFault> {
        let committed = self.written.committed.map(|id| id.index);
        if let Some(index) = self.size.last_beyond(MAX_UNAPPLIED_BYTES).min(committed) {
            self.wait_until_applied(index).await?;
        }

        let mut next = self.written.clone();
        let disk = self.disk.clone();
        let mut changes = Vec::with_capacity(entries.len() + 1);
        changes.extend(self.take_commit_row());
        let write = move || {
            let mut recent = Vec::with_capacity(entries.len());
            for entry in entries {
                let (row, link) = log_chain::encode_row::<S>(&entry, next.link);
                let key = log_chain::row_key(entry.log_id.index);
                next.last = Some(entry.log_id);
                next.link = link;
                recent.push(SizedEntry { entry, bytes: to_u64(row.len()) });
                changes.push(RowChange::Put(Table::Log, key, row));
            }
            let watermark = next.next_watermark();
            disk.rows.write(changes, Durability::Synced)?;
            disk.files.write_watermark(&watermark, Durability::Ordered)?;
            Ok((next, recent))
        };
        let (written, recent) = self.latency.measure(self.writer.run(write)).await?;
        self.written = written;
        recent.iter().for_each(|sized| self.size.append(sized.entry.log_id.index, sized.bytes));
        self.reader.recent.append(recent);
        Ok(())
    }

    async fn truncate_from(&mut self, index: u64) -> Result<(), StorageFault> {
        if self.written.last.is_none_or(|last| last.index < index) {
            return Ok(());
        }
        self.reader.recent.truncate_from(index);
        self.size.truncate_from(index);
        let mut next = self.written.clone();
        let disk = self.disk.clone();
        let write = move || {
            let previous = match index.checked_sub(1).map(log_chain::row_key) {
                Some(key) => {
                    let row = disk.rows.get(Table::Log, &key)?;
                    row.map(|row| log_chain::decode_row::<S>(&key, &row)).transpose()?
                }
                None => None,
            };
            next.last = previous.as_ref().map_or(next.purged, |row| Some(row.entry.log_id));
            next.link = previous.map_or_else(ChainLink::default, |row| row.link);
            // The watermark is lowered first, so that a crash in between does not look like a loss.
            disk.files.write_watermark(&next.next_watermark(), Durability::Synced)?;
            let range = RowChange::DeleteRange(Table::Log, log_chain::row_key(index), log_chain::end_key());
            disk.rows.write(vec![range], Durability::Synced)?;
            Ok(next)
        };
        self.written = self.writer.run(write).await?;
        Ok(())
    }
}

impl<S: StateMachine> LogReader<S> {
    /// `max_bytes` is `max_read` or more. Entries in memory have less together, unless there is only one.
    async fn read(&self, from: u64, to: u64, max_bytes: u64) -> io::Result<Vec<Entry<S>>> {
        if let Some(entries) = self.recent.read(from, to) {
            return Ok(entries);
        }
        let disk = self.disk.clone();
        let read = move || {
            let mut entries = Vec::new();
            let mut bytes = 0_u64;
            disk.rows.scan(Table::Log, &log_chain::row_key(from), &mut |key, row| {
                let is_over_limit = bytes > 0 && bytes + to_u64(row.len()) > max_bytes;
                if key >= log_chain::row_key(to).as_slice() || is_over_limit {
                    return Ok(false);
                }
                bytes += to_u64(row.len());
                entries.push(log_chain::decode_row::<S>(key, row)?.entry);
                Ok(true)
            })?;
            Ok(entries)
        };
        Ok(self.worker.run(read).await?)
    }
}

impl<S: StateMachine> RaftLogReader<TypeConfig<S>> for LogReader<S> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry<S>>> {
        let (from, to) = half_open(&range);
        self.read(from, to, u64::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let disk = self.disk.clone();
        Ok(self.worker.run(move || read_vote::<S>(&disk)).await?)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry<S>>> {
        let entries = self.read(start, end, self.max_read).await?;
        // A leader that was just replaced may continue to send for a moment, while its successor's snapshot or entries
        // replace what it sends. An error would stop the node. Without entries it sends a heartbeat, and learns from
        // the reply that it no longer leads.
        let is_complete = entries.first().is_some_and(|first| first.log_id.index == start);
        Ok(if is_complete { entries } else { Vec::new() })
    }
}

impl<S: StateMachine> RaftLogStorage<TypeConfig<S>> for LogStore<S> {
    type LogReader = LogReader<S>;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<S>>> {
        Ok(LogState { last_purged_log_id: self.written.purged, last_log_id: self.written.last })
    }

    async fn get_log_reader(&mut self) -> LogReader<S> {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let next = WrittenLog { vote: Some(*vote), ..self.written.clone() };
        let stored = encode_stored(ClusterVersion::FIRST, &vote.to_message());
        let row = RowChange::Put(Table::Meta, VOTE_KEY.to_vec(), stored);
        self.is_saving_vote.send_replace(true);
        self.write(vec![row], next).await?;
        self.is_saving_vote.send_replace(false);
        Ok(())
    }

    /// Only a hint for the next start, so it costs no write of its own. A start applies what it lacks once the group
    /// has a leader.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.has_new_commit |= committed.is_some();
        self.written.committed = committed.or(self.written.committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.written.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<S>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry<S>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // The callback and openraft's core wait for the disk, so that no follower or state is ahead of this log.
        self.append_entries(entries.into_iter().collect()).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last_kept: Option<LogId>) -> io::Result<()> {
        Ok(self.truncate_from(last_kept.map_or(0, |id| id.index + 1)).await?)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.wait_until_applied(log_id.index).await?;
        let mut next = WrittenLog { purged: Some(log_id), ..self.written.clone() };
        if next.last.is_none_or(|last| last.index <= log_id.index) {
            next.last = Some(log_id);
            next.link = ChainLink::default();
        }
        self.reader.recent.purge_to(log_id.index);
        self.size.purge_to(log_id.index);
        let first_kept = log_id.index.saturating_add(1);
        let stored = encode_stored(ClusterVersion::FIRST, &log_id.to_message());
        let changes = vec![
            RowChange::DeleteRange(Table::Log, log_chain::row_key(0), log_chain::row_key(first_kept)),
            RowChange::Put(Table::Meta, PURGED_KEY.to_vec(), stored),
        ];
        Ok(self.write(changes, next).await?)
    }
}

/// Reads one of the log ids in the meta table.
pub(crate) fn read_log_id<S: StateMachine>(disk: &Disk, key: &[u8]) -> Result<Option<LogId>, StorageFault> {
    let row = disk.rows.get(Table::Meta, key)?;
    row.map(|row| Ok(LogId::from_message(decode_stored::<S, _>("LogId", &row)?)?)).transpose()
}

pub(crate) fn read_vote<S: StateMachine>(disk: &Disk) -> Result<Option<Vote>, StorageFault> {
    let row = disk.rows.get(Table::Meta, VOTE_KEY)?;
    row.map(|row| Ok(Vote::from_message(decode_stored::<S, messages::Vote>("Vote", &row)?)?)).transpose()
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}
