//! The operations: the rules for each request. gRPC, REST and other frontends only translate.
//!
//! Reads use this node's own catalog and need no quorum, unless they ask for fresh data. Changes of the catalog all
//! take the path in `change.rs`. Both are methods of [`Api`]; this module contains their requests and results.

mod apps;
mod artifact;
mod async_calls;
mod audit_log;
mod backup;
mod cache;
mod call;
mod change; // the one path of every change of the catalog
mod channels;
mod cluster;
mod code_access; // the code of other namespaces needs an upload
mod commands; // one-off commands in the sandbox of a program
mod databases;
mod day;
mod deploy;
mod hosts;
mod idle_limit; // ends uploads that stall
mod images;
mod logs;
mod node_removal;
mod owners; // which project may use a namespace by default
mod releases;
mod route_stats;
mod routes;
mod secrets;
mod stats;
mod stores;
mod streams;
mod tokens;
mod triggers;
mod usage;
mod workflows;

use std::sync::Arc;

use futures::future::BoxFuture;
pub use onrush_catalog::SECRETS_PER_NAMESPACE;
use onrush_catalog::{Catalog, Command, Function};
use onrush_types::{Code, FunctionName, Label, RequestId, Revision};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use self::change::Change;
pub use self::deploy::refuse_engine_change;
pub(crate) use self::{
    apps::{ReleaseChange, ReleaseMigrations, ReleaseOptions, ReleaseRequest, Released},
    async_calls::CallPage,
    call::CallOrigin,
    cluster::ClusterReport,
    commands::{COMMAND_TIMEOUT, KEEP_ALIVE_INTERVAL},
    databases::MigrationNames,
    deploy::{FunctionRollback, STEP_BUFFER, Step},
    owners::NamespaceClaim,
    routes::{RouteRequest, SetRouteOutcome},
    stores::{StoreKind, StoreTarget},
    tokens::TokenRequest,
    triggers::TriggersRequest,
};
pub use self::{
    artifact::AnnouncedArtifact,
    call::{CallReply, CallRequest, ResolvedVersion},
    change::fingerprint,
    deploy::{BEFORE_RELEASE_STEP, DeployRequest, Deployed, ERROR_STEP, NotReady, Progress, WARNING_STEP},
    logs::DEFAULT_TAIL,
    releases::{AliasName, AliasRequest, PublishRequest, Published, SetAliasOutcome},
    secrets::{SecretRequest, SecretWithUsers},
};
pub(crate) use crate::state::acquire_permit;
use crate::{
    Api, ApiError, Operation,
    access::{as_platform, with_author},
    audit::{self, AuditedChange},
};
pub use crate::{
    backup_source::{BackupOptions, BackupSource, BackupStream},
    command_peers::{CommandJob, CommandPeers, TrialDeclined, TrialJob, TrialReport},
};

impl Api {
    /// Functions of one namespace or of all, by name.
    pub async fn list(&self, namespace: Option<Label>, fresh: bool) -> Result<Vec<Arc<Function>>, ApiError> {
        let catalog = self.catalog(fresh).await?;
        let Some(namespace) = &namespace else {
            let visible =
                |function: &&Arc<Function>| self.may(Some(&function.name.namespace), Operation::ReadFunctions);
            self.allow_somewhere(Operation::ReadFunctions)?;
            return Ok(catalog.functions.values().filter(visible).cloned().collect());
        };
        self.allow(Some(namespace), Operation::ReadFunctions)?;
        Ok(catalog.functions_in(namespace).cloned().collect())
    }

    /// One function with its versions.
    pub async fn describe(&self, name: &FunctionName, fresh: bool) -> Result<Arc<Function>, ApiError> {
        self.allow(Some(&name.namespace), Operation::ReadFunctions)?;
        self.find(name, fresh).await
    }

    /// A function, without a permission check.
    pub async fn find(&self, name: &FunctionName, fresh: bool) -> Result<Arc<Function>, ApiError> {
        self.catalog(fresh).await?.functions.get(name).cloned().ok_or_else(|| no_function(name))
    }

    /// Removes a function with all its versions and, if `with_routes` is set, the routes that point to it. Returns
    /// their names.
    pub async fn remove(
        self: &Arc<Self>,
        name: FunctionName,
        with_routes: bool,
        request: RequestId,
    ) -> Result<(Revision, Vec<String>), ApiError> {
        let command = Command::RemoveFunction { name: name.clone(), with_routes };
        audit::about(AuditedChange::of(&command, request));
        self.allow_change(&command)?;
        let mut change = Change::of_command(request, &command);
        if with_routes {
            let catalog = self.catalog_for(&change).await?;
            let routes: Vec<_> = catalog.routes_to(&name).map(|route| route.name.to_string()).collect();
            change.summary = routes.join(" ");
        }

        let expected = change.summary.clone();
        let committed = self.decide(change, command).await?;
        let routes = committed.receipt.as_ref().map_or(&expected, |receipt| &receipt.summary);
        Ok((committed.revision, routes.split_whitespace().map(str::to_owned).collect()))
    }

    /// This node's catalog, or with `fresh` one that contains every write that was acknowledged before. Without a
    /// permission check.
    pub async fn catalog(&self, fresh: bool) -> Result<Arc<Catalog>, ApiError> {
        if fresh {
            return Ok(self.deps.store.fresh(self.config.fresh_timeout).await?);
        }
        Ok(self.deps.store.watch().borrow().clone())
    }

    /// Marks a conflict if the state that the client has read is outdated, which `is_current` tells. The catalog
    /// reports that only as text. This node has applied the refused command, so its catalog contains the change that
    /// caused the conflict, or a later one.
    fn mark_outdated(&self, error: ApiError, is_current: impl FnOnce(&Catalog) -> bool) -> ApiError {
        let catalog = self.deps.store.watch().borrow().clone();
        if error.code == Code::Conflict && !is_current(&catalog) { error.outdated() } else { error }
    }

    /// The same for a change that depends on the function's newest version.
    fn mark_outdated_function(&self, error: ApiError, name: &FunctionName, expected: Option<Revision>) -> ApiError {
        let current = |catalog: &Catalog| catalog.functions.get(name).map(|function| function.changed);
        self.mark_outdated(error, |catalog| is_expected(expected, current(catalog)))
    }

    /// Runs a change in a task of its own and records it in the audit log. The task continues if the client
    /// disconnects.
    async fn owned<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = acquire_permit(&self.changes, "changes")?;
        self.run_owned(permit, with_author(work)).await
    }

    /// Like [`Self::owned`], for a setting that is kept in a store and changed by one write.
    async fn set_while_awaited<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = acquire_permit(&self.changes, "changes")?;
        self.run_while_awaited(permit, with_author(work)).await
    }

    /// Like [`Self::run_owned`], but drops the work when the client disconnects, so that it cannot undo what the client
    /// does next.
    async fn run_while_awaited<T: Send + 'static>(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let disconnected = CancellationToken::new();
        let _waiting = disconnected.clone().drop_guard();
        let work = Box::pin(work);
        self.run_owned(permit, async move {
            tokio::select! {
                biased;
                () = disconnected.cancelled() => Err(ApiError::new(Code::OutcomeUnknown, "the client has disconnected")),
                outcome = work => outcome,
            }
        })
        .await
    }

    /// Like [`Self::owned`], for a change that has its permit already. It is boxed, because each wrapper would copy it.
    fn run_owned<T: Send + 'static>(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, ApiError>> {
        self.run_boxed(permit, Box::pin(work))
    }

    /// Compiled once for each type of result, and not for each change.
    fn run_boxed<T: Send + 'static>(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        work: BoxFuture<'static, Result<T, ApiError>>,
    ) -> impl Future<Output = Result<T, ApiError>> + use<T> {
        let task = self.tasks.spawn(self.run_recorded(as_platform(async move {
            let outcome = work.await;
            drop(permit);
            outcome
        })));
        async { task.await.unwrap_or_else(|error| Err(lost_outcome(&error))) }
    }
}

/// Whether an object is at the revision that a client expects. A missing object counts as revision 0.
fn is_expected(expected: Option<Revision>, current: Option<Revision>) -> bool {
    expected.is_none_or(|expected| expected == current.unwrap_or_default())
}

fn lost_outcome(error: &tokio::task::JoinError) -> ApiError {
    tracing::error!(%error, "a change ended without an outcome");
    ApiError::new(Code::OutcomeUnknown, "the change ended without an outcome; check whether it took effect")
}

/// Whether this is the picture component, which runs in each namespace without being in the catalog.
fn is_built_in(function: &FunctionName) -> bool {
    [onrush_pictures::COMPONENT_NAME, onrush_pictures::TEXT_NAME].contains(&function.name.as_str())
}

fn no_function(name: &FunctionName) -> ApiError {
    ApiError::new(Code::NotFound, format!("there is no function {name}; `onrush list` shows those there are"))
}
