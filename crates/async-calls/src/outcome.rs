//! The retry policy: which outcomes of an attempt are retried, and after what backoff. Pure.
//!
//! | outcome | counts as an attempt | then |
//! |---|---|---|
//! | a status below 400 | yes | finished |
//! | 4xx, except 408, 425 and 429 | yes | a dead letter immediately |
//! | 408, 425, 429, 5xx, a trap, a timeout | yes | retry after a backoff; `Retry-After` is the minimum |
//! | any error of an event | yes | retry, because AWS Lambda has no permanent errors |
//! | the node failed while the call ran | yes | retry immediately |
//! | a planned stop interrupted it | no | retry immediately; with `retries = 0` a dead letter |
//! | its response could not be stored | not at first | retry after a backoff; with `retries = 0` a dead letter |
//! | refused before anything ran | no | retry after a backoff, until the call is too old |
//! | the function does not exist | no | retry for about a minute, then a dead letter |

use std::time::Duration;

use onrush_types::{Backoff, to_millis};

use crate::record::{CallEnd, CallRecord, StoredResponse, Target};

/// A missing function counts as gone after this many consecutive refusals, which take about a minute.
const GONE_AFTER: u32 = 6;

/// After this many consecutive unstored responses, further ones count as attempts, because the function runs each time.
const MAX_UNSTORED: u32 = 8;

/// The backoffs between the attempts of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryBackoffs {
    pub(crate) after_failure: Backoff,
    pub(crate) after_refusal: Backoff,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptOutcome {
    /// A response arrived, with any status.
    Responded(StoredResponse),
    /// No response arrived, and the function may have run.
    Failed { reason: String },
    /// No response arrived, and the function may still be running.
    Lost(Loss),
    /// A planned node shutdown interrupted the attempt. The function may have run.
    Interrupted,
    /// The function responded, but its node could not store the response.
    Unstored { reason: String },
    /// Nothing has run.
    Refused { reason: String, retry_after: Option<Duration> },
    /// There is no such function or version.
    FunctionGone { reason: String },
    /// The request can never be delivered.
    Undeliverable { reason: String },
}

impl AttemptOutcome {
    /// The `outcome` label in metrics.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Responded(response) if response.status < 400 && !response.is_event_error => "success",
            Self::Responded(_) => "error",
            Self::Failed { .. } => "failed",
            Self::Lost(_) => "lost",
            Self::Interrupted => "interrupted",
            Self::Unstored { .. } => "unstored",
            Self::Refused { .. } => "refused",
            Self::FunctionGone { .. } => "function_gone",
            Self::Undeliverable { .. } => "undeliverable",
        }
    }

    /// A human-readable reason for the failure.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Responded(response) => format!("the answer has status {}", response.status),
            Self::Failed { reason }
            | Self::Unstored { reason }
            | Self::Refused { reason, .. }
            | Self::FunctionGone { reason }
            | Self::Undeliverable { reason } => reason.clone(),
            Self::Lost(loss) => loss.reason().to_owned(),
            Self::Interrupted => "the node that ran or sent it was stopped before it ended".to_owned(),
        }
    }

    /// The metric label, if a retry may run the function a second time because of a platform failure.
    pub(crate) const fn rerun_label(&self) -> Option<&'static str> {
        match self {
            Self::Lost(loss) => Some(loss.name()),
            Self::Interrupted => Some("node_stopped"),
            _ => None,
        }
    }
}

/// Why the result of an attempt is unknown. A retry may run the call twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The node that ran the function has failed.
    Worker,
    /// The node that sent the call has been restarted.
    SenderRestarted,
    /// The node that sent the call does not respond.
    Sender,
    /// The node that sent the call is alive, but has not ended the attempt in time.
    Overdue,
}

impl Loss {
    /// The `why` label in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker_lost",
            Self::SenderRestarted => "node_restarted",
            Self::Sender => "node_lost",
            Self::Overdue => "lease_expired",
        }
    }

    /// A human-readable description, which is stored with the call.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Worker => "the node that ran it has failed",
            Self::SenderRestarted => "the node that sent it was restarted",
            Self::Sender => "the node that sent it does not answer",
            Self::Overdue => "the node that sent it did not end it in time",
        }
    }
}

/// Whether a call ends or is retried after an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    End(CallEnd),
    /// Retry after `backoff`. `is_counted` says whether the last attempt has used up a retry.
    Retry {
        backoff: Duration,
        is_counted: bool,
    },
}

/// Decides whether to retry a call. `random` must be uniformly distributed.
pub(crate) fn decide_retry(
    call: &CallRecord,
    outcome: &AttemptOutcome,
    backoffs: &RetryBackoffs,
    random: u64,
) -> RetryDecision {
    let after_failure = |minimum: Duration| {
        if call.attempts > call.policy.retries {
            return RetryDecision::End(CallEnd::RetriesExhausted);
        }
        let backoff = backoffs.after_failure.delay(call.attempts.saturating_sub(1));
        // AWS Lambda clients expect backoff without jitter.
        let backoff = if call.policy.is_event { backoff } else { jitter(backoff, random) };
        RetryDecision::Retry { backoff: minimum + backoff, is_counted: true }
    };

    match outcome {
        AttemptOutcome::Responded(response) => match classify_response(call, response) {
            ResponseClass::Success => RetryDecision::End(CallEnd::Finished),
            ResponseClass::Permanent => RetryDecision::End(CallEnd::Permanent),
            ResponseClass::Temporary => after_failure(retry_after(response)),
        },
        AttemptOutcome::Unstored { .. } if call.policy.retries > 0 && call.refusals < MAX_UNSTORED => {
            let backoff = backoffs.after_refusal.delay(call.refusals);
            RetryDecision::Retry { backoff, is_counted: false }
        }
        AttemptOutcome::Failed { .. } | AttemptOutcome::Unstored { .. } => after_failure(Duration::ZERO),
        AttemptOutcome::Lost(_) if call.attempts > call.policy.retries => RetryDecision::End(CallEnd::RetriesExhausted),
        AttemptOutcome::Lost(_) => RetryDecision::Retry { backoff: Duration::ZERO, is_counted: true },
        AttemptOutcome::Interrupted if call.policy.retries == 0 => RetryDecision::End(CallEnd::RetriesExhausted),
        AttemptOutcome::Interrupted => RetryDecision::Retry { backoff: Duration::ZERO, is_counted: false },
        AttemptOutcome::Refused { retry_after, .. } => {
            let backoff = backoffs.after_refusal.delay(call.refusals);
            let backoff = retry_after.unwrap_or_default() + jitter(backoff, random);
            RetryDecision::Retry { backoff, is_counted: false }
        }
        AttemptOutcome::FunctionGone { .. } if call.refusals >= GONE_AFTER => RetryDecision::End(CallEnd::FunctionGone),
        AttemptOutcome::FunctionGone { .. } => {
            let backoff = backoffs.after_refusal.delay(call.refusals);
            RetryDecision::Retry { backoff, is_counted: false }
        }
        AttemptOutcome::Undeliverable { .. } => RetryDecision::End(CallEnd::Permanent),
    }
}

enum ResponseClass {
    Success,
    Temporary,
    Permanent,
}

fn classify_response(call: &CallRecord, response: &StoredResponse) -> ResponseClass {
    let is_delivery = matches!(call.target, Target::Url(_));
    match response.status {
        _ if response.is_event_error => ResponseClass::Temporary,
        // Redirects of receivers are not followed, because they could lead anywhere.
        300..=399 | 410 | 415 if is_delivery => ResponseClass::Permanent,
        ..400 => ResponseClass::Success,
        408 | 425 | 429 | 500.. => ResponseClass::Temporary,
        _ if is_delivery || call.policy.is_event => ResponseClass::Temporary,
        _ => ResponseClass::Permanent,
    }
}

/// The `Retry-After` header in whole seconds, capped at one hour.
fn retry_after(response: &StoredResponse) -> Duration {
    let value = response.headers.iter().find(|(name, _)| name == "retry-after").map(|(_, value)| value);
    let seconds = value.and_then(|value| std::str::from_utf8(value).ok()?.trim().parse::<u64>().ok());
    Duration::from_secs(seconds.unwrap_or_default().min(3_600))
}

/// Full jitter, so that calls that failed together do not retry together.
fn jitter(backoff: Duration, random: u64) -> Duration {
    let millis = to_millis(backoff);
    Duration::from_millis(random % millis.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::{fake::call_record, record::StoredBody};

    const BACKOFF: RetryBackoffs = RetryBackoffs {
        after_failure: Backoff { initial: Duration::from_secs(60), max: Duration::from_secs(3_600) },
        after_refusal: Backoff { initial: Duration::from_secs(1), max: Duration::from_secs(300) },
    };

    fn response(status: u16) -> AttemptOutcome {
        AttemptOutcome::Responded(StoredResponse {
            status,
            headers: vec![("retry-after".to_owned(), "7".into())],
            body: StoredBody::Inline("x".into()),
            is_event_error: false,
            node: String::new(),
        })
    }

    fn after(attempts: u32, outcome: &AttemptOutcome, change: impl Fn(&mut CallRecord)) -> RetryDecision {
        let mut call = call_record("mail");
        call.attempts = attempts;
        change(&mut call);
        decide_retry(&call, outcome, &BACKOFF, u64::MAX)
    }

    #[test]
    fn the_status_decides_whether_a_call_is_repeated() {
        use RetryDecision::End;
        for (status, expected) in [
            (200, Some(CallEnd::Finished)),
            (302, Some(CallEnd::Finished)),
            (404, Some(CallEnd::Permanent)),
            (429, None),
            (500, None),
        ] {
            match (after(1, &response(status), |_| {}), expected) {
                (End(end), Some(expected)) => assert_eq!(end, expected, "{status}"),
                (RetryDecision::Retry { backoff, is_counted: true }, None) => {
                    assert!(backoff >= Duration::from_secs(7))
                }
                other => panic!("{status}: {other:?}"),
            }
        }
        assert_eq!(after(3, &response(500), |_| {}), End(CallEnd::RetriesExhausted), "two retries");
        assert_eq!(after(1, &response(500), |call| call.policy.retries = 0), End(CallEnd::RetriesExhausted));
    }

    #[test]
    fn events_are_always_retried_without_jitter() {
        let as_event = |call: &mut CallRecord| call.policy.is_event = true;
        for (attempts, seconds) in [(1, 7 + 60), (2, 7 + 120)] {
            let backoff = Duration::from_secs(seconds);
            assert_eq!(after(attempts, &response(404), as_event), RetryDecision::Retry { backoff, is_counted: true });
        }
    }

    #[test]
    fn redirects_and_410_end_a_delivery() {
        let as_delivery = |call: &mut CallRecord| call.target = Target::Url("https://a.example".to_owned());
        for status in [301, 410, 415] {
            assert_eq!(after(1, &response(status), as_delivery), RetryDecision::End(CallEnd::Permanent), "{status}");
        }
        assert_matches!(after(1, &response(404), as_delivery), RetryDecision::Retry { .. });
    }

    #[test]
    fn a_reply_that_cannot_be_stored_uses_up_no_retry_at_first() {
        let unstored = AttemptOutcome::Unstored { reason: String::new() };
        assert_matches!(after(3, &unstored, |_| {}), RetryDecision::Retry { is_counted: false, .. });
        let exhausted = RetryDecision::End(CallEnd::RetriesExhausted);
        assert_eq!(after(3, &unstored, |call| call.refusals = MAX_UNSTORED), exhausted);
        assert_eq!(after(1, &unstored, |call| call.policy.retries = 0), exhausted);
    }

    #[test]
    fn a_refusal_does_not_count_as_an_attempt_and_a_loss_does() {
        let refused = AttemptOutcome::Refused { reason: String::new(), retry_after: None };
        let many = |call: &mut CallRecord| call.refusals = 99;
        let RetryDecision::Retry { backoff, is_counted: false } = after(99, &refused, many) else { panic!() };
        assert!(backoff <= BACKOFF.after_refusal.max);
        let backoff = Duration::ZERO;
        let lost = AttemptOutcome::Lost(Loss::Worker);
        assert_eq!(after(1, &lost, |_| {}), RetryDecision::Retry { backoff, is_counted: true });
        let once = |call: &mut CallRecord| call.policy.retries = 0;
        assert_eq!(after(1, &lost, once), RetryDecision::End(CallEnd::RetriesExhausted));
        let gone = AttemptOutcome::FunctionGone { reason: String::new() };
        assert_matches!(after(1, &gone, |_| {}), RetryDecision::Retry { is_counted: false, .. });
        assert_eq!(after(1, &gone, many), RetryDecision::End(CallEnd::FunctionGone));
    }
}
