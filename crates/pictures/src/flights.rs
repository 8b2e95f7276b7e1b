//! Single-flight: concurrent requests with the same key share one piece of work.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub(crate) struct Flights<V>(Mutex<HashMap<blake3::Hash, Weak<OnceCell<V>>>>);

impl<V: Clone> Flights<V> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Runs `work`, unless that of another request is running. An error is not shared: after it, as after a
    /// cancellation, the next request runs its own work.
    pub(crate) async fn join<E>(&self, key: blake3::Hash, work: impl Future<Output = Result<V, E>>) -> Result<V, E> {
        let flight = self.find_or_start(key);
        flight.get_or_try_init(|| work).await.cloned()
    }

    fn find_or_start(&self, key: blake3::Hash) -> Arc<OnceCell<V>> {
        let mut flights = self.0.lock();
        if let Some(running) = flights.get(&key).and_then(Weak::upgrade).filter(|flight| !flight.initialized()) {
            return running;
        }
        // Only when the table would grow, so that the cost per flight is constant.
        if flights.len() == flights.capacity() {
            flights.retain(|_, flight| flight.strong_count() > 0);
        }
        let flight = Arc::default();
        flights.insert(key, Arc::downgrade(&flight));
        flight
    }
}

/// A hash of several fields, whose boundaries count.
pub(crate) fn hash_fields(fields: &[&[u8]]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for field in fields {
        hasher.update(&(field.len() as u64).to_le_bytes()).update(field);
    }
    hasher.finalize()
}
