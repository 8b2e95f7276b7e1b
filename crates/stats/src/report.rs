//! What nodes report of their calls, and where the reports of a cluster come from.

use std::collections::BTreeMap;

use async_trait::async_trait;
use onrush_types::{CodedError, FunctionName, Label, NodeId, VersionNumber};

use crate::{
    Durations, FunctionBacklog, FunctionSamples, RefusedRequest, RouteQuery, RouteReport, ServingWorker, UsageQuery,
    UsageSums, WorkerLoad,
};

/// Recent calls of a function, or of a node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CallActivity {
    /// Calls per second, over the last seconds.
    pub calls_per_s: f64,
    /// Failed calls per second.
    pub errors_per_s: f64,
    /// Refused calls per second.
    pub refusals_per_s: f64,
    /// Calls per second that were refused for lack of capacity, over [`DEMAND_SECONDS`](crate::DEMAND_SECONDS).
    pub unserved_per_s: f64,
    /// Calls in the last five minutes.
    pub calls: u64,
    /// Failed and refused calls in the last five minutes.
    pub failures: u64,
    /// Durations of the last minute's calls that ran.
    pub durations: Durations,
    /// When a call last failed, in milliseconds since the Unix epoch.
    pub last_error_ms: Option<u64>,
}

impl CallActivity {
    /// Adds the calls that another node has counted.
    pub fn add(&mut self, other: &Self) {
        self.calls_per_s += other.calls_per_s;
        self.errors_per_s += other.errors_per_s;
        self.refusals_per_s += other.refusals_per_s;
        self.unserved_per_s += other.unserved_per_s;
        self.calls = self.calls.saturating_add(other.calls);
        self.failures = self.failures.saturating_add(other.failures);
        self.durations.add(&other.durations);
        self.last_error_ms = self.last_error_ms.max(other.last_error_ms);
    }
}

/// Recent calls of one function.
#[derive(Debug, Clone, PartialEq)]
pub struct FunctionActivity {
    /// The function.
    pub name: FunctionName,
    /// Its calls.
    pub activity: CallActivity,
}

/// A version that a node has tried and cannot run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartFailure {
    /// The function of the version.
    pub function: FunctionName,
    /// Its number.
    pub version: VersionNumber,
    /// The reason, for people.
    pub why: String,
}

/// What one node reports.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeReport {
    /// Calls that this node has taken from clients, by function. No other node counts them.
    pub functions: Vec<FunctionActivity>,
    /// Calls that it has taken for further functions.
    pub other: CallActivity,
    /// Calls that ran on this node, whichever node has taken them.
    pub executed: CallActivity,
    /// How full its cores were in the last seconds, from 0 to 1.
    pub load: f64,
    /// Versions that cannot start on this node.
    pub start_failures: Vec<StartFailure>,
    /// `None` from older builds.
    pub worker: Option<WorkerLoad>,
    /// Empty except on the leader of the asynchronous calls.
    pub backlogs: Vec<FunctionBacklog>,
    /// Subscribers that its gateway holds, by the function that admitted them.
    pub held_connections: Vec<(FunctionName, u64)>,
}

/// Reports of the cluster's nodes.
#[async_trait]
pub trait ReportSource: Send + Sync {
    /// Asks all live nodes. Those that do not answer in time are missing.
    async fn collect(&self) -> BTreeMap<NodeId, NodeReport>;

    /// The nodes to which calls are sent now.
    fn serving_workers(&self) -> BTreeMap<NodeId, ServingWorker>;

    /// Sets the gauge for autoscalers.
    fn record_wanted_workers(&self, _count: u32) {}

    /// Counts a request to queue a call of this function that was refused for lack of capacity.
    fn record_refusal(&self, _function: &FunctionName, _request: RefusedRequest<'_>) {}

    /// The usage of the whole cluster, with all calls that have ended on the nodes that answer.
    ///
    /// # Errors
    /// The stored usage cannot be read, or is no longer that detailed.
    async fn sum_usage(&self, query: UsageQuery) -> Result<UsageSums, CodedError>;

    /// The slowest and the failed calls of a function, from the live nodes. Those with an older build are missing.
    async fn collect_samples(&self, function: &FunctionName) -> BTreeMap<NodeId, FunctionSamples>;

    /// The requests on the routes of the same nodes. Nodes with an older build are missing.
    async fn collect_routes(&self, query: &RouteQuery) -> BTreeMap<NodeId, RouteReport>;

    /// This node's metrics by function in Prometheus' text format, for namespaces that are visible. `None` stands for
    /// all namespaces.
    fn render_metrics(&self, is_visible: &dyn Fn(Option<&Label>) -> bool) -> String;
}
