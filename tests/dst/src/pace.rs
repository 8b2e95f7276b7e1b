//! The pauses of all clients. A run can slow the clients down, so that a large cluster has the load of a small one.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use rand::{RngExt as _, rngs::SmallRng};
use tokio::time::sleep;

/// How often a suspended client checks whether it may continue.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ClientPace {
    /// Multiplies every pause.
    slowdown: AtomicU64,
    is_suspended: AtomicBool,
}

impl Default for ClientPace {
    fn default() -> Self {
        Self { slowdown: AtomicU64::new(1), is_suspended: AtomicBool::new(false) }
    }
}

impl ClientPace {
    pub(crate) fn set_slowdown(&self, factor: usize) {
        self.slowdown.store(factor.max(1) as u64, Ordering::Relaxed);
    }

    /// Suspended clients finish their current request and start no other.
    pub(crate) fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Ordering::Relaxed);
    }

    /// The pause before a request: up to `max_ms` at full speed.
    pub(crate) async fn pause(&self, random: &mut SmallRng, max_ms: u64) {
        sleep(Duration::from_millis(random.random_range(1..max_ms * self.slowdown.load(Ordering::Relaxed)))).await;
        while self.is_suspended.load(Ordering::Relaxed) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
