//! When the running calls of one function started.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of calls by their start. A call is added when it first pauses, so quick calls never take the lock.
#[derive(Debug, Default)]
pub(crate) struct CallAges(Mutex<BTreeMap<Instant, u32>>);

impl CallAges {
    pub(crate) fn add(&self, started_at: Instant) {
        *self.0.lock().entry(started_at).or_default() += 1;
    }

    pub(crate) fn remove(&self, started_at: Instant) {
        if let Entry::Occupied(mut calls) = self.0.lock().entry(started_at) {
            *calls.get_mut() -= 1;
            if *calls.get() == 0 {
                calls.remove();
            }
        }
    }

    /// Zero without a call.
    pub(crate) fn oldest(&self) -> Duration {
        self.0.lock().keys().next().map(Instant::elapsed).unwrap_or_default()
    }
}
