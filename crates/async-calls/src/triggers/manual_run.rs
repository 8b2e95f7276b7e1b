//! Manual runs of a schedule. The overlap policy applies between manual runs and ticks in both directions.

use onrush_kv::{Change, Condition, Consistency, KeyRange, StoreError, Write};
use onrush_types::{Code, CodedError, InvocationId, Label, Overlap};

use super::{
    manage::{FoundSchedule, MAX_TRIES, contention_error},
    state::ScheduleState,
    triggered_call::{TriggeredRequest, schedule_order},
};
use crate::{
    CallQueue,
    accept::to_coded_error,
    backup::held_call_key,
    encoding::Stored,
    record::OrderPosition,
    rows::{call_key, order_key, schedule_key},
};

/// Maximum number of manual runs queued between two ticks. Their tickets are the milliseconds after the last tick.
const MAX_QUEUED: usize = 500;

impl CallQueue {
    /// Calls the function of a schedule now, even if it is paused. Returns the id of the call.
    ///
    /// # Errors
    /// The schedule does not exist, its overlap policy refuses the run, or the call was not accepted.
    pub async fn run_schedule(&self, namespace: &Label, name: &Label) -> Result<InvocationId, CodedError> {
        let FoundSchedule { function, trigger, spec } = self.find_schedule(namespace, name)?;
        self.admit_call(&function, None).await?;

        let prepare = |order| {
            let request = TriggeredRequest::scheduled(name, &spec, self.deps.clock.now_ms());
            self.prepare_triggered(&function, name, &trigger.spec, request, order)
        };
        if spec.overlap == Overlap::Allow {
            return self.accept_prepared(&prepare(None), Vec::new()).await.map_err(to_coded_error);
        }

        let key = schedule_key(namespace, name);
        for _ in 0..MAX_TRIES {
            let (state, revision) = self.read_schedule_state(&key).await.map_err(to_coded_error)?;
            let call = if spec.overlap == Overlap::Queue {
                prepare(Some(self.find_queue_position(namespace, name, &state).await?))
            } else {
                self.refuse_overlap(name, &state).await?;
                prepare(None)
            };

            // As the last call, it holds back the next tick.
            let value = Stored::encode(&ScheduleState { last_call: call.id.to_string(), ..state });
            let condition = revision.map_or(Condition::Absent, Condition::Revision);
            let new_state = Write { key: key.clone(), condition, change: Change::Set { value, expires_ms: None } };
            match self.accept_prepared(&call, vec![new_state]).await {
                // The schedule has fired concurrently.
                Err(StoreError::Conflict(_)) => {}
                accepted => return accepted.map_err(to_coded_error),
            }
        }
        Err(contention_error())
    }

    async fn refuse_overlap(&self, name: &Label, state: &ScheduleState) -> Result<(), CodedError> {
        let Ok(last) = state.last_call.parse::<InvocationId>() else { return Ok(()) };
        let keys = [call_key(last), held_call_key(last)];
        let found = self.deps.keys.get(&self.store, &keys, Consistency::Fresh).await.map_err(to_coded_error)?;
        if !matches!(found[..], [Some(_), None]) {
            return Ok(());
        }
        let why = format!(
            "schedule {name} has overlap = \"skip\", and its last call has not ended; wait for it, or end it with \
             `onrush queue cancel {last}`"
        );
        Err(CodedError { code: Code::Conflict, why })
    }

    /// The position behind all calls of the schedule, and before its next tick.
    async fn find_queue_position(
        &self,
        namespace: &Label,
        name: &Label,
        state: &ScheduleState,
    ) -> Result<OrderPosition, CodedError> {
        let last_tick = schedule_order(namespace, name, state.last_ms.unwrap_or_default());
        let prefix = format!("o/{}/", last_tick.key);
        let after = Some(order_key(&last_tick.key, last_tick.ticket));
        let range = KeyRange { prefix: prefix.clone(), after, limit: MAX_QUEUED };
        let queued = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await.map_err(to_coded_error)?;
        if queued.entries.len() == MAX_QUEUED {
            let why = format!("{MAX_QUEUED} runs of schedule {name} are waiting; try again when some have ended");
            return Err(CodedError { code: Code::RateLimited, why });
        }

        let last = queued.entries.last().and_then(|(key, _)| key.as_str().strip_prefix(&prefix));
        let last = last.and_then(|ticket| u64::from_str_radix(ticket, 16).ok()).unwrap_or(last_tick.ticket);
        Ok(OrderPosition { ticket: last + 1, ..last_tick })
    }
}
