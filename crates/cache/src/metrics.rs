//! Metrics of this crate. Handles are looked up once, when the cache is built.

use metrics::{Counter, Gauge, Unit, describe_counter, describe_gauge};
use onrush_invoke::SharingScope;

pub(crate) const CALLS: &str = "onrush_sharing_calls_total";
pub(crate) const CACHED_BYTES: &str = "onrush_sharing_kept_bytes";
pub(crate) const STORED: &str = "onrush_sharing_stored_replies_total";
pub(crate) const REFRESHES: &str = "onrush_sharing_refreshes_total";
pub(crate) const STALE_IF_ERROR: &str = "onrush_sharing_covered_failures_total";
pub(crate) const FAILED_LEADERS: &str = "onrush_sharing_failed_leaders_total";
const FUNCTION_LOOKUPS: &str = "onrush_sharing_function_lookups_total";
const FUNCTION_BYTES: &str = "onrush_sharing_function_bytes";
const PURGES: &str = "onrush_sharing_purges_total";
const PURGE_GAPS: &str = "onrush_sharing_purge_gaps_total";
const PURGE_BYTES: &str = "onrush_sharing_purge_bytes";

pub(crate) struct CacheMetrics {
    pub(crate) hits: Counter,
    pub(crate) stale_hits: Counter,
    pub(crate) executions: Counter,
    pub(crate) collapsed: Counter,
    pub(crate) bypassed: Counter,
    pub(crate) cached_bytes: Gauge,
    pub(crate) stored: Counter,
    pub(crate) refreshed: Counter,
    pub(crate) refresh_failed: Counter,
    pub(crate) stale_if_error: Counter,
    pub(crate) failed_leaders: Counter,
}

impl CacheMetrics {
    pub(crate) fn new(scope: SharingScope) -> Self {
        describe_metrics();
        let scope = match scope {
            SharingScope::Gateway => "gateway",
            SharingScope::Cluster => "cluster",
        };
        let calls = |result: &'static str| metrics::counter!(CALLS, "scope" => scope, "result" => result);
        Self {
            hits: calls("hit"),
            stale_hits: calls("stale"),
            executions: calls("run"),
            collapsed: calls("collapsed"),
            bypassed: calls("bypass"),
            cached_bytes: metrics::gauge!(CACHED_BYTES, "scope" => scope),
            stored: metrics::counter!(STORED, "scope" => scope),
            refreshed: metrics::counter!(REFRESHES, "scope" => scope, "outcome" => "ok"),
            refresh_failed: metrics::counter!(REFRESHES, "scope" => scope, "outcome" => "failed"),
            stale_if_error: metrics::counter!(STALE_IF_ERROR, "scope" => scope),
            failed_leaders: metrics::counter!(FAILED_LEADERS, "scope" => scope),
        }
    }
}

pub(crate) struct FunctionCacheMetrics {
    pub(crate) fetch_hits: Counter,
    pub(crate) fetch_misses: Counter,
    pub(crate) match_hits: Counter,
    pub(crate) match_misses: Counter,
    pub(crate) bytes: Gauge,
}

impl FunctionCacheMetrics {
    pub(crate) fn new() -> Self {
        describe_metrics();
        let lookups = |operation: &'static str, result: &'static str| metrics::counter!(FUNCTION_LOOKUPS, "operation" => operation, "result" => result);
        Self {
            fetch_hits: lookups("fetch", "hit"),
            fetch_misses: lookups("fetch", "miss"),
            match_hits: lookups("match", "hit"),
            match_misses: lookups("match", "miss"),
            bytes: metrics::gauge!(FUNCTION_BYTES),
        }
    }
}

pub(crate) struct PurgeMetrics {
    pub(crate) confirmed: Counter,
    pub(crate) unconfirmed: Counter,
    pub(crate) gaps: Counter,
    pub(crate) bytes: Gauge,
}

impl PurgeMetrics {
    pub(crate) fn new() -> Self {
        describe_metrics();
        Self {
            confirmed: metrics::counter!(PURGES, "outcome" => "confirmed"),
            unconfirmed: metrics::counter!(PURGES, "outcome" => "unconfirmed"),
            gaps: metrics::counter!(PURGE_GAPS),
            bytes: metrics::gauge!(PURGE_BYTES),
        }
    }
}

fn describe_metrics() {
    describe_counter!(PURGES, "purges that this node took, by `outcome`: `confirmed` by all nodes, or `unconfirmed`");
    describe_counter!(PURGE_GAPS, "times that this node dropped a whole namespace, because it had missed purges");
    describe_gauge!(PURGE_BYTES, Unit::Bytes, "bytes of the recent purges that entries are compared with");
    describe_counter!(
        FUNCTION_LOOKUPS,
        "lookups in the caches of functions, by `operation` (`fetch` or `match`) and `result`: `hit` or `miss`"
    );
    describe_gauge!(FUNCTION_BYTES, Unit::Bytes, "bytes in the caches of functions");
    describe_counter!(
        CALLS,
        "calls that may share a reply, by `scope` (`gateway` or `cluster`) and `result`: `hit` (a fresh stored reply), \
         `stale` (a stale one), `run` (led an execution), `collapsed` (shared another call's execution) or `bypass` \
         (ran on its own)"
    );
    describe_gauge!(CACHED_BYTES, Unit::Bytes, "bytes of stored replies, by `scope`");
    describe_counter!(STORED, "replies that were stored, by `scope`");
    describe_counter!(REFRESHES, "background refreshes of stored replies, by `scope` and `outcome`: `ok` or `failed`");
    describe_counter!(STALE_IF_ERROR, "failures that were answered with a stale reply, by `scope`");
    describe_counter!(FAILED_LEADERS, "executions that failed while other calls waited for them, by `scope`");
}
