//! The interface of key-value stores.

use std::time::Duration;

use async_trait::async_trait;
use onrush_types::{Label, StoreName};

use crate::{Entry, Key, KeyPage, KeyRange, StoreError, StoreUsage, Write, Written};

/// What a read promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The read includes every write that was acknowledged before it began (linearizable). Needs a majority.
    #[default]
    Fresh,
    /// The read may miss the latest writes. It succeeds without a majority and costs no message where this node has a
    /// copy.
    Local,
}

impl Consistency {
    /// The name in requests.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fresh => "fresh",
            Self::Local => "local",
        }
    }

    /// The consistency with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Fresh, Self::Local].into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

/// All key-value stores of a cluster. A store exists as long as it has keys.
#[async_trait]
pub trait KeyValueStore: Send + Sync + 'static {
    /// The entries of these keys, in their order; none for keys that do not exist or have expired.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn get(
        &self,
        store: &StoreName,
        keys: &[Key],
        consistency: Consistency,
    ) -> Result<Vec<Option<Entry>>, StoreError>;

    /// Like [`Self::get`], but an entry may be as it was up to `max_age` ago.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn get_recent(
        &self,
        store: &StoreName,
        keys: &[Key],
        _max_age: Duration,
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        self.get(store, keys, Consistency::Fresh).await
    }

    /// Some keys of a store, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError>;

    /// Makes all changes, or none if a condition does not hold. They are on the disks of a majority when this returns.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] for a condition. With the code `outcome_unknown` the changes may have been made.
    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError>;

    /// The stores of a namespace, or of all.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError>;
}
