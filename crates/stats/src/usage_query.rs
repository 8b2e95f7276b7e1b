//! Questions about the usage of a period, and their answers. Pure.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use onrush_types::{FunctionName, Label, NodeId};

use crate::{CoreTime, HALF_HOUR_MS, HALF_HOURS_PER_DAY, IntervalUsage, UsageCounts};

/// What has a row of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UsageGrouping {
    /// Each function.
    Function,
    /// Each namespace.
    Namespace,
    /// Each day of UTC.
    Day,
    /// Each hour.
    Hour,
    /// Each function in each half hour.
    FunctionAndHalfHour,
}

impl UsageGrouping {
    /// The half hours of a row, if rows are intervals.
    pub const fn half_hours(self) -> Option<u64> {
        match self {
            Self::Function | Self::Namespace => None,
            Self::Day => Some(HALF_HOURS_PER_DAY),
            Self::Hour => Some(2),
            Self::FunctionAndHalfHour => Some(1),
        }
    }
}

/// Selects and groups usage.
#[derive(Clone)]
pub struct UsageQuery {
    /// In milliseconds since the epoch. It is widened to whole intervals.
    pub period: Range<u64>,
    /// What has a row of its own.
    pub grouping: UsageGrouping,
    /// The functions that count.
    pub filter: Arc<dyn Fn(&FunctionName) -> bool + Send + Sync>,
}

/// Names a row. What the rows are not grouped by is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsageKey {
    /// The namespace.
    pub namespace: Option<Label>,
    /// The function's name there.
    pub function: Option<Label>,
    /// When the interval starts, in milliseconds since the epoch.
    pub start_ms: Option<u64>,
}

/// The answer to a [`UsageQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UsageSums {
    /// The period that the sums cover.
    pub period: Range<u64>,
    /// Only rows with some usage.
    pub rows: BTreeMap<UsageKey, UsageCounts>,
    /// The cores of all nodes, by [`UsageKey::start_ms`].
    pub cores: BTreeMap<Option<u64>, CoreTime>,
    /// The nodes whose latest usage is included. The others may have some that is not stored yet.
    pub reporting_nodes: Vec<NodeId>,
}

impl UsageSums {
    /// Adds an interval that starts with this half hour.
    pub fn add(&mut self, query: &UsageQuery, half_hour: u64, usage: &IntervalUsage) {
        let start_ms = query.grouping.half_hours().map(|length| half_hour / length * length * HALF_HOUR_MS);
        let has_function = matches!(query.grouping, UsageGrouping::Function | UsageGrouping::FunctionAndHalfHour);
        let has_namespace = has_function || query.grouping == UsageGrouping::Namespace;
        for (name, counts) in usage.functions.iter().filter(|(name, _)| (query.filter)(name)) {
            let namespace = has_namespace.then(|| name.namespace.clone());
            let key = UsageKey { namespace, function: has_function.then(|| name.name.clone()), start_ms };
            self.rows.entry(key).or_default().add(*counts);
        }
        self.cores.entry(start_ms).or_default().add(usage.cores);
    }
}
