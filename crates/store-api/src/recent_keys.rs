//! Keeps the values that reads with `cache_ttl` have found, so that further ones need no other node.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use moka::{ops::compute::Op, policy::EvictionPolicy, sync::Cache};
use onrush_kv::{Consistency, Entry, Key, KeyPage, KeyRange, KeyValueStore, StoreError, StoreUsage, Write, Written};
use onrush_seams::WallClock;
use onrush_system::Flights;
use onrush_types::{Label, StoreName};
use tokio::time::Instant;

/// For the values of all stores on one node.
const MAX_BYTES: u64 = 64 << 20;

/// What a value takes beside its bytes and its key.
const OVERHEAD_BYTES: usize = 512;

type Entries = Vec<Option<Entry>>;

/// A store whose reads with a maximum age are answered from memory. Other reads pass, and are not kept.
pub struct RecentKeys {
    store: Arc<dyn KeyValueStore>,
    clock: Arc<dyn WallClock>,
    values: Cache<(StoreName, Key), RecentValue>,
    /// By the addresses of the [`RecentValue::asked`] that a read is for.
    reads: Flights<Vec<usize>, Option<Result<Entries, StoreError>>>,
}

#[derive(Clone)]
struct RecentValue {
    /// When the read began, or earlier. Its address tells this read from one that has begun after a write.
    asked: Arc<Instant>,
    /// `None` while it is read.
    found: Option<Option<Entry>>,
}

/// Drops the values of a write when that ends, also if its caller has given up.
struct WrittenKeys<'w>(&'w RecentKeys, Vec<(StoreName, Key)>);

impl Drop for WrittenKeys<'_> {
    fn drop(&mut self) {
        for name in self.1.drain(..).filter(|name| self.0.values.contains_key(name)) {
            // Not `invalidate`, which would not wait for a read that is storing its value.
            self.0.values.entry(name).and_compute_with(|_| Op::Remove);
        }
    }
}

impl RecentKeys {
    /// All writes of this node must go through the result.
    pub fn wrap(store: Arc<dyn KeyValueStore>, clock: Arc<dyn WallClock>) -> Arc<dyn KeyValueStore> {
        let weigh = |(_, key): &(StoreName, Key), value: &RecentValue| {
            let value_bytes = value.found.iter().flatten().map(|entry| entry.value.len()).sum::<usize>();
            u32::try_from(OVERHEAD_BYTES + key.as_str().len() + value_bytes).unwrap_or(u32::MAX)
        };
        let values = Cache::builder().max_capacity(MAX_BYTES).weigher(weigh).eviction_policy(EvictionPolicy::lru());
        Arc::new(Self { store, clock, values: values.build(), reads: Flights::default() })
    }

    /// The value if it is young enough, or else the read that is to find it.
    fn find(&self, name: (StoreName, Key), max_age: Duration) -> RecentValue {
        let is_usable = |value: &RecentValue| {
            let has_expired = |entry: &Entry| entry.expires_ms.is_some() && entry.is_expired(self.clock.now_ms());
            value.asked.elapsed() < max_age && !value.found.iter().flatten().any(has_expired)
        };
        if let Some(value) = self.values.get(&name).filter(is_usable) {
            return value;
        }
        let mut value = RecentValue { asked: Arc::new(Instant::now()), found: None };
        self.values.entry(name).and_compute_with(|known| match known.map(moka::Entry::into_value).filter(is_usable) {
            Some(known) => {
                value = known;
                Op::Nop
            }
            None => Op::Put(value.clone()),
        });
        value
    }

    async fn read(&self, store: &StoreName, missing: &[(&Key, &RecentValue)]) -> Result<Entries, StoreError> {
        let keys: Vec<_> = missing.iter().map(|(key, _)| Key::clone(key)).collect();
        let entries = self.store.get(store, &keys, Consistency::Fresh).await?;
        for ((key, RecentValue { asked, .. }), entry) in missing.iter().zip(&entries) {
            // A copy, or a small value would keep the whole message in memory that it came with.
            let found = entry.clone().map(|entry| Entry { value: entry.value.to_vec().into(), ..entry });
            self.values.entry((store.clone(), Key::clone(key))).and_compute_with(|known| {
                let is_wanted = known.is_some_and(|known| Arc::ptr_eq(&known.value().asked, asked));
                if is_wanted { Op::Put(RecentValue { asked: Arc::clone(asked), found: Some(found) }) } else { Op::Nop }
            });
        }
        Ok(entries)
    }
}

#[async_trait]
impl KeyValueStore for RecentKeys {
    async fn get(&self, store: &StoreName, keys: &[Key], consistency: Consistency) -> Result<Entries, StoreError> {
        self.store.get(store, keys, consistency).await
    }

    async fn get_recent(&self, store: &StoreName, keys: &[Key], max_age: Duration) -> Result<Entries, StoreError> {
        let values: Vec<_> = keys.iter().map(|key| self.find((store.clone(), key.clone()), max_age)).collect();
        let missing: Vec<_> = keys.iter().zip(&values).filter(|(_, value)| value.found.is_none()).collect();
        let mut read = Entries::new().into_iter();
        if !missing.is_empty() {
            let id = missing.iter().map(|(_, value)| Arc::as_ptr(&value.asked).addr()).collect();
            let work = async { Ok::<_, StoreError>(self.read(store, &missing).await) };
            read = self.reads.join_or_run(id, work).await??.into_iter();
        }
        Ok(values.into_iter().map(|value| value.found.or_else(|| read.next()).flatten()).collect())
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        self.store.list(store, range, consistency).await
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        let _written = WrittenKeys(self, writes.iter().map(|write| (store.clone(), write.key.clone())).collect());
        self.store.write(store, writes).await
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        self.store.stores(namespace).await
    }
}

#[cfg(test)]
mod tests;
