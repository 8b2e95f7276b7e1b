//! What functions have used, by half hour. Pure.

use std::collections::BTreeMap;

use onrush_types::{FunctionName, Label};
use serde::{Deserialize, Serialize};

/// The length of the shortest interval, in milliseconds.
pub const HALF_HOUR_MS: u64 = 30 * 60_000;

/// The number of those intervals in a day.
pub const HALF_HOURS_PER_DAY: u64 = 48;

/// What one function has used in some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UsageCounts {
    /// All requests and attempts of asynchronous calls that have ended.
    pub calls: u64,
    /// Those that have failed.
    pub errors: u64,
    /// Those that were refused, and the requests of its code that were refused for lack of capacity.
    pub refusals: u64,
    /// Processor time in microseconds.
    pub cpu_us: u64,
    /// The bodies of the responses that gateways have sent.
    pub bytes_sent: u64,
    /// The calls that a static file has answered.
    pub from_files: u64,
    /// The calls that a cached or a shared response has answered.
    pub from_cache: u64,
}

impl UsageCounts {
    /// Adds the counts of another node or time.
    pub fn add(&mut self, other: Self) {
        let other = other.to_array();
        *self = Self::from_array(std::array::from_fn(|at| self.to_array()[at].saturating_add(other[at])));
    }

    /// In the order in which they are stored.
    const fn to_array(self) -> [u64; 7] {
        [self.calls, self.errors, self.refusals, self.cpu_us, self.bytes_sent, self.from_files, self.from_cache]
    }

    const fn from_array([calls, errors, refusals, cpu_us, bytes_sent, from_files, from_cache]: [u64; 7]) -> Self {
        Self { calls, errors, refusals, cpu_us, bytes_sent, from_files, from_cache }
    }
}

/// The cores of nodes, times milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoreTime {
    /// The cores that running nodes could use.
    pub present_ms: u64,
    /// What the nodes and their programs have used of them.
    pub used_ms: u64,
}

impl CoreTime {
    /// Adds that of another node or time.
    pub const fn add(&mut self, other: Self) {
        self.present_ms = self.present_ms.saturating_add(other.present_ms);
        self.used_ms = self.used_ms.saturating_add(other.used_ms);
    }
}

/// The usage in one interval.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredInterval", into = "StoredInterval")]
pub struct IntervalUsage {
    /// The functions that have used anything.
    pub functions: BTreeMap<FunctionName, UsageCounts>,
    /// The cores of the nodes.
    pub cores: CoreTime,
}

#[derive(Serialize, Deserialize)]
struct StoredInterval {
    functions: Vec<(Label, Label, [u64; 7])>,
    cores: CoreTime,
}

impl From<IntervalUsage> for StoredInterval {
    fn from(IntervalUsage { functions, cores }: IntervalUsage) -> Self {
        let functions = functions.into_iter().map(|(name, counts)| (name.namespace, name.name, counts.to_array()));
        Self { functions: functions.collect(), cores }
    }
}

impl From<StoredInterval> for IntervalUsage {
    fn from(StoredInterval { functions, cores }: StoredInterval) -> Self {
        let to_entry =
            |(namespace, name, counts)| (FunctionName::new(namespace, name), UsageCounts::from_array(counts));
        Self { functions: functions.into_iter().map(to_entry).collect(), cores }
    }
}

impl IntervalUsage {
    /// Adds what a function has used.
    pub fn add_function(&mut self, function: &FunctionName, counts: UsageCounts) {
        self.functions.entry(function.clone()).or_default().add(counts);
    }

    /// Adds the usage of another node or time.
    pub fn add(&mut self, other: &Self) {
        other.functions.iter().for_each(|(function, counts)| self.add_function(function, *counts));
        self.cores.add(other.cores);
    }
}

/// By the number of the half hour since the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageHistory(pub BTreeMap<u64, IntervalUsage>);

/// The form in which cluster version 10 stores and sends it: without cores, and with the function first.
type DayDocument = Vec<(FunctionName, BTreeMap<u64, UsageCounts>)>;

impl UsageHistory {
    /// The half hour around this time.
    pub fn at(&mut self, now_ms: u64) -> &mut IntervalUsage {
        self.0.entry(now_ms / HALF_HOUR_MS).or_default()
    }

    /// Adds the usage of another node, or of an earlier process.
    pub fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(half_hour, usage)| self.0.entry(*half_hour).or_default().add(usage));
    }

    /// Whether any function has used anything.
    pub fn has_functions(&self) -> bool {
        self.0.values().any(|usage| !usage.functions.is_empty())
    }

    /// Drops what is more than a day away, also ahead: a wrong clock must not leave intervals that never expire.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|half_hour, _| half_hour.abs_diff(now_ms / HALF_HOUR_MS) < HALF_HOURS_PER_DAY);
    }

    /// JSON that nodes of cluster version 10 read.
    pub fn encode_day(&self) -> Vec<u8> {
        let mut functions = BTreeMap::<FunctionName, BTreeMap<u64, UsageCounts>>::new();
        for (half_hour, usage) in &self.0 {
            for (function, counts) in &usage.functions {
                functions.entry(function.clone()).or_default().insert(*half_hour, *counts);
            }
        }
        // Fails only for maps whose keys are neither text nor numbers.
        serde_json::to_vec(&DayDocument::from_iter(functions)).unwrap_or_default()
    }

    /// None if the bytes are not from [`Self::encode_day`].
    pub fn decode_day(bytes: &[u8]) -> Option<Self> {
        let mut history = Self::default();
        for (function, intervals) in serde_json::from_slice::<DayDocument>(bytes).ok()? {
            for (half_hour, counts) in intervals {
                history.0.entry(half_hour).or_default().add_function(&function, counts);
            }
        }
        Some(history)
    }
}

/// Usage that one process has counted, and that may not be stored yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageBatch {
    /// Random for each process. 0 for a node that never stores its usage.
    pub writer: u64,
    /// Counts the batches of that process, from 1.
    pub sequence: u64,
    /// The usage.
    pub history: UsageHistory,
}

impl UsageBatch {
    /// JSON, for the disk and for other nodes.
    pub fn encode_all(batches: &[Self]) -> Vec<u8> {
        serde_json::to_vec(batches).unwrap_or_default()
    }

    /// None if the bytes are not from [`Self::encode_all`].
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        serde_json::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_day_of_version_10_is_read_and_written_and_expires() {
        let released = br#"[[{"namespace":"shop","name":"web"},{"100":{"calls":5,"errors":1,"refusals":2}}]]"#;
        let mut history = UsageHistory::decode_day(released).unwrap();
        history.add(&UsageHistory::decode_day(&history.encode_day()).unwrap());
        let counts: Vec<_> = history.0[&100].functions.values().copied().collect();
        assert_eq!(counts, [UsageCounts { calls: 10, errors: 2, refusals: 4, ..UsageCounts::default() }]);
        assert_eq!(UsageBatch::decode_all(released), None);

        history.expire(147 * HALF_HOUR_MS);
        assert!(history.has_functions());
        history.expire(148 * HALF_HOUR_MS);
        assert!(!history.has_functions());
    }
}
