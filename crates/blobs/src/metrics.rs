//! Metrics of copies, for code and for objects. Their handles are created once.

use std::time::Duration;

use metrics::{Counter, Gauge, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

use crate::StoreContent;

const MISSING_COPIES: &str = "onrush_artifacts_missing_copies";
const UNAVAILABLE: &str = "onrush_artifacts_unavailable";
const REPAIRS: &str = "onrush_artifacts_repairs_total";
const DAMAGED: &str = "onrush_artifacts_damaged_total";
const SCRUBBED: &str = "onrush_artifacts_scrubbed_bytes_total";
const SYNC_TIME: &str = "onrush_artifacts_sync_seconds";

pub(crate) fn record_sync(duration: Duration) {
    histogram!(SYNC_TIME).record(duration);
}

pub(crate) struct CopyMetrics {
    pub(crate) missing_copies: Gauge,
    pub(crate) unavailable: Gauge,
    pub(crate) repairs: Counter,
    pub(crate) failed_repairs: Counter,
    pub(crate) damaged: Counter,
    pub(crate) scrubbed_bytes: Counter,
}

impl CopyMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new(content: StoreContent) -> Self {
        describe_gauge!(
            MISSING_COPIES,
            "files in use with too few copies in the cluster, by `content`: `code` or `objects`; 0 except on the live \
             node with the lowest id"
        );
        describe_gauge!(
            UNAVAILABLE,
            "files in use without a copy on a responding node, by `content`; 0 except on the live node with the lowest \
             id"
        );
        describe_counter!(
            REPAIRS,
            "attempts of this node to fetch a missing copy or send it to S3, by `content` and `outcome`: `ok` or \
             `failed`"
        );
        describe_counter!(DAMAGED, "files on this node that were found damaged or missing, by `content`");
        describe_counter!(SCRUBBED, Unit::Bytes, "bytes that the scrub has read on this node, by `content`");
        describe_histogram!(SYNC_TIME, Unit::Seconds, "time to sync a new file of code or of an object");
        let content = content.label();
        Self {
            missing_copies: gauge!(MISSING_COPIES, "content" => content),
            unavailable: gauge!(UNAVAILABLE, "content" => content),
            repairs: counter!(REPAIRS, "content" => content, "outcome" => "ok"),
            failed_repairs: counter!(REPAIRS, "content" => content, "outcome" => "failed"),
            damaged: counter!(DAMAGED, "content" => content),
            scrubbed_bytes: counter!(SCRUBBED, "content" => content),
        }
    }
}
