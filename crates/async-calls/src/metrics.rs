//! Metrics of asynchronous calls.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::record::CallEnd;

/// Calls that were accepted through this node.
const ACCEPTED: &str = "onrush_calls_accepted_total";
/// Calls that have ended, by `end`.
const ENDED: &str = "onrush_calls_ended_total";
/// Attempts that have ended on this node, by `outcome`.
const ATTEMPTS: &str = "onrush_calls_attempts_total";
/// Calls that may have run twice, by `why`.
const REPEATED: &str = "onrush_calls_repeated_total";
/// Records that were evicted for lack of space.
const EVICTED: &str = "onrush_calls_evicted_total";
/// Ticks of schedules, by `outcome`: `fired`, `missed` or `overlapping`.
const TICKS: &str = "onrush_calls_ticks_total";
/// Events of triggers, by `outcome`: `accepted` or `refused`.
const EVENTS: &str = "onrush_calls_events_total";
/// Events of triggers, by `kind` of trigger and by `outcome`: `accepted`, `repeated`, `refused` or `unauthenticated`.
const TRIGGER_EVENTS: &str = "onrush_calls_trigger_events_total";
/// Failures of triggers that this node has seen, by `kind`.
const TRIGGER_FAILURES: &str = "onrush_calls_trigger_failures_total";
/// Unfinished calls. Only the leader reports this gauge and the following ones.
const LIVE: &str = "onrush_calls_live";
/// Calls with an attempt in progress.
const RUNNING: &str = "onrush_calls_running";
/// Seconds since the oldest waiting call became due.
const OLDEST: &str = "onrush_calls_oldest_due_seconds";
/// Triggers in the state `failing`, by `kind`.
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
    describe_counter!(ENDED, "asynchronous calls that have ended, by their end");
    describe_counter!(ATTEMPTS, "attempts of asynchronous calls that this node has sent, by their outcome");
    describe_counter!(REPEATED, "asynchronous calls that may have run twice, by the reason");
    describe_counter!(EVICTED, "results and dead letters that were deleted before their time for lack of space");
    describe_counter!(TICKS, "ticks of schedules that have fired or were left out, by outcome");
    describe_counter!(EVENTS, "events for triggers that this node has received, by outcome");
    describe_counter!(TRIGGER_EVENTS, "events for triggers that this node has received, by kind and outcome");
    describe_counter!(TRIGGER_FAILURES, "failures to fetch or store the events of triggers on this node, by kind");
    describe_gauge!(FAILING_TRIGGERS, "triggers that are failing, by kind; 0 except on the leader");
    describe_gauge!(LIVE, "asynchronous calls that have not ended; 0 except on the leader");
    describe_gauge!(RUNNING, "asynchronous calls that run; 0 except on the leader");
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
