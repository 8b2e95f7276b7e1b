//! Decides when a snapshot is built, and how much of the log it replaces. openraft would cut the log by the number of
//! entries only, although an entry may have a megabyte, and also while a follower receives the snapshot before them.

use std::{collections::BTreeMap, sync::Arc};

use onrush_types::NodeId;
use openraft::error::Fatal;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::{
    RaftGroup, StateMachine,
    raft_types::LogId,
    shrink_detector::{ReclaimStep, ShrinkDetector},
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

    async fn reclaim_space(&self, detector: &mut ShrinkDetector) -> Result<(), Fatal<u64>> {
        let Some(files) = self.snapshot.table_files() else { return Ok(()) };
        let state_bytes = S::estimated_bytes(&self.view.borrow());
        match detector.observe(state_bytes, Instant::now()) {
            Some(ReclaimStep::Flush) => self.raft.trigger().snapshot().await?,
            Some(ReclaimStep::Compact) => files.start_compaction(),
            None => {}
        }
        Ok(())
    }

    async fn cut_log(&self) -> Result<(), Fatal<u64>> {
        let storage = &self.config.storage;
        let view = Arc::clone(&self.view.borrow());
        let state_bytes = S::estimated_bytes(&view);
        let (limit, is_flush_due) = match S::table(&view) {
            Some(table) => {
                (storage.max_log.0, !table.has_base() || table.overlay_bytes() >= storage.write_buffers_total.0)
            }
            None => (log_limit(storage.max_log.0, self.snapshot.bytes(), state_bytes), false),
        };
        drop(view);

        let (in_snapshot, purged, followers) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            (index_of(metrics.snapshot), index_of(metrics.purged), metrics.replication.clone().unwrap_or_default())
        };
        let required = self.log_size.last_beyond(limit);
        if is_flush_due || in_snapshot < required {
            self.raft.trigger().snapshot().await?;
        }

        let Some(in_snapshot) = in_snapshot else { return Ok(()) };
        let by_size = required.and_then(|_| self.log_size.last_beyond(limit / KEPT_FRACTION));
        let by_count = in_snapshot.checked_sub(self.config.keep_behind_snapshot);
        let held = self.held_indexes(&followers, in_snapshot, state_bytes);
        let held = held.into_iter().filter(|index| Some(*index) >= purged);
        match by_size.max(by_count).map(|wanted| held.fold(wanted.min(in_snapshot), u64::min)) {
            Some(index) if Some(index) > purged => self.raft.trigger().purge_log(index).await,
            Some(_) | None => Ok(()),
        }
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
