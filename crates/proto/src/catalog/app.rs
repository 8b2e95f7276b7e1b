//! Applications, the workflows of their releases, granted hosts, and the commands that change them.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{
    App, AppName, AppRelease, Catalog, Command, ReleaseBindings, ReleaseContent, ReleaseOrigin, ReleasePlan,
    ReleaseRoute, Resource, ResourceKind,
};
use onrush_types::{FunctionName, Label, Revision, StoredWorkflow, WorkflowName, WorkflowSpec};

use super::{fields::label, function, invalid, trigger};
use crate::{FormatError, internal};

const APP: &str = "AppRow";
const BINDINGS: &str = "ReleaseBindings";
const PLAN: &str = "ApplyRelease";
const WORKFLOW: &str = "WorkflowRow";

fn encode_map<V, W>(map: &BTreeMap<Label, V>, encode: impl Fn(&V) -> W) -> BTreeMap<String, W> {
    map.iter().map(|(name, value)| (name.to_string(), encode(value))).collect()
}

fn decode_map<W, V>(
    what: &'static str,
    map: BTreeMap<String, W>,
    decode: impl Fn(&Label, W) -> Result<V, FormatError>,
) -> Result<BTreeMap<Label, V>, FormatError> {
    let decode_entry = |(name, value): (String, W)| {
        let name = label(what, &name)?;
        decode(&name, value).map(|value| (name, value))
    };
    map.into_iter().map(decode_entry).collect()
}

fn encode_workflow(spec: &WorkflowSpec) -> String {
    // Fails only for maps whose keys are not text, which workflows do not have.
    serde_json::to_string(&StoredWorkflow::from(spec)).unwrap_or_default()
}

fn decode_workflow(text: &str) -> Result<WorkflowSpec, FormatError> {
    serde_json::from_str::<StoredWorkflow>(text).map(Into::into).map_err(|_| invalid(WORKFLOW, "spec"))
}

impl From<&ReleaseBindings> for internal::ReleaseBindings {
    fn from(bindings: &ReleaseBindings) -> Self {
        Self {
            routes: encode_map(&bindings.routes, |route| internal::ReleaseRoute {
                spec: Some((&route.spec).into()),
                needs_idempotence: route.needs_idempotence,
            }),
            triggers: encode_map(&bindings.triggers, |specs| internal::ReleaseTriggers {
                specs: encode_map(specs, trigger::encode_spec),
            }),
            workflows: encode_map(&bindings.workflows, encode_workflow),
            databases: encode_map(&bindings.databases, |spec| spec.into()),
        }
    }
}

impl TryFrom<internal::ReleaseBindings> for ReleaseBindings {
    type Error = FormatError;

    fn try_from(wire: internal::ReleaseBindings) -> Result<Self, FormatError> {
        Ok(Self {
            routes: decode_map(BINDINGS, wire.routes, |_, route| {
                let spec = route.spec.ok_or_else(|| invalid(BINDINGS, "routes"))?.try_into()?;
                Ok(ReleaseRoute { spec, needs_idempotence: route.needs_idempotence })
            })?,
            triggers: decode_map(BINDINGS, wire.triggers, |_, triggers| {
                decode_map(BINDINGS, triggers.specs, |_, spec| trigger::decode_spec(&spec))
            })?,
            workflows: decode_map(BINDINGS, wire.workflows, |_, spec| decode_workflow(&spec))?,
            databases: decode_map(BINDINGS, wire.databases, |_, spec| spec.try_into())?,
        })
    }
}

impl From<&ReleaseOrigin> for internal::ReleaseOrigin {
    fn from(origin: &ReleaseOrigin) -> Self {
        Self { author: origin.author.clone(), commit: origin.commit.clone(), restores: origin.restores }
    }
}

impl From<internal::ReleaseOrigin> for ReleaseOrigin {
    fn from(wire: internal::ReleaseOrigin) -> Self {
        Self { author: wire.author, commit: wire.commit, restores: wire.restores }
    }
}

impl From<&ReleasePlan> for internal::ApplyRelease {
    fn from(plan: &ReleasePlan) -> Self {
        Self {
            namespace: plan.namespace.to_string(),
            app: plan.app.as_ref().map(ToString::to_string),
            functions: encode_map(&plan.content.functions, |spec| spec.into()),
            bindings: Some((&plan.content.bindings).into()),
            origin: Some((&plan.origin).into()),
            prune: plan.prune,
            may_use_any_host: plan.may_use_any_host,
            expected: plan.expected,
        }
    }
}

impl TryFrom<internal::ApplyRelease> for Command {
    type Error = FormatError;

    fn try_from(wire: internal::ApplyRelease) -> Result<Self, FormatError> {
        Ok(Self::ApplyRelease(Box::new(ReleasePlan {
            namespace: label(PLAN, &wire.namespace)?,
            app: wire.app.map(|app| label(PLAN, &app)).transpose()?,
            content: ReleaseContent {
                functions: decode_map(PLAN, wire.functions, |_, spec| spec.try_into())?,
                bindings: wire.bindings.unwrap_or_default().try_into()?,
            },
            origin: wire.origin.unwrap_or_default().into(),
            prune: wire.prune,
            may_use_any_host: wire.may_use_any_host,
            expected: wire.expected,
        })))
    }
}

impl From<&AppName> for internal::ForgetApp {
    fn from(name: &AppName) -> Self {
        Self { namespace: name.namespace.to_string(), name: name.name.to_string() }
    }
}

impl TryFrom<internal::ForgetApp> for Command {
    type Error = FormatError;

    fn try_from(wire: internal::ForgetApp) -> Result<Self, FormatError> {
        let name = AppName { namespace: label("ForgetApp", &wire.namespace)?, name: label("ForgetApp", &wire.name)? };
        Ok(Self::ForgetApp { name })
    }
}

/// The row of a workflow; without `spec`, the command that removes it.
pub fn workflow_row(name: &WorkflowName, spec: Option<&WorkflowSpec>) -> internal::WorkflowRow {
    let namespace = name.namespace.to_string();
    internal::WorkflowRow { namespace, name: name.name.to_string(), spec: spec.map(encode_workflow) }
}

impl TryFrom<internal::WorkflowRow> for Command {
    type Error = FormatError;

    fn try_from(row: internal::WorkflowRow) -> Result<Self, FormatError> {
        let name = WorkflowName::new(label(WORKFLOW, &row.namespace)?, label(WORKFLOW, &row.name)?);
        Ok(Self::SetWorkflow { name, spec: row.spec.as_deref().map(decode_workflow).transpose()? })
    }
}

/// The row of a granted host; without `namespace`, the command that revokes the grant.
pub fn host_row(host: &str, namespace: Option<&Label>) -> internal::HostRow {
    internal::HostRow { host: host.to_owned(), namespace: namespace.map(ToString::to_string) }
}

impl TryFrom<internal::HostRow> for Command {
    type Error = FormatError;

    fn try_from(row: internal::HostRow) -> Result<Self, FormatError> {
        let namespace = row.namespace.map(|namespace| label("HostRow", &namespace)).transpose()?;
        Ok(Self::GrantHost { host: row.host, namespace })
    }
}

impl From<&App> for internal::AppRow {
    fn from(app: &App) -> Self {
        let resource = |resource: &Resource| internal::ResourceRow {
            kind: resource.kind.name().to_owned(),
            name: resource.name.to_string(),
        };
        let release = |release: &Arc<AppRelease>| internal::AppReleaseRow {
            number: release.number,
            revision: release.revision.0,
            created_ms: release.created_ms,
            origin: Some((&release.origin).into()),
            functions: encode_map(&release.functions, function::version_row),
            bindings: Some((&release.bindings).into()),
        };
        Self {
            namespace: app.name.namespace.to_string(),
            name: app.name.name.to_string(),
            owned: app.owned.iter().map(resource).collect(),
            releases: app.releases.iter().map(release).collect(),
        }
    }
}

impl TryFrom<internal::AppRow> for App {
    type Error = FormatError;

    fn try_from(row: internal::AppRow) -> Result<Self, FormatError> {
        let name = AppName { namespace: label(APP, &row.namespace)?, name: label(APP, &row.name)? };
        let resource = |row: &internal::ResourceRow| {
            let kind = ResourceKind::ALL.into_iter().find(|kind| kind.name() == row.kind);
            Ok(Resource { kind: kind.ok_or_else(|| invalid(APP, "owned"))?, name: label(APP, &row.name)? })
        };
        let release = |row: internal::AppReleaseRow| {
            Ok(Arc::new(AppRelease {
                number: row.number,
                revision: Revision(row.revision),
                created_ms: row.created_ms,
                origin: row.origin.unwrap_or_default().into(),
                functions: decode_map(APP, row.functions, |function, version| {
                    function::read_version(FunctionName::new(name.namespace.clone(), function.clone()), version)
                })?,
                bindings: row.bindings.unwrap_or_default().try_into()?,
            }))
        };
        let owned = row.owned.iter().map(resource).collect::<Result<_, FormatError>>()?;
        let releases = row.releases.into_iter().map(release).collect::<Result<_, FormatError>>()?;
        Ok(Self { name, owned, releases })
    }
}

/// Moves the applications, workflows and hosts of a snapshot into a catalog.
pub(super) fn fill_catalog(catalog: &mut Catalog, rows: &mut internal::CatalogSnapshot) -> Result<(), FormatError> {
    for row in rows.apps.drain(..) {
        let app = App::try_from(row)?;
        catalog.apps.insert(app.name.clone(), Arc::new(app));
    }
    for row in rows.workflows.drain(..) {
        let Command::SetWorkflow { name, spec: Some(spec) } = row.try_into()? else {
            return Err(invalid(WORKFLOW, "spec"));
        };
        catalog.workflows.insert(name, Arc::new(spec));
    }
    for row in rows.hosts.drain(..) {
        let Command::GrantHost { host, namespace: Some(namespace) } = row.try_into()? else {
            return Err(invalid("HostRow", "namespace"));
        };
        catalog.hosts.insert(host, namespace);
    }
    Ok(())
}
