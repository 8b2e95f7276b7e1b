//! Releases of applications. A release is applied to a draft of the catalog, which replaces the catalog only if no step
//! has found a problem.

use std::{collections::BTreeSet, sync::Arc};

use onrush_types::{Code, CodedError, FunctionName, Label, WorkflowName, WorkflowSpec};

use self::draft::ReleaseDraft;
use super::{Effect, refuse};
use crate::{
    APP_RELEASES_KEPT, APPS_PER_NAMESPACE, App, AppName, AppRelease, Catalog, Outcome, ReleasePlan, Resource,
    WORKFLOWS_PER_NAMESPACE,
};

mod draft; // the steps of a release

impl Catalog {
    pub(super) fn apply_release(&mut self, plan: &ReleasePlan, at_ms: u64) -> Result<Effect, CodedError> {
        let name = plan.app.clone().map(|name| AppName { namespace: plan.namespace.clone(), name });
        let app = name.as_ref().and_then(|name| self.apps.get(name)).cloned();
        if let Some(name) = &name {
            self.check_app(name, app.as_deref(), plan.expected)?;
        }

        let (mut next, is_changed) = ReleaseDraft::apply(self, plan, app.as_deref(), at_ms)?;
        let newest = app.as_ref().and_then(|app| app.releases.last());
        let is_recorded = name.is_none() || newest.is_some_and(|newest| newest.content() == plan.content);
        if !is_changed && is_recorded {
            return Ok(Effect::Unchanged(Outcome::Done));
        }

        if let Some(name) = name {
            next.record_release(name, plan, at_ms);
        }
        *self = next;
        Ok(Effect::Changed(Outcome::Done))
    }

    fn check_app(&self, name: &AppName, app: Option<&App>, expected: u64) -> Result<(), CodedError> {
        let newest = app.map_or(0, App::release_number);
        if newest != expected {
            let why = format!(
                "release {newest} of {name} was made in the meantime; look at it with `onrush app describe {name}`, \
                 and try again"
            );
            return Err(refuse(Code::Conflict, why));
        }
        if app.is_none() && self.apps_in(&name.namespace).count() >= APPS_PER_NAMESPACE {
            let why = format!(
                "namespace {} has {APPS_PER_NAMESPACE} applications, which is the maximum; `onrush app forget` \
                 removes one",
                name.namespace
            );
            return Err(refuse(Code::Conflict, why));
        }
        Ok(())
    }

    fn record_release(&mut self, name: AppName, plan: &ReleasePlan, at_ms: u64) {
        let resources = plan.content.resources();
        // What had left the manifest of another application moves to this one.
        self.retain_owned(&plan.namespace, |_, resource| !resources.contains(resource));

        let newest_version = |function: &Label| {
            let known = self.functions.get(&FunctionName::new(plan.namespace.clone(), function.clone()))?;
            Some((function.clone(), Arc::clone(&known.latest)))
        };
        let mut app = self.apps.get(&name).map_or_else(|| App::new(name.clone()), |app| App::clone(app));
        app.owned.extend(resources);
        app.releases.push(Arc::new(AppRelease {
            number: app.release_number() + 1,
            revision: self.revision.next(),
            created_ms: at_ms,
            origin: plan.origin.clone(),
            functions: plan.content.functions.keys().filter_map(newest_version).collect(),
            bindings: plan.content.bindings.clone(),
        }));
        app.releases.drain(..app.releases.len().saturating_sub(APP_RELEASES_KEPT));
        self.apps.insert(name, Arc::new(app));
    }

    /// Called after a removal, so that a later resource of the same name does not belong to an application.
    pub(super) fn disown_removed(&mut self, namespace: &Label) {
        self.retain_owned(namespace, |catalog, resource| catalog.has_resource(namespace, resource));
    }

    pub(super) fn retain_owned(&mut self, namespace: &Label, is_kept: impl Fn(&Self, &Resource) -> bool) {
        let apps: Vec<_> = self.apps_in(namespace).cloned().collect();
        for app in apps {
            let owned: BTreeSet<_> = app.owned.iter().filter(|resource| is_kept(self, resource)).cloned().collect();
            if owned.len() < app.owned.len() {
                self.apps.insert(app.name.clone(), Arc::new(App { owned, ..App::clone(&app) }));
            }
        }
    }

    pub(super) fn claim_namespace(&mut self, name: &AppName, is_shared: bool) -> Result<Effect, CodedError> {
        if self.apps.contains_key(name) {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        if !is_shared && let Some(owner) = self.apps_in(&name.namespace).next() {
            return Err(Self::namespace_taken(&owner.name));
        }

        self.check_app(name, None, 0)?;
        self.apps.insert(name.clone(), Arc::new(App::new(name.clone())));
        Ok(Effect::Changed(Outcome::Done))
    }

    /// The refusal of another project that wants the namespace of this application.
    pub fn namespace_taken(owner: &AppName) -> CodedError {
        let AppName { namespace, name } = owner;
        let why = format!(
            "namespace {namespace} belongs to the application {name}, with its secrets and data. If this project was \
             renamed from {name}, run `onrush app forget {owner}`"
        );
        refuse(Code::Conflict, why)
    }

    pub(super) fn forget_app(&mut self, name: &AppName) -> Result<Effect, CodedError> {
        let unknown = || refuse(Code::NotFound, format!("there is no application {name}; see `onrush app list`"));
        self.apps.remove(name).ok_or_else(unknown)?;
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn set_workflow(&mut self, name: &WorkflowName, spec: &WorkflowSpec) -> Result<Effect, CodedError> {
        let refuse_with =
            |code, problems: Vec<String>| refuse(code, format!("workflow {name}: {}", problems.join("; ")));
        let problems = spec.problems();
        if !problems.is_empty() {
            return Err(refuse_with(Code::BadRequest, problems));
        }
        let missing = self.missing_step_functions(name, spec);
        if !missing.is_empty() {
            return Err(refuse_with(Code::NotFound, missing));
        }

        let count = || self.workflows.keys().filter(|known| known.namespace == name.namespace).count();
        match self.workflows.get(name) {
            Some(known) if **known == *spec => return Ok(Effect::Unchanged(Outcome::Done)),
            None if count() >= WORKFLOWS_PER_NAMESPACE => {
                let why = format!("a namespace can have {WORKFLOWS_PER_NAMESPACE} workflows; remove one first");
                return Err(refuse_with(Code::TooLarge, vec![why]));
            }
            Some(_) | None => {}
        }
        self.workflows.insert(name.clone(), Arc::new(spec.clone()));
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn remove_workflow(&mut self, name: &WorkflowName) -> Result<Effect, CodedError> {
        self.workflows.remove(name).ok_or_else(|| refuse(Code::NotFound, format!("there is no workflow {name}")))?;
        self.disown_removed(&name.namespace);
        Ok(Effect::Changed(Outcome::Done))
    }

    /// One message for each function of a workflow's steps that does not exist.
    pub fn missing_step_functions(&self, workflow: &WorkflowName, spec: &WorkflowSpec) -> Vec<String> {
        let mut missing = Vec::new();
        for (at, step) in spec.steps.iter().enumerate() {
            for function in step.functions() {
                let name = FunctionName::new(workflow.namespace.clone(), function.name.clone());
                let known = self.functions.get(&name);
                if known.is_none_or(|known| known.reachable(&function.qualifier).is_empty()) {
                    missing
                        .push(format!("steps[{at}]: there is no function {function} in namespace {}", name.namespace));
                }
            }
        }
        missing
    }
}
