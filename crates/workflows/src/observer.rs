//! [`StepObserver`]: advances a run in the batch that ends its step's call.

use std::sync::Arc;

use bytes::Bytes;
use onrush_async_calls::{
    EndObserver, RowEviction,
    record::{CallEnd, EndedCall, StoredBody},
};
use onrush_kv::{KeyReader, StoreReplica, Write};
use onrush_types::{InvocationId, WorkflowStep};

use crate::{
    StepRules,
    accounting::RunEviction,
    change::RunChange,
    encoding::encode,
    part::StepPart,
    rows::{RunsView, due_immediately, failure_key, output_key, set},
    run::StepFailure,
    step_data::StepData,
};

/// Advances runs when their calls end.
///
/// On the leader, the next step starts in the same batch. Other nodes also end calls: calls that they started as
/// leader, and calls that a client cancels there. They cannot know the run's current state, so they store the result
/// for the leader. The results of a fan-out step are always stored that way.
pub struct StepObserver {
    rules: StepRules,
    replica: Arc<dyn StoreReplica>,
}

impl StepObserver {
    /// `replica` must be this node's replica of the store of calls.
    pub fn new(rules: StepRules, replica: Arc<dyn StoreReplica>) -> Arc<Self> {
        Arc::new(Self { rules, replica })
    }

    /// The writes that advance the run; `None` if the result must be left to the leader.
    fn advance_run(
        &self,
        state: KeyReader<'_>,
        part: &StepPart,
        result: &Result<StepData, StepFailure>,
        now_ms: u64,
    ) -> Option<Vec<Write>> {
        let stored = RunsView::new(state, now_ms).run(part.run).ok()??;
        if !stored.run.waits_for(part) {
            // The run has ended or moved past this call. A state that is older than the call is inconclusive.
            return (stored.run.attempt >= part.attempt).then(Vec::new);
        }

        // Only the runner can tell an expired run from a clock step.
        if !matches!(stored.run.current_step(), Some(WorkflowStep::Call { .. })) || stored.run.expires_ms <= now_ms {
            return None;
        }

        let mut change = RunChange::new(&self.rules, stored, now_ms);
        match result {
            Ok(output) => change.complete_step(output.clone()),
            Err(failure) => change.fail_step(failure.clone()),
        }
        Some(change.into_writes())
    }

    /// Stores a call's result, and asks the leader to reconcile the run.
    fn store_result_for_leader(
        &self,
        part: &StepPart,
        result: &Result<StepData, StepFailure>,
        now_ms: u64,
    ) -> Vec<Write> {
        let StepPart { run, step, attempt, index } = *part;
        // The run can be resumed while a dead letter is kept, and then needs time to finish.
        let keep_ms = self.rules.retention().dead_letters_ms + 2 * self.rules.max_time_ms();
        let expires_ms = Some(now_ms.saturating_add(keep_ms));
        let outcome = match result {
            Ok(output) => set(output_key(run, step, index), output.encode(), expires_ms),
            Err(failure) => set(failure_key(run, attempt, index), encode(failure), expires_ms),
        };
        vec![outcome, set(due_immediately(run), Bytes::new(), None)]
    }
}

impl EndObserver for StepObserver {
    fn writes_on_end(&self, _: InvocationId, ended: &EndedCall) -> Vec<Write> {
        let Some(part) = ended.call.policy.owner.as_deref().and_then(StepPart::parse) else { return Vec::new() };
        let result = result_of(ended);
        let state = self.replica.leading_state();
        // A failed read stops the replica, and leaves the run to the next leader.
        let advance = |reader: KeyReader<'_>| self.advance_run(reader, &part, &result, ended.ended_ms);
        let writes = state.and_then(|state| state.read(advance).ok()?);
        writes.unwrap_or_else(|| self.store_result_for_leader(&part, &result, ended.ended_ms))
    }

    fn row_eviction(&self) -> Option<&dyn RowEviction> {
        Some(&RunEviction)
    }
}

/// Converts the end of a call into the result for its step.
fn result_of(ended: &EndedCall) -> Result<StepData, StepFailure> {
    match &ended.answer {
        Some(answer) if ended.end == CallEnd::Finished => match answer.body {
            StoredBody::TooLarge => Err(StepFailure::new(CallEnd::Permanent, "the reply is too large to be stored")),
            StoredBody::Inline(_) | StoredBody::Object(_) => Ok(StepData::from_response(answer)),
        },
        _ if ended.end == CallEnd::Cancelled => Err(StepFailure::new(ended.end, "the call of the step was cancelled")),
        _ => Err(StepFailure::new(ended.end, &format!("{}: {}", ended.call.function, ended.why))),
    }
}
