//! What happens after an attempt: the table of outcomes, and the pauses between attempts. Pure.
//!
//! | outcome | counts as an attempt | then |
//! |---|---|---|
//! | a status below 400 | yes | finished |
//! | 4xx, except 408, 425 and 429 | yes | a dead letter at once |
//! | 408, 425, 429, 5xx, a trap, a timeout | yes | again after a pause; `Retry-After` is the least one |
//! | any error of an event | yes | again, because AWS Lambda has no permanent errors |
//! | the node failed while the call ran | yes | again at once |
//! | a planned stop cut it off | no | again at once; with `retries = 0` a dead letter |
//! | its reply could not be stored | at first not | again after a pause; with `retries = 0` a dead letter |
//! | refused before anything ran | no | again after a pause, until the call is too old |
//! | the function does not exist | no | again for about a minute, then a dead letter |

use std::time::Duration;

use crate::record::{Answer, CallEnd, CallRecord, Target};

/// After this many refusals in a row, with their pauses about a minute, a missing function stays missing.
const GONE_AFTER: u32 = 6;

/// After this many replies in a row that could not be stored, further ones count, since the function runs each time.
const MAX_UNSTORED: u32 = 8;

/// The pauses between attempts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pauses {
    /// After the first failure. It doubles with each further one.
    pub(crate) first: Duration,
    /// The longest pause after a failure.
    pub(crate) longest: Duration,
    /// After the first refusal. It doubles too.
    pub(crate) refused_first: Duration,
    /// The longest pause after a refusal.
    pub(crate) refused_longest: Duration,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptOutcome {
    /// With an answer, whatever its status is.
    Answered(Answer),
    /// Without an answer, after the function may have run.
    Failed { why: String },
    /// Without an answer, and it may still run.
    Lost(Loss),
    /// A planned stop of a node has cut it off, after the function may have run.
    Interrupted,
    /// The function has answered, and its node could not store the reply.
    Unstored { why: String },
    /// Nothing has run.
    Refused { why: String, retry_after: Option<Duration> },
    /// There is no such function or version.
    FunctionGone { why: String },
    /// The receiver can never get it.
    Undeliverable { why: String },
}

impl AttemptOutcome {
    /// The name in metrics.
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

    /// Why it was not a success, for people.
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

    /// The name in metrics, if another attempt may run the function a second time through no fault of its own.
    pub(crate) const fn repetition_reason(&self) -> Option<&'static str> {
        match self {
            Self::Lost(loss) => Some(loss.name()),
            Self::Interrupted => Some("node_stopped"),
            _ => None,
        }
    }
}

/// Why the end of an attempt is not known. If the call is repeated, it may run twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The node that ran the function has failed.
    Worker,
    /// The node that sent the call has been restarted.
    SenderRestarted,
    /// The node that sent the call does not answer.
    Sender,
    /// The node that sent the call is alive, and has not ended the attempt in time.
    Overdue,
}

impl Loss {
    /// The name in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker_lost",
            Self::SenderRestarted => "node_restarted",
            Self::Sender => "node_lost",
            Self::Overdue => "lease_expired",
        }
    }

    /// For people.
    pub(crate) const fn why(self) -> &'static str {
        match self {
            Self::Worker => "the node that ran it has failed",
            Self::SenderRestarted => "the node that sent it was restarted",
            Self::Sender => "the node that sent it does not answer",
            Self::Overdue => "the node that sent it did not end it in time",
        }
    }
}

/// What happens next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextStep {
    End(CallEnd),
    /// Another attempt after this pause.
    Repeat {
        pause: Duration,
        is_counted: bool,
    },
}

/// Decides what follows an attempt of this call. `random` is uniformly distributed.
pub(crate) fn next_step(call: &CallRecord, outcome: &AttemptOutcome, pauses: &Pauses, random: u64) -> NextStep {
    let after_failure = |least: Duration| {
        if call.attempts > call.policy.retries {
            return NextStep::End(CallEnd::RetriesExhausted);
        }
        let pause = doubled(pauses.first, call.attempts.saturating_sub(1), pauses.longest);
        // Clients of AWS Lambda expect the pauses as they are.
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

/// What the receiver asks for, in whole seconds and at most an hour.
fn retry_after(answer: &Answer) -> Duration {
    let value = answer.headers.iter().find(|(name, _)| name == "retry-after").map(|(_, value)| value);
    let seconds = value.and_then(|value| std::str::from_utf8(value).ok()?.trim().parse::<u64>().ok());
    Duration::from_secs(seconds.unwrap_or_default().min(3_600))
}

fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(1 << times.min(20)).min(longest)
}

/// Full jitter: calls that have failed together do not return together.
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
