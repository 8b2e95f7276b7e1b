//! The signal for autoscalers: how many ephemeral workers the cluster wants beside its lasting ones. Pure.
//!
//! The demand is what runs, plus what the refused calls and the backlog of each function would add at its mean cost
//! (Little's law). Cores and permits each give a number of workers, and the larger one counts.

use std::collections::BTreeMap;

use onrush_types::{FunctionName, NodeId};

use crate::{CallCost, DEMAND_SECONDS, FunctionBacklog, FunctionLoad, NodeReport};

/// How much of its cores and permits a worker should use. Below 1, because clients that wait for their replies never
/// ask for more than a full worker serves.
const TARGET_UTILIZATION: f64 = 0.8;

/// The time in which a backlog should be gone.
const DRAIN_SECONDS: f64 = 60.0;

/// An excess below this part of a worker adds none.
const TOLERANCE: f64 = 0.05;

/// The smallest quota that a control group can have.
const MIN_CORES: f64 = 0.001;

/// A worker to which calls are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServingWorker {
    /// From gossip, for a worker that does not report its load.
    pub slots: u32,
    /// Whether an autoscaler owns it.
    pub is_ephemeral: bool,
}

/// Capacity or demand.
#[derive(Debug, Clone, Copy, Default)]
struct Resources {
    cores: f64,
    permits: f64,
}

impl Resources {
    /// A worker with default settings.
    fn of_slots(slots: u32) -> Self {
        Self { cores: slots.into(), permits: (64.0 * f64::from(slots)).clamp(256.0, 2_048.0) }
    }

    fn add(&mut self, other: Self, factor: f64) {
        self.cores += other.cores * factor;
        self.permits += other.permits * factor;
    }
}

/// What all nodes report of one function.
#[derive(Default)]
struct FunctionDemand<'a> {
    loads: Vec<&'a FunctionLoad>,
    unserved_per_s: f64,
    backlog: Option<&'a FunctionBacklog>,
}

/// The number of ephemeral workers that the demand in `reports` needs; 0 if the lasting workers suffice.
pub fn wanted_workers(reports: &BTreeMap<NodeId, NodeReport>, workers: &BTreeMap<NodeId, ServingWorker>) -> u32 {
    let mut lasting = Vec::new();
    let mut ephemeral = Vec::new();
    let mut demand = Resources::default();
    for (id, worker) in workers {
        let reported = reports.get(id).and_then(|report| report.worker.as_ref());
        let size = match reported {
            Some(load) => Resources { cores: load.cores, permits: load.permits.into() },
            None => Resources::of_slots(worker.slots),
        };
        match reported {
            Some(load) => demand.cores += load.load * load.cores,
            // It may be too busy to report, so its silence must not remove a worker.
            None => demand.add(size, TARGET_UTILIZATION),
        }
        if worker.is_ephemeral { &mut ephemeral } else { &mut lasting }.push(size);
    }

    let functions = group_by_function(reports);
    let mut largest_function: f64 = 0.0;
    for function in functions.values() {
        let wanted = function.resources();
        demand.add(wanted, 1.0);
        largest_function = largest_function.max(wanted.permits / function.permit_share());
    }
    demand.permits = demand.permits.max(largest_function);

    // Without a worker no cost is known, so any work asks for the first one.
    let minimum = u32::from(lasting.is_empty() && !functions.is_empty());
    let unit = mean(&ephemeral).or_else(|| mean(&lasting));
    unit.map_or(0, |unit| count_missing(demand, &lasting, unit)).max(minimum)
}

fn count_missing(demand: Resources, lasting: &[Resources], unit: Resources) -> u32 {
    let mut missing = Resources::default();
    missing.add(demand, 1.0 / TARGET_UTILIZATION);
    for size in lasting {
        missing.add(*size, -1.0);
    }
    let workers = (missing.cores / unit.cores.max(MIN_CORES)).max(missing.permits / unit.permits.max(1.0));
    // The cast turns negative numbers into 0.
    (workers - TOLERANCE).ceil() as u32
}

fn mean(sizes: &[Resources]) -> Option<Resources> {
    let mut mean = Resources::default();
    for size in sizes {
        mean.add(*size, 1.0 / sizes.len() as f64);
    }
    (!sizes.is_empty()).then_some(mean)
}

fn group_by_function(reports: &BTreeMap<NodeId, NodeReport>) -> BTreeMap<&FunctionName, FunctionDemand<'_>> {
    let mut functions = BTreeMap::<_, FunctionDemand<'_>>::new();
    for report in reports.values() {
        for load in report.worker.iter().flat_map(|worker| &worker.functions) {
            functions.entry(&load.name).or_default().loads.push(load);
        }
        for function in report.functions.iter().filter(|function| function.activity.unserved_per_s > 0.0) {
            functions.entry(&function.name).or_default().unserved_per_s += function.activity.unserved_per_s;
        }
        for backlog in report.backlogs.iter().filter(|backlog| backlog.due > 0) {
            functions.entry(&backlog.name).or_default().backlog = Some(backlog);
        }
    }
    functions
}

impl FunctionDemand<'_> {
    /// The permits that it needs, and the cores beyond those that the load of the nodes includes.
    fn resources(&self) -> Resources {
        let computing: f64 = self.loads.iter().map(|load| load.computing).sum();
        let running: f64 = self.loads.iter().map(|load| load.running).sum();
        let Some(cost) = self.cost(computing, running) else { return Resources { cores: 0.0, permits: running } };

        let shed_per_s: f64 = self.loads.iter().map(|load| load.shed_per_s).sum();
        let mut wanted = running + shed_per_s * cost.run_seconds;
        if self.loads.iter().any(|load| load.has_refusals) {
            wanted += self.unserved_per_s * cost.run_seconds;
        }
        if let Some(backlog) = self.backlog {
            // A backlog keeps any number of workers busy, so its running calls do not show its demand.
            let draining = running.min(backlog.running as f64);
            wanted += running_to_drain(backlog, cost).max(draining * TARGET_UTILIZATION) - draining;
        }
        if let Some(limit) = self.loads.iter().filter_map(|load| load.concurrency).max() {
            wanted = wanted.min(limit.into());
        }

        let cores = (wanted - running) * cost.compute_seconds / cost.run_seconds;
        let is_stalled = self.loads.iter().any(|load| load.is_stalled);
        Resources { cores: cores.max(-computing), permits: if is_stalled { wanted.min(running) } else { wanted } }
    }

    /// Until a call has ended, calls are assumed to take as long as the window.
    fn cost(&self, computing: f64, running: f64) -> Option<CallCost> {
        let known: Vec<_> = self.loads.iter().filter_map(|load| load.cost).collect();
        let mean_of = |seconds: fn(&CallCost) -> f64| known.iter().map(seconds).sum::<f64>() / known.len() as f64;
        if known.iter().any(|cost| cost.run_seconds > 0.0) {
            let compute_seconds = mean_of(|cost| cost.compute_seconds);
            return Some(CallCost { compute_seconds, run_seconds: mean_of(|cost| cost.run_seconds) });
        }
        let run_seconds = DEMAND_SECONDS as f64;
        (running > 0.0).then(|| CallCost { compute_seconds: run_seconds * (computing / running).min(1.0), run_seconds })
    }

    fn permit_share(&self) -> f64 {
        self.loads.iter().map(|load| load.permit_share).filter(|share| *share > 0.0).fold(1.0, f64::min)
    }
}

/// How many attempts must run concurrently to end a backlog in time, within its limits.
fn running_to_drain(backlog: &FunctionBacklog, cost: CallCost) -> f64 {
    let calls = backlog.due.saturating_add(backlog.running) as f64;
    let in_time = calls * (cost.run_seconds / DRAIN_SECONDS).min(1.0);
    let by_rate = backlog.max_per_s.map_or(f64::INFINITY, |rate| rate * cost.run_seconds);
    let by_concurrency = backlog.max_running.map_or(f64::INFINITY, |limit| limit as f64);
    in_time.min(by_rate).min(by_concurrency)
}

#[cfg(test)]
mod tests;
