//! What functions have used in a period.

use std::time::{Duration, UNIX_EPOCH};

use onrush_stats::{CoreTime, UsageCounts, UsageKey};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The usage of a period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Usage)]
pub struct UsageView {
    /// The start of the period, in milliseconds since the epoch. It is widened to a half hour or, more than 14 days
    /// ago, to a day of UTC.
    pub since_ms: u64,
    /// Its end.
    pub until_ms: u64,
    /// By name, or in the order of time.
    pub rows: Vec<UsageRowView>,
    /// The cores of all nodes times the hours that they ran; null unless the caller may read all namespaces.
    pub core_hours_present: Option<f64>,
    /// What the nodes and their programs have used of that.
    pub core_hours_used: Option<f64>,
    /// Nodes that did not answer; their latest usage may be missing.
    pub missing_nodes: Vec<String>,
}

/// The usage of a function, a namespace, a day or an hour.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = UsageRow)]
pub struct UsageRowView {
    /// When the day or the hour starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub start: Option<String>,
    /// Null if the row has all namespaces.
    pub namespace: Option<String>,
    /// Null if the row has all functions.
    pub function: Option<String>,
    /// All requests, and all attempts of asynchronous calls.
    pub calls: u64,
    /// How many of them failed.
    pub failed: u64,
    /// How many of them were refused, plus the requests of the code that were refused for lack of capacity.
    pub refused: u64,
    /// The processor time of the code, and its share of what the nodes have spent on requests.
    pub cpu_seconds: f64,
    /// The bodies of the responses that gateways have sent.
    pub bytes_sent: u64,
    /// The calls that a static file has answered.
    pub from_files: u64,
    /// The calls that a cached or a shared response has answered.
    pub from_cache: u64,
    /// Of the whole cluster in this day or hour. Only rows of all namespaces have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub core_hours_present: Option<f64>,
    /// What was used of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub core_hours_used: Option<f64>,
}

/// The hours that were present, and those that were used.
pub(crate) fn to_core_hours(cores: Option<CoreTime>) -> (Option<f64>, Option<f64>) {
    let hours = |ms: u64| (ms as f64 / 3.6).round() / 1e6;
    cores.map(|cores| (hours(cores.present_ms), hours(cores.used_ms))).unzip()
}

impl UsageRowView {
    pub(crate) fn new(key: UsageKey, counts: UsageCounts, cores: Option<CoreTime>) -> Self {
        let format = |ms| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms)).to_string();
        let (core_hours_present, core_hours_used) = to_core_hours(cores);
        Self {
            start: key.start_ms.map(format),
            namespace: key.namespace.map(String::from),
            function: key.function.map(String::from),
            calls: counts.calls,
            failed: counts.errors,
            refused: counts.refusals,
            cpu_seconds: counts.cpu_us as f64 / 1e6,
            bytes_sent: counts.bytes_sent,
            from_files: counts.from_files,
            from_cache: counts.from_cache,
            core_hours_present,
            core_hours_used,
        }
    }
}

impl UsageView {
    /// A line of titles, and one for each row. No field needs quotes, because names have only letters, digits and `-`.
    pub fn to_csv(&self) -> String {
        let mut text = "start,namespace,function,calls,failed,refused,cpu_seconds,bytes_sent,from_files,from_cache,\
                        core_hours_present,core_hours_used\n"
            .to_owned();
        for row in &self.rows {
            let names = [&row.start, &row.namespace, &row.function].map(|name| name.clone().unwrap_or_default());
            let calls = [row.calls, row.failed, row.refused].map(|count| count.to_string());
            let answers = [row.bytes_sent, row.from_files, row.from_cache].map(|count| count.to_string());
            let hours = [row.core_hours_present, row.core_hours_used]
                .map(|hours| hours.map(|hours| hours.to_string()).unwrap_or_default());
            text += &[&names[..], &calls, &[row.cpu_seconds.to_string()], &answers, &hours].concat().join(",");
            text.push('\n');
        }
        text
    }
}
