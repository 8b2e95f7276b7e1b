//! The difference that a release makes, for people. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::{Catalog, Function, ReleasePlan, Resource, ResourceKind};
use onrush_types::{DatabaseSpec, FunctionSpec, Label, RouteSpec, TriggerSpec, WorkflowSpec};
use serde_json::Value;

use crate::spec_message::settings_of;

/// What a release does with one resource or migration. `onrush.v1.ReleaseChange` lists the words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReleaseChange {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) action: &'static str,
    pub(crate) detail: String,
}

/// What a namespace has of one kind, by name.
type Definitions<'a, T> = BTreeMap<&'a Label, T>;

pub(super) fn list_changes(before: &Catalog, after: &Catalog, plan: &ReleasePlan) -> Vec<ReleaseChange> {
    let namespace = &plan.namespace;
    let listed = plan.content.resources();
    let action_if_equal = |kind: ResourceKind, name: &Label| {
        let resource = Resource { kind, name: name.clone() };
        let owner = after.apps_in(namespace).find(|app| app.owned.contains(&resource)).map(|app| &app.name.name);
        match (&plan.app, owner) {
            _ if listed.contains(&resource) => Some("unchanged"),
            (Some(own), Some(owner)) if own == owner => Some("left"),
            (None, None) => Some("other"),
            _ => None,
        }
    };

    let mut changes = Vec::new();
    for (name, old, new) in pair(functions(before, namespace), functions(after, namespace)) {
        let spec = |function: Option<&Function>| function.map(|function| function.latest.spec.clone());
        let specs = [old, new].map(spec);
        let Some(action) = action(&specs).or_else(|| action_if_equal(ResourceKind::Function, name)) else { continue };
        let detail = match (&specs, new) {
            ([Some(old), Some(new)], _) if old != new => changed_settings(old, new),
            (_, Some(function)) if action == "other" => describe_triggers(function),
            _ => String::new(),
        };
        changes.push(ReleaseChange { kind: "function", name: name.to_string(), action, detail });
    }
    for (name, old, new) in pair(routes(before, namespace), routes(after, namespace)) {
        let Some(action) = action(&[old, new]).or_else(|| action_if_equal(ResourceKind::Route, name)) else { continue };
        let describe =
            |spec: &RouteSpec| format!("{}{} to {}", spec.host.as_deref().unwrap_or(""), spec.path, spec.function);
        changes.push(ReleaseChange {
            kind: "route",
            name: name.to_string(),
            action,
            detail: new.or(old).map(describe).unwrap_or_default(),
        });
    }
    for (name, old, new) in pair(workflows(before, namespace), workflows(after, namespace)) {
        let action = action(&[old, new]).or_else(|| action_if_equal(ResourceKind::Workflow, name));
        changes.extend(action.map(|action| ReleaseChange {
            kind: "workflow",
            name: name.to_string(),
            action,
            detail: String::new(),
        }));
    }
    for (name, old, new) in pair(databases(before, namespace), databases(after, namespace)) {
        let Some(action) = action(&[old, new]).or_else(|| action_if_equal(ResourceKind::Database, name)) else {
            continue;
        };
        let describe = |spec: &DatabaseSpec| format!("secret {}, {} connections", spec.secret, spec.connections);
        let detail = new.or(old).map(describe).unwrap_or_default();
        changes.push(ReleaseChange { kind: "database", name: name.to_string(), action, detail });
    }
    changes.extend(trigger_changes(before, after, plan));
    changes
}

fn trigger_changes(before: &Catalog, after: &Catalog, plan: &ReleasePlan) -> Vec<ReleaseChange> {
    let namespace = &plan.namespace;
    let mut changes = Vec::new();
    for (name, old, new) in pair(triggers(before, namespace), triggers(after, namespace)) {
        let Some((function, spec)) = new.or(old) else { continue };
        let action = action(&[old, new]).or(plan.content.functions.contains_key(function).then_some("unchanged"));
        let detail = format!("of {function}");
        changes.extend(action.map(|action| ReleaseChange {
            kind: trigger_kind(spec),
            name: name.to_string(),
            action,
            detail,
        }));
    }
    changes
}

fn functions<'a>(catalog: &'a Catalog, namespace: &'a Label) -> Definitions<'a, &'a Function> {
    catalog.functions_in(namespace).map(|function| (&function.name.name, &**function)).collect()
}

fn routes<'a>(catalog: &'a Catalog, namespace: &'a Label) -> Definitions<'a, &'a RouteSpec> {
    catalog.routes_in(namespace).map(|route| (&route.name.name, &route.spec)).collect()
}

fn workflows<'a>(catalog: &'a Catalog, namespace: &Label) -> Definitions<'a, &'a WorkflowSpec> {
    let own = catalog.workflows.iter().filter(|(name, _)| name.namespace == *namespace);
    own.map(|(name, spec)| (&name.name, &**spec)).collect()
}

fn databases<'a>(catalog: &'a Catalog, namespace: &'a Label) -> Definitions<'a, &'a DatabaseSpec> {
    catalog.databases_in(namespace).map(|(name, spec)| (&name.name, &**spec)).collect()
}

/// Each with the name of its function.
fn triggers<'a>(catalog: &'a Catalog, namespace: &'a Label) -> Definitions<'a, (&'a Label, &'a TriggerSpec)> {
    let of_function = |function: &'a std::sync::Arc<Function>| {
        function.triggers.iter().map(move |(name, trigger)| (name, (&function.name.name, &trigger.spec)))
    };
    catalog.functions_in(namespace).flat_map(of_function).collect()
}

/// Each name with its definition before and after.
fn pair<'a, T: Copy>(before: Definitions<'a, T>, after: Definitions<'a, T>) -> Vec<(&'a Label, Option<T>, Option<T>)> {
    let names: BTreeSet<_> = before.keys().chain(after.keys()).copied().collect();
    names.into_iter().map(|name| (name, before.get(name).copied(), after.get(name).copied())).collect()
}

/// None if both are equal.
fn action<T: PartialEq>(definitions: &[Option<T>; 2]) -> Option<&'static str> {
    match definitions {
        [None, _] => Some("added"),
        [_, None] => Some("removed"),
        [old, new] => (old != new).then_some("changed"),
    }
}

fn trigger_kind(spec: &TriggerSpec) -> &'static str {
    if spec.schedule().is_some() { "schedule" } else { "trigger" }
}

fn describe_triggers(function: &Function) -> String {
    let triggers = function.triggers.iter().map(|(name, trigger)| format!("{} {name}", trigger_kind(&trigger.spec)));
    let triggers = triggers.collect::<Vec<_>>().join(", ");
    if triggers.is_empty() { triggers } else { format!("still started by {triggers}") }
}

/// The names of what differs. Values are left out, because the output of a pipeline is often public.
fn changed_settings(old: &FunctionSpec, new: &FunctionSpec) -> String {
    let [old_settings, new_settings] = [old, new].map(|spec| {
        let settings = serde_json::to_value(settings_of(spec));
        if let Ok(Value::Object(settings)) = settings { settings } else { serde_json::Map::new() }
    });
    let keys: BTreeSet<_> = old_settings.keys().chain(new_settings.keys()).collect();
    let settings = keys.into_iter().filter(|key| old_settings.get(*key) != new_settings.get(*key));

    let without_assets = |spec: &FunctionSpec| {
        let assets = spec.assets.as_ref().map(|assets| assets.digest);
        spec.artifacts_without_asset_parts().filter(|artifact| Some(artifact.digest) != assets).collect::<Vec<_>>()
    };
    let code = (without_assets(old) != without_assets(new)).then(|| "code".to_owned());
    let assets = (old.assets != new.assets).then(|| "assets".to_owned());
    let runtime = (old.runtime_name() != new.runtime_name()).then(|| "runtime".to_owned());
    code.into_iter()
        .chain(assets)
        .chain(runtime)
        .chain(settings.map(|key| key.replace('_', "-")))
        .collect::<Vec<_>>()
        .join(", ")
}
