//! What nodes report of the work that is asked of them.

use onrush_types::FunctionName;

/// Demand is averaged over this many seconds.
pub const DEMAND_SECONDS: u64 = 10;

/// The size of a worker, and what runs on it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct WorkerLoad {
    /// Calls that can compute concurrently.
    pub slots: u32,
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
    /// Mean number of calls that hold a slot.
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
    /// Its calls time out while they wait for something, which more permits would not change.
    pub is_stalled: bool,
}

/// What an average call takes.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CallCost {
    /// How long it holds a slot.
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
