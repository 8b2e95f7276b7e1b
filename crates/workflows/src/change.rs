//! Each change of a run as one atomic batch of writes. Pure.
//!
//! The batch is conditional on the run's revision, so only one of two concurrent changes takes effect. It also accepts
//! the next call, so a finished step always has its successor.

use bytes::Bytes;
use onrush_async_calls::{
    CLOCK_TOLERANCE_MS, ClockStep, FlowKey,
    changes::{PreparedCall, accept_writes},
    record::{CallEnd, CallRecord, IMMEDIATELY, OrderPosition, StoredBody, Target},
    skipped_ms,
};
use onrush_kv::{Change, Condition, Write};
use onrush_types::{FunctionName, InvocationId, StepFunction, WorkflowStep, to_millis};

use crate::{
    StepRules,
    encoding::encode,
    rows::{
        add, data_key, delete, due_after_end, due_immediately, due_key, ended_key, index_key, input_key, live_key, set,
        state_key,
    },
    run::{Run, RunState, StepFailure, StepPhase, StoredRun},
    step_data::StepData,
};

/// The mechanism that limits how many calls of a step run concurrently.
pub(crate) enum ConcurrencyControl {
    /// The call starts as soon as any slot is free.
    Flow(FlowKey),
    /// The call has a fixed predecessor.
    Order(OrderPosition),
}

/// Builds the batch of writes for one change of a run.
pub(crate) struct RunChange<'a> {
    rules: &'a StepRules,
    pub(crate) id: InvocationId,
    /// `None` for a new run.
    revision: Option<u64>,
    now_ms: u64,
    pub(crate) run: Run,
    /// All writes except the write of the run's own row.
    writes: Vec<Write>,
}

impl<'a> RunChange<'a> {
    pub(crate) fn new(rules: &'a StepRules, stored: StoredRun, now_ms: u64) -> Self {
        let StoredRun { id, run, revision } = stored;
        Self { rules, id, revision: Some(revision), now_ms, run, writes: Vec::new() }
    }

    /// A new run with its first step.
    pub(crate) fn start(rules: &'a StepRules, id: InvocationId, run: Run, input: StepData) -> Self {
        let mut change = Self { rules, id, revision: None, now_ms: run.started_ms, run, writes: Vec::new() };
        change.open();
        change.start_step(input);
        change
    }

    /// Completes the current step, and starts the next step with its output.
    pub(crate) fn complete_step(&mut self, output: StepData) {
        self.run.record_end(self.now_ms, None);
        self.run.position += 1;
        self.start_step(output);
    }

    /// Fails the current step, and with it the run.
    pub(crate) fn fail_step(&mut self, failure: StepFailure) {
        self.run.record_end(self.now_ms, Some(failure));
        self.end(RunState::Failed);
    }

    /// Ends the run at a client's request. A failed run can then no longer be resumed, and is kept like a result.
    pub(crate) fn cancel(&mut self) {
        if self.run.state == RunState::Failed {
            self.reopen();
        } else {
            self.run.record_end(self.now_ms, Some(StepFailure::new(CallEnd::Cancelled, "")));
        }
        self.end(RunState::Cancelled);
    }

    /// Restarts the failed step with its original input. In a fan-out step, only the failed calls run again.
    pub(crate) fn resume(&mut self, input: StepData) {
        self.reopen();
        self.start_step(input);
    }

    fn reopen(&mut self) {
        if let Some(ended_ms) = self.run.ended_ms.take() {
            self.writes.push(delete(ended_key(ended_ms, self.id)));
        }
        self.open();
    }

    /// Excludes the time that a clock step has skipped from the run's wait and deadline. Returns whether either has
    /// moved.
    pub(crate) fn discount_clock_step(&mut self, clock_step: Option<ClockStep>) -> bool {
        if self.run.state != RunState::Running {
            return false;
        }

        let expires_ms = self.run.expires_ms;
        if let Some(skipped_ms) = skipped_ms(expires_ms.saturating_sub(self.allowed_ms())..=expires_ms, clock_step) {
            self.move_deadline(expires_ms + skipped_ms);
        }
        if let Some(wait) = self.run.wait()
            && let Some(skipped_ms) = skipped_ms(wait.clone(), clock_step)
        {
            self.run.begun_ms += skipped_ms;
            self.run.phase = self.wait_until(wait.end() + skipped_ms);
        }

        let has_changed = !self.writes.is_empty();
        self.enqueue_reconcile();
        has_changed
    }

    fn move_deadline(&mut self, expires_ms: u64) {
        let previous_ms = std::mem::replace(&mut self.run.expires_ms, expires_ms);
        self.writes
            .extend([delete(due_key(previous_ms, self.id)), set(due_key(expires_ms, self.id), Bytes::new(), None)]);
    }

    /// Asks the leader to reconcile the run as soon as possible.
    pub(crate) fn enqueue_reconcile(&mut self) {
        self.writes.push(set(due_immediately(self.id), Bytes::new(), None));
    }

    /// Accepts one of the calls of the current step.
    pub(crate) fn accept_call(
        &mut self,
        index: usize,
        function: &StepFunction,
        input: StepData,
        control: Option<ConcurrencyControl>,
    ) {
        let part = self.run.part(self.id, index);
        let name = FunctionName::new(self.run.workflow.namespace.clone(), function.name.clone());
        let request = input.into_request(self.id, &name, function.path.as_deref());
        let retries = self.run.current_step().and_then(WorkflowStep::retries);

        let mut policy = self.rules.policy(&name, retries);
        // A large input is kept for `max-time` at least.
        let time_left_ms = self.run.expires_ms.saturating_sub(self.now_ms).min(self.rules.max_time_ms());
        policy.max_age_ms = policy.max_age_ms.min(time_left_ms);
        policy.owner = Some(part.to_string());

        let mut order = None;
        match control {
            Some(ConcurrencyControl::Flow(flow)) => policy.flow = Some(flow),
            Some(ConcurrencyControl::Order(position)) => order = Some(position),
            None => {}
        }

        let call = CallRecord {
            function: name,
            target: Target::Function(function.qualifier.clone()),
            policy,
            accepted_ms: self.now_ms,
            due_ms: IMMEDIATELY,
            lease: None,
            attempts: 0,
            refusals: 0,
            order,
            depth: self.run.depth,
            bytes: request.stored_bytes(),
            history: Vec::new(),
        };

        let call = PreparedCall::new(part.call_id(self.run.begun_ms), call, request);
        self.writes.extend(accept_writes(&call, &self.rules.retention()));
    }

    fn allowed_ms(&self) -> u64 {
        self.rules.allowed_ms(&self.run.steps)
    }

    /// Replaces the current step's input with a copy of it.
    pub(crate) fn set_input(&mut self, input: &StepData) {
        self.writes.push(set(data_key(self.id), input.encode(), Some(self.expiry_ms())));
    }

    /// Keeps the input for people to read. The row expires before the run's own, which it is charged with.
    pub(crate) fn record_input(&mut self, input: &StepData) {
        let retention = self.rules.retention();
        let expires_ms = self.now_ms.saturating_add(retention.results_ms.min(retention.dead_letters_ms));
        self.writes.push(set(input_key(self.id, self.run.position), input.encode(), Some(expires_ms)));
    }

    /// The total size of the values written so far.
    pub(crate) fn value_bytes(&self) -> usize {
        let bytes = |write: &Write| if let Change::Set { value, .. } = &write.change { value.len() } else { 0 };
        self.writes.iter().map(bytes).sum()
    }

    /// The updated run, and the batch that stores it.
    pub(crate) fn into_parts(self) -> (Run, Vec<Write>) {
        let condition = self.revision.map_or(Condition::Absent, Condition::Revision);
        let state = set(state_key(self.id), encode(&self.run), Some(self.expiry_ms()));
        let writes = std::iter::once(Write { condition, ..state }).chain(self.writes).collect();
        (self.run, writes)
    }

    /// The batch that stores the updated run.
    pub(crate) fn into_writes(self) -> Vec<Write> {
        let (_, writes) = self.into_parts();
        writes
    }

    /// Marks a new or resumed run as running, and sets its deadline.
    fn open(&mut self) {
        self.run.state = RunState::Running;
        self.run.expires_ms = self.now_ms.saturating_add(self.allowed_ms());
        let Run { workflow, started_ms, expires_ms, .. } = &self.run;
        self.writes.extend([
            add(live_key(&workflow.namespace), 1),
            set(due_key(*expires_ms, self.id), Bytes::new(), None),
            set(index_key(workflow, *started_ms, self.id), Bytes::new(), Some(self.expiry_ms())),
        ]);
    }

    /// Starts the step at the current position. After the last one, the run has finished.
    fn start_step(&mut self, input: StepData) {
        let Some(step) = self.run.current_step().cloned() else {
            let expires_ms = self.now_ms.saturating_add(self.rules.retention().results_ms);
            self.writes.push(set(data_key(self.id), input.encode(), Some(expires_ms)));
            return self.end(RunState::Finished);
        };

        // The clock that has set the deadline may have been ahead.
        let latest_ms = self.now_ms.saturating_add(self.allowed_ms());
        if self.run.expires_ms > latest_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            self.move_deadline(latest_ms);
        }

        self.run.attempt += 1;
        self.run.begun_ms = self.now_ms;
        self.set_input(&input);
        // A step that waits records its input when it ends, so that a waiting run has only one copy.
        if !matches!(step, WorkflowStep::Wait(_) | WorkflowStep::Signal { .. }) {
            self.record_input(&input);
        }
        self.run.phase = match step {
            WorkflowStep::Call { function, .. } => {
                self.accept_call(0, &function, input, None);
                StepPhase::Calling { calls: 1 }
            }
            WorkflowStep::Each { .. } | WorkflowStep::All { .. } => {
                self.enqueue_reconcile();
                StepPhase::Accepting { accepted: 0 }
            }
            WorkflowStep::Wait(duration) => {
                // The leader extends the life of a large input.
                if matches!(input.body, StoredBody::Object(_)) {
                    self.enqueue_reconcile();
                }
                self.wait_until(self.now_ms.saturating_add(to_millis(duration)))
            }
            WorkflowStep::Signal { timeout, .. } => {
                // The signal may have arrived before its step.
                self.enqueue_reconcile();
                let timeout_ms = timeout.map_or(u64::MAX, to_millis);
                self.wait_until(self.now_ms.saturating_add(timeout_ms).min(self.run.expires_ms))
            }
        };
    }

    fn wait_until(&mut self, until_ms: u64) -> StepPhase {
        self.writes.push(set(due_key(until_ms, self.id), Bytes::new(), None));
        StepPhase::Waiting { until_ms }
    }

    fn end(&mut self, state: RunState) {
        self.run.state = state;
        self.run.ended_ms = Some(self.now_ms);
        self.writes.extend([
            add(live_key(&self.run.workflow.namespace), -1),
            delete(due_key(self.run.expires_ms, self.id)),
            set(index_key(&self.run.workflow, self.run.started_ms, self.id), Bytes::new(), Some(self.expiry_ms())),
            set(ended_key(self.now_ms, self.id), Bytes::new(), Some(self.expiry_ms())),
            set(due_after_end(self.id), Bytes::new(), None),
        ]);
    }

    /// When the rows of the run expire. A run that has failed is kept like a dead letter.
    fn expiry_ms(&self) -> u64 {
        let retention = self.rules.retention();
        match self.run.state {
            RunState::Running => self.run.expires_ms.max(self.now_ms).saturating_add(retention.dead_letters_ms),
            RunState::Failed => self.now_ms.saturating_add(retention.dead_letters_ms),
            RunState::Finished | RunState::Cancelled => self.now_ms.saturating_add(retention.results_ms),
        }
    }
}

#[cfg(test)]
mod tests;
