//! Documents of workflows and their runs.

use onrush_proto::v1;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::enums::{RunState, StepState};

/// A workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Workflow)]
pub struct WorkflowView {
    /// The name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The steps, in the form of the manifest.
    #[schema(value_type = Vec<onrush_types::WorkflowStep>)]
    pub steps: Vec<Value>,
}

impl From<v1::Workflow> for WorkflowView {
    fn from(workflow: v1::Workflow) -> Self {
        let v1::Workflow { namespace, name, steps } = workflow;
        Self { name, namespace, steps: serde_json::from_str(&steps).unwrap_or_default() }
    }
}

/// A run of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = WorkflowRun)]
pub struct WorkflowRunView {
    /// The id.
    pub id: String,
    /// The workflow.
    pub workflow: String,
    /// Its namespace.
    pub namespace: String,
    /// The state.
    #[schema(value_type = RunState)]
    pub state: String,
    /// When it began, in milliseconds since the epoch.
    pub started_ms: u64,
    /// When it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    /// Why it has failed: `retries_exhausted`, `too_old`, `permanent`, `function_gone` or `cancelled`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The same for people.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// Its steps; only if a single run was requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<WorkflowRunStepView>,
}

/// A step of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = WorkflowRunStep)]
pub struct WorkflowRunStepView {
    /// The number of the step, from 1.
    pub number: u32,
    /// What it does.
    pub action: String,
    /// The state.
    #[schema(value_type = StepState)]
    pub state: String,
    /// When it began, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begun_ms: Option<u64>,
    /// When it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    /// The number of its calls.
    pub calls: u32,
    /// The id of its call, if there is only one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub call: String,
    /// Why it has failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
}

impl From<v1::WorkflowRun> for WorkflowRunView {
    fn from(run: v1::WorkflowRun) -> Self {
        let v1::WorkflowRun { id, namespace, workflow, state, started_ms, ended_ms, reason, why, steps } = run;
        let steps = steps.into_iter().map(Into::into).collect();
        Self { id, workflow, namespace, state, started_ms, ended_ms, reason, why, steps }
    }
}

impl From<v1::WorkflowRunStep> for WorkflowRunStepView {
    fn from(step: v1::WorkflowRunStep) -> Self {
        let v1::WorkflowRunStep { number, action, state, begun_ms, ended_ms, calls, call, why } = step;
        Self { number, action, state, begun_ms, ended_ms, calls, call, why }
    }
}

/// Some runs of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = WorkflowRunPage)]
pub struct WorkflowRunPageView {
    /// The runs, the newest first.
    pub runs: Vec<WorkflowRunView>,
    /// `after` of the next page; none after the last one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub next: String,
}

impl From<v1::ListRunsReply> for WorkflowRunPageView {
    fn from(page: v1::ListRunsReply) -> Self {
        Self { runs: page.runs.into_iter().map(Into::into).collect(), next: page.next }
    }
}
