//! What functions have used in a period.

use std::{ops::Range, sync::Arc};

use onrush_stats::{CoreTime, UsageGrouping, UsageKey, UsageQuery, UsageSums};
use onrush_types::{FunctionName, Label};

use super::acquire_permit;
use crate::{
    Api, ApiError, Operation,
    views::{UsageRowView, UsageView, to_core_hours},
};

impl Api {
    /// The usage of a function, of a namespace, or of all that the caller may read.
    pub(crate) async fn usage(
        &self,
        period: Range<u64>,
        grouping: UsageGrouping,
        namespace: Option<Label>,
        function: Option<Label>,
    ) -> Result<UsageView, ApiError> {
        self.allow_list(namespace.as_ref(), Operation::ReadFunctions)?;
        if period.is_empty() {
            return Err(ApiError::bad_request("`since` must be earlier than `until`, and than the present time"));
        }
        let selection = UsageKey { namespace, function, start_ms: None };
        let UsageKey { namespace, function, .. } = selection.clone();
        let is_selected = move |name: &FunctionName| {
            namespace.as_ref().is_none_or(|it| *it == name.namespace)
                && function.as_ref().is_none_or(|it| *it == name.name)
        };
        let (mut sums, missing_nodes) = self.sum_usage(period, grouping, is_selected).await?;

        let sees_cores = self.may(None, Operation::ReadFunctions);
        // In the row of a function or a namespace, they would look like its own.
        let has_row_cores = sees_cores && selection == UsageKey::default();
        let mut total = CoreTime::default();
        for (start_ms, cores) in sums.cores.iter().filter(|_| sees_cores) {
            total.add(*cores);
            // Machines cost also in a time without calls.
            if has_row_cores && start_ms.is_some() {
                sums.rows.entry(UsageKey { start_ms: *start_ms, ..UsageKey::default() }).or_default();
            }
        }
        let rows = sums.rows.into_iter().map(|(key, counts)| {
            let cores = sums.cores.get(&key.start_ms).copied().filter(|_| has_row_cores && key.start_ms.is_some());
            let namespace = key.namespace.or_else(|| selection.namespace.clone());
            let function = key.function.or_else(|| selection.function.clone());
            UsageRowView::new(UsageKey { namespace, function, start_ms: key.start_ms }, counts, cores)
        });
        let (core_hours_present, core_hours_used) = to_core_hours(sees_cores.then_some(total));
        let Range { start: since_ms, end: until_ms } = sums.period;
        Ok(UsageView { since_ms, until_ms, rows: rows.collect(), core_hours_present, core_hours_used, missing_nodes })
    }

    /// The sums of the selected functions that the caller may read, and the nodes that have not answered.
    pub(super) async fn sum_usage(
        &self,
        period: Range<u64>,
        grouping: UsageGrouping,
        is_selected: impl Fn(&FunctionName) -> bool + Send + Sync + 'static,
    ) -> Result<(UsageSums, Vec<String>), ApiError> {
        let nodes = self.status()?.nodes;
        let _permit = acquire_permit(&self.stats_readers, "readers of numbers")?;
        let access = self.read_access();
        let filter = Arc::new(move |name: &FunctionName| is_selected(name) && access.includes(&name.namespace));
        let sums = self.deps.reports.sum_usage(UsageQuery { period, grouping, filter }).await?;
        let missing = nodes.iter().filter(|node| !sums.reporting_nodes.contains(&node.id));
        let missing = missing.map(|node| node.name.to_string()).collect();
        Ok((sums, missing))
    }
}
