//! Operations on workflows and their runs. `onrush-workflows` has the rules; this module adds permissions and the audit
//! log.

use std::{sync::Arc, time::Duration};

use onrush_async_calls::record::StoredCall;
use onrush_catalog::Command;
use onrush_invoke::Body;
use onrush_types::{Code, InvocationId, Label, RequestId, WorkflowName, WorkflowSpec};
use onrush_workflows::{NewRun, NewSignal, Run, RunPage, StepBody};

use super::idle_limit::limit_idle;
use crate::{
    Api, ApiError, Operation,
    access::idempotency_scope,
    audit::{self, AuditedChange},
};

impl Api {
    /// Creates or replaces a workflow. Returns false if it was equal.
    pub(crate) async fn set_workflow(
        self: &Arc<Self>,
        name: WorkflowName,
        spec: WorkflowSpec,
    ) -> Result<bool, ApiError> {
        self.allow_workflow_change("workflow set", &name)?;
        if let Some(released) = self.find_released_workflow(&name).await? {
            let spec = spec.replacing(Some(&released));
            let is_changed = *released != spec;
            return self.change_released_workflow(name, Some(spec)).await.map(|()| is_changed);
        }
        let workflows = Arc::clone(&self.deps.workflows);
        self.set_while_awaited(async move { Ok(workflows.set(&name, &spec).await?) }).await
    }

    /// Removes a workflow.
    pub(crate) async fn remove_workflow(self: &Arc<Self>, name: WorkflowName) -> Result<(), ApiError> {
        self.allow_workflow_change("workflow remove", &name)?;
        if self.find_released_workflow(&name).await?.is_some() {
            self.remove_shadowed_workflow(&name).await?;
            return self.change_released_workflow(name, None).await;
        }
        let workflows = Arc::clone(&self.deps.workflows);
        self.set_while_awaited(async move { Ok(workflows.remove(&name).await?) }).await
    }

    /// The definition in the catalog, if a release has made one.
    async fn find_released_workflow(&self, name: &WorkflowName) -> Result<Option<Arc<WorkflowSpec>>, ApiError> {
        Ok(self.catalog(true).await?.workflows.get(name).cloned())
    }

    async fn change_released_workflow(
        self: &Arc<Self>,
        name: WorkflowName,
        spec: Option<WorkflowSpec>,
    ) -> Result<(), ApiError> {
        self.change(RequestId::new(), Command::SetWorkflow { name, spec }).await.map(drop)
    }

    fn allow_workflow_change(&self, change: &'static str, name: &WorkflowName) -> Result<(), ApiError> {
        audit::about(AuditedChange::new(change, format_args!("{}/{}", name.namespace, name.name), None));
        self.allow(Some(&name.namespace), Operation::ChangeWorkflow)
    }

    /// The workflows of one namespace, or of all that the caller may read.
    pub(crate) async fn list_workflows(
        &self,
        namespace: Option<&Label>,
    ) -> Result<Vec<(WorkflowName, WorkflowSpec)>, ApiError> {
        self.allow_list(namespace, Operation::ListWorkflows)?;
        let mut workflows = self.deps.workflows.list(namespace).await?;
        workflows.retain(|(name, _)| self.may(Some(&name.namespace), Operation::ListWorkflows));
        Ok(workflows)
    }

    /// Starts a run.
    pub(crate) async fn start_run(&self, new: NewRun) -> Result<InvocationId, ApiError> {
        self.allow(Some(&new.workflow.namespace), Operation::AccessRun)?;
        let body = self.bound_body(new.body);
        Ok(self.deps.workflows.start_as(&idempotency_scope(), NewRun { body, ..new }).await?)
    }

    /// A body that fails if it stalls.
    fn bound_body(&self, body: Body) -> Body {
        if body.as_whole().is_some() { body } else { limit_idle(body, self.config.upload_idle) }
    }

    /// Some runs of a workflow, the newest first.
    pub(crate) async fn list_runs(
        &self,
        workflow: &WorkflowName,
        after: &str,
        limit: usize,
    ) -> Result<RunPage, ApiError> {
        self.allow(Some(&workflow.namespace), Operation::ListWorkflows)?;
        Ok(self.deps.workflows.runs(workflow, after, limit).await?)
    }

    /// One run.
    pub(crate) async fn find_run(&self, id: InvocationId) -> Result<Run, ApiError> {
        self.allow_somewhere(Operation::AccessRun)?;
        let run = self.deps.workflows.find(id).await?;
        // Others do not learn whether the run exists.
        if self.may(Some(&run.workflow.namespace), Operation::AccessRun) {
            return Ok(run);
        }
        Err(ApiError::new(Code::NotFound, format!("there is no run {id}, or it ended too long ago")))
    }

    /// The input or the output of a step. The first step has the number 1.
    pub(crate) async fn read_step(
        &self,
        id: InvocationId,
        number: usize,
        is_output: bool,
    ) -> Result<StepBody, ApiError> {
        let steps = self.find_run(id).await?.step_count();
        if !(1..=steps).contains(&number) {
            return Err(ApiError::new(
                Code::NotFound,
                format!("the run {id} has the steps 1 to {steps}, not {number}"),
            ));
        }
        Ok(self.deps.workflows.step_input(id, number - usize::from(!is_output)).await?)
    }

    /// The result of a run in the form of a call. `None` if there is no such run, or if the caller may not see it.
    pub(super) async fn find_run_result(
        &self,
        id: InvocationId,
        wait: Duration,
    ) -> Result<Option<StoredCall>, ApiError> {
        let is_visible = |call: &StoredCall| self.may(Some(&call.record().function.namespace), Operation::AccessCall);
        let found = self.deps.workflows.find_as_call(id, Duration::ZERO).await?.filter(is_visible);
        match found {
            Some(StoredCall::Live(_)) if !wait.is_zero() => Ok(self.deps.workflows.find_as_call(id, wait).await?),
            found => Ok(found),
        }
    }

    /// Ends a run that has not ended.
    pub(crate) async fn cancel_run(self: &Arc<Self>, id: InvocationId) -> Result<Run, ApiError> {
        audit::about(AuditedChange::new("workflow cancel", id, None));
        self.find_run(id).await?;
        let workflows = Arc::clone(&self.deps.workflows);
        self.owned(async move { Ok(workflows.cancel(id).await?) }).await
    }

    /// Begins the failed step of a run again.
    pub(crate) async fn resume_run(self: &Arc<Self>, id: InvocationId) -> Result<Run, ApiError> {
        audit::about(AuditedChange::new("workflow resume", id, None));
        self.find_run(id).await?;
        let workflows = Arc::clone(&self.deps.workflows);
        self.owned(async move { Ok(workflows.resume(id).await?) }).await
    }

    /// Tells a run that an event has happened.
    pub(crate) async fn signal_run(self: &Arc<Self>, id: InvocationId, signal: NewSignal) -> Result<(), ApiError> {
        audit::about(AuditedChange::new("workflow signal", format_args!("{id}/{}", signal.name), None));
        self.find_run(id).await?;
        let signal = NewSignal { body: self.bound_body(signal.body), ..signal };
        let workflows = Arc::clone(&self.deps.workflows);
        self.owned(async move { Ok(workflows.signal(id, signal).await?) }).await
    }
}
