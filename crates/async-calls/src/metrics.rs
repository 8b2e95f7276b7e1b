//! Metrics of asynchronous calls.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::record::CallEnd;

const ACCEPTED: &str = "onrush_calls_accepted_total";
const ENDED: &str = "onrush_calls_ended_total";
const ATTEMPTS: &str = "onrush_calls_attempts_total";
const REPEATED: &str = "onrush_calls_repeated_total";
const EVICTED: &str = "onrush_calls_evicted_total";
const TICKS: &str = "onrush_calls_ticks_total";
const EVENTS: &str = "onrush_calls_events_total";
const TRIGGER_EVENTS: &str = "onrush_calls_trigger_events_total";
const TRIGGER_FAILURES: &str = "onrush_calls_trigger_failures_total";
const LIVE: &str = "onrush_calls_live";
const RUNNING: &str = "onrush_calls_running";
const OLDEST: &str = "onrush_calls_oldest_due_seconds";
const FAILING_TRIGGERS: &str = "onrush_calls_triggers_failing";

/// The values of `kind`.
const TRIGGER_KINDS: [&str; 4] = ["schedule", "webhook", "objects", "nats"];

/// What became of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventOutcome {
    Accepted,
    /// A duplicate of an event that already has a call.
    Repeated,
    Refused,
    /// Its signature is not valid.
    Unauthenticated,
}

pub(crate) fn describe() {
    describe_counter!(ACCEPTED, "asynchronous calls that were accepted through this node");
    describe_counter!(
        ENDED,
        "asynchronous calls that have ended, by `end`: `finished`, `cancelled`, or the reason of a dead letter: \
         `retries_exhausted`, `too_old`, `permanent` or `function_gone`"
    );
    describe_counter!(
        ATTEMPTS,
        "attempts of asynchronous calls that this node has sent, by `outcome`: `success`, `error`, `failed`, `lost`, \
         `interrupted`, `unstored`, `refused`, `function_gone` or `undeliverable`"
    );
    describe_counter!(
        REPEATED,
        "asynchronous calls that may have run twice, by `why`: the worker was lost (`worker_lost`); the sending node \
         was lost (`node_lost`), restarted (`node_restarted`) or did not report the result in time (`lease_expired`); \
         or a planned stop cut them off (`node_stopped`)"
    );
    describe_counter!(
        EVICTED,
        "results that were deleted early because their namespace was out of space; the leader's log names the namespace"
    );
    describe_counter!(TICKS, "runs of schedules, by `outcome`: `fired`, `missed`, or skipped as `overlapping`");
    describe_counter!(
        EVENTS,
        "webhooks and other events that this node has received, by `outcome`: `accepted` or `refused`"
    );
    describe_counter!(
        TRIGGER_EVENTS,
        "events that this node has received, by `kind` of trigger and `outcome`: `accepted`, `repeated`, `refused`, or \
         `unauthenticated` for a wrong signature"
    );
    describe_counter!(
        TRIGGER_FAILURES,
        "failures of this node to fetch or store the events of a trigger, by `kind` of trigger"
    );
    describe_gauge!(
        FAILING_TRIGGERS,
        "triggers in the state `failing`, by `kind`: `schedule`, `webhook`, `objects` or `nats`; 0 except on the \
         leader"
    );
    describe_gauge!(LIVE, "unfinished asynchronous calls; 0 except on the leader");
    describe_gauge!(RUNNING, "running asynchronous calls; 0 except on the leader");
    describe_gauge!(OLDEST, "time since the oldest waiting asynchronous call was due; 0 except on the leader");
}

pub(crate) fn count_accepted() {
    counter!(ACCEPTED).increment(1);
}

pub(crate) fn count_end(end: CallEnd) {
    counter!(ENDED, "end" => end.name()).increment(1);
}

pub(crate) fn count_attempt(outcome: &'static str) {
    counter!(ATTEMPTS, "outcome" => outcome).increment(1);
}

pub(crate) fn count_repeated(why: &'static str) {
    counter!(REPEATED, "why" => why).increment(1);
}

pub(crate) fn count_evicted() {
    counter!(EVICTED).increment(1);
}

pub(crate) fn count_ticks(outcome: &'static str, ticks: u64) {
    if ticks > 0 {
        counter!(TICKS, "outcome" => outcome).increment(ticks);
    }
}

pub(crate) fn count_event(kind: &'static str, outcome: EventOutcome) {
    let (coarse, outcome) = match outcome {
        EventOutcome::Accepted => ("accepted", "accepted"),
        EventOutcome::Repeated => ("accepted", "repeated"),
        EventOutcome::Refused => ("refused", "refused"),
        EventOutcome::Unauthenticated => ("refused", "unauthenticated"),
    };
    counter!(EVENTS, "outcome" => coarse).increment(1);
    counter!(TRIGGER_EVENTS, "kind" => kind, "outcome" => outcome).increment(1);
}

pub(crate) fn count_trigger_failure(kind: &'static str) {
    counter!(TRIGGER_FAILURES, "kind" => kind).increment(1);
}

/// `failing` has the kind of each failing trigger.
pub(crate) fn set_failing_triggers(failing: &[&str]) {
    for kind in TRIGGER_KINDS {
        let count = failing.iter().filter(|one| **one == kind).count();
        gauge!(FAILING_TRIGGERS, "kind" => kind).set(u32::try_from(count).unwrap_or(u32::MAX));
    }
}

/// The gauges that the leader reports.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QueueGauges {
    pub(crate) live: i64,
    pub(crate) running: usize,
    pub(crate) oldest_ms: u64,
}

#[expect(clippy::cast_precision_loss, reason = "figures for people")]
pub(crate) fn set_gauges(gauges: QueueGauges) {
    gauge!(LIVE).set(gauges.live as f64);
    gauge!(RUNNING).set(gauges.running as f64);
    gauge!(OLDEST).set(gauges.oldest_ms as f64 / 1_000.0);
}
