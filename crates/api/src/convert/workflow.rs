//! Conversions of workflows and their runs.

use onrush_proto::v1;
use onrush_types::{InvocationId, WorkflowName, WorkflowSpec};
use onrush_workflows::{Run, RunPage, StepStatus};

use crate::ApiError;

/// Parses steps in the form of the manifest, as JSON.
pub(crate) fn workflow_spec(steps: &str) -> Result<WorkflowSpec, ApiError> {
    let steps = serde_json::from_str(steps);
    let steps = steps.map_err(|error| ApiError::bad_request(format!("steps: {error}")))?;
    Ok(WorkflowSpec { steps, follows_types: false })
}

/// A workflow with its steps.
pub(crate) fn workflow_to_wire(name: &WorkflowName, spec: &WorkflowSpec) -> v1::Workflow {
    v1::Workflow {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        steps: serde_json::to_string(&spec.steps).unwrap_or_default(),
    }
}

/// A run, step by step.
pub(crate) fn run_to_wire(id: InvocationId, run: &Run) -> v1::WorkflowRun {
    let steps = run.step_statuses(id).into_iter().map(step_to_wire).collect();
    v1::WorkflowRun { steps, ..run_without_steps(id, run) }
}

fn run_without_steps(id: InvocationId, run: &Run) -> v1::WorkflowRun {
    let failure = run.failure().cloned();
    v1::WorkflowRun {
        id: id.to_string(),
        namespace: run.workflow.namespace.to_string(),
        workflow: run.workflow.name.to_string(),
        state: run.state.name().to_owned(),
        started_ms: run.started_ms,
        ended_ms: run.ended_ms,
        reason: failure.as_ref().map(|failure| failure.reason.clone()).unwrap_or_default(),
        why: failure.map(|failure| failure.why).unwrap_or_default(),
        steps: Vec::new(),
    }
}

fn step_to_wire(step: StepStatus) -> v1::WorkflowRunStep {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    v1::WorkflowRunStep {
        number: count(step.number),
        action: step.action,
        state: step.state.to_owned(),
        begun_ms: step.begun_ms,
        ended_ms: step.ended_ms,
        calls: count(step.calls),
        call: step.call.map(|call| call.to_string()).unwrap_or_default(),
        why: step.why,
    }
}

/// A page of runs, without their steps.
pub(crate) fn run_page_to_wire(page: &RunPage) -> v1::ListRunsReply {
    let runs = page.runs.iter().map(|(id, run)| run_without_steps(*id, run)).collect();
    v1::ListRunsReply { runs, next: page.next.clone().unwrap_or_default() }
}
