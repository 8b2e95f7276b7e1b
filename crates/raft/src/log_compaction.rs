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
        // A log that is smaller than the snapshot is cheaper to keep than to replace.
        let limit = self.config.storage.max_log.0.max(self.snapshot.bytes());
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
