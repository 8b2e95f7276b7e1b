//! Rate-limits log lines about failed background work, so that the log stays bounded during a flood.

use std::{collections::BTreeMap, time::Duration};

use onrush_types::Label;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

/// The interval to which the limit applies.
const INTERVAL_SECONDS: u32 = 10;

/// How many namespaces can use their whole limit in one interval.
const FULL_NAMESPACES: u32 = 5;

/// Limits one kind of line. Each namespace has its own limit, so that a flood does not hide other failures.
pub struct NamespaceLogLimit {
    /// What the lines are about, in the plural.
    subject: &'static str,
    lines_per_namespace: u32,
    interval: Mutex<LogInterval>,
}

#[derive(Default)]
struct LogInterval {
    /// `None` until the first line.
    started: Option<Instant>,
    lines: BTreeMap<Label, u32>,
    total: u32,
    suppressed: u64,
}

impl NamespaceLogLimit {
    /// A limit for lines about `subject`, such as "dead letters".
    pub fn new(subject: &'static str, lines_per_second: u32) -> Self {
        let lines_per_namespace = lines_per_second.saturating_mul(INTERVAL_SECONDS);
        Self { subject, lines_per_namespace, interval: Mutex::default() }
    }

    /// Whether a line about this namespace may be written.
    pub fn admit(&self, namespace: &Label) -> bool {
        self.flush();
        let interval = &mut *self.interval.lock();
        interval.started.get_or_insert_with(Instant::now);

        let is_full = interval.total >= self.lines_per_namespace.saturating_mul(FULL_NAMESPACES);
        if is_full || interval.lines.get(namespace).is_some_and(|lines| *lines >= self.lines_per_namespace) {
            interval.suppressed += 1;
            return false;
        }

        *interval.lines.entry(namespace.clone()).or_default() += 1;
        interval.total += 1;
        true
    }

    /// Logs the number of suppressed lines once their interval has ended. Call it regularly.
    pub fn flush(&self) {
        let interval = &mut *self.interval.lock();
        if interval.started.is_some_and(|at| at.elapsed() >= Duration::from_secs(INTERVAL_SECONDS.into())) {
            let suppressed = std::mem::take(interval).suppressed;
            if suppressed > 0 {
                warn!(suppressed, "more {}, log lines left out ([tune.calls] failure-log-rate)", self.subject);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_one_namespace_leaves_lines_for_others_and_all_are_bounded() {
        let limit = NamespaceLogLimit::new("dead letters", 1);
        let admitted = |name: &str| (0..100).filter(|_| limit.admit(&name.parse().unwrap())).count();
        assert_eq!(["a", "a", "b", "c", "d", "e", "f"].map(admitted), [10, 0, 10, 10, 10, 10, 0]);
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(admitted("f"), 10);
    }
}
