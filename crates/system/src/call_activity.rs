//! Whether calls compete for this process's cores.
//!
//! A niceness is relative to all processes of the machine. Work that lowered its priority although no call runs would
//! only give its share to other programs.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static HAS_BUSY_CALLS: AtomicBool = AtomicBool::new(false);

/// Whether calls have recently used a noticeable part of the cores.
pub fn has_busy_calls() -> bool {
    HAS_BUSY_CALLS.load(Relaxed)
}

/// Sets the result of [`has_busy_calls`].
pub fn set_busy_calls(has_busy_calls: bool) {
    HAS_BUSY_CALLS.store(has_busy_calls, Relaxed);
}
