//! The true state of the simulated nodes, of which gateways know only a part.

use std::collections::VecDeque;

use onrush_router::policy::ReportedLoad;

use crate::scenario::Scenario;

#[derive(Debug)]
struct SimulatedNode {
    running: usize,
    queue: VecDeque<u32>,
    /// Work that is not a call, and that the next call therefore waits for, in nanoseconds.
    other_work: u64,
    /// How many times longer a call takes here than on a node of speed 1.
    time_factor: f64,
    /// The moving average of service times that a worker keeps, in nanoseconds.
    mean_service: f64,
    /// The last report, and the interval it belongs to: see `Scenario::report_age`.
    last_report: ReportedLoad,
    report_interval: u64,
}

/// The simulated nodes as they are now.
#[derive(Debug)]
pub struct ClusterState {
    /// Nanoseconds since the start.
    pub(crate) now: u64,
    slots: usize,
    report_age: u64,
    nodes: Vec<SimulatedNode>,
    load_index: LoadIndex,
}

impl ClusterState {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let mean_service = scenario.service_time * 1e9;
        let node = |index| SimulatedNode {
            running: 0,
            queue: VecDeque::new(),
            other_work: 0,
            time_factor: 1.0 / scenario.speed(index),
            mean_service: mean_service / scenario.speed(index),
            last_report: ReportedLoad::default(),
            report_interval: 0,
        };
        Self {
            now: 0,
            slots: scenario.slots,
            report_age: (scenario.report_age * 1e9) as u64,
            nodes: (0..scenario.nodes).map(node).collect(),
            load_index: LoadIndex::new(scenario.nodes),
        }
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn slots(&self) -> usize {
        self.slots
    }

    /// How many times longer a call takes there than on a node of speed 1.
    pub(crate) fn time_factor(&self, node: usize) -> f64 {
        self.nodes[node].time_factor
    }

    /// Calls on the node and on the network towards it.
    pub(crate) fn load(&self, node: usize) -> usize {
        self.load_index.load(node)
    }

    /// One of the nodes with the lowest load.
    pub(crate) fn least_loaded(&self, random: u64) -> usize {
        self.load_index.least_loaded(random)
    }

    /// The load that a node reports: the present one, or that at the beginning of the current report interval.
    pub(crate) fn reported_load(&mut self, node: usize) -> ReportedLoad {
        self.refresh_report(node);
        if self.report_age == 0 { self.current_load(node) } else { self.nodes[node].last_report }
    }

    /// A node's present load.
    pub(crate) fn current_load(&self, index: usize) -> ReportedLoad {
        let node = &self.nodes[index];
        let in_flight = (node.running + node.queue.len()) as u32;
        let queueing_time = (node.queue.len() + 1) as f64 * node.mean_service / self.slots as f64;
        let wait = if node.running < self.slots { 0.0 } else { queueing_time / 1e3 };
        ReportedLoad { in_flight, busy: in_flight, wait }
    }

    /// Keeps the load at the beginning of a report interval, before anything changes in it.
    fn refresh_report(&mut self, index: usize) {
        if let Some(interval) = self.now.checked_div(self.report_age)
            && interval != self.nodes[index].report_interval
        {
            self.nodes[index].last_report = self.current_load(index);
            self.nodes[index].report_interval = interval;
        }
    }

    /// Adds work of the gateway, which goes before that of calls. It delays none while a core is free.
    pub(crate) fn add_other_work(&mut self, index: usize, work: u64) {
        if let Some(node) = self.nodes.get_mut(index).filter(|node| node.running == self.slots) {
            node.other_work += work;
        }
    }

    pub(crate) fn take_other_work(&mut self, index: usize) -> u64 {
        std::mem::take(&mut self.nodes[index].other_work)
    }

    /// Counts a call that was sent to the node.
    pub(crate) fn expect_call(&mut self, node: usize) {
        self.load_index.increment(node);
    }

    /// A call has reached the node. Returns whether it starts at once.
    pub(crate) fn enqueue(&mut self, index: usize, call: u32) -> bool {
        self.refresh_report(index);
        let node = &mut self.nodes[index];
        if node.running < self.slots {
            node.running += 1;
            return true;
        }
        node.queue.push_back(call);
        false
    }

    /// A call has completed after `service_time` nanoseconds. Returns the queued call that takes its slot.
    pub(crate) fn complete(&mut self, index: usize, service_time: u64) -> Option<u32> {
        self.refresh_report(index);
        self.load_index.decrement(index);
        let node = &mut self.nodes[index];
        node.mean_service += (service_time as f64 - node.mean_service) / 8.0;
        let next = node.queue.pop_front();
        if next.is_none() {
            node.running -= 1;
        }
        next
    }

    /// Slows the scenario's nodes down, for calls that start from now on.
    pub(crate) fn begin_slowdown(&mut self, scenario: &Scenario) {
        self.scale_time_factors(scenario, 1);
    }

    /// Gives the scenario's slow nodes their speed back, for calls that start from now on.
    pub(crate) fn end_slowdown(&mut self, scenario: &Scenario) {
        self.scale_time_factors(scenario, -1);
    }

    fn scale_time_factors(&mut self, scenario: &Scenario, exponent: i32) {
        if let Some(slowdown) = scenario.slowdown {
            let factor = slowdown.factor.powi(exponent);
            self.nodes[..slowdown.nodes].iter_mut().for_each(|node| node.time_factor *= factor);
        }
    }
}

/// Nodes by load, so that a least loaded one is found in constant time.
#[derive(Debug)]
struct LoadIndex {
    loads: Vec<u32>,
    /// The nodes of each load.
    by_load: Vec<Vec<u32>>,
    /// Each node's position in its list of `by_load`.
    positions: Vec<u32>,
    lowest_load: usize,
}

impl LoadIndex {
    fn new(node_count: usize) -> Self {
        let all: Vec<u32> = (0..node_count as u32).collect();
        Self { loads: vec![0; node_count], positions: all.clone(), by_load: vec![all], lowest_load: 0 }
    }

    fn load(&self, node: usize) -> usize {
        self.loads[node] as usize
    }

    fn least_loaded(&self, random: u64) -> usize {
        let nodes = &self.by_load[self.lowest_load];
        nodes[(random % nodes.len() as u64) as usize] as usize
    }

    fn increment(&mut self, node: usize) {
        self.set_load(node, self.load(node) + 1);
        while self.by_load[self.lowest_load].is_empty() {
            self.lowest_load += 1;
        }
    }

    fn decrement(&mut self, node: usize) {
        self.set_load(node, self.load(node) - 1);
        self.lowest_load = self.lowest_load.min(self.load(node));
    }

    fn set_load(&mut self, node: usize, load: usize) {
        let old_load = self.load(node);
        let position = self.positions[node] as usize;
        self.by_load[old_load].swap_remove(position);
        if let Some(moved) = self.by_load[old_load].get(position) {
            self.positions[*moved as usize] = position as u32;
        }
        if self.by_load.len() <= load {
            self.by_load.resize(load + 1, Vec::new());
        }
        self.positions[node] = self.by_load[load].len() as u32;
        self.by_load[load].push(node as u32);
        self.loads[node] = load as u32;
    }
}
