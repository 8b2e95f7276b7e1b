//! Durations as they are stored and sent.

use std::time::Duration;

/// Whole milliseconds. Saturates.
pub fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
