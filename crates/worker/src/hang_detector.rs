//! Whether the calls of one function hang on this node.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A call hangs if it takes this many times as long as usual, and at least [`MIN_HANG`].
const HANG_FACTOR: u32 = 8;
const MIN_HANG: Duration = Duration::from_secs(1);

/// A call that hangs until its deadline is remembered for this many times as long. On a node that stays broken, such
/// calls then take a fiftieth of the time.
const MEMORY_FACTOR: u32 = 50;
const MAX_MEMORY: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(crate) struct HangDetector {
    remembered_until: Mutex<Option<Instant>>,
}

impl HangDetector {
    /// `usual` is zero if no call has ended yet.
    pub(crate) fn record_timeout(&self, waited: Duration, usual: Duration) {
        if is_hang(waited, usual) {
            *self.remembered_until.lock() = Some(Instant::now() + (waited * MEMORY_FACTOR).min(MAX_MEMORY));
        }
    }

    pub(crate) fn has_hung_recently(&self) -> bool {
        self.remembered_until.lock().is_some_and(|until| Instant::now() < until)
    }
}

pub(crate) fn is_hang(waited: Duration, usual: Duration) -> bool {
    waited > (usual * HANG_FACTOR).max(MIN_HANG)
}
