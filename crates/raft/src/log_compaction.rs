//! Decides when a snapshot is built, and how much of the log it replaces. openraft would cut the log by the number of
//! entries only, although an entry may have a megabyte, and also while a follower receives the snapshot before them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_table::Table;
use onrush_types::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::{
    RaftGroup, StateMachine,
    raft_types::{Fatal, LogId},
    replica_progress::disk_time,
    shrink_detector::{ReclaimStep, ShrinkDetector, TableIndexes},
};

/// This fraction of the limit stays in the log, for followers that are slightly late.
const KEPT_FRACTION: u64 = 4;

/// The most log that is kept for a follower that is behind, and may be dead. A start reads the whole log.
const MAX_LAG_BYTES: u64 = 256 << 20;

/// The followers that catch up by a snapshot, with its last index.
pub(crate) type SentSnapshots = Arc<Mutex<BTreeMap<NodeId, u64>>>;

impl<S: StateMachine> RaftGroup<S> {
    /// Keeps the log and the overlay of the table within their limits. Returns when openraft has stopped.
    pub(crate) async fn limit_log(&self) -> String {
        let mut ticks = interval(self.config.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut detector = ShrinkDetector::new(self.snapshot.table_files().map_or(0, |files| files.file_bytes()));
        loop {
            ticks.tick().await;
            if let Err(fatal) = self.cut_log().await.and(self.reclaim_space(&mut detector).await) {
                return fatal.to_string();
            }
        }
    }

    async fn reclaim_space(&self, detector: &mut ShrinkDetector) -> Result<(), Fatal<S>> {
        let Some(files) = self.snapshot.table_files() else { return Ok(()) };
        let file_bytes = files.needs_compaction().then(|| files.file_bytes());
        self.progress.compaction.observe(file_bytes, || disk_time(file_bytes.unwrap_or_default()));

        let state_bytes = S::estimated_bytes(&self.view.borrow());
        let flushed = index_of(self.raft.metrics().borrow_watched().snapshot).unwrap_or_default();
        let indexes = TableIndexes { applied: self.applied_index(), flushed };
        match detector.observe(state_bytes, indexes, Instant::now()) {
            Some(ReclaimStep::Flush) => self.raft.trigger().snapshot().await?,
            Some(ReclaimStep::Compact) => files.start_compaction(),
            None => {}
        }
        Ok(())
    }

    async fn cut_log(&self) -> Result<(), Fatal<S>> {
        let storage = &self.config.storage;
        let view = Arc::clone(&self.view.borrow());
        let state_bytes = S::estimated_bytes(&view);
        let (limit, is_flush_due) = match S::table(&view) {
            Some(table) => {
                (storage.max_log.0, !table.has_base() || table.overlay_bytes() >= storage.write_buffers_total.0)
            }
            None => (log_limit(storage.max_log.0, self.snapshot.bytes(), state_bytes), false),
        };
        let new_bytes = S::table(&view).filter(|table| table.has_base()).map_or(state_bytes, Table::overlay_bytes);
        drop(view);

        let (in_snapshot, purged, followers) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (index_of(metrics.snapshot), index_of(metrics.purged), metrics.replication.clone().unwrap_or_default())
        };
        let required = self.log_size.last_beyond(limit);
        let is_snapshot_due = is_flush_due || in_snapshot < required;
        self.observe_snapshots(is_snapshot_due, in_snapshot.unwrap_or_default(), new_bytes);
        if is_snapshot_due {
            self.raft.trigger().snapshot().await?;
        }

        let Some(in_snapshot) = in_snapshot else { return Ok(()) };
        let by_size = required.and_then(|_| self.log_size.last_beyond(limit / KEPT_FRACTION));
        let by_count = in_snapshot.checked_sub(self.config.keep_behind_snapshot);
        let held = self.held_indexes(&followers, in_snapshot, state_bytes);
        let held = held.into_iter().filter(|index| Some(*index) >= purged);
        let last_unneeded = by_size.max(by_count).map(|wanted| held.fold(wanted.min(in_snapshot), u64::min));
        let due = last_unneeded.filter(|index| Some(*index) > purged);
        self.progress.purge.observe(due.map(|_| purged.unwrap_or_default()), || Duration::ZERO);
        match due {
            Some(index) => self.raft.trigger().purge_log(index).await,
            None => Ok(()),
        }
    }

    /// `is_due` leaves out the snapshots that openraft starts by the number of entries. The next one writes about
    /// `new_bytes`, after the pause that follows the previous one.
    fn observe_snapshots(&self, is_due: bool, in_snapshot: u64, new_bytes: u64) {
        let later_entries = self.applied_index().saturating_sub(in_snapshot);
        let is_due = is_due || later_entries > self.config.snapshot_every;
        let build_time = || {
            let pause = self.snapshot.next_build().saturating_duration_since(Instant::now());
            pause + disk_time(new_bytes.max(self.snapshot.bytes()))
        };
        self.progress.snapshot.observe(is_due.then_some(in_snapshot), build_time);
    }

    /// The indexes after which followers need the log, as long as that is cheaper to send than another snapshot.
    fn held_indexes(&self, followers: &BTreeMap<u64, Option<LogId>>, in_snapshot: u64, state_bytes: u64) -> Vec<u64> {
        let mut sent = self.sent_snapshots.lock();
        sent.retain(|node, index| {
            followers.get(&node.0).is_some_and(|matched| index_of(*matched) < Some(in_snapshot.max(*index)))
        });

        let held_index = |(node, matched): (&u64, &Option<LogId>)| {
            let sent = sent.get(&NodeId(*node)).copied();
            let max_bytes = match sent {
                Some(_) => state_bytes.max(self.config.storage.max_log.0),
                None => state_bytes.min(MAX_LAG_BYTES),
            };
            index_of(*matched).max(sent).filter(|index| self.log_size.last_beyond(max_bytes) <= Some(*index))
        };
        followers.iter().filter_map(held_index).collect()
    }
}

fn index_of(id: Option<LogId>) -> Option<u64> {
    id.map(|id| id.index)
}

/// For a state in memory. A log is cheaper to keep than to replace while it is smaller than the last snapshot, or
/// hardly larger than the next one would be. The second case is a growing backlog, whose snapshots would slow down the
/// burst and free no space.
fn log_limit(max_log: u64, snapshot_bytes: u64, state_bytes: u64) -> u64 {
    max_log.max(snapshot_bytes).max(state_bytes.saturating_add(state_bytes / 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_may_exceed_its_setting_only_if_a_snapshot_would_be_about_as_large() {
        assert_eq!(log_limit(64, 1, 1), 64, "a few keys are overwritten");
        assert_eq!(log_limit(64, 1, 200), 250, "the state grows");
        assert_eq!(log_limit(64, 200, 1), 200, "the state has shrunk");
    }
}
