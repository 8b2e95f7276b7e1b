//! Applies the setting `failure-log-rate` to log lines about failed background work.

use std::time::Duration;

use onrush_system::LogLimit;
use onrush_types::Label;
use tracing::warn;

/// The interval to which the limit applies.
const INTERVAL_SECONDS: u32 = 10;

/// Limits one kind of line. Each namespace has its own limit, so that a flood does not hide other failures.
pub struct NamespaceLogLimit {
    /// What the lines are about, in the plural.
    subject: &'static str,
    limit: LogLimit<Label>,
}

impl NamespaceLogLimit {
    /// A limit for lines about `subject`, such as "dead letters".
    pub fn new(subject: &'static str, lines_per_second: u32) -> Self {
        let lines = lines_per_second.saturating_mul(INTERVAL_SECONDS);
        Self { subject, limit: LogLimit::new(lines, Duration::from_secs(INTERVAL_SECONDS.into())) }
    }

    /// Whether a line about this namespace may be written.
    pub fn admit(&self, namespace: &Label) -> bool {
        self.flush();
        self.limit.admit_for(namespace)
    }

    /// Logs the number of suppressed lines once their interval has ended. Call it regularly.
    pub fn flush(&self) {
        if let Some(suppressed) = self.limit.take_suppressed_after_interval() {
            warn!(suppressed, "more {}, log lines left out ([tune.calls] failure-log-rate)", self.subject);
        }
    }
}
