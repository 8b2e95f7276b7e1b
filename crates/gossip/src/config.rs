//! Settings of gossip: `[tune.cluster]`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Settings of gossip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Time between two rounds of gossip, each with three other nodes. A dead node is detected after about 4.4
    /// intervals, one that had just started after at most 8.
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
    /// Threshold of the phi accrual failure detector, from 1 to 100: the silence, in mean intervals, after which a node
    /// counts as dead. Raise it if live nodes are reported as dead.
    pub phi: f64,
    /// Time after which gossip forgets a dead node; at least 20 intervals.
    #[serde(with = "humantime_serde")]
    pub dead_grace: Duration,
    /// Maximum number of nodes in a cluster; a node ignores further ones and logs that.
    ///
    /// A gossip digest lists all nodes in one message of 64 KiB, which would be too large for more.
    pub max_nodes: usize,
    /// Time between two DNS lookups of seeds that are host names; a tenth of it while no other node is alive.
    #[serde(with = "humantime_serde")]
    pub seed_refresh: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(500),
            phi: 8.0,
            dead_grace: Duration::from_secs(15 * 60),
            max_nodes: 500,
            seed_refresh: Duration::from_secs(60),
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<&'static str> {
        let intervals = Duration::from_millis(10)..=Duration::from_secs(60);
        let rules = [
            (intervals.contains(&self.interval), "interval: must be between 10ms and 60s"),
            ((1.0..=100.0).contains(&self.phi), "phi: must be between 1 and 100"),
            (self.dead_grace >= self.interval.saturating_mul(20), "dead-grace: must be at least 20 intervals"),
            (self.seed_refresh >= Duration::from_secs(1), "seed-refresh: must be at least 1s"),
            (self.max_nodes > 0, "max-nodes: must be above 0"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem).collect()
    }

    /// How long chitchat keeps a dead node. It cannot be told that a member has left, and each node passes a dead one
    /// on for half of this time, counted from when it learned of it. So departed workers stay in all messages for as
    /// long as new nodes join more often than that.
    pub(crate) fn chitchat_grace(&self) -> Duration {
        self.dead_grace.min(self.interval.saturating_mul(60))
    }

    /// The first invalid setting.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        self.problems().first().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_read_back() {
        let config = Config::default();
        assert_eq!(config.problem(), None);
        let text = toml::to_string(&config).unwrap();
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), config);
        assert!(toml::from_str::<Config>("intervall = \"1s\"").is_err());
    }

    #[test]
    fn an_invalid_setting_is_named() {
        let invalid = Config { phi: f64::NAN, ..Config::default() };
        assert!(invalid.problem().unwrap().contains("phi"));
        let invalid = Config { interval: Duration::ZERO, ..Config::default() };
        assert!(invalid.problem().unwrap().contains("interval"));
    }
}
