//! Durable asynchronous calls: a client gets an id once a majority has its call on disk, and the call runs even if
//! machines fail. Schedules and events also start such calls.
//!
//! Knows: how calls are stored, retried, ordered and ended, where their results go, and what starts them. Does not
//! know: Raft (calls are rows of a key-value store), where a function runs ([`Invoke`](onrush_invoke::Invoke)), who may
//! call it.
//!
//! [`CallQueue`] accepts and looks up calls on every node. [`Dispatcher`] runs them on the leader of their group.
//! [`AttemptHost`] sits in front of each worker, and takes over attempts from a stopping node. [`changes`] expresses
//! the rules as write batches, for features that change calls atomically with their own rows.
mod accept; // turns a request into a stored call
mod aimd_limit; // the adaptive concurrency limit of a queue (pure)
mod attempt; // sends one attempt
mod attempt_host; // the worker's side of an attempt
mod backlog; // unfinished calls per key
mod backup; // restored calls wait for their release
mod batch_writer; // group commit for new calls
mod bodies; // large bodies are objects
mod callback; // signed requests to URLs
pub mod changes; // each change of a call as one batch (pure)
mod clock_steps; // steps of the wall clock
mod config;
mod dead_letters;
mod demand; // what waits for workers
mod dispatcher; // runs calls that are due
mod encoding; // the stored form
mod ending; // the batch that ends a call
pub mod event_config; // AWS Lambda's event invoke configurations (pure)
mod fair_rows; // round-robin over the keys of a function (pure)
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
mod flow; // calls that share a key
mod follow_up; // callbacks and destinations
#[cfg(test)]
mod golden; // the rows of released builds
mod idempotency; // deduplicates requests by key
#[cfg(any(test, feature = "test-util"))]
pub mod invariants; // what must hold between all rows
mod local_attempts; // attempts that a node must finish before it stops
mod metrics;
mod namespace_log_limit; // bounds log lines about failures
mod options; // per-call options and their headers
mod outcome; // the retry policy (pure)
mod pacer; // rate limits (pure)
mod pauses; // paused functions
mod queue;
pub mod record; // the stored records of calls
mod result_response;
mod rows; // the key layout
mod selection; // which calls start next (pure)
mod space; // the share of each namespace
mod triggers; // schedules and events
mod upkeep; // the leader's background maintenance
mod usage; // limits on unfinished calls

pub use self::{
    accept::NewCall,
    attempt_host::AttemptHost,
    backlog::{Backlog, KeyBacklog},
    backup::{HeldWork, hold_calls},
    bodies::{BodyName, BodyPart, BodyStore},
    callback::{CallbackClient, SigningKeys},
    clock_steps::{CLOCK_TOLERANCE_MS, ClockStep, ClockStepDetector, corrected_end_ms, skipped_ms},
    config::Config,
    dead_letters::{LetterChange, LetterFilter, LetterPage},
    demand::SourceBacklog,
    dispatcher::Dispatcher,
    encoding::Stored,
    ending::EndObserver,
    flow::FlowKey,
    idempotency::IdempotencyKey,
    namespace_log_limit::NamespaceLogLimit,
    options::{CallOptions, MAX_WAIT, PREFERENCE_APPLIED, async_preference, parse_duration},
    queue::{CallQueue, CallQueueDependencies, QueueProgress},
    result_response::{CALL_STATE, accepted_response},
    rows::calls_store,
    space::{CALL_ACCOUNTING, Pressure, RowEviction},
    triggers::{
        Announcement, Event, EventFollower, EventSink, EventSource, ReadSecret, Scheduler, TriggerState, TriggerStatus,
        Webhook, WebhookResponse, Webhooks, check_trigger, pause_schedules, restart_schedules,
    },
};
