//! Turns the outcome of an attempt into a transition of its call.

use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::InvocationId;

use super::{Dispatcher, Effect, RunningCall, Step};
use crate::{
    ClockStep,
    changes::repeat_writes,
    config::to_millis,
    follow_up::REPLY_NOT_STORED,
    metrics,
    outcome::{AttemptOutcome, NextStep, next_step},
    record::{AT_ONCE, CallEnd, EndedCall, StoredBody, StoredRequest},
};

impl Dispatcher {
    /// Ends the call, or schedules its next attempt.
    pub(super) fn settle(
        &self,
        id: InvocationId,
        running: RunningCall,
        outcome: AttemptOutcome,
        clock_step: Option<ClockStep>,
    ) -> Step {
        let RunningCall { mut call, revision, request, .. } = running;
        call.lease = None;
        let now_ms = self.now_ms();
        let step = next_step(&call, &outcome, &self.queue.config.pauses(), OsEntropy.next_u64());
        if let (Some(reason), NextStep::Repeat { .. }) = (outcome.repetition_reason(), step) {
            metrics::count_repeated(reason);
        }
        self.log.log_attempt(id, &call, &outcome);

        let why = outcome.why();
        let end = match step {
            NextStep::End(end) => end,
            NextStep::Repeat { pause, is_counted } => {
                if is_counted {
                    call.refusals = 0;
                } else {
                    call.attempts = call.attempts.saturating_sub(1);
                    call.refusals += 1;
                }
                call.add_note(now_ms, &why, !is_counted);
                call.correct_age(now_ms, clock_step);
                call.due_ms = if pause.is_zero() { AT_ONCE } else { now_ms.saturating_add(to_millis(pause)) };
                if call.due_ms < call.expires_ms() {
                    return Step { id, writes: repeat_writes(id, &call, revision), effect: Effect::Nothing };
                }
                CallEnd::TooOld
            }
        };

        let answer = if let AttemptOutcome::Answered(answer) = outcome { Some(answer) } else { None };
        let why = match &answer {
            _ if end != CallEnd::Finished => why,
            Some(answer) if answer.body == StoredBody::TooLarge => REPLY_NOT_STORED.to_owned(),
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
    ) -> Step {
        let writes = self.queue.writes_on_end(id, &ended, revision, request.as_ref());
        Step { id, writes, effect: Effect::End { ended: Box::new(ended), revision, request } }
    }
}
