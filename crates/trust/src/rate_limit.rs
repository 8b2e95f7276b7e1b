//! Request rates of clients. Each node counts by itself.

use std::{
    hash::{BuildHasher as _, Hash, RandomState},
    time::Duration,
};

use onrush_system::{GcraTable, RateQuota};
use onrush_types::Rate;
use tokio::time::Instant;

/// More than a cluster can have tokens.
const MAX_CLIENTS: usize = 1 << 16;

pub(crate) struct ClientRates {
    table: GcraTable,
    hasher: RandomState,
    started: Instant,
}

impl Default for ClientRates {
    fn default() -> Self {
        Self { table: GcraTable::new(MAX_CLIENTS), hasher: RandomState::new(), started: Instant::now() }
    }
}

impl ClientRates {
    /// Counts a request. The error says how long to wait until the next one is allowed.
    pub(crate) fn check(&self, client: impl Hash, rate: Rate) -> Result<(), Duration> {
        let quota = RateQuota::new(rate.interval(), rate.per_second().get());
        self.table.admit(self.hasher.hash_one(client), quota, self.started.elapsed())
    }
}
