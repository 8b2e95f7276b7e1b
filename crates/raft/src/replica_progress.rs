//! Whether a replica makes progress: what is due for each of its tasks, and what counts as a step.

use std::{sync::atomic::Ordering, time::Duration};

use onrush_progress::Progress;
use tonic::Status;

use crate::{Leadership, RaftGroup, StateMachine};

/// The bytes per second that a step without intermediate results, such as a flush, is expected to reach.
const MIN_DISK_RATE: u64 = 4 << 20;

/// The tasks of one replica.
#[derive(Debug, Clone, Default)]
pub struct ReplicaProgress {
    /// openraft's core, which waits for each write to the log.
    pub log: Progress,
    /// Hearing a leader, and getting its entries or its snapshot.
    pub catch_up: Progress,
    /// Applying entries; on the leader also committing them.
    pub apply: Progress,
    /// Building a snapshot, which includes the flush of a table and the conversion to one.
    pub snapshot: Progress,
    /// Cutting the log behind the snapshot.
    pub purge: Progress,
    /// Compacting the table.
    pub compaction: Progress,
    /// As the leader: changing the members, or handing over.
    pub membership: Progress,
}

/// How long reading or writing this much may take.
pub(crate) const fn disk_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / MIN_DISK_RATE)
}

/// Records a failure when it is dropped, since a sender that gives up cancels the transfer.
struct Transfer<'a> {
    catch_up: &'a Progress,
    error: Option<String>,
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        if let Some(error) = &self.error {
            self.catch_up.fail(error);
        }
    }
}

impl ReplicaProgress {
    /// Runs the transfer and the installation of a snapshot from the leader.
    pub(crate) async fn track_transfer<T>(&self, run: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        self.catch_up.start();
        let error = Some("the transfer of a snapshot was interrupted".to_owned());
        let mut transfer = Transfer { catch_up: &self.catch_up, error };
        let outcome = run.await;
        transfer.error = outcome.as_ref().err().map(|status| status.message().to_owned());
        outcome
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Samples the progress of this replica; none once it has stopped. Call it regularly: it needs none of the
    /// replica's own tasks, which may hang.
    pub fn sample_progress(&self) -> Option<ReplicaProgress> {
        let leadership = self.leadership();
        if matches!(leadership, Leadership::Stopped(_)) {
            return None;
        }
        let last_index = self.last_log().map_or(0, |id| id.index);
        let applied = self.applied_index();
        let leader_commit = self.leader_commit.load(Ordering::Relaxed);

        let lacks_entries = !self.has_quorum() || leader_commit > last_index;
        self.progress.catch_up.observe(lacks_entries.then_some(last_index), || Duration::ZERO);

        // openraft applies all committed entries as one batch.
        let due = if leadership == Leadership::Leader { last_index } else { last_index.min(leader_commit) };
        let batch_time = || disk_time(self.log_size.bytes_after(applied));
        self.progress.apply.observe((due > applied).then_some(applied), batch_time);
        Some(self.progress.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_that_the_sender_keeps_cancelling_are_no_progress() {
        let progress = ReplicaProgress::default();
        let mut found = Vec::new();
        for _ in 0..3 {
            let transfer = progress.track_transfer(async {
                progress.catch_up.allow(Duration::ZERO);
                pending::<Result<(), Status>>().await
            });
            timeout(Duration::from_secs(20), transfer).await.unwrap_err();
            found.push(progress.catch_up.find_overdue(Duration::from_secs(30)).is_some());
        }
        assert_eq!(found, [false, false, true]);
    }
}
