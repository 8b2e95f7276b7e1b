//! Times of objects as the system's type, for their notation in headers and JSON.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The end of the year 9999, after which neither notation exists.
const MAX_SECONDS: u64 = 253_402_300_799;

/// A time in seconds since 1970.
pub(crate) fn from_seconds(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds.min(MAX_SECONDS))
}
