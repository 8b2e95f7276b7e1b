//! Client views of a run: step by step, or as a call whose response is the last step's response.

use std::time::Duration;

use onrush_async_calls::record::{
    CallEnd, CallPolicy, CallRecord, EndedCall, Lease, StoredCall, StoredResponse, Target,
};
use onrush_invoke::Body;
use onrush_kv::{Consistency, StoreError};
use onrush_types::{Code, FunctionName, InvocationId, NodeId, Qualifier, WorkflowStep};

use crate::{
    Workflows,
    part::StepPart,
    rows::{data_key, input_key, read_run, state_key},
    run::{Run, RunState, StepRecord},
    step_data::StepData,
};

/// Response header of a result that stays text even if it looks like JSON.
const NOT_JSON: &str = "x-onrush-not-json";

/// The status of a step. A resumed step appears once per attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepStatus {
    /// The step's position, starting at 1.
    pub number: usize,
    /// The step's definition as text, such as `each resize`.
    pub action: String,
    /// `pending`, `running`, `finished`, `failed` or `cancelled`.
    pub state: &'static str,
    /// When the step started, in milliseconds since the Unix epoch; `None` while it is pending.
    pub begun_ms: Option<u64>,
    /// `None` while the step is pending or running.
    pub ended_ms: Option<u64>,
    /// The number of calls accepted so far; 0 for a wait or a signal.
    pub calls: usize,
    /// The id of its call, if there is only one.
    pub call: Option<InvocationId>,
    /// A human-readable reason; empty unless the step has failed.
    pub why: String,
}

/// The input or the output of a step.
#[derive(Debug)]
pub struct StepBody {
    /// As the client or the previous step has sent it.
    pub content_type: Option<String>,
    /// The bytes.
    pub body: Body,
}

impl Run {
    /// The statuses of all ended, current and pending steps, in that order.
    pub fn step_statuses(&self, id: InvocationId) -> Vec<StepStatus> {
        let mut statuses: Vec<_> = self.history.iter().map(|record| self.status_of(id, record)).collect();
        let mut next = self.position;
        if self.state == RunState::Running {
            let current = StepRecord {
                step: self.position,
                attempt: self.attempt,
                begun_ms: self.begun_ms,
                ended_ms: 0,
                calls: self.phase.calls(),
                failure: None,
            };
            statuses.push(StepStatus { state: "running", ended_ms: None, ..self.status_of(id, &current) });
        }

        if self.state != RunState::Finished {
            next += 1;
        }

        let pending = |(index, step): (usize, &WorkflowStep)| StepStatus {
            number: index + 1,
            action: step.to_string(),
            state: "pending",
            begun_ms: None,
            ended_ms: None,
            calls: 0,
            call: None,
            why: String::new(),
        };
        statuses.extend(self.steps.iter().enumerate().skip(next).map(pending));
        statuses
    }

    fn status_of(&self, id: InvocationId, record: &StepRecord) -> StepStatus {
        let StepRecord { step, attempt, begun_ms, ended_ms, calls, failure } = record;
        let part = StepPart { run: id, step: *step, attempt: *attempt, index: 0 };
        let state = match failure {
            None => "finished",
            Some(failure) if failure.reason == CallEnd::Cancelled.name() => "cancelled",
            Some(_) => "failed",
        };

        StepStatus {
            number: step + 1,
            action: self.steps.get(*step).map(ToString::to_string).unwrap_or_default(),
            state,
            begun_ms: Some(*begun_ms),
            ended_ms: Some(*ended_ms),
            calls: *calls,
            call: (*calls == 1).then(|| part.call_id(*begun_ms)),
            why: failure.as_ref().map(|failure| failure.why.clone()).unwrap_or_default(),
        }
    }

    fn into_call(self, result: Option<StepData>) -> StoredCall {
        let failure = self.failure().cloned();
        let lease = Lease { node: NodeId(0), generation: 0 };
        let call = CallRecord {
            function: FunctionName::new(self.workflow.namespace, self.workflow.name),
            target: Target::Function(Qualifier::Latest),
            policy: CallPolicy::default(),
            accepted_ms: self.started_ms,
            due_ms: self.started_ms,
            // Shown as running.
            lease: Some(lease),
            attempts: 1,
            refusals: 0,
            order: None,
            depth: self.depth,
            bytes: 0,
            history: Vec::new(),
        };

        let end = match self.state {
            RunState::Running => return StoredCall::Live(Box::new(call)),
            RunState::Finished => CallEnd::Finished,
            RunState::Cancelled => CallEnd::Cancelled,
            RunState::Failed => {
                let reason = failure.as_ref().and_then(|failure| CallEnd::from_name(&failure.reason));
                reason.filter(|end| end.is_dead_letter()).unwrap_or(CallEnd::Permanent)
            }
        };

        let answer = result.map(|data| {
            let mut headers = data.headers();
            if self.follows_types && data.has_other_type_than_json() {
                headers.push((NOT_JSON.to_owned(), "true".into()));
            }
            StoredResponse { status: 200, headers, body: data.body, is_event_error: false, node: String::new() }
        });
        let why = failure.map(|failure| failure.why).unwrap_or_default();
        let ended_ms = self.ended_ms.unwrap_or(self.started_ms);
        StoredCall::Ended(Box::new(EndedCall { call, end, ended_ms, answer, why }))
    }
}

impl Workflows {
    /// The input of the step at `position`, which is also the output of the step before it. After the last step, it is
    /// the run's result.
    ///
    /// # Errors
    /// `not_found` if the run has not got that far, or the body has expired.
    pub async fn step_input(&self, id: InvocationId, position: usize) -> Result<StepBody, StoreError> {
        let found = self.get(&[state_key(id), data_key(id), input_key(id, position)], Consistency::Fresh).await?;
        let [state, current, recorded] = <[_; 3]>::try_from(found).unwrap_or_default();
        let stored = state.map(|state| read_run(id, &state)).transpose()?;
        let is_current = stored.is_some_and(|stored| stored.run.position == position);

        let why = "the run has failed before that, has not got there yet, or this body has expired (keep-results)";
        let entry = current.filter(|_| is_current).or(recorded).ok_or_else(|| StoreError::new(Code::NotFound, why))?;
        let StepData { content_type, body } = StepData::decode(&entry.value)?;
        Ok(StepBody { content_type, body: self.deps.calls.read_body(&body).await? })
    }

    /// Waits up to `limit` for a run to end, and presents it as a call whose response is the last step's response.
    /// Clients can therefore read the results of calls and runs in the same way.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn find_as_call(&self, id: InvocationId, limit: Duration) -> Result<Option<StoredCall>, StoreError> {
        Ok(self.wait_for_end(id, limit).await?.map(|(run, result)| run.into_call(result)))
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::{Digest, WorkflowName, WorkflowSpec};
    use serde_json::json;

    use super::*;
    use crate::run::{StepFailure, StepPhase};

    fn run() -> Run {
        let spec: WorkflowSpec = serde_json::from_value(json!({ "steps": ["a", { "each": "b" }, "c"] })).unwrap();
        let name = WorkflowName::new("shop".parse().unwrap(), "order".parse().unwrap());
        let mut run = Run::new(name, spec, Digest([7; 32]), 0, 1_000);
        run.attempt = 1;
        run.phase = StepPhase::Calling { calls: 1 };
        run.record_end(2_000, None);
        Run { position: 1, attempt: 2, begun_ms: 2_000, phase: StepPhase::Calling { calls: 5 }, ..run }
    }

    #[test]
    fn a_run_shows_what_is_done_and_what_follows() {
        let id = InvocationId::new();
        let lines = |run: &Run| -> Vec<_> {
            let statuses = run.step_statuses(id);
            statuses
                .into_iter()
                .map(|step| format!("{} {} {} {}", step.number, step.action, step.state, step.calls))
                .collect()
        };
        assert_eq!(lines(&run()), ["1 a finished 1", "2 each b running 5", "3 c pending 0"]);
        assert!(run().step_statuses(id)[0].call.is_some() && run().step_statuses(id)[1].call.is_none());
        let mut failed = run();
        failed.record_end(3_000, Some(StepFailure::new(CallEnd::RetriesExhausted, "trap")));
        failed.state = RunState::Failed;
        assert_eq!(lines(&failed), ["1 a finished 1", "2 each b failed 5", "3 c pending 0"]);
        assert_eq!(failed.failure().unwrap().why, "trap");
        let finished = Run { position: 3, state: RunState::Finished, ..run() };
        assert_eq!(lines(&finished), ["1 a finished 1"]);
    }

    #[test]
    fn a_text_result_is_marked_unless_its_workflow_keeps_the_former_rule() {
        for (follows_types, content_type, is_marked) in
            [(true, "text/plain", true), (true, "application/json", false), (false, "text/plain", false)]
        {
            let result = StepData { content_type: Some(content_type.to_owned()), ..StepData::json("7") };
            let finished = Run { state: RunState::Finished, follows_types, ..run() };
            let StoredCall::Ended(ended) = finished.into_call(Some(result)) else { panic!() };
            assert_eq!(ended.answer.unwrap().headers.iter().any(|(name, _)| name == NOT_JSON), is_marked);
        }
    }

    #[test]
    fn the_result_of_a_run_is_read_like_that_of_a_call() {
        assert_eq!(run().into_call(None).state(), "running");
        let finished = Run { state: RunState::Finished, ended_ms: Some(9), ..run() };
        let StoredCall::Ended(ended) = finished.into_call(Some(StepData::json("7"))) else { panic!() };
        assert_eq!((ended.end, ended.answer.unwrap().status), (CallEnd::Finished, 200));
        let mut failed = run();
        failed.record_end(3_000, Some(StepFailure::new(CallEnd::TooOld, "late")));
        failed.state = RunState::Failed;
        let StoredCall::Ended(ended) = failed.into_call(None) else { panic!() };
        assert_eq!((ended.end, ended.why.as_str()), (CallEnd::TooOld, "late"));
    }
}
