//! Tells whether background work that is due makes progress. A task records what it does in a [`Progress`], and the
//! node's watchdog reads that from outside, so a task that hangs is found like one that fails again and again.
//!
//! Knows: since when work is due, and its last error. Does not know: the work, how long is too long, who is told.

mod progress;

pub use self::progress::{Overdue, Progress};
