//! How much of its share of one function's `concurrency` this node may use.
//!
//! Shares move when workers come and go, while calls still run on the earlier ones. So a node *announces* a share that
//! has grown, counts what the other workers hold, and *confirms* what is left of the cap. The others count what it has
//! announced, so two nodes that do this at the same time see each other.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct ShareClaim {
    /// Locked while `confirmed` changes, which is never above it.
    announced: Mutex<usize>,
    confirmed: AtomicUsize,
    /// When the other workers may be asked again. Locked by the call that asks them.
    pub(crate) next_count: tokio::sync::Mutex<Option<Instant>>,
}

impl ShareClaim {
    pub(crate) fn confirmed(&self) -> usize {
        self.confirmed.load(Ordering::SeqCst)
    }

    pub(crate) fn announce(&self, share: usize) {
        let mut announced = self.announced.lock();
        *announced = share.max(*announced);
    }

    /// Withdraws the rest of the announcement, so that nodes which disagree about the shares do not block each other.
    pub(crate) fn confirm(&self, unused: usize) {
        let mut announced = self.announced.lock();
        *announced = unused.min(*announced).max(self.confirmed());
        self.confirmed.store(*announced, Ordering::SeqCst);
    }

    /// Gives up what is above `share`. Returns what was announced before: a call may be about to start on that.
    pub(crate) fn shrink(&self, share: usize) -> usize {
        let mut announced = self.announced.lock();
        self.confirmed.fetch_min(share, Ordering::SeqCst);
        let before = *announced;
        *announced = before.min(share);
        before
    }
}
