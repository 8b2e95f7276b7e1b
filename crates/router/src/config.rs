//! Settings of an operator for routing.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How nodes are chosen, and when calls are retried on another node. `docs/internals/load-balancing.md` explains the
/// defaults.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Assumed round-trip time to another node, until it is measured.
    #[serde(rename = "hop", with = "humantime_serde")]
    pub rtt: Duration,
    /// Assumed duration of a call, until it is measured.
    #[serde(rename = "service", with = "humantime_serde")]
    pub service_time: Duration,
    /// Other nodes that are compared for a call, at most 7. In clusters of up to five nodes all are compared.
    pub sampled: usize,
    /// Replaces `sampled` in clusters of more than 200 nodes.
    pub sampled_large: usize,
    /// Age up to which a load report has full weight, or a quarter of a call if that is longer.
    #[serde(with = "humantime_serde")]
    pub fresh: Duration,
    /// Time in which the weight of an older load report halves, or ten calls if that is longer.
    #[serde(with = "humantime_serde")]
    pub half_life: Duration,
    /// A node where calls wait longer than this, and longer than two calls take, is avoided while there are others.
    #[serde(with = "humantime_serde")]
    pub hot_wait: Duration,
    /// Assumed compute time of a load probe, on both nodes together.
    #[serde(rename = "ask-cost", with = "humantime_serde")]
    pub probe_cost: Duration,
    /// Budget for load probes, in percent of the calls' compute time.
    #[serde(rename = "ask-percent")]
    pub probe_percent: u32,
    /// How long a call waits for its load probes.
    #[serde(rename = "ask-patience", with = "humantime_serde")]
    pub probe_timeout: Duration,
    /// How long a new or returning node gets less than its share of the calls.
    #[serde(with = "humantime_serde")]
    pub slow_start: Duration,
    /// Load of a node, in percent of the average, at which calls of a program spill to the next node.
    pub warm_bound_percent: u32,
    /// Retry budget: retries in percent of the calls that succeed.
    pub retry_percent: u32,
    /// Retry budget: further retries per second.
    pub retry_per_second: u32,
    /// Failed connections after which a call fails. They do not use the retry budget.
    #[serde(rename = "connect-tries")]
    pub connect_attempts: u32,
    /// A call with less time left is not retried.
    #[serde(rename = "least-remaining", with = "humantime_serde")]
    pub min_remaining: Duration,
    /// Consecutive calls that a node may lose, as by a broken connection, before it is ejected.
    pub ejection_failures: u32,
    /// How long a node is ejected or [avoided](docs/guides/deploys.md#a-node-that-cannot-run-a-version) the first time;
    /// doubles with each further time.
    #[serde(with = "humantime_serde")]
    pub ejection: Duration,
    /// Maximum duration of an ejection.
    #[serde(with = "humantime_serde")]
    pub ejection_max: Duration,
    /// Percentage of the nodes that can be ejected for lost calls. A failed connection always ejects.
    pub ejection_percent: u32,
    /// Interval at which nodes are probed once their ejection has expired.
    #[serde(with = "humantime_serde")]
    pub readmission_interval: Duration,
    /// Functions whose latency is tracked. With more, some share an entry.
    pub known_functions: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            rtt: Duration::from_micros(300),
            service_time: Duration::from_millis(1),
            sampled: 2,
            sampled_large: 3,
            fresh: Duration::from_micros(500),
            half_life: Duration::from_millis(20),
            hot_wait: Duration::from_millis(5),
            probe_cost: Duration::from_micros(15),
            probe_percent: 3,
            probe_timeout: Duration::from_millis(2),
            slow_start: Duration::from_secs(5),
            warm_bound_percent: 125,
            retry_percent: 10,
            retry_per_second: 10,
            connect_attempts: 3,
            min_remaining: Duration::from_millis(2),
            ejection_failures: 5,
            ejection: Duration::from_secs(1),
            ejection_max: Duration::from_secs(30),
            ejection_percent: 30,
            readmission_interval: Duration::from_millis(100),
            known_functions: 1024,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_are_the_documented_ones_where_fields_have_other_names() {
        let config: Config = serde_json::from_str(
            r#"{"hop": "1ms", "service": "2ms", "ask-cost": "3us", "ask-percent": 4, "ask-patience": "5ms",
                "connect-tries": 6, "least-remaining": "7ms"}"#,
        )
        .unwrap();
        assert_eq!((config.rtt, config.service_time), (Duration::from_millis(1), Duration::from_millis(2)));
        assert_eq!((config.probe_cost, config.probe_percent), (Duration::from_micros(3), 4));
        assert_eq!((config.probe_timeout, config.connect_attempts), (Duration::from_millis(5), 6));
        assert_eq!(config.min_remaining, Duration::from_millis(7));
        assert!(serde_json::from_str::<Config>(r#"{"rtt": "1ms"}"#).is_err());
    }
}
