//! Outlier ejection: a node that fails gets no calls for a while, is then probed, and gets calls again once it
//! replies. Pure.

use onrush_types::Backoff;
use tokio::time::Instant;

use crate::config::Config;

/// One node's failures, as this gateway has seen them.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeHealth {
    consecutive_failures: u32,
    ejections: u32,
    state: EjectionState,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum EjectionState {
    #[default]
    Active,
    /// It gets no calls, and is probed after `until`.
    Ejected { until: Instant },
    /// It has replied to a probe, but not yet to a call.
    Readmitted,
}

/// How a node failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeFailure {
    /// It could not be reached.
    Connect,
    /// It lost a call.
    Call,
}

impl NodeHealth {
    /// Records a failure. With `is_limit_reached`, so many other nodes are ejected that failed calls eject no more.
    /// Returns whether the failure ejects the node.
    pub(crate) fn record_failure(
        &mut self,
        failure: NodeFailure,
        now: Instant,
        is_limit_reached: bool,
        config: &Config,
    ) -> bool {
        self.consecutive_failures += 1;
        let has_failed_often = self.consecutive_failures >= config.ejection_failures;
        let ejects = match failure {
            NodeFailure::Connect => true,
            // A readmitted node is ejected again at its first failure.
            NodeFailure::Call => self.state != EjectionState::Active || (has_failed_often && !is_limit_reached),
        };
        // Calls that were in flight when the node was ejected do not extend its ejection.
        if ejects && !self.is_ejected() {
            self.eject(now, config);
        }
        ejects
    }

    pub(crate) fn record_success(&mut self) {
        *self = Self::default();
    }

    /// Whether there are no failures to forget.
    pub(crate) fn is_clean(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn is_ejected(&self) -> bool {
        matches!(self.state, EjectionState::Ejected { .. })
    }

    /// Whether the node should be probed now. It gets no calls before it has replied: a node that swallows connections
    /// must not swallow calls. The ejection is extended already, in case it does not reply.
    pub(crate) fn begin_probe(&mut self, now: Instant, config: &Config) -> bool {
        let is_due = matches!(self.state, EjectionState::Ejected { until } if now >= until);
        if is_due {
            self.eject(now, config);
        }
        is_due
    }

    /// The node has replied to a probe and gets calls again. Only a successful one clears its failures.
    pub(crate) fn readmit(&mut self) {
        if self.is_ejected() {
            self.state = EjectionState::Readmitted;
        }
    }

    fn eject(&mut self, now: Instant, config: &Config) {
        let backoff = Backoff { initial: config.ejection, max: config.ejection_max };
        self.state = EjectionState::Ejected { until: now + backoff.delay(self.ejections) };
        self.ejections += 1;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn five_consecutive_failures_eject_for_longer_each_time() {
        let config = Config::default();
        let mut now = Instant::now();
        let mut health = NodeHealth::default();
        for _ in 0..4 {
            assert!(!health.record_failure(NodeFailure::Call, now, false, &config));
        }
        assert!(health.record_failure(NodeFailure::Call, now, false, &config));
        for seconds in [1, 2, 4, 8, 16, 30, 30] {
            let end = now + Duration::from_secs(seconds);
            assert!(!health.begin_probe(end - Duration::from_millis(1), &config), "{seconds}");
            assert!(health.begin_probe(end, &config), "{seconds}");
            assert!(health.is_ejected(), "until it has replied");
            now = end;
        }
    }

    #[test]
    fn a_success_in_between_resets_the_count() {
        let config = Config::default();
        let now = Instant::now();
        let mut health = NodeHealth::default();
        for _ in 0..3 {
            for _ in 0..4 {
                assert!(!health.record_failure(NodeFailure::Call, now, false, &config));
            }
            health.record_success();
        }
        assert!(health.is_clean());
    }

    #[test]
    fn only_failed_calls_respect_the_limit_of_ejected_nodes() {
        let config = Config::default();
        let now = Instant::now();
        let mut health = NodeHealth::default();
        for _ in 0..50 {
            assert!(!health.record_failure(NodeFailure::Call, now, true, &config));
        }
        assert!(health.record_failure(NodeFailure::Connect, now, true, &config));
        assert!(health.is_ejected());
    }

    #[test]
    fn an_ejected_node_gets_calls_again_once_it_has_replied_to_a_probe() {
        let config = Config::default();
        let now = Instant::now();
        let mut health = NodeHealth::default();
        health.record_failure(NodeFailure::Connect, now, false, &config);
        let later = now + Duration::from_secs(1);
        assert!(health.begin_probe(later, &config));
        assert!(health.is_ejected());
        assert!(!health.begin_probe(later, &config), "a probe is in flight");
        health.readmit();
        assert!(!health.is_ejected() && !health.is_clean());
        assert!(health.record_failure(NodeFailure::Call, later, false, &config), "the first failure ejects it again");
        assert!(health.is_ejected() && !health.begin_probe(later + Duration::from_secs(3), &config), "for longer");
        health.record_success();
        assert!(!health.is_ejected() && health.is_clean());
    }
}
