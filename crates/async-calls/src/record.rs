//! Calls as they are stored: those that have not ended, and what remains of the others.

use std::ops::RangeInclusive;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_types::{Digest, FunctionName, NodeId, Qualifier};

use crate::{CLOCK_TOLERANCE_MS, ClockStep, FlowKey, skipped_ms};

/// Maximum number of attempts that are remembered.
const MAX_HISTORY: usize = 8;

/// Stands for "at once" where a time is expected. With the time itself, a call would wait for as long as the clock of
/// the node that accepted it is ahead of the leader's.
pub const AT_ONCE: u64 = 0;

/// A call that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallRecord {
    /// The function; for a [`Target::Url`], the one whose call is reported there.
    pub function: FunctionName,
    /// What is called.
    pub target: Target,
    /// How it is retried, and who learns of its end.
    pub policy: CallPolicy,
    /// When it was accepted. All times are in milliseconds since 1970.
    pub accepted_ms: u64,
    /// When the next attempt is due, or [`AT_ONCE`].
    pub due_ms: u64,
    /// Set while an attempt runs.
    pub lease: Option<Lease>,
    /// Attempts that have begun. Refusals do not count.
    pub attempts: u32,
    /// Refusals since the last attempt that ran.
    pub refusals: u32,
    /// The place among the calls with the same ordering key.
    pub order: Option<OrderPosition>,
    /// How many calls have led to this one.
    pub depth: u32,
    /// What the call takes from its namespace's quota.
    pub bytes: u64,
    /// The last attempts that have failed, the oldest first.
    pub history: Vec<AttemptNote>,
}

/// What an asynchronous call is sent to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A function. Its version is chosen for each attempt.
    Function(Qualifier),
    /// A URL that learns of the end of another call.
    Url(String),
}

/// How a call is retried, and who learns of its end.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallPolicy {
    /// How often the call is repeated after a failure.
    pub retries: u32,
    /// For how long it is tried.
    pub max_age_ms: u64,
    /// The body is an event of AWS Lambda: every error is retried, and results have Lambda's form.
    pub is_event: bool,
    /// Gets the reply, whatever it is.
    pub callback: Option<String>,
    /// Gets the result of a successful call: a function of the same namespace, its ARN, or a URL.
    pub on_success: Option<String>,
    /// The same for a dead letter.
    pub on_failure: Option<String>,
    /// What the call is a part of, for an [`EndObserver`](crate::EndObserver).
    pub owner: Option<String>,
    /// The calls with which it shares turns and limits.
    pub flow: Option<FlowKey>,
}

/// Who runs an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The node that sends the call, or that has taken the attempt over.
    pub node: NodeId,
    /// Which of its processes.
    pub generation: u64,
}

/// The place of a call among those with the same ordering key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderPosition {
    /// A hash of the function and the key.
    pub key: String,
    /// Increases with each accepted call.
    pub ticket: u64,
}

/// An attempt that has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptNote {
    /// When it ended.
    pub at_ms: u64,
    /// Why it failed.
    pub why: String,
}

/// The request of a call, written once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRequest {
    /// The method.
    pub method: String,
    /// The absolute URI that the function sees, or the URL of a receiver.
    pub uri: String,
    /// The headers.
    pub headers: Vec<(String, Bytes)>,
    /// For an event: the name by which the client called the function.
    pub event_arn: Option<String>,
    /// The body.
    pub body: StoredBody,
}

/// Where a body is.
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
    /// The sha256 of its bytes.
    pub digest: Digest,
    /// The number of bytes.
    pub size: u64,
}

/// What a function or a receiver answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: Vec<(String, Bytes)>,
    /// The body.
    pub body: StoredBody,
    /// A handler of events has reported an error, which is in the body.
    pub is_event_error: bool,
    /// The node that ran the call.
    pub node: String,
}

/// How a call ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallEnd {
    /// The function has answered.
    Finished,
    /// A client has cancelled it.
    Cancelled,
    /// A dead letter: the last attempt that the policy allows has failed.
    RetriesExhausted,
    /// A dead letter: the call became too old before it succeeded.
    TooOld,
    /// A dead letter: the function refused the request itself, which a repetition would not change.
    Permanent,
    /// A dead letter: the function does not exist any more.
    FunctionGone,
}

impl CallEnd {
    /// All ends. The position is the number in stored records.
    pub(crate) const ALL: [Self; 6] =
        [Self::Finished, Self::Cancelled, Self::RetriesExhausted, Self::TooOld, Self::Permanent, Self::FunctionGone];

    /// Whether the call can be sent again.
    pub const fn is_dead_letter(self) -> bool {
        !matches!(self, Self::Finished | Self::Cancelled)
    }

    /// The end with this name.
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

/// A call that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndedCall {
    /// The call, as it was last.
    pub call: CallRecord,
    /// How it ended.
    pub end: CallEnd,
    /// When it ended.
    pub ended_ms: u64,
    /// The last answer, if there was one.
    pub answer: Option<Answer>,
    /// For people; empty if the answer says all.
    pub why: String,
}

/// A call, whatever its state is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredCall {
    /// It waits or runs.
    Live(Box<CallRecord>),
    /// It has ended.
    Ended(Box<EndedCall>),
}

impl CallRecord {
    /// When the call is given up.
    pub fn expires_ms(&self) -> u64 {
        self.accepted_ms.saturating_add(self.policy.max_age_ms)
    }

    /// Remembers a failed attempt, or a refusal. Equal refusals in a row are one note, so that they do not replace
    /// those of attempts.
    pub(crate) fn add_note(&mut self, at_ms: u64, why: &str, is_refusal: bool) {
        let why: String = why.chars().take(200).collect();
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

    /// The age of a step's call counts from when its step lets it begin. The run has a deadline of its own.
    pub(crate) fn discount_wait_for_turn(&mut self, now_ms: u64) {
        let has_waited_for_turn = self.policy.owner.is_some() && (self.order.is_some() || self.policy.flow.is_some());
        if has_waited_for_turn && self.is_new() {
            self.policy.max_age_ms = self.policy.max_age_ms.saturating_add(now_ms.saturating_sub(self.accepted_ms));
        }
    }

    /// Takes a jump of the clock out of the call's backoff and its age.
    pub(crate) fn discount_step(&mut self, step: Option<ClockStep>) {
        if let Some(skipped_ms) = skipped_ms(self.backoff(), step) {
            let is_new = self.is_new();
            *self.history.last_mut().filter(|_| !is_new).map_or(&mut self.accepted_ms, |last| &mut last.at_ms) +=
                skipped_ms;
            self.due_ms += skipped_ms;
        }
        self.accepted_ms += skipped_ms(self.accepted_ms..=self.expires_ms(), step).unwrap_or_default();
    }

    /// The same for a call that waits again. If it was accepted in the future, its age counts from now.
    pub(crate) fn correct_age(&mut self, now_ms: u64, step: Option<ClockStep>) {
        self.discount_step(step);
        if self.accepted_ms > now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            self.accepted_ms = now_ms;
        }
    }
}

impl StoredCall {
    /// The call itself.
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

    /// The end, if the call has ended.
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

    /// What the request takes from its namespace's quota. Large bodies count in the object store.
    pub fn stored_bytes(&self) -> u64 {
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let body = if let StoredBody::Inline(bytes) = &self.body { bytes.len() } else { 0 };
        (self.uri.len() + headers + body) as u64
    }
}

/// Headers as they are stored.
pub(crate) fn store_headers(headers: &HeaderMap) -> Vec<(String, Bytes)> {
    let copy = |(name, value): (&HeaderName, &HeaderValue)| {
        (name.as_str().to_owned(), Bytes::copy_from_slice(value.as_bytes()))
    };
    headers.iter().map(copy).collect()
}

/// Headers from their stored form. Invalid ones, which are never stored, are left out.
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
