//! Metrics of workflows.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::run::RunState;

const STARTED: &str = "onrush_workflows_started_total";
const ENDED: &str = "onrush_workflows_ended_total";
const LIVE: &str = "onrush_workflows_live";
const EVICTED: &str = "onrush_workflows_evicted_total";

pub(crate) fn describe() {
    describe_counter!(STARTED, "runs of workflows that were started through this node");
    describe_counter!(
        ENDED,
        "runs of workflows that have ended, by `state`: `finished`, `failed` or `cancelled`; only on the leader"
    );
    describe_counter!(EVICTED, "runs of workflows that were deleted early for lack of space; only on the leader");
    describe_gauge!(LIVE, "unfinished runs of workflows; 0 except on the leader");
}

pub(crate) fn count_started() {
    counter!(STARTED).increment(1);
}

pub(crate) fn count_end(state: RunState) {
    counter!(ENDED, "state" => state.name()).increment(1);
}

pub(crate) fn count_evicted() {
    counter!(EVICTED).increment(1);
}

#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
pub(crate) fn set_live(runs: i64) {
    gauge!(LIVE).set(runs as f64);
}
