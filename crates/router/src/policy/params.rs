//! The configuration as the policy uses it: times in microseconds, percentages as fractions.

use std::time::Duration;

use onrush_types::Backoff;

use crate::config::Config;

/// See [`Config`] for the meaning of each field.
#[derive(Debug, Clone, Copy, PartialEq)]
#[allow(missing_docs, reason = "the fields of the configuration, in microseconds and as fractions")]
pub struct PolicyParams {
    pub rtt: f64,
    pub service_time: f64,
    pub sampled: usize,
    pub sampled_large: usize,
    pub fresh: f64,
    pub half_life: f64,
    pub hot_wait: f64,
    pub probe_cost: f64,
    pub probe_fraction: f64,
    pub slow_start: u64,
    pub warm_bound: f64,
    pub backoff: Backoff,
}

impl From<&Config> for PolicyParams {
    fn from(config: &Config) -> Self {
        Self {
            rtt: to_micros(config.rtt),
            service_time: to_micros(config.service_time).max(1.0),
            sampled: config.sampled,
            sampled_large: config.sampled_large,
            fresh: to_micros(config.fresh),
            half_life: to_micros(config.half_life).max(1.0),
            hot_wait: to_micros(config.hot_wait),
            probe_cost: to_micros(config.probe_cost).max(0.1),
            probe_fraction: f64::from(config.probe_percent) / 100.0,
            slow_start: u64::try_from(config.slow_start.as_micros()).unwrap_or(u64::MAX),
            warm_bound: f64::from(config.warm_bound_percent.max(100)) / 100.0,
            backoff: Backoff { initial: config.ejection, max: config.ejection_max },
        }
    }
}

impl PolicyParams {
    /// How many other nodes are compared for a call in a cluster of this size.
    pub(super) fn sample_size(&self, nodes: usize) -> usize {
        /// Larger clusters compare one more node per call.
        const LARGE: usize = 200;
        /// In clusters up to this size all nodes are compared: of three nodes one may be slow and another busy.
        const SMALL: usize = 5;
        match nodes {
            ..=SMALL => nodes.max(self.sampled),
            _ if nodes > LARGE => self.sampled_large,
            _ => self.sampled,
        }
    }

    /// The age up to which a load report counts fully. Queues change at the pace of calls, so it grows with their
    /// service time.
    pub(super) fn fresh_for(&self, service_time: f64) -> f64 {
        (service_time / 4.0).max(self.fresh)
    }

    /// How fast the weight of an older report halves: in the time of ten calls, at least the configured time and at
    /// most a second, unless that is configured.
    pub(super) fn half_life_for(&self, service_time: f64) -> f64 {
        (service_time * 10.0).clamp(self.half_life, self.half_life.max(1e6))
    }
}

pub(crate) fn to_micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
