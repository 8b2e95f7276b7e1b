//! Runs of workflows, as they are stored.

use std::ops::RangeInclusive;

use onrush_async_calls::record::CallEnd;
use onrush_types::{Digest, InvocationId, WorkflowName, WorkflowSpec, WorkflowStep};
use serde::{Deserialize, Serialize};

use crate::part::StepPart;

/// Maximum number of history entries: one per step, and one more each time a step is resumed.
const MAX_HISTORY: usize = 200;

/// Longer failure descriptions are truncated.
const MAX_FAILURE_CHARS: usize = 300;

/// One execution of a workflow. All times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The workflow may have been changed or removed since the run started.
    pub workflow: WorkflowName,
    /// The workflow's steps when the run started. Later changes do not affect the run.
    pub(crate) steps: Vec<WorkflowStep>,
    /// See [`WorkflowSpec::follows_types`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follows_types: bool,
    /// The digest of the body that the run was started with.
    pub(crate) input: Digest,
    /// How many calls and runs have led to this one.
    pub(crate) depth: u32,
    /// When the run was accepted. Resuming does not change it.
    pub started_ms: u64,
    /// The deadline, after which an unfinished run fails.
    pub(crate) expires_ms: u64,
    /// `None` while the run is running, also after it was resumed.
    pub ended_ms: Option<u64>,
    /// Only a failed run can return to [`RunState::Running`].
    pub state: RunState,
    /// The index of the current step; past the end once the last step has finished.
    pub(crate) position: usize,
    /// Counts step attempts across the run, which fences off the calls of earlier attempts.
    pub(crate) attempt: u32,
    /// When the current step started.
    pub(crate) begun_ms: u64,
    /// The progress of the current step.
    pub(crate) phase: StepPhase,
    /// The steps that have ended, in the order of their ends.
    pub(crate) history: Vec<StepRecord>,
}

/// The lifecycle state of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    /// A step is in progress.
    Running,
    /// All steps have succeeded.
    Finished,
    /// A step has failed. The run can be resumed at that step.
    Failed,
    /// A client cancelled the run.
    Cancelled,
}

/// The progress of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum StepPhase {
    /// The leader is accepting the step's calls, and has accepted this many.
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
    /// The name of a [`CallEnd`]: a dead letter's reason, or `cancelled`.
    pub reason: String,
    /// A human-readable description.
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
        Self { reason: end.name().to_owned(), why: why.chars().take(MAX_FAILURE_CHARS).collect() }
    }
}

impl Run {
    /// A run whose first step has not started.
    pub(crate) fn new(workflow: WorkflowName, spec: WorkflowSpec, input: Digest, depth: u32, started_ms: u64) -> Self {
        Self {
            workflow,
            steps: spec.steps,
            follows_types: spec.follows_types,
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

    /// The number of its steps.
    pub const fn step_count(&self) -> usize {
        self.steps.len()
    }

    /// Why the run has failed, if it has.
    pub fn failure(&self) -> Option<&StepFailure> {
        self.history.last().and_then(|last| last.failure.as_ref()).filter(|_| self.state == RunState::Failed)
    }

    /// The step that runs, or in which the run has ended.
    pub(crate) fn current_step(&self) -> Option<&WorkflowStep> {
        self.steps.get(self.position)
    }

    /// The time for which the current step waits, at most.
    pub(crate) fn wait(&self) -> Option<RangeInclusive<u64>> {
        let StepPhase::Waiting { until_ms } = self.phase else { return None };
        (self.state == RunState::Running).then_some(self.begun_ms..=until_ms)
    }

    /// One of the calls of the current step.
    pub(crate) const fn part(&self, id: InvocationId, index: usize) -> StepPart {
        StepPart { run: id, step: self.position, attempt: self.attempt, index }
    }

    /// The calls that may still be running although the run has ended.
    pub(crate) fn open_calls(&self, id: InvocationId) -> Vec<InvocationId> {
        let Some(StepRecord { step, attempt, begun_ms, calls, failure: Some(failure), .. }) = self.history.last()
        else {
            return Vec::new();
        };
        let early_ends = [CallEnd::Cancelled, CallEnd::TooOld, CallEnd::FunctionGone];
        let is_interrupted = early_ends.iter().any(|end| end.name() == failure.reason);
        let calls = if is_interrupted { *calls } else { 0 };
        let part = |index| StepPart { run: id, step: *step, attempt: *attempt, index };
        (0..calls).map(|index| part(index).call_id(*begun_ms)).collect()
    }

    /// Whether the run waits for this part.
    pub(crate) fn waits_for(&self, part: &StepPart) -> bool {
        self.state == RunState::Running && self.position == part.step && self.attempt == part.attempt
    }

    /// Remembers how the current step has ended.
    pub(crate) fn record_end(&mut self, ended_ms: u64, failure: Option<StepFailure>) {
        let Self { position, attempt, begun_ms, phase, .. } = *self;
        let calls = phase.calls();
        self.history.push(StepRecord { step: position, attempt, begun_ms, ended_ms, calls, failure });
        if self.history.len() > MAX_HISTORY {
            self.history.remove(0);
        }
    }
}
