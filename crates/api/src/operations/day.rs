//! The calls of the last 24 hours, by function and half hour.

use std::{cmp::Reverse, collections::BTreeMap};

use onrush_stats::{HALF_HOUR_MS, HALF_HOURS_PER_DAY, UsageGrouping, UsageKey};

use crate::{
    Api, ApiError,
    views::{DayView, FunctionDayView},
};

/// Those with failures come first, and then the busiest.
const MAX_FUNCTIONS: usize = 1_000;

impl Api {
    /// The numbers of the functions that the caller may read.
    pub(crate) async fn day(&self) -> Result<DayView, ApiError> {
        let end_ms = (self.now_ms() / HALF_HOUR_MS + 1) * HALF_HOUR_MS;
        let start_ms = end_ms.saturating_sub(HALF_HOURS_PER_DAY * HALF_HOUR_MS);
        let (sums, missing_nodes) =
            self.sum_usage(start_ms..end_ms, UsageGrouping::FunctionAndHalfHour, |_| true).await?;

        let mut functions = BTreeMap::new();
        for (key, counts) in sums.rows.into_iter().filter(|(_, counts)| counts.calls + counts.refusals > 0) {
            let UsageKey { namespace: Some(namespace), function: Some(name), start_ms: Some(at_ms) } = key else {
                continue;
            };
            let view = functions.entry((namespace.clone(), name.clone())).or_insert_with(|| {
                let [calls, errors, refusals] = [(); 3].map(|()| vec![0; HALF_HOURS_PER_DAY as usize]);
                FunctionDayView { namespace: namespace.to_string(), name: name.to_string(), calls, errors, refusals }
            });
            let index = ((at_ms - start_ms) / HALF_HOUR_MS) as usize;
            (view.calls[index], view.errors[index], view.refusals[index]) =
                (counts.calls, counts.errors, counts.refusals);
        }

        let mut functions: Vec<_> = functions.into_values().collect();
        if functions.len() > MAX_FUNCTIONS {
            let has_failures =
                |view: &FunctionDayView| view.errors.iter().chain(&view.refusals).any(|count| *count > 0);
            functions.sort_by_cached_key(|view| Reverse((has_failures(view), view.calls.iter().sum::<u64>())));
            functions.truncate(MAX_FUNCTIONS);
        }
        Ok(DayView { start_ms, interval_ms: HALF_HOUR_MS, functions, missing_nodes })
    }
}
