//! Names `scratch` when a write to a read-only package fails. The node sees that only in the program's output.

use std::{sync::Arc, time::Duration};

use onrush_runtime::GuestLog;
use onrush_types::{InvocationId, LogStream};
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) const READ_ONLY_HINT: &str = "the package is read-only, because written files vanish whenever a process \
                                         ends. So do those in /tmp: keep a database or other data in a database server \
                                         or a store. List caches and other files that may vanish in the function's \
                                         settings: scratch = [\"PATH\"]";

/// How programs report such a write: `EROFS`, SQLite's errors, and the error of a recursive `mkdir` in Node.js.
const SIGNS: [&str; 5] = [
    "Read-only file system",
    "read-only file system",
    "unable to open database file",
    "readonly database",
    "no such file or directory, mkdir",
];

/// The minimum time between two hints, so that they do not displace the program's own lines.
const HINT_INTERVAL: Duration = Duration::from_secs(10);

/// The log of a version with a read-only package.
pub(crate) struct ReadOnlyWatch {
    log: Arc<dyn GuestLog>,
    times: Mutex<WatchTimes>,
}

#[derive(Default)]
struct WatchTimes {
    last_failure: Option<Instant>,
    last_hint: Option<Instant>,
}

impl ReadOnlyWatch {
    pub(crate) fn new(log: Arc<dyn GuestLog>) -> Arc<Self> {
        Arc::new(Self { log, times: Mutex::default() })
    }

    pub(crate) fn has_failure_since(&self, start: Instant) -> bool {
        self.times.lock().last_failure.is_some_and(|failure| failure >= start)
    }

    /// Returns whether a hint is due.
    fn record_failure(&self, now: Instant) -> bool {
        let mut times = self.times.lock();
        times.last_failure = Some(now);
        let is_due = times.last_hint.is_none_or(|hint| now >= hint + HINT_INTERVAL);
        if is_due {
            times.last_hint = Some(now);
        }
        is_due
    }
}

impl GuestLog for ReadOnlyWatch {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        self.log.line(invocation, stream, text);
        let is_failure = stream != LogStream::Platform && SIGNS.iter().any(|sign| text.contains(sign));
        if is_failure && self.record_failure(Instant::now()) {
            self.log.line(invocation, LogStream::Platform, READ_ONLY_HINT);
        }
    }
}
