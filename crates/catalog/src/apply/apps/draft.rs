//! The steps of a release. A step that fails records its problem and lets the next ones run, so that one refusal has
//! all problems.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{
    Code, CodedError, DatabaseName, Feature, FunctionName, FunctionSpec, Label, RouteName, WorkflowName,
};

use crate::{
    App, Catalog, Function, ReleasePlan, ReleaseRoute, Resource, ResourceKind,
    apply::{Effect, refuse},
};

/// Maximum number of problems in a refusal, which every replica stores.
const MAX_PROBLEMS: usize = 50;

pub(super) struct ReleaseDraft<'a> {
    catalog: Catalog,
    plan: &'a ReleasePlan,
    at_ms: u64,
    /// The resources of the application that the plan lacks.
    unlisted: BTreeSet<Resource>,
    problems: Vec<CodedError>,
    is_changed: bool,
}

impl<'a> ReleaseDraft<'a> {
    /// The catalog after the release, and whether it differs.
    pub(super) fn apply(
        catalog: &Catalog,
        plan: &'a ReleasePlan,
        app: Option<&App>,
        at_ms: u64,
    ) -> Result<(Catalog, bool), CodedError> {
        let listed = plan.content.resources();
        let unlisted = app.map(|app| &app.owned - &listed).unwrap_or_default();
        let mut draft =
            Self { catalog: catalog.clone(), plan, at_ms, unlisted, problems: Vec::new(), is_changed: false };
        let undone = app.filter(|_| plan.origin.restores.is_some()).map(App::released_resources).unwrap_or_default();
        // A route that stayed would serve the new version with its old filters.
        let removes_routes = plan.origin.restores.is_none() && catalog.level().supports(Feature::RouteOwnership);
        let is_removed = |resource: &&Resource| {
            plan.prune || undone.contains(resource) || (removes_routes && resource.kind == ResourceKind::Route)
        };
        let removed: BTreeSet<_> = draft.unlisted.iter().filter(is_removed).cloned().collect();

        draft.check_owners(&listed);
        // Whatever goes or changes is taken out first, so that it cannot conflict with its successor.
        draft.withdraw_routes(&removed);
        draft.withdraw_triggers();
        draft.set_databases();
        plan.content.functions.iter().for_each(|(name, spec)| draft.put_function(name, spec));
        plan.content.bindings.routes.iter().for_each(|(name, route)| draft.set_route(name, route));
        draft.set_triggers();
        draft.set_workflows();
        draft.remove_resources(&removed);
        draft.finish()
    }

    fn finish(mut self) -> Result<(Catalog, bool), CodedError> {
        let Some(first) = self.problems.first() else {
            self.catalog.disown_removed(&self.plan.namespace);
            return Ok((self.catalog, self.is_changed));
        };

        let mut lines: Vec<_> = self.problems.iter().take(MAX_PROBLEMS).map(|problem| problem.why.clone()).collect();
        if self.problems.len() > MAX_PROBLEMS {
            lines.push(format!("and {} more problems", self.problems.len() - MAX_PROBLEMS));
        }
        Err(refuse(first.code, lines.join("\n")))
    }

    fn record(&mut self, outcome: Result<Effect, CodedError>) {
        match outcome {
            Ok(Effect::Changed(_)) => self.is_changed = true,
            Ok(Effect::Unchanged(_)) => {}
            Err(problem) => self.problems.push(problem),
        }
    }

    fn function_name(&self, name: &Label) -> FunctionName {
        FunctionName::new(self.plan.namespace.clone(), name.clone())
    }

    /// Whether the plan has this function, and its problem is recorded already.
    fn has_failed(&self, function: &Label) -> bool {
        self.plan.content.functions.contains_key(function)
            && !self.catalog.functions.contains_key(&self.function_name(function))
    }

    fn check_owners(&mut self, listed: &BTreeSet<Resource>) {
        let Some(own) = &self.plan.app else { return };
        for other in self.catalog.apps_in(&self.plan.namespace).filter(|other| other.name.name != *own) {
            let current = &other.released_resources() & &other.owned;
            self.problems.extend(current.intersection(listed).map(|resource| {
                let why = format!(
                    "{resource} belongs to the application {app}. Choose another name or, if the application was \
                     renamed, run `onrush app forget {app}`",
                    app = other.name
                );
                refuse(Code::Conflict, why)
            }));
        }
    }

    /// Takes out the routes that change or go, and the application's former routes that a new one replaces.
    fn withdraw_routes(&mut self, removed: &BTreeSet<Resource>) {
        let wanted = &self.plan.content.bindings.routes;
        let routes: Vec<_> = self.catalog.routes_in(&self.plan.namespace).cloned().collect();
        for route in routes {
            let resource = Resource { kind: ResourceKind::Route, name: route.name.name.clone() };
            let is_replaced = || wanted.values().any(|new| new.spec.conflict_with(&route.spec).is_some());
            let is_withdrawn = match wanted.get(&resource.name) {
                Some(new) => new.spec != route.spec || new.needs_idempotence != route.needs_idempotence,
                None => removed.contains(&resource) || (self.unlisted.contains(&resource) && is_replaced()),
            };
            if is_withdrawn {
                self.catalog.routes.remove(&route.name);
                self.is_changed = true;
            }
        }
    }

    /// Takes out the triggers that change or go, and all triggers of functions that have left the manifest.
    fn withdraw_triggers(&mut self) {
        let unlisted = self.unlisted.iter().filter(|resource| resource.kind == ResourceKind::Function);
        let names = self.plan.content.functions.keys().chain(unlisted.map(|resource| &resource.name));
        for name in names {
            let Some(function) = self.catalog.functions.get(&self.function_name(name)) else { continue };
            let wanted = self.plan.content.bindings.triggers.get(name);
            let kept = function.triggers.iter().filter(|(label, trigger)| {
                wanted.and_then(|wanted| wanted.get(*label)).is_some_and(|spec| *spec == trigger.spec)
            });
            let triggers = kept.map(|(label, trigger)| (label.clone(), trigger.clone())).collect();
            if function.triggers != triggers {
                let function = Function { triggers, ..Function::clone(function) };
                self.catalog.store_function(function);
                self.is_changed = true;
            }
        }
    }

    fn set_databases(&mut self) {
        for (name, spec) in &self.plan.content.bindings.databases {
            let outcome =
                self.catalog.set_database(&DatabaseName::new(self.plan.namespace.clone(), name.clone()), spec);
            self.record(outcome);
        }
    }

    fn put_function(&mut self, name: &Label, spec: &FunctionSpec) {
        let name = self.function_name(name);
        // A missing secret or database is left out, so that what depends on the function is still checked.
        let mut checked = spec.clone();
        if spec.problems().is_empty() {
            checked.secrets.retain(|secret| {
                let outcome = self.catalog.check_secret(&name, secret);
                outcome.map_err(|problem| self.problems.push(problem)).is_ok()
            });
            let declared = &self.plan.content.bindings.databases;
            checked.databases.retain(|database| {
                let Err(problem) = self.catalog.check_listed_database(&name, database) else { return true };
                // A database of the plan has recorded its own problem.
                self.problems.extend(declared.keys().all(|own| own.as_str() != database).then_some(problem));
                false
            });
        }
        let outcome = self.catalog.put_function(&name, &checked, None, self.at_ms);
        self.record(outcome);
    }

    fn set_route(&mut self, name: &Label, route: &ReleaseRoute) {
        let ReleaseRoute { spec, needs_idempotence } = route;
        let namespace = &self.plan.namespace;
        let name = RouteName::new(namespace.clone(), name.clone());
        // Only an unchanged route is still there.
        if self.catalog.routes.contains_key(&name) || self.has_failed(&spec.function) {
            return;
        }

        let is_allowed = self.plan.may_use_any_host || self.catalog.is_host_granted(namespace, spec.host.as_deref());
        let outcome = match self.find_conflict(&name, route) {
            Some(why) => Err(refuse(Code::Conflict, why)),
            None if !is_allowed => Err(Catalog::host_not_granted(&name, spec.host.as_deref())),
            None => self.catalog.set_route(&name, spec, *needs_idempotence, None),
        };
        self.record(outcome);
    }

    fn find_conflict(&self, name: &RouteName, route: &ReleaseRoute) -> Option<String> {
        let mut others = self.catalog.routes.values().filter(|_| route.spec.problems().is_empty());
        let (other, why) = others.find_map(|other| Some((&other.name, route.spec.conflict_with(&other.spec)?)))?;
        let advice = if other.namespace == name.namespace {
            format!("To remove the other route, run `onrush route remove {} -n {}`", other.name, other.namespace)
        } else {
            format!("Give namespace {} a host of its own: `hosts` in the manifest's [env.NAME]", name.namespace)
        };
        Some(format!("route \"{}\" conflicts with {other} in the cluster: {why}. {advice}", name.name))
    }

    fn set_triggers(&mut self) {
        let none = BTreeMap::new();
        for name in self.plan.content.functions.keys() {
            if self.has_failed(name) {
                continue;
            }
            let function = self.function_name(name);
            let wanted = self.plan.content.bindings.triggers.get(name).unwrap_or(&none);
            let mut problems = self.catalog.trigger_problems(&function, wanted);
            problems.extend(self.catalog.stream_problems(&function, wanted, self.plan.may_use_any_host));
            if problems.is_empty() {
                let outcome = self.catalog.set_triggers(&function, wanted, self.at_ms);
                self.record(outcome);
            }
            self.problems.extend(problems);
        }
    }

    fn set_workflows(&mut self) {
        for (name, spec) in &self.plan.content.bindings.workflows {
            let mut functions = spec.steps.iter().flat_map(|step| step.functions());
            if !functions.any(|function| self.has_failed(&function.name)) {
                let name = WorkflowName::new(self.plan.namespace.clone(), name.clone());
                let outcome = self.catalog.set_workflow(&name, spec);
                self.record(outcome);
            }
        }
    }

    /// Routes were withdrawn before.
    fn remove_resources(&mut self, removed: &BTreeSet<Resource>) {
        for Resource { kind, name } in removed {
            let function = self.function_name(name);
            // What was added by hand must neither stand in the way of a rollback nor be lost by it.
            let is_published = self.catalog.functions.get(&function).is_some_and(|known| known.is_published());
            let is_kept = !self.plan.prune && (is_published || self.catalog.routes_to(&function).next().is_some());
            let outcome = match kind {
                ResourceKind::Function if !is_kept => self.catalog.remove_function(&function, false),
                ResourceKind::Workflow => {
                    self.catalog.remove_workflow(&WorkflowName::new(function.namespace, function.name))
                }
                ResourceKind::Database => {
                    let database = DatabaseName::new(function.namespace, function.name);
                    if !self.plan.prune && !self.catalog.users_of_database(&database).is_empty() {
                        continue;
                    }
                    self.catalog.remove_database(&database)
                }
                ResourceKind::Function | ResourceKind::Route => continue,
            };
            self.record(outcome);
        }
    }
}
