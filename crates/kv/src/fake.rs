//! Key-value stores on one node without consensus, for tests.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use async_trait::async_trait;
use onrush_types::{Code, DEFAULT_NAMESPACE, Label, RequestId, StoreName};
use parking_lot::Mutex;

use crate::{
    Accounting, Consistency, Entry, Key, KeyPage, KeyRange, KeySpace, KeyValueStore, Outcome, Proposal, Quota,
    StoreError, StoreReplica, StoreUsage, Write, Written,
};

/// Applies each write at once, under a lock. Its time stands still at 0 until [`set_time`](Self::set_time).
#[derive(Default)]
pub struct FakeKeyValueStore {
    state: Mutex<KeySpace>,
    is_down: AtomicBool,
    is_follower: AtomicBool,
    loses_answers: AtomicBool,
}

impl FakeKeyValueStore {
    /// Sets the time, in milliseconds since 1970.
    pub fn set_time(&self, now_ms: u64) {
        self.state.lock().time_ms = now_ms;
    }

    /// See [`KeySpace::set_accounting`].
    pub fn set_accounting(&self, accounting: Accounting) {
        self.state.lock().set_accounting(accounting).expect("the state is in memory");
    }

    /// The keys of all stores, in order.
    pub fn keys(&self) -> Vec<String> {
        self.state.lock().reader().entries().map(|(key, _)| key.key.to_string()).collect()
    }

    /// Simulates the loss of the majority, or its return.
    pub fn set_down(&self, down: bool) {
        self.is_down.store(down, SeqCst);
    }

    /// Decides whether writes take effect without an answer.
    pub fn set_losing_answers(&self, losing: bool) {
        self.loses_answers.store(losing, SeqCst);
    }

    /// Decides whether this node leads the stores, which it does at first.
    pub fn set_leading(&self, leading: bool) {
        self.is_follower.store(!leading, SeqCst);
    }

    /// A copy of the state.
    pub fn state(&self) -> Arc<KeySpace> {
        Arc::new(self.state.lock().clone())
    }

    fn check_quorum(&self) -> Result<(), StoreError> {
        if self.is_down.load(SeqCst) {
            return Err(StoreError::new(Code::Unavailable, "no quorum"));
        }
        Ok(())
    }
}

/// Writes to the store `default.default`, without a limit.
#[expect(clippy::expect_used, reason = "the texts are constants")]
pub fn proposal(at_ms: u64, writes: Vec<Write>) -> Proposal {
    let label: Label = DEFAULT_NAMESPACE.parse().expect("a label");
    let quota = Quota::fixed(u64::MAX, u64::MAX, u64::MAX);
    let store = StoreName::new(label.clone(), label);
    Proposal { request: RequestId::new(), at_ms, stamp: None, store, writes, quota, disk_bytes: 0 }
}

#[async_trait]
impl KeyValueStore for FakeKeyValueStore {
    async fn get(
        &self,
        store: &StoreName,
        keys: &[Key],
        consistency: Consistency,
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        if consistency == Consistency::Fresh {
            self.check_quorum()?;
        }
        let state = self.state.lock();
        let read = |key| state.reader().get(store, key, state.time_ms);
        Ok(keys.iter().map(read).collect())
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        if consistency == Consistency::Fresh {
            self.check_quorum()?;
        }
        let state = self.state.lock();
        Ok(state.reader().list(store, range, state.time_ms))
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        self.check_quorum()?;
        let mut state = self.state.lock();
        let at_ms = state.time_ms;
        match state.apply(&Proposal { store: store.clone(), ..proposal(at_ms, writes) })? {
            _ if self.loses_answers.load(SeqCst) => Err(StoreError::new(Code::OutcomeUnknown, "no answer")),
            Outcome::Written(written) => Ok(written),
            Outcome::Conflict(conflict) => Err(conflict.into()),
            Outcome::Refused { code, message } => Err(StoreError::new(code, message)),
        }
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        Ok(self.state.lock().stores(namespace).collect())
    }
}

#[async_trait]
impl StoreReplica for FakeKeyValueStore {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        let is_leading = !self.is_down.load(SeqCst) && !self.is_follower.load(SeqCst);
        is_leading.then(|| self.state())
    }

    /// Users have to look again after a while.
    async fn wait_for_change(&self, _revision: u64) -> u64 {
        pending().await
    }
}
