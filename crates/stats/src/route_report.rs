//! What nodes ask and tell each other about the requests of routes. Columns have names, so that builds can add some.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{Label, RouteName};
use serde::{Deserialize, Serialize};

use crate::{TopEntry, top_report::merge_entries};

/// The length of the intervals in which requests are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resolution {
    /// For the last five minutes.
    Second,
    /// For the last hour.
    #[default]
    Minute,
}

impl Resolution {
    /// The length of an interval, in milliseconds.
    pub const fn interval_ms(self) -> u64 {
        match self {
            Self::Second => 1_000,
            Self::Minute => 60_000,
        }
    }

    /// The number of intervals that are kept, including the current one.
    pub const fn intervals(self) -> usize {
        match self {
            Self::Second => 300,
            Self::Minute => 60,
        }
    }

    /// When the oldest interval that is kept at `now_ms` starts.
    pub const fn start_ms(self, now_ms: u64) -> u64 {
        (now_ms / self.interval_ms()).saturating_sub(self.intervals() as u64 - 1) * self.interval_ms()
    }
}

/// Selects routes and a period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteQuery {
    /// Also determines the length of the period.
    pub resolution: Resolution,
    /// The end of the period, by the clock of the node that asks, so that the intervals of all reports line up.
    pub now_ms: u64,
    /// Only routes in these namespaces.
    pub namespaces: BTreeSet<Label>,
    /// Only routes with this name.
    pub name: Option<Label>,
}

impl RouteQuery {
    /// JSON, for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        // Fails only for maps whose keys are neither text nor numbers.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// None if the bytes are not from [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    pub(crate) fn selects(&self, route: &RouteName) -> bool {
        self.namespaces.contains(&route.namespace) && self.name.as_ref().is_none_or(|name| *name == route.name)
    }
}

/// The requests of one route in the whole period. Zeros are left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTotals {
    /// By status class.
    pub requests: BTreeMap<String, u64>,
    /// By the name of their [`CacheResult`](crate::CacheResult).
    pub cache: BTreeMap<String, u64>,
}

/// The answer to a [`RouteQuery`]. Routes have no series of their own, which would make it megabytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteReport {
    /// The requests of all selected routes by status class, with one number per interval.
    pub series: BTreeMap<String, Vec<u64>>,
    /// The selected routes that had requests, by namespace and name.
    pub routes: BTreeMap<Label, BTreeMap<Label, RouteTotals>>,
    /// The most frequent values of all selected routes, by the name of their [`TopKind`](crate::TopKind).
    #[serde(default)]
    pub top: BTreeMap<String, Vec<TopEntry>>,
    /// Whether routes were dropped in the period, selected or not, because there were too many.
    pub is_truncated: bool,
}

impl RouteReport {
    /// JSON, for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        // Fails only for maps whose keys are neither text nor numbers.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// None if the bytes are not from [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// Adds the report of another node.
    pub fn merge(&mut self, other: Self) {
        self.is_truncated |= other.is_truncated;
        for (class, counts) in other.series {
            let sums = self.series.entry(class).or_insert_with(|| vec![0; counts.len()]);
            for (sum, count) in sums.iter_mut().zip(counts) {
                *sum = sum.saturating_add(count);
            }
        }

        for (kind, entries) in other.top {
            let known = self.top.entry(kind).or_default();
            *known = merge_entries(std::mem::take(known).into_iter().chain(entries));
        }

        for (namespace, routes) in other.routes {
            let known = self.routes.entry(namespace).or_default();
            for (name, totals) in routes {
                let sums = known.entry(name).or_default();
                add_by_name(&mut sums.requests, totals.requests);
                add_by_name(&mut sums.cache, totals.cache);
            }
        }
    }
}

fn add_by_name(sums: &mut BTreeMap<String, u64>, counts: BTreeMap<String, u64>) {
    for (name, count) in counts {
        let sum = sums.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
}
