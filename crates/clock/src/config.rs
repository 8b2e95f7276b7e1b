//! Settings of the cluster's time: `[tune.clock]`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Settings of the cluster's time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Time between two comparisons with the other members' clocks.
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
    /// Maximum number of members that a node asks. In a larger cluster it follows the majority of these members and
    /// itself.
    pub max_peers: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self { interval: Duration::from_secs(1), max_peers: 14 }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<&'static str> {
        let intervals = Duration::from_millis(100)..=Duration::from_secs(60);
        let rules = [
            (intervals.contains(&self.interval), "interval: must be between 100ms and 60s"),
            (self.max_peers >= 2, "max-peers: must be at least 2, so that they can outvote this node"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_violated_rules_are_reported() {
        assert!(Config::default().problems().is_empty());
        assert_eq!(Config { interval: Duration::ZERO, max_peers: 1 }.problems().len(), 2);
    }
}
