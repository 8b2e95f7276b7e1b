//! Operations on triggers and schedules. `onrush-async-calls` has the rules for their times, and the catalog all
//! others.

use std::{collections::BTreeMap, sync::Arc};

use onrush_async_calls::{TriggerStatus, check_trigger};
use onrush_catalog::Command;
use onrush_store_api::refuse_internal_store;
use onrush_types::{Code, FunctionName, InvocationId, Label, RequestId, Revision, TriggerSource, TriggerSpec};

use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// A request to replace the triggers of a function.
#[derive(Debug, Clone)]
pub(crate) struct TriggersRequest {
    pub(crate) function: FunctionName,
    pub(crate) triggers: BTreeMap<Label, TriggerSpec>,
    pub(crate) request: RequestId,
}

impl Api {
    /// Replaces all triggers of a function.
    pub(crate) async fn set_triggers(self: &Arc<Self>, request: TriggersRequest) -> Result<Revision, ApiError> {
        let TriggersRequest { function, triggers, request } = request;
        let FunctionName { namespace, name } = &function;
        audit::about(AuditedChange::new("triggers set", format_args!("{namespace}/{name}"), Some(request)));
        self.allow(Some(namespace), Operation::ChangeTriggers)?;
        self.check_triggers(&triggers).await?;
        if triggers.values().any(|spec| matches!(spec.source, TriggerSource::Nats(_))) {
            let may_deploy_everywhere = self.may(None, Operation::SetRoute);
            let problems = self.catalog(true).await?.stream_problems(&function, &triggers, may_deploy_everywhere);
            problems.into_iter().next().map_or(Ok(()), Err)?;
        }
        if !triggers.is_empty() {
            self.deps.calls.prepare_triggers().await?;
        }
        self.change(request, Command::SetTriggers { name: function, triggers }).await
    }

    /// Checks what the catalog cannot.
    pub(super) async fn check_triggers(&self, triggers: &BTreeMap<Label, TriggerSpec>) -> Result<(), ApiError> {
        let now_ms = self.now_ms();
        let owned = triggers.clone();
        // Finding out that a cron line never fires takes some milliseconds.
        let checked = tokio::task::spawn_blocking(move || check_triggers(&owned, now_ms)).await;
        checked.map_err(|error| ApiError::new(Code::Internal, error.to_string()))??;
        Ok(())
    }

    /// The triggers of one namespace, or of all that the caller may read, by function and name.
    pub(crate) async fn triggers(&self, namespace: Option<&Label>) -> Result<Vec<TriggerStatus>, ApiError> {
        self.allow_list(namespace, Operation::ListTriggers)?;
        let mut triggers = self.deps.calls.triggers(namespace).await?;
        triggers.retain(|trigger| self.may(Some(&trigger.function.namespace), Operation::ListTriggers));
        Ok(triggers)
    }

    /// Calls the function of a schedule now. Returns the id of the call.
    pub(crate) async fn run_schedule(
        self: &Arc<Self>,
        namespace: Label,
        name: Label,
    ) -> Result<InvocationId, ApiError> {
        audit::about(AuditedChange::new("schedule run", format_args!("{namespace}/{name}"), None));
        self.allow(Some(&namespace), Operation::RunSchedule)?;
        let calls = Arc::clone(&self.deps.calls);
        self.owned(async move { Ok(calls.run_schedule(&namespace, &name).await?) }).await
    }

    /// Pauses a schedule, or resumes it.
    pub(crate) async fn set_schedule_paused(
        self: &Arc<Self>,
        namespace: Label,
        name: Label,
        is_paused: bool,
    ) -> Result<(), ApiError> {
        let change = if is_paused { "schedule pause" } else { "schedule resume" };
        audit::about(AuditedChange::new(change, format_args!("{namespace}/{name}"), None));
        self.allow(Some(&namespace), Operation::ChangeTriggers)?;
        let calls = Arc::clone(&self.deps.calls);
        self.set_while_awaited(async move { Ok(calls.set_schedule_paused(&namespace, &name, is_paused).await?) }).await
    }
}

/// Reports all problems at once.
fn check_triggers(triggers: &BTreeMap<Label, TriggerSpec>, now_ms: u64) -> Result<(), ApiError> {
    let problem = |(name, spec): (&Label, &TriggerSpec)| {
        let mut problems = spec.problems();
        if let TriggerSource::Objects(objects) = &spec.source {
            let refusal = refuse_internal_store(objects.store.as_str()).err();
            problems.extend(refusal.map(|refusal| refusal.to_string()));
        }
        if problems.is_empty() {
            problems.extend(check_trigger(spec, now_ms).err());
        }
        (!problems.is_empty()).then(|| format!("trigger {name}: {}", problems.join("; ")))
    };
    let problems: Vec<_> = triggers.iter().filter_map(problem).collect();
    if problems.is_empty() { Ok(()) } else { Err(ApiError::bad_request(problems.join("; "))) }
}
