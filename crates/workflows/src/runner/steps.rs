//! Carries out a run's next action on the leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use onrush_async_calls::{
    BodyName, BodyPart, ClockStep, Pressure, corrected_end_ms,
    record::{CallEnd, StoredBody},
};
use onrush_invoke::Body;
use onrush_kv::{Consistency, KeyRange, StoreError};
use onrush_types::{Code, InvocationId, WorkflowStep};
use tracing::warn;

use crate::{
    Workflows,
    accept::{MAX_CALLS, PartCall, accept_parts, split_step},
    change::RunChange,
    join::JoinedResponses,
    merge::merge_signal,
    metrics,
    reconcile::{NextAction, next_action},
    rows::{DueRow, RunsState, data_key, delete, due_key, input_prefix, run_prefix, set, state_key},
    run::{Run, RunState, StepFailure, StepPhase, StoredRun},
    step_data::StepData,
};

/// How long a step with several calls waits while its namespace is overfull, in milliseconds.
const SPACE_BACKOFF_MS: u64 = 2_000;

/// Maximum number of rows that one batch deletes.
const MAX_DELETED: usize = 900;

impl Workflows {
    /// Performs the run's next action, and deletes the due rows that triggered it.
    pub(super) async fn reconcile(
        &self,
        runs: RunsState<'_>,
        id: InvocationId,
        due: &[DueRow],
        clock_step: Option<ClockStep>,
    ) -> Result<(), StoreError> {
        // A missing run has expired.
        if let Some(mut stored) = runs.read(|view| view.run(id))?? {
            if clock_step.is_some() {
                let mut change = RunChange::new(&self.deps.rules, stored.clone(), runs.now_ms);
                if change.discount_clock_step(clock_step) {
                    return self.write(change.into_writes()).await.map(drop);
                }
            }

            // A wrong clock has set the wait, and a reminder row by the current clock replaces it.
            let is_in_future = stored.run.wait().and_then(|wait| corrected_end_ms(wait, runs.now_ms, None)).is_some();
            if is_in_future && due.iter().any(DueRow::is_timed) {
                stored.run.phase = StepPhase::Waiting { until_ms: runs.now_ms };
            }

            match runs.read(|view| next_action(view, &stored))?? {
                NextAction::Nothing => self.retain_input(runs, stored).await?,
                NextAction::CleanUp => {
                    self.clean_up(&stored).await?;
                    if due.iter().any(DueRow::is_end) {
                        self.retain_failed_input(runs, &stored).await?;
                        self.report_end(&stored);
                    }
                }
                NextAction::AcceptCalls { input, succeeded } => self.accept_calls(stored, input, &succeeded).await?,
                NextAction::Complete(output) => {
                    let waiting_input = runs.read(|view| stored.run.wait().and_then(|_| view.data(stored.id).ok()))?;
                    self.complete(stored, waiting_input.as_ref(), output).await?;
                }
                NextAction::Merge { input, signal, into } => self.merge(stored, &input, &signal, &into).await?,
                NextAction::Join(outputs) => self.join(stored, outputs).await?,
                NextAction::Fail(failure) => self.apply(stored, |change| change.fail_step(failure)).await?,
            }
        }

        match self.write(due.iter().map(DueRow::delete).collect()).await {
            // A due row was written again, so the run is reconciled again.
            Ok(_) | Err(StoreError::Conflict(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn report_end(&self, stored: &StoredRun) {
        let StoredRun { id, run, .. } = stored;
        metrics::count_end(run.state);
        if run.state == RunState::Failed && self.failed_runs.admit(&run.workflow.namespace) {
            let why = run.history.last().and_then(|step| step.failure.as_ref()).map(|failure| &failure.why);
            warn!(%id, workflow = %run.workflow, step = run.position + 1, why, "run of a workflow has failed");
        }
    }

    async fn apply(&self, stored: StoredRun, change: impl FnOnce(&mut RunChange<'_>)) -> Result<(), StoreError> {
        let mut changing = RunChange::new(&self.deps.rules, stored, self.now_ms());
        change(&mut changing);
        self.write(changing.into_writes()).await.map(drop)
    }

    /// Stores the large input of a waiting step again, for as long as the run may take. As the response of a call it
    /// would expire after `keep-results`.
    async fn retain_input(&self, runs: RunsState<'_>, stored: StoredRun) -> Result<(), StoreError> {
        let run = &stored.run;
        let rules = &self.deps.rules;
        if run.wait().is_none() || rules.allowed_ms(&run.steps) == rules.max_time_ms() {
            return Ok(());
        }
        let input = runs.read(|view| view.data(stored.id))??;
        if !matches!(input.body, StoredBody::Object(_)) {
            return Ok(());
        }

        // The name is the same each time, so that there is one copy per step.
        let id = run.part(stored.id, 0).call_id(run.begun_ms);
        let expires_ms = run.expires_ms.saturating_add(rules.retention().results_ms);
        match self.store_again(&stored, &input, id, expires_ms).await? {
            Some(body) => self.apply(stored, |change| change.set_input(&StepData { body, ..input })).await,
            None => Ok(()),
        }
    }

    /// Stores the large input of a failed step again, for as long as the run can be resumed and then take. Bodies are
    /// found by their digests, so the run's rows stay as they are.
    async fn retain_failed_input(&self, runs: RunsState<'_>, stored: &StoredRun) -> Result<(), StoreError> {
        if stored.run.state != RunState::Failed {
            return Ok(());
        }
        let input = runs.read(|view| view.data(stored.id).ok())?;
        let input = input.filter(|input| matches!(input.body, StoredBody::Object(_)));
        let Some(input) = input else { return Ok(()) };

        let rules = &self.deps.rules;
        let keep_ms = rules.retention().dead_letters_ms.saturating_add(rules.max_time_ms());
        self.store_again(stored, &input, stored.id, self.now_ms().saturating_add(keep_ms)).await.map(drop)
    }

    /// Copies an input to the name `id`. `None` if it is gone, or if the namespace has no space for it.
    async fn store_again(
        &self,
        stored: &StoredRun,
        input: &StepData,
        id: InvocationId,
        expires_ms: u64,
    ) -> Result<Option<StoredBody>, StoreError> {
        let name = BodyName { namespace: stored.run.workflow.namespace.clone(), id, part: BodyPart::Request };
        let calls = &self.deps.calls;
        match async { calls.store_body(&name, calls.read_body(&input.body).await?, expires_ms).await }.await {
            Ok(body) => Ok(Some(body)),
            Err(error) if matches!(error.code(), Code::NotFound | Code::TooLarge) => {
                warn!(id = %stored.id, %error, "input of a step is kept only as long as a result");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Completes a signal step that keeps its input.
    async fn merge(
        &self,
        stored: StoredRun,
        input: &StepData,
        signal: &StepData,
        into: &str,
    ) -> Result<(), StoreError> {
        let json = self.read_body(input).await?;
        // Only this type counts, because curl sends JSON as a form.
        let is_text = stored.run.follows_types && signal.is_plain_text();
        let signal = self.read_body(signal).await?;
        let merged = match json.and_then(|json| merge_signal(&json, &signal?, is_text, into)) {
            Ok(json) if json.len() as u64 > self.deps.rules.calls.max_body.0 => {
                Err(StepFailure::new(CallEnd::Permanent, "input and signal exceed [tune.calls] max-body together"))
            }
            Ok(json) => Ok(StepData { body: self.store_bytes(&stored.run, json.into()).await?, ..StepData::json("") }),
            Err(failure) => Err(failure),
        };
        match merged {
            Ok(output) => self.complete(stored, Some(input), output).await,
            Err(failure) => self.apply(stored, |change| change.fail_step(failure)).await,
        }
    }

    /// Completes a step. `input` is given for one that has waited.
    async fn complete(&self, stored: StoredRun, input: Option<&StepData>, output: StepData) -> Result<(), StoreError> {
        let complete = |change: &mut RunChange<'_>| {
            if let Some(input) = input {
                change.record_input(input);
            }
            change.complete_step(output);
        };
        self.apply(stored, complete).await
    }

    /// Accepts the calls of a fan-out step.
    async fn accept_calls(
        &self,
        mut stored: StoredRun,
        input: StepData,
        succeeded: &BTreeSet<usize>,
    ) -> Result<(), StoreError> {
        if self.must_wait_for_space(&stored.run).await? {
            let later = set(due_key(self.now_ms().saturating_add(SPACE_BACKOFF_MS), stored.id), Bytes::new(), None);
            return self.write(vec![later]).await.map(drop);
        }

        let parts = match self.split(&stored, &input).await? {
            Ok(parts) if parts.is_empty() => {
                return self.apply(stored, |change| change.complete_step(StepData::json("[]"))).await;
            }
            Ok(parts) => self.store_large_inputs(&stored.run, parts).await?,
            Err(failure) => return self.apply(stored, |change| change.fail_step(failure)).await,
        };

        loop {
            let id = stored.id;
            let mut change = RunChange::new(&self.deps.rules, stored, self.now_ms());
            let is_complete = accept_parts(&mut change, &parts, succeeded, MAX_CALLS);
            let (run, writes) = change.into_parts();
            let revision = self.write(writes).await?.revision;
            if is_complete {
                return Ok(());
            }
            stored = StoredRun { id, run, revision };
        }
    }

    /// A step delays its fan-out while its namespace is overfull, unless no call is left that could free space.
    async fn must_wait_for_space(&self, run: &Run) -> Result<bool, StoreError> {
        let namespace = &run.workflow.namespace;
        let calls = &self.deps.calls;
        let is_overfull = run.phase.calls() == 0 && calls.check_space(namespace, Pressure::Overfull).await.is_err();
        Ok(is_overfull && calls.waiting_bytes(namespace).await? > 0)
    }

    async fn split(
        &self,
        stored: &StoredRun,
        input: &StepData,
    ) -> Result<Result<Vec<PartCall>, StepFailure>, StoreError> {
        let Some(step) = stored.run.current_step() else { return Ok(Ok(Vec::new())) };
        let body = match step {
            WorkflowStep::Each { .. } => match self.read_body(input).await? {
                Ok(body) => body,
                Err(failure) => return Ok(Err(failure)),
            },
            _ => Bytes::new(),
        };
        Ok(split_step(step, input, &body))
    }

    /// Reads a stored body. The inner error means that the body is permanently unreadable.
    async fn read_body(&self, data: &StepData) -> Result<Result<Bytes, StepFailure>, StoreError> {
        // It is the input of the run or the response of a step.
        let calls = &self.deps.rules.calls;
        let max_bytes = usize::try_from(calls.max_body.max(calls.max_reply).0).unwrap_or(usize::MAX);
        let read = async {
            let body = self.deps.calls.read_body(&data.body).await?;
            body.collect(max_bytes).await.map_err(|error| StoreError::new(error.code, error.message))
        };
        match read.await {
            Ok(body) => Ok(Ok(body)),
            Err(error) if matches!(error.code(), Code::NotFound | Code::TooLarge) => {
                let why = format!("a body that the step needs cannot be read: {error}");
                Ok(Err(StepFailure::new(CallEnd::Permanent, &why)))
            }
            Err(error) => Err(error),
        }
    }

    /// Moves large array elements to the object store, as for any call body.
    async fn store_large_inputs(&self, run: &Run, mut parts: Vec<PartCall>) -> Result<Vec<PartCall>, StoreError> {
        for part in &mut parts {
            if let StoredBody::Inline(bytes) = &part.input.body {
                part.input.body = self.store_bytes(run, bytes.clone()).await?;
            }
        }
        Ok(parts)
    }

    async fn store_bytes(&self, run: &Run, bytes: Bytes) -> Result<StoredBody, StoreError> {
        let expires_ms = run.expires_ms.max(self.now_ms()).saturating_add(self.deps.rules.retention().results_ms);
        let id = InvocationId::new();
        let name = BodyName { namespace: run.workflow.namespace.clone(), id, part: BodyPart::Request };
        self.deps.calls.store_body(&name, Body::whole(bytes), expires_ms).await
    }

    /// Completes a step whose calls have all succeeded.
    async fn join(&self, stored: StoredRun, outputs: Vec<StepData>) -> Result<(), StoreError> {
        let max_bytes = usize::try_from(self.deps.rules.calls.max_body.0).unwrap_or(usize::MAX);
        let mut joined = JoinedResponses::default();
        for output in &outputs {
            let response = match self.read_body(output).await? {
                Ok(response) => response,
                Err(failure) => return self.apply(stored, |change| change.fail_step(failure)).await,
            };
            let may_be_json = !(stored.run.follows_types && output.has_other_type_than_json());
            if joined.add(&response, may_be_json) >= max_bytes {
                let why = format!("the replies have more than {max_bytes} bytes together ([tune.calls] max-body)");
                let failure = StepFailure::new(CallEnd::Permanent, &why);
                return self.apply(stored, |change| change.fail_step(failure)).await;
            }
        }

        let body = self.store_bytes(&stored.run, joined.finish().into()).await?;
        self.apply(stored, |change| change.complete_step(StepData { body, ..StepData::json("") })).await
    }

    /// Cancels the remaining calls of an ended run, and deletes the rows that it no longer needs.
    async fn clean_up(&self, stored: &StoredRun) -> Result<(), StoreError> {
        let StoredRun { id, run, .. } = stored;
        for call in run.open_calls(*id) {
            self.deps.calls.cancel(call).await?;
        }

        // A run that has failed can be resumed.
        if run.state == RunState::Failed {
            return Ok(());
        }

        let result = (run.state == RunState::Finished).then(|| data_key(*id));
        let kept = [Some(state_key(*id)), result];
        let inputs = input_prefix(*id);
        let mut range = KeyRange { prefix: run_prefix(*id), after: None, limit: MAX_DELETED };
        loop {
            let page = self.deps.keys.list(&self.store, &range, Consistency::Local).await?;
            range.after = page.entries.last().map(|(key, _)| key.clone());
            let keys = page.entries.into_iter().map(|(key, _)| key);
            let unused =
                keys.filter(|key| !key.as_str().starts_with(&inputs) && !kept.iter().flatten().any(|kept| kept == key));
            let writes: Vec<_> = unused.map(delete).collect();
            if !writes.is_empty() {
                self.write(writes).await?;
            }
            if !page.has_more {
                return Ok(());
            }
        }
    }
}
