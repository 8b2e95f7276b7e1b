//! Documents of asynchronous calls.

use onrush_async_calls::LetterChange;
use onrush_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::enums::{CallState, DeadLetterReason};

/// An asynchronous call without its request and its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = AsyncCall)]
pub struct AsyncCallView {
    /// The id.
    pub id: String,
    /// The function.
    pub function: String,
    /// Its namespace.
    pub namespace: String,
    /// The state.
    #[schema(value_type = CallState)]
    pub state: String,
    /// Attempts that have begun.
    pub attempts: u32,
    /// When the call was accepted, in milliseconds since the epoch.
    pub accepted_ms: u64,
    /// When the next attempt is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_ms: Option<u64>,
    /// When the call ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    /// The status of the function's last answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u32>,
    /// Why it has become a dead letter.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(value_type = DeadLetterReason)]
    pub reason: String,
    /// For people: why the last attempt has failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// The last attempts that have failed, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailedAttemptView>,
    /// For the result of another call: the URL that gets it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub url: String,
    /// The header `x-onrush-key`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
}

/// An attempt that has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = FailedAttempt)]
pub struct FailedAttemptView {
    /// When it ended, in milliseconds since the epoch.
    pub at_ms: u64,
    /// Why it failed.
    pub why: String,
}

impl From<v1::AsyncCall> for AsyncCallView {
    fn from(call: v1::AsyncCall) -> Self {
        let failures = call.failures.into_iter();
        Self {
            id: call.id,
            function: call.function,
            namespace: call.namespace,
            state: call.state,
            attempts: call.attempts,
            accepted_ms: call.accepted_ms,
            due_ms: call.due_ms,
            ended_ms: call.ended_ms,
            status: call.status,
            reason: call.reason,
            why: call.why,
            failures: failures.map(|failure| FailedAttemptView { at_ms: failure.at_ms, why: failure.why }).collect(),
            url: call.url,
            key: call.key,
        }
    }
}

/// Some calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = AsyncCallPage)]
pub struct AsyncCallPageView {
    /// The calls.
    pub calls: Vec<AsyncCallView>,
    /// `after` of the next page; none after the last one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub next: String,
}

impl From<v1::ListCallsReply> for AsyncCallPageView {
    fn from(page: v1::ListCallsReply) -> Self {
        Self { calls: page.calls.into_iter().map(Into::into).collect(), next: page.next }
    }
}

/// The calls of a function that wait or run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Backlog)]
pub struct BacklogView {
    /// All of them, with a key or without.
    pub calls: u64,
    /// The keys with the most calls, the largest first.
    pub keys: Vec<KeyBacklogView>,
    /// Whether further keys have calls.
    pub more: bool,
    /// How long the calls that are due will take, at the recent rate. Missing without a backlog, before the first of
    /// its calls has ended, and while the function is paused or answers 429 or 503.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_seconds: Option<u64>,
    /// Whether calls may reach their `max-age` in that time, and become dead letters. Present with `drain_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exceeds_max_age: Option<bool>,
}

/// The calls of one key that wait or run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = KeyBacklog)]
pub struct KeyBacklogView {
    /// The value of `x-onrush-key`.
    pub key: String,
    /// Their number.
    pub calls: u64,
}

impl From<v1::Backlog> for BacklogView {
    fn from(backlog: v1::Backlog) -> Self {
        let keys = backlog.keys.into_iter().map(|v1::KeyBacklog { key, calls }| KeyBacklogView { key, calls });
        Self {
            calls: backlog.calls,
            keys: keys.collect(),
            more: backlog.more,
            drain_seconds: backlog.drain_seconds,
            exceeds_max_age: backlog.drain_seconds.map(|_| backlog.exceeds_max_age),
        }
    }
}

/// What a change of dead letters has done.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = DeadLetters)]
pub struct DeadLettersView {
    /// Dead letters that were sent again or deleted.
    pub changed: u32,
    /// Dead letters whose request has expired, so that they cannot be sent again.
    pub skipped: u32,
    /// Whether there are more than one request changes.
    pub more: bool,
    /// With `more`: the `after` of the next request, which then skips calls that have failed again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl From<LetterChange> for DeadLettersView {
    fn from(LetterChange { changed, skipped, next }: LetterChange) -> Self {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Self { changed: count(changed), skipped: count(skipped), more: next.is_some(), next }
    }
}

impl From<DeadLettersView> for v1::DeadLettersReply {
    fn from(view: DeadLettersView) -> Self {
        Self { changed: view.changed, skipped: view.skipped, more: view.more }
    }
}

/// What a restored cluster holds, or has released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = HeldWork)]
pub struct HeldWorkView {
    /// Calls that have not ended, including the steps of runs.
    pub calls: u64,
    /// Runs of workflows that have not ended.
    pub runs: u64,
    /// Triggers that take no events.
    pub triggers: u64,
    /// Whether there may be more than one request counts or releases.
    pub more: bool,
}

impl From<v1::HeldWork> for HeldWorkView {
    fn from(held: v1::HeldWork) -> Self {
        let v1::HeldWork { calls, runs, triggers, more } = held;
        Self { calls, runs, triggers, more }
    }
}

/// The request of an asynchronous call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = StoredRequest)]
pub struct StoredRequestView {
    /// Such as `POST`.
    pub method: String,
    /// With the query.
    pub path: String,
    /// The values of a repeated header are joined with commas.
    pub headers: std::collections::BTreeMap<String, String>,
    /// The first 64 KiB of the body; none if they are not text.
    pub body: Option<String>,
    /// The size of the whole body.
    pub body_bytes: u64,
}

impl From<v1::StoredCallRequest> for StoredRequestView {
    fn from(request: v1::StoredCallRequest) -> Self {
        let v1::StoredCallRequest { method, path, headers, body, body_bytes } = request;
        let is_cut = (body.len() as u64) < body_bytes;
        // The cut may have split a character.
        let is_text = std::str::from_utf8(&body).map_or_else(|error| is_cut && error.error_len().is_none(), |_| true);
        Self { method, path, headers, body: is_text.then(|| String::from_utf8_lossy(&body).into()), body_bytes }
    }
}
