//! The event loop. The load is open loop: calls arrive regardless of how earlier ones fare, and latency counts from
//! the arrival.

use std::{cmp::Ordering, collections::BinaryHeap};

use onrush_router::policy::{MAX_SAMPLED, NodeChoice, ReportedLoad, SampledNodes};
use rand::{Rng, RngExt, SeedableRng};
use rand_distr::{Distribution, Exp1};
use rand_pcg::Pcg64Mcg;

use crate::{
    policies::{BalancingPolicy, CompletedCall},
    scenario::{ArrivalProcess, Scenario},
    stats::{RunStats, SliceCounts},
};

mod cluster;

pub use self::cluster::ClusterState;

/// The resolution at which the traffic of slowed nodes is counted, in nanoseconds.
pub(crate) const SLICE: u64 = 20_000_000;

#[derive(Debug, Clone, Copy)]
enum EventKind {
    CallsArrive,
    CallReachesNode,
    CallCompletes,
    ReplyReachesGateway,
    ProbeReachesNodes,
    ProbeReplyReachesGateway,
    PolicyTick,
    SlowdownBegins,
    SlowdownEnds,
}

#[derive(Debug, Clone, Copy)]
struct Event {
    at: u64,
    /// Orders events of the same instant by when they were scheduled.
    sequence: u64,
    kind: EventKind,
    /// The slab key of the call or probe.
    subject: u32,
}

impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Event {}

impl PartialOrd for Event {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Event {
    /// Reversed: `BinaryHeap` pops the greatest, which has to be the earliest.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.sequence).cmp(&(self.at, self.sequence))
    }
}

#[derive(Debug, Clone, Copy)]
struct SimulatedCall {
    gateway: u32,
    node: u32,
    is_measured: bool,
    has_failed: bool,
    arrived: u64,
    sent: u64,
    reached: u64,
    started: u64,
    /// Its service time on a node of speed 1.
    work: u64,
    /// The load report that its reply carries.
    report: ReportedLoad,
}

/// A load probe in flight.
#[derive(Debug, Clone)]
struct Probe {
    gateway: u32,
    /// The call that waits for the answers; `None` for a background probe.
    call: Option<u32>,
    nodes: SampledNodes,
    reports: [ReportedLoad; MAX_SAMPLED],
}

/// Values by key; keys of removed values are reused.
#[derive(Debug)]
struct Slab<T> {
    values: Vec<T>,
    free: Vec<u32>,
}

impl<T: Clone> Slab<T> {
    fn new() -> Self {
        Self { values: Vec::new(), free: Vec::new() }
    }

    fn insert(&mut self, value: T) -> u32 {
        if let Some(key) = self.free.pop() {
            self.values[key as usize] = value;
            return key;
        }
        self.values.push(value);
        (self.values.len() - 1) as u32
    }

    fn remove(&mut self, key: u32) -> T {
        self.free.push(key);
        self.values[key as usize].clone()
    }

    fn get_mut(&mut self, key: u32) -> &mut T {
        &mut self.values[key as usize]
    }
}

struct Simulation<'a, P> {
    scenario: &'a Scenario,
    policy: P,
    cluster: ClusterState,
    events: BinaryHeap<Event>,
    next_sequence: u64,
    calls: Slab<SimulatedCall>,
    probes: Slab<Probe>,
    /// Draws arrivals and service times: the same ones for every policy under the same seed.
    workload_rng: Pcg64Mcg,
    /// Draws for the policy, and for what depends on its choices.
    policy_rng: Pcg64Mcg,
    stats: RunStats,
    arrived_calls: u64,
    measured_since: Option<u64>,
}

/// Runs a scenario under a policy. The same seed gives the same figures.
pub fn run(scenario: &Scenario, policy: impl BalancingPolicy, seed: u64) -> RunStats {
    let mut simulation = Simulation {
        scenario,
        policy,
        cluster: ClusterState::new(scenario),
        events: BinaryHeap::new(),
        next_sequence: 0,
        calls: Slab::new(),
        probes: Slab::new(),
        workload_rng: Pcg64Mcg::seed_from_u64(seed),
        policy_rng: Pcg64Mcg::seed_from_u64(seed ^ 0x5eed_d1ce),
        stats: RunStats::new(),
        arrived_calls: 0,
        measured_since: None,
    };
    simulation.run();
    simulation.stats
}

fn nanos(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}

impl<P: BalancingPolicy> Simulation<'_, P> {
    fn run(&mut self) {
        self.schedule(0, EventKind::CallsArrive, 0);
        if let Some(interval) = self.policy.tick_interval() {
            self.schedule(nanos(interval), EventKind::PolicyTick, 0);
        }
        let total_calls = self.scenario.warm_up + self.scenario.calls;
        // Arrivals stop after the last measured call: later ones cannot delay it. But the run goes on until every
        // measured call has completed, or the long ones would be missing.
        let mut expected_calls = u64::MAX;
        while self.stats.calls() < expected_calls
            && let Some(event) = self.events.pop()
        {
            self.cluster.now = event.at;
            match event.kind {
                EventKind::CallsArrive if self.arrived_calls >= total_calls => {
                    expected_calls = self.arrived_calls - self.scenario.warm_up;
                }
                EventKind::CallsArrive => self.add_arrivals(),
                EventKind::CallReachesNode => self.enqueue(event.subject),
                EventKind::CallCompletes => self.complete(event.subject),
                EventKind::ReplyReachesGateway => self.deliver_reply(event.subject),
                EventKind::ProbeReachesNodes => self.read_loads(event.subject),
                EventKind::ProbeReplyReachesGateway => self.deliver_probe_reply(event.subject),
                EventKind::PolicyTick => {
                    self.policy.on_tick(&self.cluster);
                    let interval = self.policy.tick_interval().unwrap_or(1.0);
                    self.schedule(nanos(interval), EventKind::PolicyTick, 0);
                }
                EventKind::SlowdownBegins => self.cluster.begin_slowdown(self.scenario),
                EventKind::SlowdownEnds => self.cluster.end_slowdown(self.scenario),
            }
        }
    }

    fn schedule(&mut self, delay: u64, kind: EventKind, subject: u32) {
        self.next_sequence += 1;
        self.events.push(Event { at: self.cluster.now + delay, sequence: self.next_sequence, kind, subject });
    }

    /// Adds one call or one batch, and schedules the next.
    fn add_arrivals(&mut self) {
        let nodes = self.scenario.nodes;
        let gateway = match self.scenario {
            Scenario { has_dedicated_gateway: true, .. } => nodes,
            Scenario { has_single_entry: true, .. } => 0,
            _ => self.workload_rng.random_range(0..nodes),
        } as u32;
        let mut count = 1;
        let mut mean_count = 1.0;
        if let ArrivalProcess::Batches(mean) = self.scenario.arrivals {
            let exponential: f64 = Exp1.sample(&mut self.workload_rng);
            count = 1 + (exponential * (mean - 0.5)) as u64;
            mean_count = mean;
        }
        for _ in 0..count {
            self.add_call(gateway);
        }
        let gap: f64 = Exp1.sample(&mut self.workload_rng);
        self.schedule(nanos(gap * mean_count / self.scenario.rate()), EventKind::CallsArrive, 0);
    }

    fn add_call(&mut self, gateway: u32) {
        self.arrived_calls += 1;
        self.cluster.add_other_work(gateway as usize, nanos(self.scenario.gateway_time));
        let is_measured = self.arrived_calls > self.scenario.warm_up;
        if is_measured && self.measured_since.is_none() {
            self.begin_measurement();
        }
        let service_time = self.scenario.service.draw(&mut self.workload_rng) * self.scenario.service_time;
        let call = self.calls.insert(SimulatedCall {
            gateway,
            node: 0,
            is_measured,
            has_failed: false,
            arrived: self.cluster.now,
            sent: 0,
            reached: 0,
            started: 0,
            work: nanos(service_time).max(1),
            report: ReportedLoad::default(),
        });
        self.route(call, gateway);
    }

    fn begin_measurement(&mut self) {
        self.measured_since = Some(self.cluster.now);
        let Some(slowdown) = self.scenario.slowdown else { return };
        self.schedule(nanos(slowdown.starts_at), EventKind::SlowdownBegins, 0);
        if let Some(duration) = slowdown.duration {
            self.schedule(nanos(slowdown.starts_at + duration), EventKind::SlowdownEnds, 0);
        }
    }

    fn route(&mut self, call: u32, gateway: u32) {
        let mut random = || self.policy_rng.next_u64();
        let decision = self.policy.choose_node(gateway as usize, &self.cluster, &mut random);
        let background = self.policy.background_probes();
        if !background.is_empty() {
            self.probe(gateway, None, background);
        }
        match decision {
            NodeChoice::Send(node) => self.send(call, node),
            NodeChoice::Probe(nodes) => self.probe(gateway, Some(call), nodes),
            NodeChoice::NoCandidate => {}
        }
    }

    fn probe(&mut self, gateway: u32, call: Option<u32>, nodes: SampledNodes) {
        if self.measured_since.is_some() {
            self.stats.probes += nodes.len() as u64;
        }
        let reports = [ReportedLoad::default(); MAX_SAMPLED];
        let probe = self.probes.insert(Probe { gateway, call, nodes, reports });
        self.schedule(nanos(self.scenario.rtt / 2.0), EventKind::ProbeReachesNodes, probe);
    }

    fn read_loads(&mut self, key: u32) {
        let probe = self.probes.get_mut(key);
        for (&node, report) in probe.nodes.iter().zip(&mut probe.reports) {
            *report = self.cluster.reported_load(node);
        }
        self.schedule(nanos(self.scenario.rtt / 2.0), EventKind::ProbeReplyReachesGateway, key);
    }

    fn deliver_probe_reply(&mut self, key: u32) {
        let probe = self.probes.remove(key);
        let gateway = probe.gateway as usize;
        for (&node, report) in probe.nodes.iter().zip(probe.reports) {
            self.policy.on_probe_reply(gateway, node, report, self.cluster.now);
        }
        if let Some(call) = probe.call {
            let mut random = || self.policy_rng.next_u64();
            let node = self.policy.choose_probed(gateway, &probe.nodes, &self.cluster, &mut random);
            self.send(call, node);
        }
    }

    fn send(&mut self, key: u32, node: usize) {
        let call = self.calls.get_mut(key);
        call.node = node as u32;
        call.sent = self.cluster.now;
        let call = *call;
        let is_forwarded = call.gateway != call.node;
        self.policy.on_send(call.gateway as usize, node);
        self.cluster.expect_call(node);
        if call.is_measured {
            self.stats.forwarded += u64::from(is_forwarded);
            self.count_in_slice(node);
        }
        if is_forwarded {
            self.schedule(nanos(self.scenario.rtt / 2.0), EventKind::CallReachesNode, key);
        } else {
            self.enqueue(key);
        }
    }

    fn count_in_slice(&mut self, node: usize) {
        let Some(slowdown) = self.scenario.slowdown else { return };
        let Some(measured_since) = self.measured_since else { return };
        let slice = ((self.cluster.now - measured_since) / SLICE) as usize;
        if self.stats.slices.len() <= slice {
            self.stats.slices.resize(slice + 1, SliceCounts::default());
        }
        let counts = &mut self.stats.slices[slice];
        counts.on_slowed_nodes += u64::from(node < slowdown.nodes);
        counts.total += 1;
    }

    fn enqueue(&mut self, key: u32) {
        let call = self.calls.get_mut(key);
        call.reached = self.cluster.now;
        if self.cluster.enqueue(call.node as usize, key) {
            self.start(key);
        }
    }

    fn start(&mut self, key: u32) {
        let call = self.calls.get_mut(key);
        call.started = self.cluster.now;
        let Scenario { failures, lag, .. } = self.scenario;
        let node = call.node as usize;
        call.has_failed = node < lag.nodes || (node < failures.nodes && self.policy_rng.random_bool(failures.share));
        let work = if call.has_failed { call.work / 100 } else { call.work };
        let work = work + self.cluster.take_other_work(call.node as usize);
        let service_time = (work as f64 * self.cluster.time_factor(call.node as usize)) as u64;
        self.schedule(service_time.max(1), EventKind::CallCompletes, key);
    }

    fn complete(&mut self, key: u32) {
        let call = *self.calls.get_mut(key);
        let node = call.node as usize;
        if let Some(next) = self.cluster.complete(node, self.cluster.now - call.started) {
            self.start(next);
        }
        self.calls.get_mut(key).report = self.cluster.reported_load(node);
        if call.gateway == call.node {
            self.deliver_reply(key);
        } else {
            self.schedule(nanos(self.scenario.rtt / 2.0), EventKind::ReplyReachesGateway, key);
        }
    }

    fn deliver_reply(&mut self, key: u32) {
        let now = self.cluster.now;
        let call = self.calls.remove(key);
        let completed = CompletedCall {
            node: call.node as usize,
            report: call.report,
            latency: now - call.sent,
            completed_at: now,
            has_failed: call.has_failed,
        };
        self.policy.on_reply(call.gateway as usize, &completed);
        if call.is_measured {
            self.stats.failed += u64::from(call.has_failed);
            self.stats.record(now - call.arrived, call.started - call.reached);
        }
    }
}
