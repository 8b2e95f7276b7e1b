//! What a rollback restores, and the refusals and warnings of a release beyond those of the catalog.

use std::collections::BTreeSet;

use onrush_catalog::{App, AppRelease, Catalog, ReleasePlan, Resource, ResourceKind};
use onrush_types::{Code, DatabaseName, DatabaseSpec, FunctionName, Label};

use crate::{
    ApiError,
    operations::{Progress, WARNING_STEP},
};

/// The newest release if a function was changed since; otherwise the last release with another content. One that has
/// only pruned has the content of the release before it.
pub(super) fn previous_release(catalog: &Catalog, app: &App) -> Option<u64> {
    let newest = app.releases.last()?;
    let content = newest.content();
    let is_live = content.functions.iter().all(|(name, spec)| {
        let function = catalog.functions.get(&FunctionName::new(app.name.namespace.clone(), name.clone()));
        function.is_some_and(|function| function.latest.spec == *spec)
    });
    let previous = if is_live { app.releases.iter().rfind(|release| release.content() != content)? } else { newest };
    Some(previous.number)
}

/// Reports a rollback that undoes another one, and what it cannot restore: migrations, and the values of secrets.
pub(super) fn warn_of_rollback(catalog: &Catalog, app: &App, restored: &AppRelease, progress: &Progress) {
    if let [.., undone, newest] = app.releases.as_slice()
        && newest.origin.restores.is_some()
        && undone.number == restored.number
    {
        let why = format!("this brings back release {}, which the last rollback has undone", restored.number);
        progress.report(WARNING_STEP, why);
    }

    let since = app.releases.iter().filter(|release| release.number >= restored.number);
    let databases: BTreeSet<_> =
        since.flat_map(|release| release.bindings.databases.keys()).map(Label::as_str).collect();
    for database in databases {
        let why = format!("a rollback does not undo migrations: database {database} keeps its tables and rows");
        progress.report(WARNING_STEP, why);
    }

    let mut undone = app.releases.iter().filter(|it| it.number > restored.number).flat_map(|it| it.functions.values());
    if undone.any(|version| version.spec.process.before_release.is_some()) {
        progress.report(WARNING_STEP, "a rollback neither runs before-release nor undoes it");
    }

    let of_functions = restored.functions.values().flat_map(|version| &version.spec.secrets).map(String::as_str);
    let used: BTreeSet<_> =
        of_functions.chain(restored.bindings.databases.values().map(|it| it.secret.as_str())).collect();
    let newer = catalog.secrets_in(&app.name.namespace).filter(|secret| secret.changed > restored.revision);
    let names: Vec<_> = newer.map(|secret| secret.name.name.as_str()).filter(|name| used.contains(name)).collect();
    if !names.is_empty() {
        let why = format!(
            "these secrets were set after release {}, and keep their current values: {}",
            restored.number,
            names.join(", ")
        );
        progress.report(WARNING_STEP, why);
    }
}

/// A rollback could not restore aliases and published versions.
pub(super) fn refuse_pruning_of_published(before: &Catalog, after: &Catalog, plan: &ReleasePlan) -> Vec<ApiError> {
    let published = before.functions.values().filter(|function| function.is_published());
    let removed = published.map(|function| &function.name).filter(|name| !after.functions.contains_key(*name));
    let refuse = |name| {
        let why = format!(
            "--prune: {name} has aliases or published versions, which a rollback cannot restore. To remove it for \
             good, run `onrush remove {name}`"
        );
        ApiError::new(Code::Conflict, why)
    };
    removed.filter(|_| plan.prune).map(refuse).collect()
}

/// The routes that a release adds or moves to a host, each with that host.
fn routes_on_new_hosts<'a>(
    before: &'a Catalog,
    plan: &'a ReleasePlan,
) -> impl Iterator<Item = (&'a Label, &'a String)> {
    let with_hosts =
        plan.content.bindings.routes.iter().filter_map(|(name, route)| Some((name, route.spec.host.as_ref()?)));
    with_hosts.filter(|(_, host)| before.routes_in(&plan.namespace).all(|own| own.spec.host.as_ref() != Some(*host)))
}

/// An environment whose `hosts` lacks an entry would take requests of another one. The catalog refuses this only if
/// the token is limited to its namespace.
pub(super) fn refuse_hosts_of_others(before: &Catalog, plan: &ReleasePlan) -> Vec<ApiError> {
    let refuse = |(name, host): (&Label, &String)| {
        let why = match before.hosts.get(host) {
            Some(owner) if *owner == plan.namespace => return None,
            Some(owner) => format!(
                "route \"{name}\": {host} is granted to namespace {owner}. Replace it in `hosts` of the manifest's \
                 environment, or run `onrush host revoke {host}`"
            ),
            None => {
                let other = before.routes.values().find(|other| other.spec.host.as_ref() == Some(host))?;
                format!(
                    "route \"{name}\": namespace {} serves {host}. Replace it in `hosts` of the manifest's \
                     environment, or take it over with `onrush host grant {host} -n {}`. To share it, set the first \
                     route on it with `onrush route set`",
                    other.name.namespace, plan.namespace
                )
            }
        };
        Some(ApiError::new(Code::Conflict, why))
    };
    routes_on_new_hosts(before, plan).filter_map(refuse).collect()
}

/// Two manifests in one namespace may use one name for different databases. The second must not redirect the queries of
/// the first, so another secret needs the application that owns the database, or all functions that list it.
pub(super) fn refuse_moved_databases(before: &Catalog, plan: &ReleasePlan) -> Vec<ApiError> {
    let app = before.apps_in(&plan.namespace).find(|app| Some(&app.name.name) == plan.app.as_ref());
    let refuse = |(name, spec): (&Label, &DatabaseSpec)| {
        let resource = Resource { kind: ResourceKind::Database, name: name.clone() };
        let name = DatabaseName::new(plan.namespace.clone(), name.clone());
        let live = before.databases.get(&name).filter(|live| live.secret != spec.secret)?;
        let other = before.users_of_database(&name).into_iter().find(|it| !plan.content.functions.contains_key(*it))?;
        let why = format!(
            "database {name} has the secret {}, and the function {other} lists it too. Deploy them together, or give \
             this database another name",
            live.secret
        );
        app.is_none_or(|app| !app.owned.contains(&resource)).then(|| ApiError::new(Code::Conflict, why))
    };
    plan.content.bindings.databases.iter().filter_map(refuse).collect()
}

/// Reports what a release does that its author may not expect.
pub(super) fn warn_of_effects(before: &Catalog, after: &Catalog, plan: &ReleasePlan, progress: &Progress) {
    warn_of_missing_targets(after, plan, progress);
    warn_of_owners(before, plan, progress);
    warn_of_dependants(before, after, plan, progress);
}

/// Names the functions outside of the release that still send work to one that it removes.
fn warn_of_dependants(before: &Catalog, after: &Catalog, plan: &ReleasePlan, progress: &Progress) {
    let is_removed = |name: &FunctionName| before.functions.contains_key(name) && !after.functions.contains_key(name);
    for function in after.functions_in(&plan.namespace) {
        let spec = &function.latest.spec;
        let calls = spec.calls.iter().filter(|_| !plan.content.functions.contains_key(&function.name.name));
        let targets = calls.chain(&spec.async_policy.on_success).chain(&spec.async_policy.on_failure);
        let targets = targets.filter_map(|name| Some(FunctionName::new(plan.namespace.clone(), name.parse().ok()?)));
        for target in targets.filter(is_removed).collect::<BTreeSet<_>>() {
            progress.of_function(&function.name).report(WARNING_STEP, format!("it still needs {target}"));
        }
    }
}

/// Names the functions of an application that change without a release of it.
fn warn_of_owners(before: &Catalog, plan: &ReleasePlan, progress: &Progress) {
    for app in before.apps_in(&plan.namespace).filter(|_| plan.app.is_none()) {
        let Some(newest) = app.releases.last() else { continue };
        for name in plan.content.functions.keys().filter(|name| newest.functions.contains_key(*name)) {
            let why = format!("it belongs to the application {}, but this deploy is not one of its releases", app.name);
            progress.of_function(&FunctionName::new(plan.namespace.clone(), name.clone())).report(WARNING_STEP, why);
        }
    }
}

/// A listed function or workflow that does not exist is not an error, because another manifest may add it.
fn warn_of_missing_targets(after: &Catalog, plan: &ReleasePlan, progress: &Progress) {
    let in_namespace = |name: Label| FunctionName::new(plan.namespace.clone(), name);
    for (name, spec) in &plan.content.functions {
        let callees = spec.calls.iter().filter_map(|callee| callee.parse().ok()).map(in_namespace);
        for callee in callees.filter(|callee| !after.functions.contains_key(callee)) {
            let progress = progress.of_function(&in_namespace(name.clone()));
            progress.report(WARNING_STEP, format!("calls: there is no function {callee}"));
        }
        let is_known = |listed: &&String| {
            after.workflows.keys().any(|known| known.namespace == plan.namespace && known.name.as_str() == *listed)
        };
        for workflow in spec.workflows.iter().filter(|listed| !is_known(listed)) {
            let progress = progress.of_function(&in_namespace(name.clone()));
            progress.report(WARNING_STEP, format!("workflows: no release has the workflow {workflow}"));
        }
    }
}
