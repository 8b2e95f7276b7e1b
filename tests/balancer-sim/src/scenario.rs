//! What is simulated: the cluster, its load, its distributions.

use rand::{Rng, RngExt};
use rand_distr::{Distribution, Exp1};

/// The distribution of service times, scaled to a mean of 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ServiceDistribution {
    /// Exponential.
    Exponential,
    /// All calls take the same time.
    Constant,
    /// Bounded Pareto, exponent 1.5, over three orders of magnitude: a few calls take a hundred times as long as most.
    HeavyTail,
}

impl ServiceDistribution {
    /// Its label in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exponential => "exponential",
            Self::Constant => "constant",
            Self::HeavyTail => "heavy tail",
        }
    }

    /// Draws the service time of one call.
    pub fn draw(self, random: &mut impl Rng) -> f64 {
        match self {
            Self::Exponential => Exp1.sample(random),
            Self::Constant => 1.0,
            Self::HeavyTail => {
                const ALPHA: f64 = 1.5;
                const RANGE: f64 = 1_000.0;
                let tail = 1.0 - RANGE.powf(-ALPHA);
                // The mean of a Pareto distribution whose minimum is 1.
                let mean = ALPHA / (ALPHA - 1.0) * (1.0 - RANGE.powf(1.0 - ALPHA)) / tail;
                let uniform: f64 = random.random();
                (1.0 - uniform * tail).powf(-1.0 / ALPHA) / mean
            }
        }
    }
}

/// How calls arrive.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ArrivalProcess {
    /// One at a time, at a random gateway.
    Poisson,
    /// Batches of this mean size, each at one random gateway.
    Batches(f64),
}

/// Nodes that become slow during a run.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Slowdown {
    /// How many nodes, from the first on.
    pub nodes: usize,
    /// How many times longer calls take there.
    pub factor: f64,
    /// When it begins, in seconds after the warm-up.
    pub starts_at: f64,
    /// How long it lasts, in seconds; `None`: to the end of the run.
    pub duration: Option<f64>,
}

/// Nodes that fail calls, in a hundredth of the time that the calls would take.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Failures {
    /// How many nodes, from the first on.
    pub nodes: usize,
    /// The fraction of their calls that fails.
    pub share: f64,
}

/// Nodes that have missed the function's version from the start, and quickly refuse its calls as `behind`.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Lag {
    /// How many nodes, from the first on.
    pub nodes: usize,
    /// When gossip tells the gateways, in seconds after the start; `None`: never.
    pub announced_at: Option<f64>,
}

/// A cluster, its load, and how long it is observed.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The number of nodes.
    pub nodes: usize,
    /// Calls that a node runs at the same time.
    pub slots: usize,
    /// Relative speeds, repeated over the nodes and scaled to a mean of 1.
    pub speeds: Vec<f64>,
    /// Offered load, as a fraction of the cluster's capacity.
    pub load: f64,
    /// Mean service time, in seconds.
    pub service_time: f64,
    /// The distribution of service times.
    pub service: ServiceDistribution,
    /// How calls arrive.
    pub arrivals: ArrivalProcess,
    /// All calls arrive at one gateway that runs none itself, instead of at every node.
    pub has_dedicated_gateway: bool,
    /// All calls arrive at the first node, which also runs some.
    pub has_single_entry: bool,
    /// The processor time that a call costs the node at which it arrives, wherever it runs, in seconds.
    pub gateway_time: f64,
    /// Network round-trip time between two nodes, in seconds.
    pub rtt: f64,
    /// How old the load that a node reports may be, in seconds.
    pub report_age: f64,
    /// Nodes that become slow.
    pub slowdown: Option<Slowdown>,
    /// Nodes that fail calls.
    pub failures: Failures,
    /// Nodes that lag in the catalog.
    pub lag: Lag,
    /// Measured calls.
    pub calls: u64,
    /// Calls before the measurement begins.
    pub warm_up: u64,
}

impl Scenario {
    /// 1,000 equal nodes of 8 slots, a round trip of 0.3 ms, exponential service times.
    pub fn new(load: f64, service_time: f64, calls: u64) -> Self {
        Self {
            nodes: 1_000,
            slots: 8,
            speeds: vec![1.0],
            load,
            service_time,
            service: ServiceDistribution::Exponential,
            arrivals: ArrivalProcess::Poisson,
            has_dedicated_gateway: false,
            has_single_entry: false,
            gateway_time: 0.0,
            rtt: 300e-6,
            report_age: 0.0,
            slowdown: None,
            failures: Failures::default(),
            lag: Lag::default(),
            calls,
            warm_up: calls / 3,
        }
    }

    /// Offered calls per second.
    pub fn rate(&self) -> f64 {
        self.load * (self.nodes * self.slots) as f64 / self.service_time
    }

    /// A node's speed; the mean over all nodes is 1.
    pub fn speed(&self, node: usize) -> f64 {
        let mean = self.speeds.iter().sum::<f64>() / self.speeds.len() as f64;
        self.speeds[node % self.speeds.len()] / mean
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn every_service_distribution_has_mean_one() {
        let mut random = rand_pcg::Pcg64Mcg::seed_from_u64(1);
        for service in [ServiceDistribution::Exponential, ServiceDistribution::Constant, ServiceDistribution::HeavyTail]
        {
            let mean = (0..400_000).map(|_| service.draw(&mut random)).sum::<f64>() / 400_000.0;
            assert!((mean - 1.0).abs() < 0.03, "{service:?} {mean}");
        }
    }
}
