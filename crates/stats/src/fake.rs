//! A source of reports for tests.

use std::collections::BTreeMap;

use async_trait::async_trait;
use onrush_types::{Label, NodeId};
use parking_lot::Mutex;

use crate::{NodeReport, ReportSource, ServingWorker};

/// Returns the reports that a test has set, and counts how often it is asked.
#[derive(Default)]
pub struct FakeReports {
    /// The reports of the nodes that answer.
    pub reports: Mutex<BTreeMap<NodeId, NodeReport>>,
    /// The nodes that serve calls.
    pub workers: Mutex<BTreeMap<NodeId, ServingWorker>>,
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

    async fn collect_days(&self) -> BTreeMap<NodeId, crate::DayHistory> {
        BTreeMap::new()
    }

    fn render_metrics(&self, _is_visible: &dyn Fn(Option<&Label>) -> bool) -> String {
        String::new()
    }
}
