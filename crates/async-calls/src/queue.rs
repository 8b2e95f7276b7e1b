//! [`CallQueue`]: asynchronous calls as every node sees them.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Catalog, CurrentCatalog};
use onrush_invoke::Body;
use onrush_kv::{Consistency, Entry, Key, KeyRange, KeyValueStore, StoreError};
use onrush_progress::Progress;
use onrush_seams::WallClock;
use onrush_types::{Code, CodedError, InvocationId, Label, StoreName};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep},
};

use crate::{
    CallbackClient, Config,
    batch_writer::BatchWriter,
    bodies::{BodyName, BodyStore, load_body},
    demand::KnownDemand,
    encoding::Stored,
    ending::EndObserver,
    local_attempts::LocalAttempts,
    metrics,
    record::{CallEnd, CallRecord, EndedCall, StoredBody, StoredCall, StoredRequest},
    rows::{call_key, calls_store, dead_letter_key, ended_key, request_key},
    space::{KnownPressures, RowEviction, WritesInFlight},
    triggers::HealthReports,
    usage::UsageLimits,
};

/// Maximum number of tries for a write that conflicts with concurrent changes.
const MAX_TRIES: usize = 8;

/// The first polling interval while a request waits for a call to end. It grows by half with each poll.
const INITIAL_POLL_INTERVAL: Duration = Duration::from_millis(20);

const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What the queue needs from the rest of the node.
pub struct CallQueueDependencies {
    /// The store of the calls' group, for all writes except new calls.
    pub keys: Arc<dyn KeyValueStore>,
    /// The same store with the lower quota for new calls.
    pub accepts: Arc<dyn KeyValueStore>,
    /// Stores bodies above 64 KiB. Without it, such bodies are refused.
    pub bodies: Option<Arc<dyn BodyStore>>,
    /// Provides the functions' settings and the cluster version.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Provides triggers and workflows also while `catalog` is behind.
    pub current_catalog: Arc<dyn CurrentCatalog>,
    /// Delivers results to callback and destination URLs.
    pub callbacks: Arc<CallbackClient>,
    /// The source of all timestamps in records.
    pub clock: Arc<dyn WallClock>,
    /// Features that add writes to the batch that ends a call.
    pub end_observers: Vec<Arc<dyn EndObserver>>,
}

/// The progress of the tasks that work on the queue.
#[derive(Debug, Clone, Default)]
pub struct QueueProgress {
    /// Starting calls, and writing their outcomes.
    pub dispatch: Progress,
    /// Keeping namespaces within their shares, and deleting unused rows.
    pub upkeep: Progress,
    /// Firing schedules.
    pub schedules: Progress,
}

/// Accepts asynchronous calls, and reports their status.
pub struct CallQueue {
    pub(crate) config: Config,
    pub(crate) deps: CallQueueDependencies,
    pub(crate) store: StoreName,
    pub(crate) writer: Arc<BatchWriter>,
    pub(crate) usage: UsageLimits,
    waiters: Semaphore,
    pub(crate) pressures: KnownPressures,
    pub(crate) writes_in_flight: WritesInFlight,
    pub(crate) attempts: LocalAttempts,
    pub(crate) health: HealthReports,
    pub(crate) demand: KnownDemand,
    pub(crate) progress: QueueProgress,
}

impl CallQueue {
    /// The queue only stores calls. A [`Dispatcher`](crate::Dispatcher) runs them.
    pub fn new(config: Config, deps: CallQueueDependencies) -> Arc<Self> {
        metrics::describe();
        let store = calls_store();
        Arc::new(Self {
            writer: BatchWriter::new(Arc::clone(&deps.accepts), store.clone()),
            usage: UsageLimits::new(&config),
            waiters: Semaphore::new(config.waiters),
            pressures: KnownPressures::default(),
            writes_in_flight: WritesInFlight::default(),
            attempts: LocalAttempts::new(),
            health: HealthReports::default(),
            demand: KnownDemand::default(),
            progress: QueueProgress::default(),
            store,
            config,
            deps,
        })
    }

    /// The progress of this node's tasks.
    pub fn progress(&self) -> QueueProgress {
        self.progress.clone()
    }

    /// The catalog for a request whose effect outlasts it, such as the events of an upload.
    ///
    /// # Errors
    /// This node is behind, and reaches no current node.
    pub async fn current_catalog(&self) -> Result<Arc<Catalog>, CodedError> {
        self.deps.current_catalog.read_current().await
    }

    /// Looks up a call. Returns `None` for an unknown id, and once its result or dead letter has been deleted.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn find(&self, id: InvocationId) -> Result<Option<StoredCall>, StoreError> {
        self.look_up(id, Consistency::Fresh).await
    }

    /// The request of a call. It is deleted when the call finishes or is cancelled, and kept with a dead letter.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn find_request(&self, id: InvocationId) -> Result<Option<StoredRequest>, StoreError> {
        let found = self.deps.keys.get(&self.store, &[request_key(id)], Consistency::Fresh).await?;
        found.into_iter().flatten().next().map(|entry| StoredRequest::decode(&entry.value)).transpose()
    }

    /// Like [`Self::find`], but waits up to `limit` for the call to end.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn wait_for_end(&self, id: InvocationId, limit: Duration) -> Result<Option<StoredCall>, StoreError> {
        let deadline = Instant::now() + limit;
        let mut found = self.find(id).await?;

        // If too many requests are waiting, the client has to poll.
        let Ok(_permit) = self.waiters.try_acquire() else { return Ok(found) };

        let mut interval = INITIAL_POLL_INTERVAL;
        while matches!(found, Some(StoredCall::Live(_))) && Instant::now() < deadline {
            sleep(interval.min(deadline.saturating_duration_since(Instant::now()))).await;
            interval = (interval * 3 / 2).min(MAX_POLL_INTERVAL);
            // The local replica lags slightly, but reading it needs no round trip.
            found = self.look_up(id, Consistency::Local).await?;
        }
        Ok(found)
    }

    async fn look_up(&self, id: InvocationId, consistency: Consistency) -> Result<Option<StoredCall>, StoreError> {
        let keys = [call_key(id), ended_key(id), dead_letter_key(id)];
        let found = self.deps.keys.get(&self.store, &keys, consistency).await?;
        let [live, ended, dead_letter] = <[Option<Entry>; 3]>::try_from(found).unwrap_or_default();
        if let Some(entry) = live {
            return Ok(Some(StoredCall::Live(Box::new(CallRecord::decode(&entry.value)?))));
        }
        let ended = ended.or(dead_letter).map(|entry| EndedCall::decode(&entry.value)).transpose()?;
        Ok(ended.map(|ended| StoredCall::Ended(Box::new(ended))))
    }

    /// Lists up to `limit` unfinished calls in id order, and returns whether there are more.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn list(
        &self,
        after: Option<InvocationId>,
        limit: usize,
    ) -> Result<(Vec<(InvocationId, CallRecord)>, bool), StoreError> {
        let range = KeyRange { prefix: "c/".to_owned(), after: after.map(call_key), limit };
        let page = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
        let read = |(key, entry): &(Key, Entry)| {
            let id: InvocationId = key.as_str().strip_prefix("c/")?.parse().ok()?;
            Some(CallRecord::decode(&entry.value).map(|call| (id, call)))
        };
        Ok((page.entries.iter().filter_map(read).collect::<Result<_, _>>()?, page.has_more))
    }

    /// Reads a body. A large body goes to the object store until `expires_ms`, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// `too_large` above the request size limit, or the object store is unavailable.
    pub async fn store_body(&self, name: &BodyName, body: Body, expires_ms: u64) -> Result<StoredBody, StoreError> {
        self.store_needed_body(name, body, self.config.max_body.0, expires_ms).await
    }

    /// Opens a stored body, whether it is inline or in the object store.
    ///
    /// # Errors
    /// `too_large` if the body was dropped for its size, or the object store cannot provide it.
    pub async fn read_body(&self, body: &StoredBody) -> Result<Body, StoreError> {
        load_body(&self.deps.bodies, body).await
    }

    /// Cancels an unfinished call. A running attempt is aborted shortly afterwards. Returns the call's current state;
    /// `None` if it is unknown.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn cancel(&self, id: InvocationId) -> Result<Option<StoredCall>, StoreError> {
        for _ in 0..MAX_TRIES {
            let keys = [call_key(id)];
            let found = self.deps.keys.get(&self.store, &keys, Consistency::Fresh).await?;
            let Some(entry) = found.into_iter().next().flatten() else { return self.find(id).await };

            let call = CallRecord::decode(&entry.value)?;
            let ended_ms = self.deps.clock.now_ms();
            let ended = EndedCall { call, end: CallEnd::Cancelled, ended_ms, answer: None, why: String::new() };
            let writes = self.writes_on_end(id, &ended, entry.revision, None);

            match self.deps.keys.write(&self.store, writes).await {
                Ok(_) => {
                    metrics::count_end(CallEnd::Cancelled);
                    return Ok(Some(StoredCall::Ended(Box::new(ended))));
                }
                // The call has started or ended concurrently.
                Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(StoreError::new(Code::Unavailable, "the call changes all the time; try again"))
    }

    /// The other features that have rows in the store of calls.
    pub(crate) fn row_evictions(&self) -> impl Iterator<Item = &dyn RowEviction> {
        self.deps.end_observers.iter().filter_map(|observer| observer.row_eviction())
    }

    /// The keys with which receivers verify a namespace's callbacks.
    pub fn verification_keys(&self, namespace: &Label) -> Vec<String> {
        self.deps.callbacks.verification_keys(namespace)
    }
}

#[cfg(test)]
mod tests;
