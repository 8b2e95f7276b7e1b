//! Onrush's own policy: the code of `onrush_router::policy`, with the state that each gateway keeps for it.

use onrush_router::{
    Config,
    policy::{
        self, AvoidedNode, CallContext, Candidate, Candidates, CapacitySampler, Failure, FinishedCall, LatencyModel,
        LatencySample, NodeChoice, NodeStats, PolicyParams, ReportedLoad, SampledNodes, VersionFailures,
    },
};

use super::{BalancingPolicy, CompletedCall};
use crate::{
    engine::ClusterState,
    scenario::{Lag, Scenario},
};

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
    /// Whether gateways avoid nodes that fail calls or lag.
    counts_failures: bool,
    lag: Lag,
    node_ids: Vec<u64>,
    /// The time of the last choice, in nanoseconds.
    chosen_at: u64,
}

#[derive(Debug)]
struct GatewayState {
    model: LatencyModel,
    stats: Vec<NodeStats>,
    /// `None` until a call has failed.
    failures: Option<VersionFailures>,
    /// The node of each trial call in flight, and when it was sent.
    trials: Vec<(usize, u64)>,
}

/// The candidates as one gateway sees them.
struct GatewayView<'a> {
    policy: &'a OnrushPolicy,
    gateway: usize,
    cluster: &'a ClusterState,
    avoided: Vec<AvoidedNode>,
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
            failures: None,
            trials: Vec::new(),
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
            counts_failures: true,
            lag: scenario.lag,
            node_ids: (0..nodes as u64).collect(),
            chosen_at: 0,
        }
    }

    /// A variant that does not learn how fast nodes are.
    pub fn without_speeds(scenario: &Scenario) -> Self {
        Self { learns_speeds: false, ..Self::new(scenario, |_| {}) }
    }

    /// A variant that does not avoid nodes that fail calls or lag.
    pub fn without_failures(scenario: &Scenario) -> Self {
        Self { counts_failures: false, ..Self::new(scenario, |_| {}) }
    }

    fn record_outcome(&mut self, gateway: usize, call: &CompletedCall) {
        let GatewayState { failures, trials, .. } = &mut self.gateways[gateway];
        if call.has_failed && self.counts_failures {
            failures.get_or_insert_default();
        }
        let Some(failures) = failures else { return };
        let worker = call.node as u64;
        let trial = trials.iter().position(|trial| *trial == (call.node, call.completed_at - call.latency));
        let failure =
            call.has_failed.then_some(if call.node < self.lag.nodes { Failure::Behind } else { Failure::Error });
        let finished = FinishedCall { worker, failure, is_trial: trial.is_some(), now: call.completed_at / 1_000 };
        failures.record(finished, &self.node_ids, self.params.backoff);
        if let Some(trial) = trial {
            trials.swap_remove(trial);
            failures.finish_trial(worker);
        }
    }
}

impl<'a> GatewayView<'a> {
    fn new(policy: &'a OnrushPolicy, gateway: usize, cluster: &'a ClusterState) -> Self {
        let failures = policy.gateways[gateway].failures.iter();
        let mut avoided: Vec<_> = failures.flat_map(|failures| failures.avoided(cluster.now / 1_000)).collect();
        if policy.counts_failures && policy.lag.announced_at.is_some_and(|at| cluster.now as f64 >= at * 1e9) {
            let lagging = 0..policy.lag.nodes as u64;
            avoided.retain(|failing| !lagging.contains(&failing.worker));
            avoided.extend(lagging.map(|worker| AvoidedNode { worker, share: 1.0, cannot_run: true }));
        }
        Self { policy, gateway, cluster, avoided }
    }

    fn weigh_failures(&self, call: CallContext, chosen: usize) -> usize {
        if self.avoided.is_empty() {
            return chosen;
        }
        let model = &self.policy.gateways[self.gateway].model;
        let avoided = self.avoided.iter().map(|avoided| (avoided.worker as usize, avoided.share));
        policy::choose_despite_failures(self, model, &self.policy.params, call, chosen, avoided)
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

    fn is_allowed(&self, index: usize) -> bool {
        self.avoided.iter().all(|avoided| avoided.worker != index as u64)
    }

    fn sample(&self, random: u64) -> Option<usize> {
        self.policy.sampler.sample(random)
    }

    fn refresh_local_load(&self) {
        let GatewayState { model, stats, .. } = &self.policy.gateways[self.gateway];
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
        self.chosen_at = cluster.now;
        let view = GatewayView::new(self, gateway, cluster);
        let call = CallContext { function: FUNCTION, now: cluster.now / 1_000, may_probe: true };
        let GatewayState { model, stats, .. } = &self.gateways[gateway];
        let choice = policy::choose_node(&view, model, &self.params, call, &mut random);
        match choice {
            NodeChoice::Send(node) => NodeChoice::Send(view.weigh_failures(call, node)),
            NodeChoice::Probe(nodes) => {
                for node in &nodes {
                    stats[*node].begin_probe();
                }
                NodeChoice::Probe(nodes)
            }
            // All nodes are avoided.
            NodeChoice::NoCandidate => NodeChoice::Send(view.local().unwrap_or(0)),
        }
    }

    fn choose_probed(
        &mut self,
        gateway: usize,
        probed: &SampledNodes,
        cluster: &ClusterState,
        mut random: &mut dyn FnMut() -> u64,
    ) -> usize {
        self.chosen_at = cluster.now;
        let view = GatewayView::new(self, gateway, cluster);
        let call = CallContext { function: FUNCTION, now: cluster.now / 1_000, may_probe: false };
        let model = &self.gateways[gateway].model;
        policy::choose_probed(&view, model, &self.params, call, probed, &mut random)
            .map(|node| view.weigh_failures(call, node))
            .or_else(|| probed.first().copied())
            .unwrap_or(gateway)
    }

    fn on_send(&mut self, gateway: usize, node: usize) {
        let GatewayState { stats, failures, trials, .. } = &mut self.gateways[gateway];
        stats[node].begin_call();
        if failures.as_mut().is_some_and(|failures| failures.start_trial(node as u64, self.chosen_at / 1_000)) {
            trials.push((node, self.chosen_at));
        }
    }

    fn on_reply(&mut self, gateway: usize, call: &CompletedCall) {
        self.record_outcome(gateway, call);
        let GatewayState { model, stats, .. } = &self.gateways[gateway];
        let now = call.completed_at / 1_000;
        let stats = &stats[call.node];
        stats.end_call();
        stats.record_report(call.report, self.slots, model, now);
        if call.has_failed {
            return;
        }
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
        let GatewayState { model, stats, .. } = &self.gateways[gateway];
        stats[node].end_probe();
        stats[node].record_report(report, self.slots, model, now / 1_000);
    }
}
