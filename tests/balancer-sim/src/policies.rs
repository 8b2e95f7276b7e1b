//! Load-balancing policies: Onrush's and those it is compared with.

use onrush_router::policy::{NodeChoice, ReportedLoad, SampledNodes};

use crate::{
    engine::{ClusterState, run},
    scenario::Scenario,
    stats::RunStats,
};

mod baselines;
mod gossip;
mod omniscient;
mod onrush;
mod prequal;

pub use self::{
    baselines::{LeastReported, LeastRequests, RandomNode, RoundRobin},
    gossip::GossipedLoads,
    omniscient::{BestOfSampled, LeastTime, ShortestQueue},
    onrush::OnrushPolicy,
    prequal::Prequal,
};

/// A call whose reply has reached the gateway.
#[derive(Debug, Clone, Copy)]
pub struct CompletedCall {
    /// Where it ran.
    pub node: usize,
    /// The load report that came with the reply.
    pub report: ReportedLoad,
    /// From sending to the reply, in nanoseconds.
    pub latency: u64,
    /// Nanoseconds since the start.
    pub completed_at: u64,
    /// Whether its node has failed it.
    pub has_failed: bool,
}

/// Chooses nodes for the calls of all gateways. An implementation keeps the state of each gateway apart.
pub trait BalancingPolicy {
    /// Chooses a node for a call, or nodes to probe first.
    fn choose_node(&mut self, gateway: usize, cluster: &ClusterState, random: &mut dyn FnMut() -> u64) -> NodeChoice;

    /// Chooses a node after those in `_probed` have replied.
    fn choose_probed(
        &mut self,
        gateway: usize,
        _probed: &SampledNodes,
        _cluster: &ClusterState,
        _random: &mut dyn FnMut() -> u64,
    ) -> usize {
        gateway
    }

    /// Nodes to probe after the last choice, without delaying the call.
    fn background_probes(&mut self) -> SampledNodes {
        SampledNodes::default()
    }

    /// A call was sent.
    fn on_send(&mut self, _gateway: usize, _node: usize) {}

    /// A reply has arrived.
    fn on_reply(&mut self, _gateway: usize, _call: &CompletedCall) {}

    /// A node has answered a probe.
    fn on_probe_reply(&mut self, _gateway: usize, _node: usize, _report: ReportedLoad, _now: u64) {}

    /// The interval of [`BalancingPolicy::on_tick`], in seconds.
    fn tick_interval(&self) -> Option<f64> {
        None
    }

    /// Updates all gateways at once from the state of the cluster.
    fn on_tick(&mut self, _cluster: &ClusterState) {}
}

/// Every policy that can be simulated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "see `PolicyKind::name`")]
pub enum PolicyKind {
    Random,
    RoundRobin,
    LeastRequests,
    Gossip,
    LeastReported,
    Prequal,
    BestOfTwo,
    ShortestQueue,
    LeastTime,
    Onrush,
    OnrushWithoutProbes,
    OnrushWithoutSpeeds,
    OnrushWithoutFailures,
}

impl PolicyKind {
    /// The policies of the main comparison.
    pub const COMPARED: [Self; 10] = [
        Self::Random,
        Self::RoundRobin,
        Self::LeastRequests,
        Self::Gossip,
        Self::LeastReported,
        Self::Prequal,
        Self::BestOfTwo,
        Self::LeastTime,
        Self::ShortestQueue,
        Self::Onrush,
    ];

    /// Its label in tables and plots.
    pub fn name(self) -> &'static str {
        match self {
            Self::Random => "random",
            Self::RoundRobin => "round robin",
            Self::LeastRequests => "least requests of two",
            Self::Gossip => "least loaded by gossip",
            Self::LeastReported => "least reported of two",
            Self::Prequal => "Prequal",
            Self::BestOfTwo => "two choices, omniscient",
            Self::ShortestQueue => "shortest queue, omniscient",
            Self::LeastTime => "least time, omniscient",
            Self::Onrush => "Onrush",
            Self::OnrushWithoutProbes => "Onrush without probes",
            Self::OnrushWithoutSpeeds => "Onrush without speeds",
            Self::OnrushWithoutFailures => "Onrush without failures",
        }
    }

    /// Runs a scenario under this policy.
    pub fn run(self, scenario: &Scenario, seed: u64) -> RunStats {
        let nodes = scenario.nodes;
        match self {
            Self::Random => run(scenario, RandomNode, seed),
            Self::RoundRobin => run(scenario, RoundRobin::new(nodes), seed),
            Self::LeastRequests => run(scenario, LeastRequests::new(nodes), seed),
            Self::Gossip => run(scenario, GossipedLoads::new(nodes), seed),
            Self::LeastReported => run(scenario, LeastReported::new(nodes), seed),
            Self::Prequal => run(scenario, Prequal::new(nodes), seed),
            Self::BestOfTwo => run(scenario, BestOfSampled(2), seed),
            Self::ShortestQueue => run(scenario, ShortestQueue, seed),
            Self::LeastTime => run(scenario, LeastTime::new(scenario), seed),
            Self::Onrush => run(scenario, OnrushPolicy::new(scenario, |_| {}), seed),
            Self::OnrushWithoutProbes => {
                run(scenario, OnrushPolicy::new(scenario, |config| config.probe_percent = 0), seed)
            }
            Self::OnrushWithoutSpeeds => run(scenario, OnrushPolicy::without_speeds(scenario), seed),
            Self::OnrushWithoutFailures => run(scenario, OnrushPolicy::without_failures(scenario), seed),
        }
    }
}

/// Maps a random number to a node.
fn random_node(count: usize, random: u64) -> usize {
    (random % count as u64) as usize
}
