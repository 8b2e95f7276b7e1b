//! The values of fields that are strings in the protos, and so in the documents.
#![expect(dead_code, reason = "only the schemas of these enums are used")]

use utoipa::ToSchema;

/// The state of an asynchronous call.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum CallState {
    Waiting,
    Running,
    Finished,
    Cancelled,
    Dead,
}

/// Why an asynchronous call has become a dead letter.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum DeadLetterReason {
    RetriesExhausted,
    TooOld,
    Permanent,
    FunctionGone,
}

/// The state of a run of a workflow.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum RunState {
    Running,
    Finished,
    Failed,
    Cancelled,
}

/// The state of a step of a run.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum StepState {
    Pending,
    Running,
    Finished,
    Failed,
    Cancelled,
}

/// The kind of a trigger.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum TriggerKind {
    Schedule,
    Webhook,
    Objects,
    Nats,
}

/// The state of a trigger.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum TriggerState {
    Active,
    Connecting,
    Failing,
    Paused,
    Held,
    Unknown,
}

/// The state of the last call of a schedule.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub(crate) enum LastCallState {
    Waiting,
    Running,
    Dead,
    Ended,
}
