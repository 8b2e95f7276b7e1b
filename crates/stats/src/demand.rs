//! What nodes report of the work that is asked of them.

use std::time::Duration;

use onrush_types::FunctionName;

/// Demand is averaged over this many seconds.
pub const DEMAND_SECONDS: u64 = 10;

/// The size of a worker, and what runs on it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct WorkerLoad {
    /// The cores that the node may use, or its slots if it has fewer.
    pub cores: f64,
    /// The mean of the node's load: 1 if those cores are full, whatever fills them.
    pub load: f64,
    /// Calls that can run concurrently, whether they compute or wait.
    pub permits: u32,
    /// The functions that ran recently.
    pub functions: Vec<FunctionLoad>,
}

/// The calls of one function on one worker.
#[derive(Debug, Clone, PartialEq)]
pub struct FunctionLoad {
    /// The function.
    pub name: FunctionName,
    /// Mean number of cores that its calls use or wait for.
    pub computing: f64,
    /// Mean number of calls that hold a permit.
    pub running: f64,
    /// `None` until a call has ended.
    pub cost: Option<CallCost>,
    /// The part of the worker's permits that the function can use, above 0 and up to 1.
    pub permit_share: f64,
    /// Its limit of running calls in the whole cluster.
    pub concurrency: Option<u32>,
    /// Whether this worker has refused calls of it. Without that, its refusals are the work of a route's filters.
    pub has_refusals: bool,
    /// Calls per second that were turned away before they reached this worker's queue, as pictures are.
    pub shed_per_s: f64,
    /// Its calls time out while they wait for something, which more permits would not change.
    pub is_stalled: bool,
    /// For people.
    pub usage: FunctionUsage,
}

/// What a function uses now.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct FunctionUsage {
    /// Seconds of processor time per second.
    pub cores: f64,
    /// The resident memory of its processes, or the linear memory of its instances.
    pub memory_bytes: u64,
    /// Calls that run.
    pub running: u64,
    /// How long the oldest of them has run.
    pub oldest_call: Duration,
}

impl FunctionUsage {
    /// Adds what the function uses on another node.
    pub fn add(&mut self, other: &Self) {
        self.cores += other.cores;
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        self.running = self.running.saturating_add(other.running);
        self.oldest_call = self.oldest_call.max(other.oldest_call);
    }
}

/// What an average call takes.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CallCost {
    /// How long it computes.
    pub compute_seconds: f64,
    /// How long it holds a permit.
    pub run_seconds: f64,
}

/// The asynchronous calls of one function that wait for capacity.
#[derive(Debug, Clone, PartialEq)]
pub struct FunctionBacklog {
    /// The function.
    pub name: FunctionName,
    /// Calls that more workers could start now, including messages that wait in a broker.
    pub due: u64,
    /// Attempts in progress.
    pub running: u64,
    /// Attempts that may start per second.
    pub max_per_s: Option<f64>,
    /// Attempts that may run concurrently.
    pub max_running: Option<u64>,
    /// `None` until one of its calls has ended.
    pub drain: Option<DrainEstimate>,
}

/// How long the calls that are due will take, at the recent rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainEstimate {
    /// Until the last of them starts.
    pub seconds: u64,
    /// Whether a call as old as the next one would reach its maximum age in that time.
    pub exceeds_max_age: bool,
}
