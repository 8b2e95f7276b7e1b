//! Runs of workflows, as they are stored.

use std::ops::RangeInclusive;

use onrush_async_calls::record::CallEnd;
use onrush_types::{Digest, InvocationId, WorkflowName, WorkflowSpec, WorkflowStep};
use serde::{Deserialize, Serialize};

use crate::part::StepPart;

/// Maximum number of steps that are remembered: each of them once, and those that were resumed.
const MAX_HISTORY: usize = 200;

/// Maximum length of a reason.
const MAX_WHY: usize = 300;

/// A run. All times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The workflow.
    pub workflow: WorkflowName,
    /// The steps that the workflow had when the run began. Later changes do not matter to the run.
    pub(crate) steps: Vec<WorkflowStep>,
    /// The body with which the run was started.
    pub(crate) input: Digest,
    /// How many calls and runs have led to this one.
    pub(crate) depth: u32,
    /// When it began.
    pub started_ms: u64,
    /// When it fails, unless it has ended.
    pub(crate) expires_ms: u64,
    /// When it ended.
    pub ended_ms: Option<u64>,
    /// What has become of it.
    pub state: RunState,
    /// The position of the present step. After the last step, there is none.
    pub(crate) position: usize,
    /// Counts the attempts of steps, so that calls of earlier ones change nothing.
    pub(crate) attempt: u32,
    /// When the present step began.
    pub(crate) begun_ms: u64,
    /// How far the present step is.
    pub(crate) phase: StepPhase,
    /// The steps that have ended, in the order of their ends.
    pub(crate) history: Vec<StepRecord>,
}

/// What has become of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    /// It has not ended.
    Running,
    /// All steps have succeeded.
    Finished,
    /// A step has failed. It can be resumed there.
    Failed,
    /// A client has cancelled it.
    Cancelled,
}

/// How far a step is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum StepPhase {
    /// The leader accepts its calls, of which these are done.
    Accepting { accepted: usize },
    /// All its calls are accepted.
    Calling { calls: usize },
    /// It waits until this time, or for a signal.
    Waiting { until_ms: u64 },
}

/// A step that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepRecord {
    pub(crate) step: usize,
    pub(crate) attempt: u32,
    pub(crate) begun_ms: u64,
    pub(crate) ended_ms: u64,
    pub(crate) calls: usize,
    pub(crate) failure: Option<StepFailure>,
}

/// Why a step has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    /// As for dead letters, or `cancelled`.
    pub reason: String,
    /// For people.
    pub why: String,
}

/// A run with the revision that wrote it.
#[derive(Debug, Clone)]
pub(crate) struct StoredRun {
    pub(crate) id: InvocationId,
    pub(crate) run: Run,
    pub(crate) revision: u64,
}

impl RunState {
    /// The name in responses and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Finished => "finished",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

impl StepPhase {
    /// The calls of the step that were accepted.
    pub(crate) const fn calls(self) -> usize {
        match self {
            Self::Accepting { accepted } => accepted,
            Self::Calling { calls } => calls,
            Self::Waiting { .. } => 0,
        }
    }
}

impl StepFailure {
    pub(crate) fn new(end: CallEnd, why: &str) -> Self {
        Self { reason: end.name().to_owned(), why: why.chars().take(MAX_WHY).collect() }
    }
}

impl Run {
    /// A run whose first step has not begun.
    pub(crate) fn new(workflow: WorkflowName, spec: WorkflowSpec, input: Digest, depth: u32, started_ms: u64) -> Self {
        Self {
            workflow,
            steps: spec.steps,
            input,
            depth,
            started_ms,
            expires_ms: started_ms,
            ended_ms: None,
            state: RunState::Running,
            position: 0,
            attempt: 0,
            begun_ms: started_ms,
            phase: StepPhase::Calling { calls: 0 },
            history: Vec::new(),
        }
    }

    /// Why the run has failed, if it has.
    pub fn failure(&self) -> Option<&StepFailure> {
        self.history.last().and_then(|last| last.failure.as_ref()).filter(|_| self.state == RunState::Failed)
    }

    /// The step that runs, or in which the run has ended.
    pub(crate) fn present_step(&self) -> Option<&WorkflowStep> {
        self.steps.get(self.position)
    }

    /// The time for which the current step waits, at most.
    pub(crate) fn wait(&self) -> Option<RangeInclusive<u64>> {
        let StepPhase::Waiting { until_ms } = self.phase else { return None };
        (self.state == RunState::Running).then_some(self.begun_ms..=until_ms)
    }

    /// One of the calls of the present step.
    pub(crate) const fn part(&self, id: InvocationId, index: usize) -> StepPart {
        StepPart { run: id, step: self.position, attempt: self.attempt, index }
    }

    /// The calls that may go on although the run has ended.
    pub(crate) fn open_calls(&self, id: InvocationId) -> Vec<InvocationId> {
        let Some(StepRecord { step, attempt, begun_ms, calls, failure: Some(failure), .. }) = self.history.last()
        else {
            return Vec::new();
        };
        let is_cut_off = [CallEnd::Cancelled, CallEnd::TooOld].iter().any(|end| end.name() == failure.reason);
        let calls = if is_cut_off { *calls } else { 0 };
        let part = |index| StepPart { run: id, step: *step, attempt: *attempt, index };
        (0..calls).map(|index| part(index).call_id(*begun_ms)).collect()
    }

    /// Whether the run waits for this part.
    pub(crate) fn waits_for(&self, part: &StepPart) -> bool {
        self.state == RunState::Running && self.position == part.step && self.attempt == part.attempt
    }

    /// Remembers how the present step has ended.
    pub(crate) fn record_end(&mut self, ended_ms: u64, failure: Option<StepFailure>) {
        let Self { position, attempt, begun_ms, phase, .. } = *self;
        let calls = phase.calls();
        self.history.push(StepRecord { step: position, attempt, begun_ms, ended_ms, calls, failure });
        if self.history.len() > MAX_HISTORY {
            self.history.remove(0);
        }
    }
}
