//! Turns the outcome of an attempt into a transition of its call.

use std::time::Duration;

use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::{InvocationId, to_millis};

use super::{Dispatcher, Effect, RunningCall, Transition};
use crate::{
    ClockStep,
    changes::repeat_writes,
    follow_up::RESPONSE_NOT_STORED,
    metrics,
    outcome::{AttemptOutcome, RetryDecision, decide_retry},
    record::{CallEnd, EndedCall, IMMEDIATELY, StoredBody, StoredRequest, Target},
};

/// The longest backoff of a refused call while the cluster has no worker, so that the first one gets it soon. The
/// backoff of its queue bounds the rate of such attempts.
const MAX_BACKOFF_WITHOUT_WORKERS: Duration = Duration::from_secs(10);

impl Dispatcher {
    /// Ends the call, or schedules its next attempt.
    pub(super) fn settle(
        &self,
        id: InvocationId,
        running: RunningCall,
        outcome: AttemptOutcome,
        clock_step: Option<ClockStep>,
    ) -> Transition {
        let RunningCall { mut call, revision, request, .. } = running;
        call.lease = None;
        let now_ms = self.now_ms();
        let decision = decide_retry(&call, &outcome, &self.queue.config.backoffs(), OsEntropy.next_u64());
        if let (Some(reason), RetryDecision::Retry { .. }) = (outcome.rerun_label(), decision) {
            metrics::count_repeated(reason);
        }
        self.log.log_attempt(id, &call, &outcome);

        let why = outcome.reason();
        let end = match decision {
            RetryDecision::End(end) => end,
            RetryDecision::Retry { mut backoff, is_counted } => {
                let is_refused = matches!(outcome, AttemptOutcome::Refused { .. });
                if is_refused && matches!(call.target, Target::Function(_)) && !self.has_workers() {
                    backoff = backoff.min(MAX_BACKOFF_WITHOUT_WORKERS);
                }
                if is_counted {
                    call.refusals = 0;
                } else {
                    call.attempts = call.attempts.saturating_sub(1);
                    call.refusals += 1;
                }
                call.add_note(now_ms, &why, !is_counted);
                call.correct_age(now_ms, clock_step);
                call.due_ms = if backoff.is_zero() { IMMEDIATELY } else { now_ms.saturating_add(to_millis(backoff)) };
                if call.due_ms < call.expires_ms() {
                    return Transition { id, writes: repeat_writes(id, &call, revision), effect: Effect::Nothing };
                }
                CallEnd::TooOld
            }
        };

        let answer = if let AttemptOutcome::Responded(answer) = outcome { Some(answer) } else { None };
        let why = match &answer {
            _ if end != CallEnd::Finished => why,
            Some(answer) if answer.body == StoredBody::TooLarge => RESPONSE_NOT_STORED.to_owned(),
            Some(_) | None => String::new(),
        };
        self.end(id, EndedCall { call, end, ended_ms: now_ms, answer, why }, revision, request)
    }

    pub(super) fn end(
        &self,
        id: InvocationId,
        ended: EndedCall,
        revision: u64,
        request: Option<StoredRequest>,
    ) -> Transition {
        let writes = self.queue.writes_on_end(id, &ended, revision, request.as_ref());
        Transition { id, writes, effect: Effect::End { ended: Box::new(ended), revision, request } }
    }
}
