//! Durable asynchronous calls: a client gets an id once its call is on the disks of a majority, and the call runs
//! although machines fail. Schedules and events start such calls as well.
//!
//! Knows: how calls are stored, retried, ordered and ended, who learns of their end, and what starts them. Does not
//! know: Raft (calls are rows of a key-value store), where a function runs ([`Invoke`](onrush_invoke::Invoke)), who may
//! call it.
//!
//! [`CallQueue`] accepts calls and finds them, on every node. [`Dispatcher`] runs them, on the leader of their group.
//! [`AttemptHost`] is in front of each worker, and takes attempts over from a node that stops.
//! [`changes`] has the rules as batches of writes, for features that change calls together with rows of their own.
mod accept; // a request becomes a stored call
mod attempt; // one attempt
mod attempt_host; // the side of an attempt that runs its function
mod backlog; // calls that have not ended, per key
mod backup; // restored calls wait for their release
mod batch_writer; // joins the writes of many clients
mod bodies; // large bodies are objects
mod callback; // signed requests to URLs
pub mod changes; // each change of a call as one batch (pure)
mod clock_steps; // jumps of the wall clock
mod config;
#[cfg(any(test, feature = "test-util"))]
pub mod conservation; // what must hold between all rows
mod dead_letters;
mod dispatcher; // runs calls that are due
mod encoding; // the stored form
mod ending; // the end of a call, with all that follows from it
pub mod event_config; // what clients of AWS Lambda configure for events (pure)
mod fair_rows; // turns between the keys of a function (pure)
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
mod flow; // calls that share a key
mod follow_up; // callbacks and destinations
#[cfg(test)]
mod golden; // the rows of released builds
mod idempotency; // keys that stand for the first call
mod local_attempts; // what a node has to finish before it stops
mod metrics;
mod namespace_log_limit; // bounds log lines about failures
mod options; // what clients may ask for
mod outcome; // what happens after an attempt (pure)
mod pacer; // rate limits (pure)
mod pauses; // paused functions
mod queue;
pub mod record; // calls
mod result_response;
mod rows; // their keys
mod selection; // which calls begin next (pure)
mod space; // the share of each namespace
mod triggers; // schedules and events
mod upkeep; // what the leader deletes
mod usage; // limits for the calls that have not ended
mod window; // how many calls of a function run at once (pure)

pub use self::{
    accept::NewCall,
    attempt_host::AttemptHost,
    backlog::{Backlog, KeyBacklog},
    backup::{HeldWork, hold_calls},
    bodies::{BodyName, BodyPart, BodyStore},
    callback::{CallbackClient, SigningKeys},
    clock_steps::{CLOCK_TOLERANCE_MS, ClockStep, StepDetector, corrected_end_ms, skipped_ms},
    config::Config,
    dead_letters::{LetterChange, LetterFilter, LetterPage},
    dispatcher::Dispatcher,
    encoding::Stored,
    ending::EndObserver,
    flow::FlowKey,
    idempotency::IdempotencyKey,
    namespace_log_limit::NamespaceLogLimit,
    options::{CallOptions, MAX_WAIT, PREFERENCE_APPLIED, async_preference, parse_duration},
    queue::{CallQueue, CallQueueParts},
    result_response::{CALL_STATE, accepted_response},
    rows::calls_store,
    space::{Pressure, RowAccounting, RowCharge, RowKind, row_bytes},
    triggers::{
        Announcement, Event, EventFollower, EventSink, EventSource, FormerId, ReadSecret, Scheduler, TriggerState,
        TriggerStatus, Webhook, WebhookResponse, Webhooks, check_trigger, pause_schedules, restart_schedules,
    },
};
