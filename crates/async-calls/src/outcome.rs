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
//! | its response could not be stored | at first not | retry after a backoff; with `retries = 0` a dead letter |
//! | refused before anything ran | no | retry after a backoff, until the call is too old |
//! | the function does not exist | no | retry for about a minute, then a dead letter |

use std::time::Duration;

use crate::record::{Answer, CallEnd, CallRecord, Target};

/// A missing function counts as gone after this many consecutive refusals, which take about a minute.
const GONE_AFTER: u32 = 6;

/// After this many consecutive unstored responses, further ones count as attempts, because the function runs each time.
const MAX_UNSTORED: u32 = 8;

/// The bounds of the exponential backoff between attempts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pauses {
    /// After the first failure. Doubles with each further failure.
    pub(crate) first: Duration,
    /// The cap after failures.
    pub(crate) longest: Duration,
    /// After the first refusal. Doubles with each further refusal.
    pub(crate) refused_first: Duration,
    /// The cap after refusals.
    pub(crate) refused_longest: Duration,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptOutcome {
    /// A response arrived, with any status.
    Answered(Answer),
    /// No response arrived, and the function may have run.
    Failed { why: String },
    /// No response arrived, and the function may still be running.
    Lost(Loss),
    /// A planned node shutdown interrupted the attempt. The function may have run.
    Interrupted,
    /// The function responded, but its node could not store the response.
    Unstored { why: String },
    /// Nothing has run.
    Refused { why: String, retry_after: Option<Duration> },
    /// There is no such function or version.
    FunctionGone { why: String },
    /// The request can never be delivered.
    Undeliverable { why: String },
}

impl AttemptOutcome {
    /// The `outcome` label in metrics.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Answered(answer) if answer.status < 400 && !answer.is_event_error => "success",
            Self::Answered(_) => "error",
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
    pub(crate) fn why(&self) -> String {
        match self {
            Self::Answered(answer) => format!("the answer has status {}", answer.status),
            Self::Failed { why }
            | Self::Unstored { why }
            | Self::Refused { why, .. }
            | Self::FunctionGone { why }
            | Self::Undeliverable { why } => why.clone(),
            Self::Lost(loss) => loss.why().to_owned(),
            Self::Interrupted => "the node that ran or sent it was stopped before it ended".to_owned(),
        }
    }

    /// The metric label, if a retry may run the function a second time because of a platform failure.
    pub(crate) const fn repetition_reason(&self) -> Option<&'static str> {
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
    pub(crate) const fn why(self) -> &'static str {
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
pub(crate) enum NextStep {
    End(CallEnd),
    /// Retry after `backoff`. `is_counted` says whether the last attempt has used up a retry.
    Repeat {
        pause: Duration,
        is_counted: bool,
    },
}

/// Decides whether to retry a call. `random` must be uniformly distributed.
pub(crate) fn next_step(call: &CallRecord, outcome: &AttemptOutcome, pauses: &Pauses, random: u64) -> NextStep {
    let after_failure = |least: Duration| {
        if call.attempts > call.policy.retries {
            return NextStep::End(CallEnd::RetriesExhausted);
        }
        let pause = doubled(pauses.first, call.attempts.saturating_sub(1), pauses.longest);
        // AWS Lambda clients expect backoff without jitter.
        let pause = if call.policy.is_event { pause } else { jitter(pause, random) };
        NextStep::Repeat { pause: least + pause, is_counted: true }
    };

    match outcome {
        AttemptOutcome::Answered(answer) => match rate_answer(call, answer) {
            Rating::Success => NextStep::End(CallEnd::Finished),
            Rating::Permanent => NextStep::End(CallEnd::Permanent),
            Rating::Temporary => after_failure(retry_after(answer)),
        },
        AttemptOutcome::Unstored { .. } if call.policy.retries > 0 && call.refusals < MAX_UNSTORED => {
            let pause = doubled(pauses.refused_first, call.refusals, pauses.refused_longest);
            NextStep::Repeat { pause, is_counted: false }
        }
        AttemptOutcome::Failed { .. } | AttemptOutcome::Unstored { .. } => after_failure(Duration::ZERO),
        AttemptOutcome::Lost(_) if call.attempts > call.policy.retries => NextStep::End(CallEnd::RetriesExhausted),
        AttemptOutcome::Lost(_) => NextStep::Repeat { pause: Duration::ZERO, is_counted: true },
        AttemptOutcome::Interrupted if call.policy.retries == 0 => NextStep::End(CallEnd::RetriesExhausted),
        AttemptOutcome::Interrupted => NextStep::Repeat { pause: Duration::ZERO, is_counted: false },
        AttemptOutcome::Refused { retry_after, .. } => {
            let pause = doubled(pauses.refused_first, call.refusals, pauses.refused_longest);
            let pause = retry_after.unwrap_or_default() + jitter(pause, random);
            NextStep::Repeat { pause, is_counted: false }
        }
        AttemptOutcome::FunctionGone { .. } if call.refusals >= GONE_AFTER => NextStep::End(CallEnd::FunctionGone),
        AttemptOutcome::FunctionGone { .. } => {
            let pause = doubled(pauses.refused_first, call.refusals, pauses.refused_longest);
            NextStep::Repeat { pause, is_counted: false }
        }
        AttemptOutcome::Undeliverable { .. } => NextStep::End(CallEnd::Permanent),
    }
}

enum Rating {
    Success,
    Temporary,
    Permanent,
}

fn rate_answer(call: &CallRecord, answer: &Answer) -> Rating {
    let is_delivery = matches!(call.target, Target::Url(_));
    match answer.status {
        _ if answer.is_event_error => Rating::Temporary,
        // Redirects of receivers are not followed, because they could lead anywhere.
        300..=399 | 410 | 415 if is_delivery => Rating::Permanent,
        ..400 => Rating::Success,
        408 | 425 | 429 | 500.. => Rating::Temporary,
        _ if is_delivery || call.policy.is_event => Rating::Temporary,
        _ => Rating::Permanent,
    }
}

/// The `Retry-After` header in whole seconds, capped at one hour.
fn retry_after(answer: &Answer) -> Duration {
    let value = answer.headers.iter().find(|(name, _)| name == "retry-after").map(|(_, value)| value);
    let seconds = value.and_then(|value| std::str::from_utf8(value).ok()?.trim().parse::<u64>().ok());
    Duration::from_secs(seconds.unwrap_or_default().min(3_600))
}

fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(1 << times.min(20)).min(longest)
}

/// Full jitter, so that calls that failed together do not retry together.
fn jitter(pause: Duration, random: u64) -> Duration {
    let millis = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(random % millis.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{fake::call_record, record::StoredBody};

    const PAUSES: Pauses = Pauses {
        first: Duration::from_secs(60),
        longest: Duration::from_secs(3_600),
        refused_first: Duration::from_secs(1),
        refused_longest: Duration::from_secs(300),
    };

    fn answer(status: u16) -> AttemptOutcome {
        AttemptOutcome::Answered(Answer {
            status,
            headers: vec![("retry-after".to_owned(), "7".into())],
            body: StoredBody::Inline("x".into()),
            is_event_error: false,
            node: String::new(),
        })
    }

    fn after(attempts: u32, outcome: &AttemptOutcome, change: impl Fn(&mut CallRecord)) -> NextStep {
        let mut call = call_record("mail");
        call.attempts = attempts;
        change(&mut call);
        next_step(&call, outcome, &PAUSES, u64::MAX)
    }

    #[test]
    fn the_status_decides_whether_a_call_is_repeated() {
        use NextStep::End;
        for (status, expected) in [
            (200, Some(CallEnd::Finished)),
            (302, Some(CallEnd::Finished)),
            (404, Some(CallEnd::Permanent)),
            (429, None),
            (500, None),
        ] {
            match (after(1, &answer(status), |_| {}), expected) {
                (End(end), Some(expected)) => assert_eq!(end, expected, "{status}"),
                (NextStep::Repeat { pause, is_counted: true }, None) => assert!(pause >= Duration::from_secs(7)),
                other => panic!("{status}: {other:?}"),
            }
        }
        assert_eq!(after(3, &answer(500), |_| {}), End(CallEnd::RetriesExhausted), "two retries");
        assert_eq!(after(1, &answer(500), |call| call.policy.retries = 0), End(CallEnd::RetriesExhausted));
    }

    #[test]
    fn events_are_always_repeated_after_fixed_pauses() {
        let as_event = |call: &mut CallRecord| call.policy.is_event = true;
        for (attempts, seconds) in [(1, 7 + 60), (2, 7 + 120)] {
            let pause = Duration::from_secs(seconds);
            assert_eq!(after(attempts, &answer(404), as_event), NextStep::Repeat { pause, is_counted: true });
        }
    }

    #[test]
    fn redirects_and_410_end_a_delivery() {
        let as_delivery = |call: &mut CallRecord| call.target = Target::Url("https://a.example".to_owned());
        for status in [301, 410, 415] {
            assert_eq!(after(1, &answer(status), as_delivery), NextStep::End(CallEnd::Permanent), "{status}");
        }
        assert!(matches!(after(1, &answer(404), as_delivery), NextStep::Repeat { .. }));
    }

    #[test]
    fn a_reply_that_cannot_be_stored_uses_up_no_retry_at_first() {
        let unstored = AttemptOutcome::Unstored { why: String::new() };
        assert!(matches!(after(3, &unstored, |_| {}), NextStep::Repeat { is_counted: false, .. }));
        let exhausted = NextStep::End(CallEnd::RetriesExhausted);
        assert_eq!(after(3, &unstored, |call| call.refusals = MAX_UNSTORED), exhausted);
        assert_eq!(after(1, &unstored, |call| call.policy.retries = 0), exhausted);
    }

    #[test]
    fn refusals_are_no_attempts_and_a_lost_one_is() {
        let refused = AttemptOutcome::Refused { why: String::new(), retry_after: None };
        let many = |call: &mut CallRecord| call.refusals = 99;
        let NextStep::Repeat { pause, is_counted: false } = after(99, &refused, many) else { panic!() };
        assert!(pause <= PAUSES.refused_longest);
        let pause = Duration::ZERO;
        let lost = AttemptOutcome::Lost(Loss::Worker);
        assert_eq!(after(1, &lost, |_| {}), NextStep::Repeat { pause, is_counted: true });
        let once = |call: &mut CallRecord| call.policy.retries = 0;
        assert_eq!(after(1, &lost, once), NextStep::End(CallEnd::RetriesExhausted));
        let gone = AttemptOutcome::FunctionGone { why: String::new() };
        assert!(matches!(after(1, &gone, |_| {}), NextStep::Repeat { is_counted: false, .. }));
        assert_eq!(after(1, &gone, many), NextStep::End(CallEnd::FunctionGone));
    }
}
