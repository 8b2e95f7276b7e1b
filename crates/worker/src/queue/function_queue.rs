//! The queue of one function.

use std::{collections::BTreeMap, sync::Arc};

use tokio::time::Instant;

use crate::{
    function_table::FunctionState,
    overload::{OverloadDetector, OverloadThresholds, QueueMode},
    wait_estimate::is_too_late,
};

/// How many of the oldest calls are examined for one that can still finish.
const MAX_EXAMINED: usize = 64;

/// A call that waits for a permit and a slot.
pub(super) struct QueuedCall<T> {
    pub(super) ticket: T,
    /// Size of its buffered body.
    pub(super) bytes: usize,
    pub(super) queued_at: Instant,
    pub(super) deadline: Instant,
    /// Estimated compute time, in nanoseconds.
    pub(super) cost: u64,
}

/// The waiting calls of one function, by number: lower numbers came earlier.
pub(super) struct FunctionQueue<T> {
    pub(super) function: Arc<FunctionState>,
    /// Running calls that wait for a slot to go on.
    pub(super) resuming: BTreeMap<u64, T>,
    pub(super) queued: BTreeMap<u64, QueuedCall<T>>,
    /// Bytes of queued bodies.
    pub(super) bytes: usize,
    pub(super) overload: OverloadDetector,
}

impl<T> FunctionQueue<T> {
    pub(super) fn new(function: &Arc<FunctionState>, now: Instant) -> Self {
        Self {
            function: Arc::clone(function),
            resuming: BTreeMap::new(),
            queued: BTreeMap::new(),
            bytes: 0,
            overload: OverloadDetector::new(now),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.resuming.is_empty() && self.queued.is_empty()
    }

    /// The oldest call that can still finish in time, or else the newest. In strict order, each call of a queue that
    /// has fallen behind would start too late, and none would finish. A call whose deadline has passed is not skipped,
    /// so that it gets dropped.
    pub(super) fn oldest_in_time(&self, now: Instant) -> Option<(&u64, &QueuedCall<T>)> {
        let residence_time = self.function.residence_time.get();
        let is_skipped = |call: &QueuedCall<T>| {
            call.deadline > now && is_too_late(now - call.queued_at, call.deadline - now, residence_time)
        };
        let mut oldest = self.queued.iter().take(MAX_EXAMINED);
        oldest.find(|(_, call)| !is_skipped(call)).or_else(|| self.queued.last_key_value())
    }

    pub(super) fn update_mode(&mut self, thresholds: &OverloadThresholds, now: Instant) -> QueueMode {
        let oldest = self.queued.first_key_value();
        let oldest_wait = oldest.map(|(_, call)| now.saturating_duration_since(call.queued_at));
        self.overload.update(thresholds, oldest_wait, self.function.compute_time.get(), now)
    }
}
