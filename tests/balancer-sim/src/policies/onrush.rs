//! Onrush's own policy: the code of `onrush_router::policy`, with the state that each gateway keeps for it.

use onrush_router::{
    Config,
    policy::{
        self, CallContext, Candidate, Candidates, CapacitySampler, LatencyModel, LatencySample, NodeChoice, NodeStats,
        PolicyParams, ReportedLoad, SampledNodes,
    },
};

use super::{BalancingPolicy, CompletedCall};
use crate::{engine::ClusterState, scenario::Scenario};

/// The router's policy on every gateway.
#[derive(Debug)]
pub struct OnrushPolicy {
    params: PolicyParams,
    sampler: CapacitySampler,
    speeds: Vec<f64>,
    slots: f64,
    gateways: Vec<GatewayState>,
    /// Whether gateways learn how fast nodes are.
    learns_speeds: bool,
}

#[derive(Debug)]
struct GatewayState {
    model: LatencyModel,
    stats: Vec<NodeStats>,
}

/// The candidates as one gateway sees them.
struct GatewayView<'a> {
    policy: &'a OnrushPolicy,
    gateway: usize,
    cluster: &'a ClusterState,
}

/// The simulated cluster has one function.
const FUNCTION: u64 = 0;

impl OnrushPolicy {
    /// Uses the default configuration after `change`. Gateways know the mean service time from the start.
    pub fn new(scenario: &Scenario, change: impl FnOnce(&mut Config)) -> Self {
        let mut config =
            Config { service_time: std::time::Duration::from_secs_f64(scenario.service_time), ..Config::default() };
        change(&mut config);
        let params = PolicyParams::from(&config);
        let nodes = scenario.nodes;
        let rtt = |gateway, node| if gateway == node { 0.0 } else { params.rtt };
        let gateway = |gateway| GatewayState {
            model: LatencyModel::new(&params, 1),
            stats: (0..nodes).map(|node| NodeStats::new(rtt(gateway, node))).collect(),
        };
        let speeds: Vec<_> = (0..nodes).map(|node| scenario.speed(node)).collect();
        Self {
            sampler: CapacitySampler::new(speeds.iter().map(|speed| (speed * 1e4) as u64)),
            // One per node, and the dedicated gateway of scenarios that have one.
            gateways: (0..=nodes).map(gateway).collect(),
            slots: scenario.slots as f64,
            speeds,
            params,
            learns_speeds: true,
        }
    }

    /// A variant that does not learn how fast nodes are.
    pub fn without_speeds(scenario: &Scenario) -> Self {
        Self { learns_speeds: false, ..Self::new(scenario, |_| {}) }
    }
}

impl Candidates for GatewayView<'_> {
    fn count(&self) -> usize {
        self.policy.speeds.len()
    }

    fn local(&self) -> Option<usize> {
        (self.gateway < self.policy.speeds.len()).then_some(self.gateway)
    }

    fn candidate(&self, index: usize) -> Candidate<'_> {
        let stats = &self.policy.gateways[self.gateway].stats[index];
        Candidate { stats, slots: self.policy.slots, speed: self.policy.speeds[index] }
    }

    fn node_id(&self, index: usize) -> u64 {
        index as u64
    }

    fn is_allowed(&self, _: usize) -> bool {
        true
    }

    fn sample(&self, random: u64) -> Option<usize> {
        self.policy.sampler.sample(random)
    }

    fn refresh_local_load(&self) {
        let GatewayState { model, stats } = &self.policy.gateways[self.gateway];
        let load = self.cluster.current_load(self.gateway);
        stats[self.gateway].record_report(load, self.policy.slots, model, self.cluster.now / 1_000);
    }
}

impl BalancingPolicy for OnrushPolicy {
    fn choose_node(
        &mut self,
        gateway: usize,
        cluster: &ClusterState,
        mut random: &mut dyn FnMut() -> u64,
    ) -> NodeChoice {
        let view = GatewayView { policy: self, gateway, cluster };
        let call = CallContext { function: FUNCTION, now: cluster.now / 1_000, may_probe: true };
        let GatewayState { model, stats } = &self.gateways[gateway];
        let choice = policy::choose_node(&view, model, &self.params, call, &mut random);
        if let NodeChoice::Probe(nodes) = &choice {
            for node in nodes {
                stats[*node].begin_probe();
            }
        }
        choice
    }

    fn choose_probed(
        &mut self,
        gateway: usize,
        probed: &SampledNodes,
        cluster: &ClusterState,
        mut random: &mut dyn FnMut() -> u64,
    ) -> usize {
        let view = GatewayView { policy: self, gateway, cluster };
        let call = CallContext { function: FUNCTION, now: cluster.now / 1_000, may_probe: false };
        let model = &self.gateways[gateway].model;
        policy::choose_probed(&view, model, &self.params, call, probed, &mut random)
            .or_else(|| probed.first().copied())
            .unwrap_or(gateway)
    }

    fn on_send(&mut self, gateway: usize, node: usize) {
        self.gateways[gateway].stats[node].begin_call();
    }

    fn on_reply(&mut self, gateway: usize, call: &CompletedCall) {
        let GatewayState { model, stats } = &self.gateways[gateway];
        let now = call.completed_at / 1_000;
        let stats = &stats[call.node];
        stats.end_call();
        stats.record_report(call.report, self.slots, model, now);
        // Without speeds, what the reply says about the node is discarded.
        let discarded = NodeStats::new(stats.rtt());
        let stats = if self.learns_speeds { stats } else { &discarded };
        let candidate = Candidate { stats, slots: self.slots, speed: self.speeds[call.node] };
        let latency = call.latency as f64 / 1e3;
        let compute_time = self.params.service_time;
        model.record(
            &candidate,
            LatencySample { function: FUNCTION, latency, compute_time, busy: call.report.busy },
            now,
        );
    }

    fn on_probe_reply(&mut self, gateway: usize, node: usize, report: ReportedLoad, now: u64) {
        let GatewayState { model, stats } = &self.gateways[gateway];
        stats[node].end_probe();
        stats[node].record_report(report, self.slots, model, now / 1_000);
    }
}
