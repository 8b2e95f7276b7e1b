//! Admission control on every node, based on the pressures that the leader publishes.

use std::{collections::BTreeMap, time::Duration};

use onrush_kv::{Consistency, Entry, Key, KeyRange, StoreError, Write};
use onrush_types::{Code, CodedError, Label};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Pressure;
use crate::{
    CallQueue, IdempotencyKey,
    batch_writer::value_bytes,
    rows::{PRESSURES, size_key},
};

/// How long the pressures are cached.
const MAX_AGE: Duration = Duration::from_millis(50);

/// Timeout for refreshing the cache. After a timeout, the request uses the cached pressures.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// This node's cache of the namespaces that are under pressure.
#[derive(Default)]
pub(crate) struct KnownPressures(Mutex<CachedPressures>);

#[derive(Default)]
struct CachedPressures {
    /// When the last refresh started.
    read_at: Option<Instant>,
    by_namespace: BTreeMap<Label, Pressure>,
}

impl KnownPressures {
    /// Whether the caller must refresh the cache. Concurrent requests keep using the cached pressures.
    fn claim_refresh(&self) -> bool {
        let read_at = &mut self.0.lock().read_at;
        let is_outdated = read_at.is_none_or(|at| at.elapsed() >= MAX_AGE);
        if is_outdated {
            *read_at = Some(Instant::now());
        }
        is_outdated
    }

    fn replace(&self, pressures: BTreeMap<Label, Pressure>) {
        self.0.lock().by_namespace = pressures;
    }

    fn get(&self, namespace: &Label) -> Pressure {
        self.0.lock().by_namespace.get(namespace).copied().unwrap_or_default()
    }
}

pub(super) fn read_pressure(key: &Key, entry: &Entry) -> Option<(Label, Pressure)> {
    Some((key.as_str().strip_prefix(PRESSURES)?.parse().ok()?, Pressure::from_name(&entry.value)))
}

impl CallQueue {
    /// Refuses a request if its namespace's pressure is at least `refused_from`.
    ///
    /// # Errors
    /// `rate_limited`.
    pub async fn check_space(&self, namespace: &Label, refused_from: Pressure) -> Result<(), CodedError> {
        // Boxed, because it would enlarge the future of all requests.
        if self.pressures.claim_refresh()
            && let Ok(Ok(pressures)) = Box::pin(timeout(READ_TIMEOUT, self.read_pressures())).await
        {
            self.pressures.replace(pressures);
        }

        let pressure = self.pressures.get(namespace);
        let why = match pressure {
            _ if pressure < refused_from => return Ok(()),
            Pressure::None => return Ok(()),
            Pressure::FullOfKeys => format!(
                "namespace {namespace} has no space for further idempotency keys until older ones expire; requests \
                 without a key are accepted ([tune.calls] namespace-bytes, total-bytes, keep-keys)"
            ),
            Pressure::Full | Pressure::Overfull => format!(
                "unfinished calls and runs, dead letters and failed runs take all the space of namespace {namespace}; \
                 try again later, or free it with `onrush dlq redrive`, `onrush dlq purge` or `onrush workflow cancel \
                 --failed` ([tune.calls] namespace-bytes, or its share of total-bytes)"
            ),
        };
        Err(CodedError { code: Code::RateLimited, why })
    }

    /// Refuses a new call or run if its namespace is out of space. A duplicate needs no space, and is admitted.
    ///
    /// # Errors
    /// `rate_limited`.
    pub async fn admit(&self, namespace: &Label, key: Option<&IdempotencyKey>) -> Result<(), CodedError> {
        let refused_from = if key.is_some() { Pressure::FullOfKeys } else { Pressure::Full };
        let checked = self.check_space(namespace, refused_from).await;
        self.unless_duplicate(checked, key).await
    }

    /// Overrides a refusal if the request's idempotency key is already in use.
    pub(crate) async fn unless_duplicate(
        &self,
        checked: Result<(), CodedError>,
        key: Option<&IdempotencyKey>,
    ) -> Result<(), CodedError> {
        let (Err(_), Some(key)) = (&checked, key) else { return checked };
        if matches!(self.read_key(key).await, Ok(Some(_))) { Ok(()) } else { checked }
    }

    /// Writes an admitted call or run, and returns the new values of its counters. If floods have filled the store
    /// before admission could stop them, namespaces with few calls may use the reserve.
    ///
    /// # Errors
    /// [`StoreError`]; `too_large` if the store is full, `overloaded` if too many writes of the namespace wait.
    pub async fn write_admitted(
        &self,
        namespace: &Label,
        writes: impl Fn() -> Vec<Write>,
    ) -> Result<Vec<i64>, StoreError> {
        let first_try = writes();
        let Some(_permit) = self.writes_in_flight.try_acquire(namespace, value_bytes(&first_try)) else {
            let why = format!("too many calls of namespace {namespace} are being accepted; try again");
            return Err(StoreError::new(Code::Overloaded, why));
        };

        match self.writer.write(first_try).await {
            Err(error) if error.code() == Code::TooLarge && self.may_use_reserve(namespace).await => {
                Ok(self.deps.keys.write(&self.store, writes()).await?.counters)
            }
            written => written,
        }
    }

    async fn may_use_reserve(&self, namespace: &Label) -> bool {
        let max_bytes = self.config.limits().total_bytes / 64;
        self.waiting_bytes(namespace).await.is_ok_and(|bytes| bytes < max_bytes)
    }

    /// The total request size of a namespace's unfinished calls.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn waiting_bytes(&self, namespace: &Label) -> Result<u64, StoreError> {
        let found = self.deps.keys.get(&self.store, &[size_key(namespace)], Consistency::Fresh).await?;
        Ok(found.iter().flatten().find_map(Entry::as_counter).unwrap_or_default().unsigned_abs())
    }

    /// Not from the local replica: a node can still send writes to the leader while its replica lags.
    async fn read_pressures(&self) -> Result<BTreeMap<Label, Pressure>, StoreError> {
        let range = KeyRange { prefix: PRESSURES.to_owned(), after: None, limit: 0 };
        let page = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
        Ok(page.entries.iter().filter_map(|(key, entry)| read_pressure(key, entry)).collect())
    }
}
