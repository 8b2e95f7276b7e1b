//! The JSON documents of applications, grants and certificates.

use std::collections::BTreeMap;

use onrush_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::non_empty;

/// An application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = App)]
pub struct AppView {
    /// The namespace of all its resources.
    pub namespace: String,
    /// As in the manifest's `app`.
    pub name: String,
    /// The retained releases, the newest first. Empty if it has only claimed its namespace.
    pub releases: Vec<AppReleaseView>,
    /// What it owns beyond its newest release, such as `function billing`.
    pub left: Vec<String>,
}

/// A release of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = AppRelease)]
pub struct AppReleaseView {
    /// 1, 2, 3...
    pub number: u64,
    /// When it was made, in milliseconds since the epoch.
    pub created_ms: u64,
    /// The token or user that made it.
    pub author: Option<String>,
    /// The commit of its source.
    pub commit: Option<String>,
    /// For a rollback: the release that it restores.
    pub restores: Option<u64>,
    /// The version of each function.
    pub functions: BTreeMap<String, u64>,
    /// The names of its routes.
    pub routes: Vec<String>,
    /// The names of its workflows.
    pub workflows: Vec<String>,
}

/// The result of a release or a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ReleaseSummary)]
pub struct ReleaseView {
    /// The number of the application's newest release; none without an application.
    pub release: Option<u64>,
    /// For a rollback: the release that it restores.
    pub restores: Option<u64>,
    /// The catalog's revision after the change.
    pub catalog_revision: u64,
    /// False if everything was in place already.
    pub changed: bool,
    /// One entry for each function, route, trigger, workflow, database and new migration.
    pub changes: Vec<ReleaseChangeView>,
}

/// What a release does with one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ReleaseChange)]
pub struct ReleaseChangeView {
    /// `function`, `route`, `workflow`, `schedule`, `trigger`, `database` or `migration`.
    pub kind: String,
    /// The name within the namespace.
    pub name: String,
    /// `added`, `changed`, `unchanged`, `removed`; `left` or `other` for what exists and is not in the release.
    pub action: String,
    /// For people, such as the settings that differ.
    pub detail: Option<String>,
}

/// A host on which a namespace may set routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = HostGrant)]
pub struct HostView {
    /// `example.com`, or `*.example.com` for one more label.
    pub host: String,
    /// The namespace to which it is granted.
    pub namespace: String,
}

/// A NATS stream on which a namespace may have triggers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = StreamGrant)]
pub struct StreamView {
    /// The name of the stream.
    pub stream: String,
    /// The namespace to which it is granted.
    pub namespace: String,
}

/// The certificate of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Certificate)]
pub struct CertificateView {
    /// The host of a route.
    pub host: String,
    /// `valid`, `ordering` (the first one), `failing` (the last order has failed), `expired`, `waiting` (too many
    /// hosts) or `excluded` (no order is tried, as for a wildcard).
    pub state: String,
    /// In milliseconds since the epoch; none before the first certificate.
    pub expires_ms: Option<u64>,
    /// Why the last order has failed.
    pub error: Option<String>,
    /// When the next order starts after a failure.
    pub retry_ms: Option<u64>,
    /// Explains the state: the error, or why the host is excluded.
    pub reason: Option<String>,
}

impl From<v1::App> for AppView {
    fn from(app: v1::App) -> Self {
        let release = |release: v1::AppRelease| AppReleaseView {
            number: release.number,
            created_ms: release.created_ms,
            author: non_empty(release.author),
            commit: non_empty(release.commit),
            restores: release.restores,
            functions: release.functions,
            routes: release.routes,
            workflows: release.workflows,
        };
        let releases = app.releases.into_iter().map(release).collect();
        Self { namespace: app.namespace, name: app.name, releases, left: app.left }
    }
}

impl From<&v1::ReleaseDone> for ReleaseView {
    fn from(done: &v1::ReleaseDone) -> Self {
        let change = |v1::ReleaseChange { kind, name, action, detail }| ReleaseChangeView {
            kind,
            name,
            action,
            detail: non_empty(detail),
        };
        Self {
            release: Some(done.release).filter(|number| *number != 0),
            restores: done.restores,
            catalog_revision: done.revision,
            changed: done.changed,
            changes: done.changes.iter().cloned().map(change).collect(),
        }
    }
}

impl From<v1::Certificate> for CertificateView {
    fn from(certificate: v1::Certificate) -> Self {
        let v1::Certificate { host, state, expires_ms, error, retry_ms, reason } = certificate;
        Self { host, state, expires_ms, error: non_empty(error), retry_ms, reason: non_empty(reason) }
    }
}
