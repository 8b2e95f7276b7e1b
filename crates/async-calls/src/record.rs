//! The stored records of live and ended calls.

use std::ops::RangeInclusive;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_types::{Digest, FunctionName, NodeId, Qualifier};

use crate::{CLOCK_TOLERANCE_MS, ClockStep, FlowKey, skipped_ms};

/// Maximum number of attempts that are remembered.
const MAX_HISTORY: usize = 8;

/// The due time of a call without a delay. A real timestamp would delay the call if the accepting node's clock is ahead
/// of the leader's.
pub const IMMEDIATELY: u64 = 0;

/// A call that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallRecord {
    /// The function to call. For a [`Target::Url`], the function whose result is delivered.
    pub function: FunctionName,
    /// Where attempts are sent.
    pub target: Target,
    /// Resolved when the call is accepted, so later changes of the function's settings do not apply.
    pub policy: CallPolicy,
    /// When it was accepted. All times are in milliseconds since the Unix epoch.
    pub accepted_ms: u64,
    /// When the next attempt is due, or [`IMMEDIATELY`].
    pub due_ms: u64,
    /// Set while an attempt runs.
    pub lease: Option<Lease>,
    /// Attempts that have started. Refusals do not count.
    pub attempts: u32,
    /// Refusals since the last attempt that ran.
    pub refusals: u32,
    /// Set if the call has an ordering key.
    pub order: Option<OrderPosition>,
    /// How many calls have led to this one.
    pub depth: u32,
    /// The size of the request, which counts against the namespace's quota.
    pub bytes: u64,
    /// The most recent failures and refusals, oldest first.
    pub history: Vec<AttemptNote>,
}

/// What an asynchronous call is sent to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A function. Its version is chosen for each attempt.
    Function(Qualifier),
    /// A URL that receives the result of another call.
    Url(String),
}

/// How a call is retried, and where its result goes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallPolicy {
    /// Maximum number of retries after the first attempt.
    pub retries: u32,
    /// The age at which the call becomes a dead letter.
    pub max_age_ms: u64,
    /// The body is an event of AWS Lambda: every error is retried, and results have Lambda's form.
    pub is_event: bool,
    /// A URL that receives the response, whatever its status.
    pub callback: Option<String>,
    /// Gets the result of a successful call: a function of the same namespace, its ARN, or a URL.
    pub on_success: Option<String>,
    /// Like `on_success`, for a call that becomes a dead letter.
    pub on_failure: Option<String>,
    /// Lets an [`EndObserver`](crate::EndObserver) recognize its own calls.
    pub owner: Option<String>,
    /// The flow whose limits apply to the call.
    pub flow: Option<FlowKey>,
}

/// The process that is responsible for an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The node that sends the call, or that has taken the attempt over.
    pub node: NodeId,
    /// Distinguishes the node's processes across restarts.
    pub generation: u64,
}

/// The position of a call among the calls with the same ordering key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderPosition {
    /// A hash of the function and the key.
    pub key: String,
    /// Increases with each accepted call.
    pub ticket: u64,
}

/// An entry in a call's history of failures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptNote {
    /// When the attempt ended, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// A human-readable reason of at most 200 characters.
    pub why: String,
}

/// The request of a call, written once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRequest {
    /// An HTTP method, such as `POST`.
    pub method: String,
    /// The absolute URI that the function sees, or the URL of a receiver.
    pub uri: String,
    /// Lower-case names with raw values. A name can repeat.
    pub headers: Vec<(String, Bytes)>,
    /// For an event: the name by which the client called the function.
    pub event_arn: Option<String>,
    /// Inline up to 64 KiB, otherwise a reference to the object store.
    pub body: StoredBody,
}

/// A body, or a reference to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredBody {
    /// In the record.
    Inline(Bytes),
    /// In the object store.
    Object(LargeBody),
    /// It exceeded the limit and was dropped.
    TooLarge,
}

/// A body in the object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LargeBody {
    /// The SHA-256 of its bytes.
    pub digest: Digest,
    /// In bytes.
    pub size: u64,
}

/// The response of a function or a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredResponse {
    /// Can be any HTTP status, including an error.
    pub status: u16,
    /// Lower-case names with raw values. A function's headers are cut off at 32 KiB.
    pub headers: Vec<(String, Bytes)>,
    /// [`StoredBody::TooLarge`] if the body exceeded the limit for responses.
    pub body: StoredBody,
    /// Whether an event handler has reported an error, which is then in the body.
    pub is_event_error: bool,
    /// The node that ran the function; empty for a URL.
    pub node: String,
}

/// How a call ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallEnd {
    /// The function responded with a success.
    Finished,
    /// A client cancelled the call.
    Cancelled,
    /// A dead letter: the last attempt that the policy allows has failed.
    RetriesExhausted,
    /// A dead letter: the call became too old before it succeeded.
    TooOld,
    /// A dead letter: the request was rejected, and a retry would not help.
    Permanent,
    /// A dead letter: the function no longer exists.
    FunctionGone,
}

impl CallEnd {
    /// All ends. The position is the number in stored records.
    pub(crate) const ALL: [Self; 6] =
        [Self::Finished, Self::Cancelled, Self::RetriesExhausted, Self::TooOld, Self::Permanent, Self::FunctionGone];

    /// Whether the call has failed permanently and can be redriven.
    pub const fn is_dead_letter(self) -> bool {
        !matches!(self, Self::Finished | Self::Cancelled)
    }

    /// The inverse of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|end| end.name() == name)
    }

    /// The name in responses and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Finished => "finished",
            Self::Cancelled => "cancelled",
            Self::RetriesExhausted => "retries_exhausted",
            Self::TooOld => "too_old",
            Self::Permanent => "permanent",
            Self::FunctionGone => "function_gone",
        }
    }
}

/// A result or a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndedCall {
    /// The last state of the call's record.
    pub call: CallRecord,
    /// Distinguishes results from dead letters.
    pub end: CallEnd,
    /// In milliseconds since the Unix epoch.
    pub ended_ms: u64,
    /// The response to the last attempt, if it had one.
    pub answer: Option<StoredResponse>,
    /// A human-readable reason; empty if there is nothing to add to the response.
    pub why: String,
}

/// A call in any state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredCall {
    /// The call is waiting or running.
    Live(Box<CallRecord>),
    /// The call has finished, was cancelled, or is a dead letter.
    Ended(Box<EndedCall>),
}

impl CallRecord {
    /// When the call exceeds its maximum age.
    pub fn expires_ms(&self) -> u64 {
        self.accepted_ms.saturating_add(self.policy.max_age_ms)
    }

    /// Records a failed attempt or a refusal. Consecutive equal refusals share one note, so that they do not push
    /// failed attempts out of the history.
    pub(crate) fn add_note(&mut self, at_ms: u64, reason: &str, is_refusal: bool) {
        let why: String = reason.chars().take(200).collect();
        if is_refusal && self.history.last().is_some_and(|last| last.why == why) {
            self.history.pop();
        }
        self.history.push(AttemptNote { at_ms, why });
        if self.history.len() > MAX_HISTORY {
            self.history.remove(0);
        }
    }

    /// The call's delay or backoff, from when it was set until the call is due.
    pub(crate) fn backoff(&self) -> RangeInclusive<u64> {
        self.history.last().filter(|_| !self.is_new()).map_or(self.accepted_ms, |last| last.at_ms)..=self.due_ms
    }

    const fn is_new(&self) -> bool {
        self.attempts == 0 && self.refusals == 0
    }

    /// Excludes the time spent behind a workflow step's concurrency limit from the call's age. The run has its own
    /// deadline.
    pub(crate) fn discount_wait_for_turn(&mut self, now_ms: u64) {
        let has_waited_for_turn = self.policy.owner.is_some() && (self.order.is_some() || self.policy.flow.is_some());
        if has_waited_for_turn && self.is_new() {
            self.policy.max_age_ms = self.policy.max_age_ms.saturating_add(now_ms.saturating_sub(self.accepted_ms));
        }
    }

    /// Excludes the time that a clock step has skipped from the call's backoff and age.
    pub(crate) fn discount_clock_step(&mut self, step: Option<ClockStep>) {
        if let Some(skipped_ms) = skipped_ms(self.backoff(), step) {
            let is_new = self.is_new();
            *self.history.last_mut().filter(|_| !is_new).map_or(&mut self.accepted_ms, |last| &mut last.at_ms) +=
                skipped_ms;
            self.due_ms += skipped_ms;
        }
        self.accepted_ms += skipped_ms(self.accepted_ms..=self.expires_ms(), step).unwrap_or_default();
    }

    /// Corrects the age of a call that is about to be retried. If it was accepted in the future, its age counts from
    /// now.
    pub(crate) fn correct_age(&mut self, now_ms: u64, step: Option<ClockStep>) {
        self.discount_clock_step(step);
        if self.accepted_ms > now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            self.accepted_ms = now_ms;
        }
    }
}

impl StoredCall {
    /// The call's record, whether or not the call has ended.
    pub fn record(&self) -> &CallRecord {
        match self {
            Self::Live(call) => call,
            Self::Ended(ended) => &ended.call,
        }
    }

    /// `waiting`, `running`, `finished`, `cancelled` or `dead`.
    pub fn state(&self) -> &'static str {
        match self {
            Self::Live(call) if call.lease.is_some() => "running",
            Self::Live(_) => "waiting",
            Self::Ended(ended) if ended.end.is_dead_letter() => "dead",
            Self::Ended(ended) => ended.end.name(),
        }
    }

    /// `None` while the call is waiting or running.
    pub fn ended(&self) -> Option<&EndedCall> {
        match self {
            Self::Live(_) => None,
            Self::Ended(ended) => Some(ended),
        }
    }
}

impl StoredBody {
    /// The number of bytes that can be read.
    pub(crate) const fn size(&self) -> u64 {
        match self {
            Self::Inline(bytes) => bytes.len() as u64,
            Self::Object(large) => large.size,
            Self::TooLarge => 0,
        }
    }
}

impl EndedCall {
    /// The destination for this kind of end, if the call has one.
    pub(crate) fn destination(&self) -> Option<&str> {
        let policy = &self.call.policy;
        if self.end.is_dead_letter() { policy.on_failure.as_deref() } else { policy.on_success.as_deref() }
    }
}

impl StoredRequest {
    pub(crate) fn header(&self, name: &HeaderName) -> Option<&Bytes> {
        self.headers.iter().find(|(stored, _)| stored == name.as_str()).map(|(_, value)| value)
    }

    /// The size that counts against the namespace's quota. Large bodies count in the object store instead.
    pub fn stored_bytes(&self) -> u64 {
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let body = if let StoredBody::Inline(bytes) = &self.body { bytes.len() } else { 0 };
        (self.uri.len() + headers + body) as u64
    }
}

/// Copies headers into their stored form.
pub(crate) fn store_headers(headers: &HeaderMap) -> Vec<(String, Bytes)> {
    let copy = |(name, value): (&HeaderName, &HeaderValue)| {
        (name.as_str().to_owned(), Bytes::copy_from_slice(value.as_bytes()))
    };
    headers.iter().map(copy).collect()
}

/// Rebuilds headers from their stored form. Skips invalid headers, which are never stored.
pub fn restore_headers(stored: &[(String, Bytes)]) -> HeaderMap {
    let restore = |(name, value): &(String, Bytes)| {
        Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::from_bytes(value).ok()?))
    };
    let mut headers = HeaderMap::new();
    for (name, value) in stored.iter().filter_map(restore) {
        headers.append(name, value);
    }
    headers
}
