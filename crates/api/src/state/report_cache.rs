//! Shares the reports of all nodes among the clients that wait for them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_stats::{NodeReport, ReportSource};
use onrush_types::NodeId;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

/// Minimum time between two collections, however many clients ask.
const MIN_PAUSE: Duration = Duration::from_millis(200);

pub(crate) type Reports = BTreeMap<NodeId, NodeReport>;

/// The last reports of all nodes. They are collected only while a client waits for them.
pub(crate) struct ReportCache {
    pub(crate) source: Arc<dyn ReportSource>,
    last: Mutex<Option<CollectedReports>>,
}

#[derive(Clone)]
struct CollectedReports {
    collected_at: Instant,
    reports: Arc<Reports>,
}

impl ReportCache {
    pub(crate) fn new(source: Arc<dyn ReportSource>) -> Self {
        Self { source, last: Mutex::default() }
    }

    /// Reports that were collected at `oldest` or later. Clients that wait at the same time share them.
    pub(crate) async fn get(&self, oldest: Instant) -> Arc<Reports> {
        let mut last = self.last.lock().await;
        if let Some(CollectedReports { collected_at, reports }) = last.clone() {
            if collected_at >= oldest {
                return reports;
            }
            sleep_until(collected_at + MIN_PAUSE).await;
        }
        let collected_at = Instant::now();
        let reports = Arc::new(self.source.collect().await);
        *last = Some(CollectedReports { collected_at, reports: Arc::clone(&reports) });
        reports
    }
}
