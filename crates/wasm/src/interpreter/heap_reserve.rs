//! Gives a busy function whose calls grow their memory a second snapshot, with a heap that is large enough.
//!
//! Each growth is an `mprotect`, which the next instance of the slot undoes. Both lock the address space of the whole
//! node. A large heap for all functions would instead cost each of them disk space and memory budget.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use tokio::runtime::Handle;
use tracing::debug;

use super::SnapshotRecipe;
use crate::instance::LinkedGuest;

/// The second snapshot is made after this many calls have grown their memory.
const GROWING_CALLS: u64 = 200;

/// A smaller reserve would come from the free part of the first snapshot's heap, and add nothing.
const MIN_BYTES: u64 = 512 << 10;

/// Calls that need more take so long that their system calls do not matter.
const MAX_BYTES: u64 = 4 << 20;

/// The reserve takes at most one in this many bytes of the function's limit, since it counts towards that.
const LIMIT_FRACTION: u64 = 16;

pub(crate) struct HeapReserve {
    recipe: SnapshotRecipe,
    growing_calls: AtomicU64,
    max_growth: AtomicU64,
    enlarged: OnceLock<Arc<LinkedGuest>>,
}

impl HeapReserve {
    pub(super) fn new(recipe: SnapshotRecipe) -> Arc<Self> {
        Arc::new(Self {
            recipe,
            growing_calls: AtomicU64::new(0),
            max_growth: AtomicU64::new(0),
            enlarged: OnceLock::new(),
        })
    }

    /// The second snapshot, once there is one.
    pub(crate) fn enlarged(&self) -> Option<&LinkedGuest> {
        self.enlarged.get().map(Arc::as_ref)
    }

    /// Records by how many bytes a call has grown its memory.
    pub(crate) fn record_growth(self: &Arc<Self>, bytes: u64, threads: &Handle) {
        let limit = MAX_BYTES.min(self.recipe.artifact.spec.limits.memory / LIMIT_FRACTION);
        let reserve = bytes.max(MIN_BYTES).next_power_of_two();
        if bytes == 0 || reserve > limit || self.growing_calls.load(Relaxed) >= GROWING_CALLS {
            return;
        }
        self.max_growth.fetch_max(reserve, Relaxed);
        if self.growing_calls.fetch_add(1, Relaxed) + 1 == GROWING_CALLS {
            threads.spawn(Arc::clone(self).enlarge());
        }
    }

    async fn enlarge(self: Arc<Self>) {
        match self.recipe.load(self.max_growth.load(Relaxed)).await {
            Ok(linked) => drop(self.enlarged.set(linked)),
            Err(error) => debug!(%error, "cannot enlarge a snapshot's heap, so its calls keep growing their memory"),
        }
    }
}
