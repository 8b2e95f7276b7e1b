//! Cuts the log by its size. openraft cuts it by the number of entries only, and an entry may have a megabyte.

use openraft::error::Fatal;
use tokio::time::{MissedTickBehavior, interval};

use crate::{RaftGroup, StateMachine};

/// This fraction of the limit stays in the log, for followers that are slightly late.
const KEPT_FRACTION: u64 = 4;

impl<S: StateMachine> RaftGroup<S> {
    /// Keeps the log within its limit. Returns when openraft has stopped.
    pub(crate) async fn limit_log(&self) -> String {
        let mut ticks = interval(self.config.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Err(fatal) = self.cut_log().await {
                return fatal.to_string();
            }
        }
    }

    async fn cut_log(&self) -> Result<(), Fatal<u64>> {
        let state_bytes = S::estimated_bytes(&self.view.borrow());
        let limit = log_limit(self.config.storage.max_log.0, self.snapshot.bytes(), state_bytes);
        let Some(required) = self.log_size.last_beyond(limit) else { return Ok(()) };
        let wanted = self.log_size.last_beyond(limit / KEPT_FRACTION).unwrap_or(required);

        let in_snapshot = self.raft.metrics().borrow().snapshot.map(|id| id.index);
        if in_snapshot < Some(required) {
            self.raft.trigger().snapshot().await?;
        }
        // openraft purges only what a snapshot contains.
        self.raft.trigger().purge_log(wanted).await
    }
}

/// A log is cheaper to keep than to replace while it is smaller than the last snapshot, or hardly larger than the next
/// one would be. The second case is a growing backlog, whose snapshots would slow down the burst and free no space.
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
