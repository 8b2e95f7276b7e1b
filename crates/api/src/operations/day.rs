//! The calls of the last 24 hours, summed over the nodes.

use onrush_stats::{DAY_INTERVAL_MS, DayHistory, IntervalCounts};

use super::acquire_permit;
use crate::{
    Api, ApiError, Operation,
    views::{DayView, FunctionDayView},
};

impl Api {
    /// The numbers of the functions that the caller may read.
    pub(crate) async fn day(&self) -> Result<DayView, ApiError> {
        let nodes = self.status()?.nodes;
        let _permit = acquire_permit(&self.stats_readers, "readers of numbers")?;
        let days = self.deps.reports.collect_days().await;
        let mut sum = DayHistory::default();
        days.values().for_each(|day| sum.merge(day));

        let now_ms = self.now_ms();
        let visible = sum.series(now_ms).filter(|(name, _)| self.may(Some(&name.namespace), Operation::ReadFunctions));
        let functions = visible.map(|(name, intervals)| {
            let column = |count: fn(&IntervalCounts) -> u64| intervals.iter().map(count).collect();
            FunctionDayView {
                namespace: name.namespace.to_string(),
                name: name.name.to_string(),
                calls: column(|counts| counts.calls),
                errors: column(|counts| counts.errors),
                refusals: column(|counts| counts.refusals),
            }
        });
        let missing = nodes.iter().filter(|node| !days.contains_key(&node.id));
        Ok(DayView {
            start_ms: DayHistory::start_ms(now_ms),
            interval_ms: DAY_INTERVAL_MS,
            functions: functions.collect(),
            missing_nodes: missing.map(|node| node.name.to_string()).collect(),
        })
    }
}
