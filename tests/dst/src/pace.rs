//! The pauses of all clients. A run can slow the clients down, so that a large cluster has the load of a small one.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use rand::{RngExt as _, rngs::SmallRng};
use tokio::time::sleep;

pub(crate) struct ClientPace {
    /// Multiplies every pause.
    slowdown: AtomicU64,
}

impl Default for ClientPace {
    fn default() -> Self {
        Self { slowdown: AtomicU64::new(1) }
    }
}

impl ClientPace {
    pub(crate) fn set_slowdown(&self, factor: usize) {
        self.slowdown.store(factor.max(1) as u64, Ordering::Relaxed);
    }

    /// The pause before a request: up to `max_ms` at full speed.
    pub(crate) async fn pause(&self, random: &mut SmallRng, max_ms: u64) {
        sleep(Duration::from_millis(random.random_range(1..max_ms * self.slowdown.load(Ordering::Relaxed)))).await;
    }
}
