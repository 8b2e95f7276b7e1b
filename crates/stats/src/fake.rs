//! A source of reports for tests.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use onrush_types::{CodedError, FunctionName, Label, NodeId};
use parking_lot::Mutex;

use crate::{
    CallStats, FunctionSamples, NodeReport, ReportSource, RouteQuery, RouteReport, RouteRequest, ServingWorker,
    UsageHistory, UsageQuery, UsageSums,
};

/// A `GET` from 192.0.2.7 without a referrer, which is always sampled.
pub fn route_request(path: &str, status: u16) -> RouteRequest<'_> {
    let client = [192, 0, 2, 7].into();
    RouteRequest {
        client,
        method: "GET",
        path,
        referrer: b"",
        status: Some(status),
        code: None,
        exception: "",
        chance: 0,
    }
}

/// Returns the reports that a test has set, and counts how often it is asked.
#[derive(Default)]
pub struct FakeReports {
    /// The reports of the nodes that answer.
    pub reports: Mutex<BTreeMap<NodeId, NodeReport>>,
    /// The counters of the nodes that report their routes.
    pub routes: Mutex<BTreeMap<NodeId, Arc<CallStats>>>,
    /// The nodes that serve calls.
    pub workers: Mutex<BTreeMap<NodeId, ServingWorker>>,
    /// The usage of any period.
    pub usage: Mutex<UsageHistory>,
    /// How often the reports were collected.
    pub collected: Mutex<usize>,
}

#[async_trait]
impl ReportSource for FakeReports {
    async fn collect(&self) -> BTreeMap<NodeId, NodeReport> {
        *self.collected.lock() += 1;
        self.reports.lock().clone()
    }

    fn serving_workers(&self) -> BTreeMap<NodeId, ServingWorker> {
        self.workers.lock().clone()
    }

    async fn sum_usage(&self, query: UsageQuery) -> Result<UsageSums, CodedError> {
        let mut sums = UsageSums { period: query.period.clone(), ..UsageSums::default() };
        self.usage.lock().0.iter().for_each(|(half_hour, usage)| sums.add(&query, *half_hour, usage));
        Ok(sums)
    }

    async fn collect_samples(&self, _: &FunctionName) -> BTreeMap<NodeId, FunctionSamples> {
        BTreeMap::new()
    }

    async fn collect_routes(&self, query: &RouteQuery) -> BTreeMap<NodeId, RouteReport> {
        self.routes.lock().iter().map(|(id, stats)| (*id, stats.report_routes(query, query.now_ms))).collect()
    }

    fn render_metrics(&self, _is_visible: &dyn Fn(Option<&Label>) -> bool) -> String {
        String::new()
    }
}
