//! Catches up with the catalog before a node refuses a token that it does not know: another node may have created the
//! token a moment ago.
//!
//! Any client can send an unknown token, so concurrent requests share one read, and the reads have a bounded rate.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use onrush_catalog::CatalogStore;
use onrush_types::{Digest, Label};
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep_until, timeout},
};

/// Enough for a disk that takes a second for a write.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// The shortest time between the starts of two reads.
const READ_INTERVAL: Duration = Duration::from_millis(50);

/// Further requests are judged by the catalog that the node has.
const MAX_WAITING: usize = 256;

/// The linearizable reads of the catalog that unknown tokens cause.
pub struct TokenCatchUp {
    waiting: Semaphore,
    started_reads: AtomicU64,
    reader: Mutex<ReaderState>,
}

#[derive(Default)]
struct ReaderState {
    last_start: Option<Instant>,
    /// The number of the last read that was not cancelled.
    finished_read: u64,
}

impl Default for TokenCatchUp {
    fn default() -> Self {
        Self { waiting: Semaphore::new(MAX_WAITING), started_reads: AtomicU64::new(0), reader: Mutex::default() }
    }
}

impl TokenCatchUp {
    /// Returns immediately if the node's catalog has the token. Otherwise it returns when that catalog has every change
    /// that was acknowledged before the call, or after a few seconds.
    pub async fn wait_for(&self, store: &dyn CatalogStore, name: &Label, hash: Digest) {
        if store.watch().borrow().find_token(name, hash).is_some() {
            return;
        }
        let Ok(_permit) = self.waiting.try_acquire() else { return };
        let _has_caught_up = timeout(MAX_WAIT, self.read(store)).await.is_ok();
    }

    async fn read(&self, store: &dyn CatalogStore) {
        // A read that is already in flight may have begun before the token was created.
        let earlier_reads = self.started_reads.load(Ordering::SeqCst);
        let mut reader = self.reader.lock().await;
        if reader.finished_read > earlier_reads {
            return;
        }
        if let Some(last_start) = reader.last_start {
            sleep_until(last_start + READ_INTERVAL).await;
        }

        reader.last_start = Some(Instant::now());
        let number = self.started_reads.fetch_add(1, Ordering::SeqCst) + 1;
        let _has_quorum = store.fresh(MAX_WAIT).await.is_ok();
        reader.finished_read = number;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use onrush_catalog::{Catalog, CommitError, Committed, Proposal};
    use tokio::{sync::watch, task::JoinSet, time::sleep};

    use super::*;

    /// An empty catalog that records when its reads start.
    struct SlowStore {
        read_time: Duration,
        read_starts: parking_lot::Mutex<Vec<Instant>>,
    }

    #[async_trait]
    impl CatalogStore for SlowStore {
        async fn commit(&self, _: Proposal, _: Duration) -> Result<Committed, CommitError> {
            Err(CommitError::Unavailable("read only".to_owned()))
        }

        async fn fresh(&self, _: Duration) -> Result<Arc<Catalog>, CommitError> {
            self.read_starts.lock().push(Instant::now());
            sleep(self.read_time).await;
            Ok(Arc::default())
        }

        fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
            watch::channel(Arc::default()).1
        }
    }

    /// Sends an unknown token each millisecond. Returns the starts of the reads, and when each request began and ended.
    async fn flood(read_time: Duration, count: u64) -> (Vec<Instant>, Vec<(Instant, Instant)>) {
        let shared = Arc::new((TokenCatchUp::default(), SlowStore { read_time, read_starts: Default::default() }));
        let mut requests = JoinSet::new();
        for number in 0..count {
            let shared = Arc::clone(&shared);
            requests.spawn(async move {
                sleep(Duration::from_millis(number)).await;
                let start = Instant::now();
                shared.0.wait_for(&shared.1, &"new".parse().unwrap(), Digest([0; 32])).await;
                (start, Instant::now())
            });
        }
        let requests = requests.join_all().await;
        (shared.1.read_starts.lock().clone(), requests)
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_shares_few_reads_and_each_request_gets_one_that_began_after_it() {
        let read_time = Duration::from_millis(5);
        let (reads, requests) = flood(read_time, 1_000).await;
        assert!(reads.len() <= 21, "{} reads in one second", reads.len());
        for (start, end) in requests {
            assert!(reads.iter().any(|read| start <= *read && *read + read_time <= end));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn few_requests_wait_for_a_read_that_hangs_and_only_briefly() {
        let (_, requests) = flood(Duration::from_hours(1), 1_000).await;
        let waits: Vec<_> = requests.iter().map(|(start, end)| *end - *start).filter(|wait| !wait.is_zero()).collect();
        assert_eq!(waits, [MAX_WAIT; MAX_WAITING]);
    }
}
