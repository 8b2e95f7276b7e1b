//! Collects what the nodes report of their recent calls.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use futures::future::join_all;
use metrics::{describe_gauge, gauge};
use onrush_catalog::serves;
use onrush_proto::control::LocalNode as _;
use onrush_stats::{
    FunctionSamples, NodeReport, RefusedRequest, ReportSource, RouteQuery, RouteReport, ServingWorker, UsageQuery,
    UsageSums,
};
use onrush_types::{CodedError, FunctionName, Label, NodeId, VersionNumber};
use tokio::time::timeout;

use crate::cluster_control::ClusterControl;

const WANTED_WORKERS: &str = "onrush_cluster_wanted_workers";

/// How long a node may take to report. Reports are collected every second.
const REPORT_TIMEOUT: Duration = Duration::from_millis(800);

const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);

#[async_trait]
impl ReportSource for ClusterControl {
    async fn collect(&self) -> BTreeMap<NodeId, NodeReport> {
        let reports = self.other_live_nodes().into_iter().map(|id| async move {
            let report = timeout(REPORT_TIMEOUT, self.peers.report(id, REPORT_TIMEOUT)).await;
            Some((id, report.ok()?.ok()?))
        });
        let mut reports: BTreeMap<_, _> = join_all(reports).await.into_iter().flatten().collect();
        reports.insert(self.me, self.local.report());
        reports
    }

    fn serving_workers(&self) -> BTreeMap<NodeId, ServingWorker> {
        let view = self.view.borrow().clone();
        let catalog = self.local.catalog.borrow().clone();
        let workers = view.nodes.values().filter(|node| serves(node, &catalog));
        workers.map(|node| (node.id, ServingWorker { slots: node.slots, is_ephemeral: node.roles.ephemeral })).collect()
    }

    fn record_wanted_workers(&self, count: u32) {
        describe_gauge!(
            WANTED_WORKERS,
            "ephemeral workers that the demand needs beside the lasting ones; only on control nodes"
        );
        gauge!(WANTED_WORKERS).set(count);
    }

    fn record_refusal(&self, function: &FunctionName, request: RefusedRequest<'_>) {
        self.local.calls.record_refusal(function, VersionNumber::default(), request);
    }

    async fn sum_usage(&self, query: UsageQuery) -> Result<UsageSums, CodedError> {
        let reports = self
            .other_live_nodes()
            .into_iter()
            .map(|id| async move { Some((id, timeout(HISTORY_TIMEOUT, self.peers.report_usage(id)).await.ok()??)) });
        let reports = join_all(reports).await.into_iter().flatten().chain([(self.me, self.local.report_usage())]);
        let (reporting_nodes, batches): (_, Vec<_>) = reports.unzip();
        let sums = self.local.usage.sum(&batches.concat(), query).await;
        let sums = sums.map_err(|error| CodedError { code: error.code(), why: error.to_string() })?;
        Ok(UsageSums { reporting_nodes, ..sums })
    }

    async fn collect_samples(&self, function: &FunctionName) -> BTreeMap<NodeId, FunctionSamples> {
        let samples = self.other_live_nodes().into_iter().map(|id| async move {
            Some((id, timeout(HISTORY_TIMEOUT, self.peers.report_samples(id, function)).await.ok()??))
        });
        join_all(samples).await.into_iter().flatten().chain([(self.me, self.local.report_samples(function))]).collect()
    }

    async fn collect_routes(&self, query: &RouteQuery) -> BTreeMap<NodeId, RouteReport> {
        let reports = self.other_live_nodes().into_iter().map(|id| async move {
            Some((id, timeout(REPORT_TIMEOUT, self.peers.report_routes(id, query)).await.ok()??))
        });
        join_all(reports).await.into_iter().flatten().chain([(self.me, self.local.report_routes(query))]).collect()
    }

    fn render_metrics(&self, is_visible: &dyn Fn(Option<&Label>) -> bool) -> String {
        self.local.calls.render_metrics(self.local.clock.now_ms(), is_visible)
    }
}
