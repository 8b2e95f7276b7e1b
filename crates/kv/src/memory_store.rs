//! Key-value stores in the memory of a single process, without a cluster.

use std::sync::Arc;

use async_trait::async_trait;
use onrush_seams::WallClock;
use onrush_types::{Label, RequestId, StoreName};
use parking_lot::{Mutex, MutexGuard};

use crate::{
    Consistency, Entry, Key, KeyPage, KeyRange, KeySpace, KeyValueStore, Proposal, Quota, StampClock, StoreError,
    StoreUsage, Write, Written,
};

/// Stores that end with their process.
pub struct MemoryStore {
    state: Mutex<KeySpace>,
    clock: StampClock,
    quota: Quota,
}

impl MemoryStore {
    /// Without any keys.
    pub fn new(clock: Arc<dyn WallClock>, quota: Quota) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), clock: StampClock::new(clock), quota })
    }

    /// Locks the state, and advances its time.
    fn current_state(&self) -> MutexGuard<'_, KeySpace> {
        let mut state = self.state.lock();
        state.advance(&self.clock.stamp());
        state
    }
}

#[async_trait]
impl KeyValueStore for MemoryStore {
    async fn get(&self, store: &StoreName, keys: &[Key], _: Consistency) -> Result<Vec<Option<Entry>>, StoreError> {
        let state = self.current_state();
        Ok(state.read(|reader| keys.iter().map(|key| reader.get(store, key, reader.time_ms)).collect())?)
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, _: Consistency) -> Result<KeyPage, StoreError> {
        let state = self.current_state();
        Ok(state.read(|reader| reader.list(store, range, reader.time_ms))?)
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        let stamp = self.clock.stamp();
        let proposal = Proposal {
            request: RequestId::new(),
            at_ms: stamp.now_ms,
            stamp: Some(stamp),
            store: store.clone(),
            writes,
            quota: self.quota,
            disk_bytes: 0,
        };
        self.state.lock().apply(&proposal)?.into_result()
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        Ok(self.state.lock().stores(namespace).collect())
    }
}

#[cfg(test)]
mod tests {
    use onrush_seams::SystemClock;
    use onrush_types::Code;

    use super::*;
    use crate::{Change, fake::proposal};

    #[tokio::test]
    async fn keys_are_kept_within_the_quota_and_until_they_expire() {
        let quota = Quota::fixed(100, 100, 0);
        let keys = MemoryStore::new(Arc::new(SystemClock), quota);
        let store = proposal(0, Vec::new()).store;
        let write = |key: &str, expires_ms| {
            let change = Change::Set { value: "x".into(), expires_ms };
            keys.write(&store, vec![Write::new(key.parse().unwrap(), change)])
        };
        write("old", Some(1)).await.unwrap();
        write("a", None).await.unwrap();
        assert_eq!(write("b", None).await.unwrap_err().code(), Code::TooLarge);
        let found =
            keys.get(&store, &["old", "a"].map(|key| key.parse::<Key>().unwrap()), Consistency::Fresh).await.unwrap();
        assert_eq!(found.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true]);
    }
}
