//! Live numbers of the cluster, its nodes and functions. Also read by `onrush top`.

use std::collections::BTreeMap;

use onrush_stats::{CallActivity, FunctionUsage, NodeReport};
use onrush_types::FunctionName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Recent calls of the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Stats)]
pub struct StatsView {
    /// When the numbers were collected, in milliseconds since the epoch.
    pub at_ms: u64,
    /// All calls.
    pub cluster: ClusterStatsView,
    /// The nodes, by id.
    pub nodes: Vec<NodeStatsView>,
    /// Functions that the caller may read: those with most calls and most failures, or those that were asked for.
    pub functions: Vec<FunctionStatsView>,
    /// Further functions with calls in the last five minutes.
    pub functions_omitted: usize,
    /// Nodes that did not report: their calls are missing in all numbers.
    pub missing_nodes: Vec<String>,
    /// Nodes that have tried the newest version of a function and cannot run it.
    #[serde(default)]
    pub start_failures: Vec<StartFailureView>,
    /// For autoscalers: the ephemeral workers that the demand needs beside the lasting ones; 0 if those suffice.
    #[serde(default)]
    pub wanted_workers: u32,
    /// Subscribers of channels.
    #[serde(default)]
    pub held_connections: HeldConnectionsView,
}

/// The subscribers of channels that all gateways hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = HeldConnections)]
pub struct HeldConnectionsView {
    /// Their number.
    pub total: u64,
    /// Their numbers by the `NAME.NAMESPACE` of the function that admitted them, as far as the caller may read it.
    pub functions: BTreeMap<String, u64>,
}

impl HeldConnectionsView {
    pub(crate) fn new<'r>(
        reports: impl Iterator<Item = &'r NodeReport>,
        is_visible: impl Fn(&FunctionName) -> bool,
    ) -> Self {
        let mut view = Self::default();
        for (function, count) in reports.flat_map(|report| &report.held_connections) {
            view.total += count;
            if is_visible(function) {
                *view.functions.entry(function.to_string()).or_default() += count;
            }
        }
        view
    }
}

/// A function whose newest version cannot start on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = StartFailure)]
pub struct StartFailureView {
    /// `NAME.NAMESPACE`.
    pub function: String,
    /// The name of the node.
    pub node: String,
    /// The reason, for people.
    pub why: String,
}

/// All calls of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterStats)]
pub struct ClusterStatsView {
    /// The cluster's id.
    pub name: String,
    /// The numbers.
    #[serde(flatten)]
    pub calls: CallNumbers,
}

/// The calls that ran on one node, whichever node has taken them from a client.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeStats)]
pub struct NodeStatsView {
    /// The id.
    pub id: u64,
    /// The name.
    pub name: String,
    /// `ready`, `starting`, `draining`, `cordoned` or `dead`.
    pub state: String,
    /// Whether the node is the Raft leader.
    pub leader: bool,
    /// The version of its onrush build.
    pub version: String,
    /// From 0 to 1: how much of the cores that the node may use its work takes or waits for, whatever that work is.
    pub load: Option<f64>,
    /// The numbers.
    #[serde(flatten)]
    pub calls: CallNumbers,
}

/// The calls of one function.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = FunctionStats)]
pub struct FunctionStatsView {
    /// `name.namespace`.
    pub name: String,
    /// The numbers.
    #[serde(flatten)]
    pub calls: CallNumbers,
    /// When a call last failed, in milliseconds since the epoch.
    pub last_error_ms: Option<u64>,
    /// What it uses now, on all nodes.
    #[serde(default)]
    pub usage: FunctionUsageView,
}

/// What a function uses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = FunctionUsage)]
pub struct FunctionUsageView {
    /// Seconds of processor time per second.
    pub cores: f64,
    /// The resident memory of its processes, or the linear memory of its instances.
    pub memory_bytes: u64,
    /// Calls that are running.
    pub running_calls: u64,
    /// How long the oldest of them has run, in milliseconds.
    pub oldest_call_ms: u64,
}

impl From<FunctionUsage> for FunctionUsageView {
    fn from(usage: FunctionUsage) -> Self {
        Self {
            cores: round(usage.cores),
            memory_bytes: usage.memory_bytes,
            running_calls: usage.running,
            oldest_call_ms: u64::try_from(usage.oldest_call.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

/// Rates over the last seconds, and latencies of the last minute. Unknown numbers are `null`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CallNumbers {
    /// Calls per second.
    pub calls_per_s: Option<f64>,
    /// Calls per second that failed.
    pub errors_per_s: Option<f64>,
    /// Calls per second that were refused before the function ran.
    pub refusals_per_s: Option<f64>,
    /// Those of them that were refused for lack of capacity, not by a filter such as `rate-limit`; over ten seconds.
    pub unserved_per_s: Option<f64>,
    /// The median latency in milliseconds.
    pub p50_ms: Option<f64>,
    /// The latency in milliseconds that 99 % of the calls do not exceed.
    pub p99_ms: Option<f64>,
}

impl From<&CallActivity> for CallNumbers {
    fn from(activity: &CallActivity) -> Self {
        Self {
            calls_per_s: Some(round(activity.calls_per_s)),
            errors_per_s: Some(round(activity.errors_per_s)),
            refusals_per_s: Some(round(activity.refusals_per_s)),
            unserved_per_s: Some(round(activity.unserved_per_s)),
            p50_ms: activity.durations.quantile_ms(0.5).map(round),
            p99_ms: activity.durations.quantile_ms(0.99).map(round),
        }
    }
}

/// Rounds to three digits after the point, which is more than the numbers are worth.
pub(crate) fn round(number: f64) -> f64 {
    (number * 1_000.0).round() / 1_000.0
}

/// The calls of the last 24 hours.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Day)]
pub struct DayView {
    /// When the first interval starts, in milliseconds since the epoch. The last one is the current one.
    pub start_ms: u64,
    /// The length of an interval.
    pub interval_ms: u64,
    /// The functions that had calls; of more than 1,000, those with failures and the busiest.
    pub functions: Vec<FunctionDayView>,
    /// Nodes that did not answer; their latest calls may be missing.
    pub missing_nodes: Vec<String>,
}

/// The calls of one function, with one number per interval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = FunctionDay)]
pub struct FunctionDayView {
    /// The function's namespace.
    pub namespace: String,
    /// Its name there.
    pub name: String,
    /// All calls and attempts of asynchronous calls.
    pub calls: Vec<u64>,
    /// How many of them failed.
    pub errors: Vec<u64>,
    /// How many of them were refused, plus the requests of its code that were refused for lack of capacity.
    pub refusals: Vec<u64>,
}

/// The requests on routes in the last five minutes or the last hour, including those that needed no call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RouteStats)]
pub struct RouteStatsView {
    /// When the first interval starts, in milliseconds since the epoch. The last one is the current one.
    pub start_ms: u64,
    /// The length of an interval.
    pub interval_ms: u64,
    /// The requests of all listed routes, with one number per interval. By the class of their status: `1xx` to `5xx`,
    /// or `cancelled` if the client disconnected before the response.
    pub requests: BTreeMap<String, Vec<u64>>,
    /// The routes that had requests, by namespace and name.
    pub routes: Vec<RouteTotalsView>,
    /// The ten most frequent `paths`, `referrers`, `clients`, `errors` and `failed_paths` of the listed routes.
    #[serde(default)]
    pub top: BTreeMap<String, Vec<TopEntryView>>,
    /// Whether a gateway had requests on more routes than it keeps. Quiet ones may then be missing or incomplete.
    pub truncated: bool,
    /// Nodes that did not answer, or that run an older build; their requests are missing.
    pub missing_nodes: Vec<String>,
}

/// A frequent value in the requests of one route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TopEntry)]
pub struct TopEntryView {
    /// The route's `NAME.NAMESPACE`.
    pub route: String,
    /// Text of clients, without queries and credentials. `…` stands for what was left out.
    pub value: String,
    /// Exact on a quiet route with few values, and otherwise an estimate.
    pub requests: u64,
}

/// The requests of one route in all intervals. Zeros are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RouteTotals)]
pub struct RouteTotalsView {
    /// The route's namespace.
    pub namespace: String,
    /// Its name there.
    pub name: String,
    /// By the class of their status.
    pub requests: BTreeMap<String, u64>,
    /// With `cache` or `coalesce`, by the `result` of the metric `onrush_gateway_cache_requests_total`.
    pub cache: BTreeMap<String, u64>,
}
