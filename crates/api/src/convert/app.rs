//! Conversions of applications, their releases and certificates.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use onrush_acme::CertificateStatus;
use onrush_catalog::{App, AppRelease, ReleaseContent, ReleaseRoute};
use onrush_filters::check_route;
use onrush_proto::v1;
use onrush_sql::Migrations;
use onrush_types::{DatabaseSpec, Label};

use super::{deploy_done, missing, route_request, set_route_reply, triggers_request, workflow_spec};
use crate::{
    ApiError,
    operations::{ReleaseChange, ReleaseMigrations, ReleaseOptions, ReleaseRequest, Released},
    parse::{database_spec, field, namespace, request_id},
    spec_message::spec_from_wire,
};

pub(crate) fn release_request(wire: v1::ReleaseAppRequest) -> Result<ReleaseRequest, ApiError> {
    let mut content = ReleaseContent::default();
    let mut named_engines = BTreeSet::new();
    for v1::ReleaseFunction { name, spec, triggers } in wire.functions {
        let namespace = wire.namespace.clone();
        let set =
            triggers_request(v1::SetTriggersRequest { namespace, function: name, triggers, ..Default::default() })?;
        let spec = spec.ok_or_else(|| missing("spec"))?;
        if !spec.engine.is_empty() {
            named_engines.insert(set.function.name.clone());
        }
        let spec = spec_from_wire(spec)?;
        insert_once(&mut content.functions, "function", set.function.name.clone(), spec)?;
        if !set.triggers.is_empty() {
            content.bindings.triggers.insert(set.function.name, set.triggers);
        }
    }
    for route in wire.routes {
        let route = Some(v1::Route { namespace: wire.namespace.clone(), ..route });
        let set = route_request(v1::SetRouteRequest { route, ..Default::default() })?;
        let needs_idempotence = !check_route(&set.spec, false).is_empty();
        let route = ReleaseRoute { spec: set.spec, needs_idempotence };
        insert_once(&mut content.bindings.routes, "route", set.name.name, route)?;
    }
    for workflow in wire.workflows {
        let spec = workflow_spec(&workflow.steps)?;
        insert_once(&mut content.bindings.workflows, "workflow", field("name", &workflow.name)?, spec)?;
    }
    let mut migrations = ReleaseMigrations::new();
    for database in wire.databases {
        let spec = database_spec(&database.secret, Some(database.connections).filter(|count| *count > 0))?;
        add_database(&mut content, &mut migrations, field("name", &database.name)?, spec, database.migrations)?;
    }

    Ok(ReleaseRequest {
        namespace: namespace(&wire.namespace)?,
        app: (!wire.app.is_empty()).then(|| field("app", &wire.app)).transpose()?,
        content,
        named_engines,
        migrations,
        commit: wire.commit,
        prune: wire.prune,
        expected: wire.expected_release,
        options: ReleaseOptions { user: wire.user, is_dry_run: wire.dry_run, request: request_id(&wire.request_id)? },
    })
}

/// Adds a database and its migrations to a release.
pub(crate) fn add_database(
    content: &mut ReleaseContent,
    migrations: &mut ReleaseMigrations,
    name: Label,
    spec: DatabaseSpec,
    files: BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let files = Migrations::new(files)?;
    if !files.is_empty() {
        migrations.insert(name.clone(), files);
    }
    insert_once(&mut content.bindings.databases, "database", name, spec)
}

fn insert_once<T>(map: &mut BTreeMap<Label, T>, kind: &str, name: Label, value: T) -> Result<(), ApiError> {
    if map.contains_key(&name) {
        return Err(ApiError::bad_request(format!("{kind} {name}: is there twice")));
    }
    map.insert(name, value);
    Ok(())
}

pub(crate) fn release_done(released: &Released) -> v1::ReleaseDone {
    let change = |change: &ReleaseChange| v1::ReleaseChange {
        kind: change.kind.to_owned(),
        name: change.name.clone(),
        action: change.action.to_owned(),
        detail: change.detail.clone(),
    };
    v1::ReleaseDone {
        release: released.number,
        restores: released.restores,
        revision: released.revision.0,
        changed: released.is_changed,
        changes: released.changes.iter().map(change).collect(),
        functions: released.functions.iter().map(deploy_done).collect(),
        routes: released.routes.iter().map(set_route_reply).collect(),
    }
}

pub(crate) fn app_to_wire(app: &App) -> v1::App {
    let release = |release: &Arc<AppRelease>| v1::AppRelease {
        number: release.number,
        created_ms: release.created_ms,
        author: release.origin.author.clone(),
        commit: release.origin.commit.clone(),
        restores: release.origin.restores,
        functions: release.functions.iter().map(|(name, version)| (name.to_string(), version.number.0)).collect(),
        routes: release.bindings.routes.keys().map(ToString::to_string).collect(),
        workflows: release.bindings.workflows.keys().map(ToString::to_string).collect(),
    };
    v1::App {
        namespace: app.name.namespace.to_string(),
        name: app.name.name.to_string(),
        releases: app.releases.iter().rev().map(release).collect(),
        left: app.owned.difference(&app.released_resources()).map(ToString::to_string).collect(),
    }
}

pub(super) fn certificate_to_wire(status: CertificateStatus) -> v1::Certificate {
    let CertificateStatus { host, state, expires_ms, error, retry_ms } = status;
    let reason = error;
    // An excluded host may have the operator's own certificate, so nothing has failed.
    let error = if state == "excluded" { String::new() } else { reason.clone() };
    v1::Certificate { host, state: state.to_owned(), expires_ms, error, retry_ms, reason }
}
