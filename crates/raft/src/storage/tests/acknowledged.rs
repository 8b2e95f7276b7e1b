//! Cuts the power at the moment in which the storage has answered: everything that it has acknowledged must be on
//! disk.

use std::time::Duration;

use openraft::{RaftLogReader as _, storage::RaftLogStorage as _};
use proptest::prelude::*;

use super::*;
use crate::{
    raft_types::Vote,
    storage::memory_disk::{WriteDelay, open_delayed},
};

/// What Raft requests of the storage.
#[derive(Debug, Clone, Copy)]
enum StorageRequest {
    Vote,
    Append(usize),
    /// Removes this many entries from the end, but no applied ones.
    Truncate(usize),
    Apply(usize),
    /// Purges this many of the oldest entries, but only applied ones.
    Purge(usize),
}

/// A storage and what it has acknowledged.
struct AcknowledgingNode {
    disk: MemoryDisk,
    storage: CounterStorage,
    vote: Option<Vote>,
    purged: Option<LogId>,
    log: Vec<CounterEntry>,
    /// The number of applied entries in `log`.
    applied: usize,
}

impl AcknowledgingNode {
    fn new() -> Self {
        let disk = MemoryDisk::new();
        // An answer that did not wait for the write would come before the write.
        let delay = WriteDelay::new(|| Duration::from_millis(1));
        let storage = open_delayed(&disk, &StorageConfig::default(), delay).unwrap();
        Self { disk, storage, vote: None, purged: None, log: Vec::new(), applied: 0 }
    }

    fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id.term)
    }

    async fn execute(&mut self, request: StorageRequest) {
        match request {
            StorageRequest::Vote => {
                let vote = Vote::new(self.term() + 1, 1);
                self.storage.log.save_vote(&vote).await.unwrap();
                self.vote = Some(vote);
            }
            StorageRequest::Append(count) => {
                let last = self.log.last().map(|entry| entry.log_id).or(self.purged);
                let first = last.map_or(0, |last| last.index + 1);
                let entries: Vec<_> = (first..).take(count).map(|index| blank(self.term(), index)).collect();
                self.storage.log.blocking_append(entries.clone()).await.unwrap();
                self.log.extend(entries);
            }
            StorageRequest::Truncate(count) => {
                let kept = self.log.len().saturating_sub(count).max(self.applied);
                self.log.truncate(kept);
                let last = self.log.last().map(|entry| entry.log_id).or(self.purged);
                self.storage.log.truncate_after(last).await.unwrap();
            }
            StorageRequest::Apply(count) => {
                let end = self.log.len().min(self.applied + count);
                self.storage.state.apply_entries(self.log[self.applied..end].to_vec()).await.unwrap();
                self.applied = end;
            }
            StorageRequest::Purge(count) => {
                let count = count.min(self.applied);
                let Some(last) = count.checked_sub(1).map(|last| self.log[last].log_id) else { return };
                self.storage.log.purge(last).await.unwrap();
                self.log.drain(..count);
                self.purged = Some(last);
                self.applied -= count;
            }
        }
    }

    async fn check_after_power_cut(&self) {
        let mut found = open_memory(&self.disk.after_power_cut());
        assert_eq!(found.log.reader().read_vote().await.unwrap(), self.vote, "the vote");
        assert_eq!(found.log.get_log_state().await.unwrap().last_purged_log_id, self.purged, "where the log begins");
        assert_eq!(found.log.reader().try_get_log_entries(0..).await.unwrap(), self.log, "the log");
    }
}

fn requests() -> impl Strategy<Value = Vec<StorageRequest>> {
    let request = prop_oneof![
        Just(StorageRequest::Vote),
        (1..4_usize).prop_map(StorageRequest::Append),
        (1..4_usize).prop_map(StorageRequest::Truncate),
        (1..4_usize).prop_map(StorageRequest::Apply),
        (1..4_usize).prop_map(StorageRequest::Purge),
    ];
    proptest::collection::vec(request, 1..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]
    #[test]
    fn acknowledged_writes_survive_an_immediate_power_cut(requests in requests()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut node = AcknowledgingNode::new();
            for request in requests {
                node.execute(request).await;
                node.check_after_power_cut().await;
            }
        });
    }
}
