//! Metrics of workflows.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::run::RunState;

/// Runs that were started through this node.
const STARTED: &str = "onrush_workflows_started_total";
/// Runs that have ended, by `state`. Only the leader reports this metric and the following ones.
const ENDED: &str = "onrush_workflows_ended_total";
/// Runs that have not ended.
const LIVE: &str = "onrush_workflows_live";
/// Runs that were evicted for lack of space.
const EVICTED: &str = "onrush_workflows_evicted_total";

pub(crate) fn describe() {
    describe_counter!(STARTED, "runs of workflows that were started through this node");
    describe_counter!(ENDED, "runs of workflows that have ended, by their state");
    describe_counter!(EVICTED, "runs of workflows that were forgotten before their time for lack of space");
    describe_gauge!(LIVE, "runs of workflows that have not ended; 0 except on the leader");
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
