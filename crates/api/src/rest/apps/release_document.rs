//! A release as JSON. Its parts are the documents of the requests that set them one by one.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::{ReleaseContent, ReleaseRoute};
use onrush_filters::check_route;
use onrush_types::{Label, TriggerSpec, WorkflowSpec};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    ApiError, convert,
    operations::{ReleaseMigrations, ReleaseOptions, ReleaseRequest},
    parse,
    rest::{
        input::{DeployDocument, RouteDocument},
        openapi::schemas::request_id,
    },
};

/// The content of a manifest. Functions and routes have no `expected_revision` or `request_id` of their own here.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = CreateRelease)]
pub(super) struct ReleaseDocument {
    /// The application that owns the content. Without one, nothing else changes, and no release is recorded.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    app: Option<Label>,
    /// The functions by name.
    #[schema(value_type = BTreeMap<String, DeployDocument>)]
    functions: BTreeMap<Label, DeployDocument>,
    /// The triggers by function and name. A function of the release without an entry has none.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, BTreeMap<String, onrush_types::TriggerDocument>>)]
    triggers: BTreeMap<Label, BTreeMap<Label, TriggerSpec>>,
    /// The routes by name.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, RouteDocument>)]
    routes: BTreeMap<Label, RouteDocument>,
    /// The workflows by name.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, WorkflowSpec>)]
    workflows: BTreeMap<Label, WorkflowSpec>,
    /// The databases by name.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, DatabaseDocument>)]
    databases: BTreeMap<Label, DatabaseDocument>,
    /// The commit of the source.
    #[serde(default)]
    commit: String,
    /// The author, in a cluster without tokens.
    #[serde(default)]
    user: String,
    /// Removes what the application owns and this release lacks. Otherwise only routes and triggers are removed, and
    /// only if no path becomes less guarded.
    #[serde(default)]
    prune: bool,
    /// Refuses the release unless this is the number of the application's newest one; 0 if it has none yet.
    #[serde(default)]
    expected_release: Option<u64>,
    /// Checks everything except the code, and reports the changes without making them. Code that is not uploaded yet
    /// needs its `size`.
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    request_id: String,
}

/// A PostgreSQL database that the functions of the namespace may list.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReleaseDatabase)]
struct DatabaseDocument {
    /// The name of the secret that contains its URL.
    secret: String,
    /// Maximum connections of the whole cluster. Default: 20.
    #[schema(minimum = 1, maximum = 1000)]
    connections: Option<u32>,
    /// The SQL by file name. New files are applied before the commit, and stay applied if the release fails.
    #[serde(default)]
    migrations: BTreeMap<String, String>,
}

impl ReleaseDocument {
    pub(super) fn into_request(self, namespace: &str) -> Result<ReleaseRequest, ApiError> {
        let mut content = ReleaseContent::default();
        let mut named_engines = BTreeSet::new();
        for (name, function) in self.functions {
            let about = |error: ApiError| ApiError::new(error.code, format!("functions.{name}: {}", error.message));
            refuse_own_options(function.expected_revision, &function.request_id).map_err(about)?;
            let deploy = function.into_request(namespace, name.as_str()).map_err(about)?;
            if deploy.is_engine_named {
                named_engines.insert(name.clone());
            }
            content.functions.insert(name, deploy.spec);
        }
        for (name, route) in self.routes {
            let about = |error: ApiError| ApiError::new(error.code, format!("routes.{name}: {}", error.message));
            refuse_own_options(route.expected_revision, &route.request_id).map_err(about)?;
            let spec = route.into_request(namespace, name.as_str()).map_err(about)?.spec;
            let needs_idempotence = !check_route(&spec, false).is_empty();
            content.bindings.routes.insert(name, ReleaseRoute { spec, needs_idempotence });
        }
        for (function, triggers) in self.triggers {
            if !content.functions.contains_key(&function) {
                return Err(ApiError::bad_request(format!("triggers.{function}: add this function to `functions`")));
            }
            if !triggers.is_empty() {
                content.bindings.triggers.insert(function, triggers);
            }
        }
        content.bindings.workflows = self.workflows;
        let mut migrations = ReleaseMigrations::new();
        for (name, database) in self.databases {
            let spec = parse::database_spec(&database.secret, database.connections)?;
            convert::add_database(&mut content, &mut migrations, name, spec, database.migrations)?;
        }

        let request = parse::request_id(&self.request_id)?;
        Ok(ReleaseRequest {
            namespace: parse::namespace(namespace)?,
            app: self.app,
            content,
            named_engines,
            migrations,
            commit: self.commit,
            prune: self.prune,
            expected: self.expected_release,
            options: ReleaseOptions { user: self.user, is_dry_run: self.dry_run, request },
        })
    }
}

fn refuse_own_options(expected_revision: Option<u64>, request_id: &str) -> Result<(), ApiError> {
    if expected_revision.is_some() || !request_id.is_empty() {
        return Err(ApiError::bad_request("remove `expected_revision` and `request_id`: a release is a single change"));
    }
    Ok(())
}
