//! Why a call is refused, and the error that says so.

use std::time::Duration;

use onrush_invoke::{InvokeError, Reached};
use onrush_types::{Code, mix_bits};

use crate::queue::{DropReason, QueueRefusal};

/// Bounds of `Retry-After`.
const MIN_RETRY_AFTER: Duration = Duration::from_secs(1);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(30);

/// Why a call was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// The node is draining.
    Draining,
    /// This node has no share of the function's concurrency cap.
    NoShare,
    /// Too many calls are queued.
    QueueFull,
    /// Too many bytes of request bodies are queued.
    QueueBytes,
    /// The expected wait leaves the call too little time to run.
    WaitTooLong,
    /// The function gets more calls than are served.
    Overload,
    /// In a full queue, its place went to a namespace with less than its share.
    Displaced,
    /// The deadline passed in the queue.
    DeadlinePassed,
    /// The node is short of memory, and the call has a body.
    MemoryPressure,
}

impl RefusalReason {
    /// In declaration order.
    pub(crate) const ALL: [Self; 9] = [
        Self::Draining,
        Self::NoShare,
        Self::QueueFull,
        Self::QueueBytes,
        Self::WaitTooLong,
        Self::Overload,
        Self::Displaced,
        Self::DeadlinePassed,
        Self::MemoryPressure,
    ];

    /// The value of the metric's label `reason`.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Draining => "draining",
            Self::NoShare => "no_share",
            Self::QueueFull => "calls",
            Self::QueueBytes => "bytes",
            Self::WaitTooLong => "too_late",
            Self::Overload => "overload",
            Self::Displaced => "displaced",
            Self::DeadlinePassed => "late",
            Self::MemoryPressure => "memory",
        }
    }

    /// The error for the call. Clients are told to retry after `expected_wait`, spread by `jitter_seed`.
    pub(crate) fn into_error(self, expected_wait: Duration, jitter_seed: u64) -> InvokeError {
        let (code, message) = match self {
            Self::Draining => (Code::Unavailable, "this node is draining and accepts no new calls; use another node"),
            Self::NoShare => (
                Code::Overloaded,
                "this node has no share of the function's concurrency limit; other nodes run its calls",
            ),
            Self::QueueFull | Self::Displaced => (Code::Overloaded, "the queue of this node is full; retry later"),
            Self::QueueBytes => {
                (Code::Overloaded, "the request bodies in the queue of this node reach its byte limit; retry later")
            }
            Self::WaitTooLong => (
                Code::Overloaded,
                "the expected wait in the queue of this node leaves too little time for the call; retry later",
            ),
            Self::Overload => (Code::Overloaded, "the function gets more calls than this node can serve; retry later"),
            Self::MemoryPressure => {
                (Code::Overloaded, "this node is short of memory and refuses calls with a body; retry later")
            }
            Self::DeadlinePassed => return deadline_error(Reached::NotSent),
        };
        InvokeError::refused(code, message).retry_after(retry_after(expected_wait, jitter_seed))
    }
}

impl From<QueueRefusal> for RefusalReason {
    fn from(refusal: QueueRefusal) -> Self {
        match refusal {
            QueueRefusal::TooManyCalls => Self::QueueFull,
            QueueRefusal::TooManyBytes => Self::QueueBytes,
            QueueRefusal::WaitTooLong(_) => Self::WaitTooLong,
            QueueRefusal::Overload(_) => Self::Overload,
        }
    }
}

impl From<DropReason> for RefusalReason {
    fn from(reason: DropReason) -> Self {
        match reason {
            DropReason::DeadlinePassed => Self::DeadlinePassed,
            DropReason::Overload => Self::Overload,
            DropReason::Displaced => Self::Displaced,
        }
    }
}

/// The error of a call whose deadline passed.
pub(crate) fn deadline_error(reached: Reached) -> InvokeError {
    let message = match reached {
        Reached::NotSent => "the call's deadline passed before the function started",
        Reached::MaybeRan => "the function ran past the call's deadline",
    };
    InvokeError::deadline(reached, message)
}

/// When a refused client should retry: once the queue has been served, and up to three times as late, so that clients
/// that were refused together do not return together.
fn retry_after(expected_wait: Duration, jitter_seed: u64) -> Duration {
    let base = expected_wait.clamp(MIN_RETRY_AFTER, MAX_RETRY_AFTER);
    // Consecutive seeds get values far apart.
    let thousandths = u32::try_from(mix_bits(jitter_seed.wrapping_add(0x9e37_79b9_7f4a_7c15)) % 1_000).unwrap_or(0);
    (base + base * 2 * thousandths / 1_000).min(MAX_RETRY_AFTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_spread_within_bounds() {
        let waits: Vec<_> = (0..100).map(|seed| retry_after(Duration::from_millis(20), seed)).collect();
        assert!(waits.iter().all(|wait| (MIN_RETRY_AFTER..=3 * MIN_RETRY_AFTER).contains(wait)));
        let late = waits.iter().filter(|wait| **wait > 2 * MIN_RETRY_AFTER).count();
        assert!((30..70).contains(&late), "{late}");
        assert_eq!(retry_after(Duration::from_secs(900), 1), MAX_RETRY_AFTER);
    }
}
