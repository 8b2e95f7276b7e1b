//! Live numbers: recent calls of the cluster, its nodes and functions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, stream};
use onrush_catalog::{Function, NodeStatus};
use onrush_stats::{CallActivity, DrainEstimate, FunctionUsage, wanted_workers};
use onrush_types::{FunctionName, NodeId};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, Interval, MissedTickBehavior, interval},
};

use super::{NotReady, acquire_permit};
use crate::{
    Api, ApiError, Operation,
    access::ReadAccess,
    state::Reports,
    views::{
        CallNumbers, ClusterStatsView, FunctionStatsView, HeldConnectionsView, NodeFlags, NodeStatsView,
        StartFailureView, StatsView, round,
    },
};

/// How many functions with most calls are listed, and how many with most failures.
const LISTED_FUNCTIONS: usize = 50;

/// Maximum number of functions that one request can ask for.
const MAX_SELECTED: usize = 100;

/// Maximum number of start failures in a document.
const LISTED_FAILURES: usize = 100;

/// The time between two documents of a stream.
const INTERVAL: Duration = Duration::from_secs(1);

/// Streams share reports up to this age. Less than the interval, so that each document has new ones.
const SHARED_FOR: Duration = Duration::from_millis(900);

/// Scrapes share reports up to this age.
const SCRAPED_FOR: Duration = Duration::from_secs(2);

/// What a client sees of the numbers.
struct StatsReader {
    api: Arc<Api>,
    access: ReadAccess,
    /// The functions that it asks for; empty for the busiest.
    selected: BTreeSet<FunctionName>,
    _permit: OwnedSemaphorePermit,
}

impl Api {
    /// The present numbers. They include all calls that ended before.
    pub(crate) async fn stats(self: &Arc<Self>, selected: BTreeSet<FunctionName>) -> Result<StatsView, ApiError> {
        Ok(self.stats_reader(selected)?.read(Instant::now()).await)
    }

    /// Updates the gauge for autoscalers before a scrape. Only control nodes have it, since it asks all nodes.
    pub(crate) async fn refresh_wanted_workers(&self) {
        let catalog = self.deps.store.watch().borrow().clone();
        if catalog.node_named(&self.deps.node).is_some_and(|node| node.roles.control) {
            let now = Instant::now();
            let reports = self.reports.get(now.checked_sub(SCRAPED_FOR).unwrap_or(now)).await;
            let source = &self.reports.source;
            source.record_wanted_workers(wanted_workers(&reports, &source.serving_workers()));
        }
    }

    /// New numbers every second, while the caller's token is valid.
    pub(crate) fn follow_stats(
        self: &Arc<Self>,
        selected: BTreeSet<FunctionName>,
    ) -> Result<impl Stream<Item = Result<StatsView, ApiError>> + Send + use<>, ApiError> {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let reader = self.stats_reader(selected)?;
        let documents = stream::unfold((reader, ticks), |(reader, mut ticks): (StatsReader, Interval)| async move {
            let now = ticks.tick().await;
            let document = reader.read(now.checked_sub(SHARED_FOR).unwrap_or(now)).await;
            Some((document, (reader, ticks)))
        });
        Ok(self.stream_while_known(documents))
    }

    /// The nodes on which the newest version of a program cannot start. Other functions are described without asking
    /// the nodes.
    pub(crate) async fn start_failures_of(&self, function: &Function) -> Vec<NotReady> {
        if !function.latest.spec.has_processes() {
            return Vec::new();
        }
        let now = Instant::now();
        let reports = self.reports.get(now.checked_sub(SHARED_FOR).unwrap_or(now)).await;
        let failures = self.start_failures(&reports, |name| *name == function.name);
        failures.into_iter().map(|StartFailureView { node, why, .. }| NotReady { node, why }).collect()
    }

    /// What the leader of the calls expects for a function's backlog.
    pub(crate) async fn drain_estimate(&self, function: &FunctionName) -> Option<DrainEstimate> {
        let now = Instant::now();
        let reports = self.reports.get(now.checked_sub(SHARED_FOR).unwrap_or(now)).await;
        reports.values().flat_map(|report| &report.backlogs).find(|backlog| backlog.name == *function)?.drain
    }

    /// The failures of the newest versions of the selected functions, on workers.
    fn start_failures(&self, reports: &Reports, is_selected: impl Fn(&FunctionName) -> bool) -> Vec<StartFailureView> {
        let catalog = self.deps.store.watch().borrow().clone();
        let all =
            reports.iter().flat_map(|(id, report)| report.start_failures.iter().map(move |failure| (id, failure)));
        let is_worker = |id: &NodeId| catalog.nodes.get(id).is_none_or(|node| node.roles.worker);
        let current = all.filter(|(id, failure)| {
            let newest = catalog.functions.get(&failure.function).map(|function| function.latest.number);
            newest == Some(failure.version) && is_selected(&failure.function) && is_worker(id)
        });
        let views = current.take(LISTED_FAILURES).map(|(id, failure)| StartFailureView {
            function: failure.function.to_string(),
            node: catalog.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.to_string()),
            why: failure.why.clone(),
        });
        views.collect()
    }

    fn stats_reader(self: &Arc<Self>, selected: BTreeSet<FunctionName>) -> Result<StatsReader, ApiError> {
        self.allow(None, Operation::ReadCluster)?;
        if selected.len() > MAX_SELECTED {
            let why = format!("functions: {} are too many; expected up to {MAX_SELECTED}", selected.len());
            return Err(ApiError::bad_request(why));
        }
        let permit = acquire_permit(&self.stats_readers, "readers of statistics")?;
        Ok(StatsReader { api: Arc::clone(self), access: self.read_access(), selected, _permit: permit })
    }
}

impl StatsReader {
    /// Numbers that were collected at `oldest` or later.
    async fn read(&self, oldest: Instant) -> StatsView {
        let reports = self.api.reports.get(oldest).await;
        let status = self.api.deps.control.status();
        let nodes: Vec<_> = status.nodes.into_iter().map(|node| node_stats(node, &reports)).collect();
        let missing = nodes.iter().filter(|node| !reports.contains_key(&NodeId(node.id)));
        let missing_nodes = missing.map(|node| node.name.clone()).collect();
        let (functions, functions_omitted) = self.function_stats(&reports);
        let name = status.cluster.map(|id| id.to_string()).unwrap_or_default();
        StatsView {
            at_ms: self.api.now_ms(),
            cluster: ClusterStatsView { name, calls: (&sum_of_all(&reports)).into() },
            nodes,
            functions,
            functions_omitted,
            missing_nodes,
            wanted_workers: wanted_workers(&reports, &self.api.reports.source.serving_workers()),
            held_connections: HeldConnectionsView::new(reports.values(), |name| self.access.includes(&name.namespace)),
            start_failures: self.api.start_failures(&reports, |name| self.access.includes(&name.namespace)),
        }
    }

    /// The functions of the document, and the number of others.
    fn function_stats(&self, reports: &Reports) -> (Vec<FunctionStatsView>, usize) {
        let mut functions = BTreeMap::<&FunctionName, CallActivity>::new();
        for function in reports.values().flat_map(|report| &report.functions) {
            if self.access.includes(&function.name.namespace) {
                functions.entry(&function.name).or_default().add(&function.activity);
            }
        }
        let active = functions.len();
        let mut usages = BTreeMap::<&FunctionName, FunctionUsage>::new();
        let loads = reports.values().flat_map(|report| &report.worker).flat_map(|worker| &worker.functions);
        for load in loads.filter(|load| self.access.includes(&load.name.namespace)) {
            usages.entry(&load.name).or_default().add(&load.usage);
            // Calls are counted when they end, and none may have yet. Those of the picture component never are.
            if load.usage.running > 0 || super::is_built_in(&load.name) {
                functions.entry(&load.name).or_default();
            }
        }
        let listed = if self.selected.is_empty() {
            busiest_functions(functions)
        } else {
            let catalog = self.api.deps.store.watch().borrow().clone();
            let exists =
                |name: &&FunctionName| catalog.functions.contains_key(*name) && self.access.includes(&name.namespace);
            let selected = self.selected.iter().filter(exists);
            selected.map(|name| (name, functions.remove(name).unwrap_or_default())).collect()
        };
        let omitted = active - listed.iter().filter(|(_, activity)| activity.calls > 0).count();
        let views = listed.into_iter().map(|(name, activity)| FunctionStatsView {
            name: name.to_string(),
            calls: (&activity).into(),
            last_error_ms: activity.last_error_ms,
            usage: usages.get(name).copied().unwrap_or_default().into(),
        });
        (views.collect(), omitted)
    }
}

/// The functions with most calls and those with most failures, the busiest first.
fn busiest_functions(functions: BTreeMap<&FunctionName, CallActivity>) -> Vec<(&FunctionName, CallActivity)> {
    let mut functions: Vec<_> = functions.into_iter().collect();
    functions.sort_by_key(|(_, activity)| std::cmp::Reverse(activity.failures));
    let with_failures = functions.iter().take_while(|(_, activity)| activity.failures > 0).take(LISTED_FUNCTIONS);
    let most_failures: BTreeSet<_> = with_failures.map(|(name, _)| *name).collect();
    functions.sort_by_key(|(name, activity)| (std::cmp::Reverse(activity.calls), *name));
    let mut rank = 0;
    functions.retain(|(name, _)| {
        rank += 1;
        rank <= LISTED_FUNCTIONS || most_failures.contains(name)
    });
    functions
}

fn node_stats(node: NodeStatus, reports: &Reports) -> NodeStatsView {
    let NodeStatus { id, alive, ready, cordoned, draining, .. } = node;
    let report = reports.get(&id);
    NodeStatsView {
        id: id.0,
        state: NodeFlags { alive, ready, cordoned, draining }.state().to_owned(),
        leader: node.leader,
        load: report.map(|report| round(report.load)),
        calls: report.map(|report| CallNumbers::from(&report.executed)).unwrap_or_default(),
        name: node.name.to_string(),
        version: node.version,
    }
}

fn sum_of_all(reports: &Reports) -> CallActivity {
    let mut sum = CallActivity::default();
    for report in reports.values() {
        sum.add(&report.other);
        report.functions.iter().for_each(|function| sum.add(&function.activity));
    }
    sum
}
