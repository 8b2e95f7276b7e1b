//! Metrics of the disk that all groups of a node share.

use std::time::Duration;

use metrics::{Unit, describe_histogram, histogram};

const SYNC_TIME: &str = "onrush_raft_sync_seconds";

pub(crate) fn describe() {
    describe_histogram!(
        SYNC_TIME,
        Unit::Seconds,
        "time to write and sync entries or a vote of any Raft group; every write to the catalog, a store or a queue \
         waits for it"
    );
}

pub(crate) fn record_sync(duration: Duration) {
    histogram!(SYNC_TIME).record(duration);
}
