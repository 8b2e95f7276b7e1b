//! Reads of keys by their names.

use std::time::Duration;

use onrush_kv::{Consistency, Entry, Key, KeyValueStore, StoreError};
use onrush_types::{Code, StoreName};

use crate::{
    StateAccess,
    query::{Parameters, StateKind, StatePath, bad_request, parse_key},
};

/// How old the values of a read may be.
#[derive(Clone, Copy)]
pub(super) enum Freshness {
    Of(Consistency),
    Within(Duration),
}

impl Freshness {
    pub(super) fn take(parameters: &mut Parameters) -> Result<Self, StoreError> {
        match (parameters.take_consistency()?, parameters.take_duration("cache_ttl")?) {
            (consistency, None) => Ok(Self::Of(consistency)),
            (Consistency::Fresh, Some(max_age)) => Ok(Self::Within(max_age)),
            (Consistency::Local, Some(_)) => Err(bad_request("expected cache_ttl or consistency=local, not both")),
        }
    }

    pub(super) async fn get(
        self,
        store: &dyn KeyValueStore,
        name: &StoreName,
        keys: &[Key],
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        match self {
            Self::Of(consistency) => store.get(name, keys, consistency).await,
            Self::Within(max_age) => store.get_recent(name, keys, max_age).await,
        }
    }
}

/// A permitted read of one key.
pub struct KeyRead {
    store: StoreName,
    key: Key,
    freshness: Freshness,
}

impl KeyRead {
    pub(super) fn new(store: StoreName, key: Key, mut parameters: Parameters) -> Result<Self, StoreError> {
        let freshness = Freshness::take(&mut parameters)?;
        parameters.finish("consistency and cache_ttl")?;
        Ok(Self { store, key, freshness })
    }

    /// The read that a `GET` of this path and query is. `None` for any other request, and for one that is refused.
    pub fn parse(access: &StateAccess, target: &str) -> Option<Self> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = StatePath::parse(path).ok()?.filter(|path| path.kind == StateKind::Keys)?;
        Self::new(access.store(&path.store).ok()?, parse_key(&path.key?).ok()?, Parameters::parse(Some(query))).ok()
    }

    /// The name of its store, without the namespace.
    pub fn store_name(&self) -> &str {
        self.store.name.as_str()
    }

    /// Reads the key.
    ///
    /// # Errors
    /// The store's, or `not_found`.
    pub async fn run(&self, keys: &dyn KeyValueStore) -> Result<Entry, StoreError> {
        let Self { store, key, freshness } = self;
        let entry = freshness.get(keys, store, std::slice::from_ref(key)).await?.pop().flatten();
        entry.ok_or_else(|| StoreError::new(Code::NotFound, format!("store {store} has no key {key:?}")))
    }
}
