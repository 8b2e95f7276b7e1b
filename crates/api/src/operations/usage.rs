//! What functions have used in a period.

use std::{ops::Range, sync::Arc};

use onrush_stats::{UsageGrouping, UsageQuery, UsageSums};
use onrush_types::FunctionName;

use super::acquire_permit;
use crate::{Api, ApiError};

impl Api {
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
