//! Deploys: whatever can be refused is refused before the catalog changes.
//!
//! 1. Read a fresh catalog, which needs a quorum.
//! 2. Check the spec.
//! 3. Fetch the artifact, inspect it and compile it on this node. A worker starts a program once.
//! 4. Copy the artifact to a majority of the voters. With `before-release`, this and the command precede step 3.
//! 5. Commit, unless the function has changed since step 1. After a refusal, the artifact store removes the copies.
//! 6. Wait until the live nodes can run the version.

mod before_release; // the command of a new version
mod copies; // code is on a majority of the voters at its commit
mod engine_change; // a live script keeps its engine unless another is named
pub(super) mod file_rules; // which programs get a read-only package
mod parts; // the parts of large code and of large sites
mod progress; // the steps that users see
mod rollback; // an earlier version is deployed again
mod trial; // code is tried before its commit

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{
    Catalog, Command, Committed, Function, FunctionVersion, Outcome, Proposal, Readiness, VersionName,
};
use onrush_runtime::Runtime;
use onrush_types::{Code, FunctionName, FunctionSpec, IsolationLayer, RequestId, Revision, RuntimeKind};

use self::before_release::PendingCommands;
pub use self::{
    before_release::BEFORE_RELEASE_STEP,
    engine_change::refuse_engine_change,
    progress::{ERROR_STEP, Progress, WARNING_STEP},
};
pub(super) use self::{
    before_release::needs_before_release, engine_change::check_default_engine, file_rules::apply_file_rules,
    parts::reuse_parts,
};
pub(crate) use self::{
    progress::{STEP_BUFFER, Step},
    rollback::FunctionRollback,
};
use super::{Change, apps::check_rollback};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// A request to deploy a new version of a function.
#[derive(Debug, Clone)]
pub struct DeployRequest {
    /// The function, which is created if it does not exist.
    pub name: FunctionName,
    /// The spec of the version. If the artifact's size is 0, this node looks it up.
    pub spec: FunctionSpec,
    /// Refuses if the function has changed since this revision; 0 stands for a missing function.
    pub expected: Option<Revision>,
    /// Whether the client has named the engine of a script, which may then differ from the live one.
    pub is_engine_named: bool,
    /// The id of the request; a repeated request returns the first outcome.
    pub request: RequestId,
}

/// The function after a deploy.
#[derive(Debug, Clone)]
pub struct Deployed {
    /// The function, with the version of this request as its newest.
    pub function: Arc<Function>,
    /// The catalog's revision after the request.
    pub revision: Revision,
    /// False if the newest version had the same spec before.
    pub changed: bool,
    /// Live nodes that cannot run the version yet.
    pub not_ready: Vec<NotReady>,
}

/// A live node that cannot run a version yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotReady {
    /// The name of the node.
    pub node: String,
    /// What it is waiting for.
    pub why: String,
}

impl Api {
    /// Deploys a new version of a function.
    pub async fn deploy(self: &Arc<Self>, deploy: DeployRequest, progress: Progress) -> Result<Deployed, ApiError> {
        let FunctionName { namespace, name } = &deploy.name;
        audit::about(AuditedChange::new("deploy", format_args!("{namespace}/{name}"), Some(deploy.request)));
        self.allow(Some(namespace), Operation::ChangeFunction)?;
        let change = Change::of_command(deploy.request, &deploy.to_command());
        // Without a quorum the commit would fail. This read fails before anything is compiled and copied.
        let catalog = self.catalog_for(&change).await?;
        self.deploy_from(catalog, change, deploy, progress).await
    }

    /// Deploys for a caller who may do so. `catalog` is from the start of the request.
    async fn deploy_from(
        self: &Arc<Self>,
        catalog: Arc<Catalog>,
        mut change: Change,
        mut deploy: DeployRequest,
        progress: Progress,
    ) -> Result<Deployed, ApiError> {
        if change.find_outcome(&catalog)?.is_none() {
            change.seen.push(catalog.see_function(&deploy.name));
            self.admit_code(vec![(deploy.name.clone(), &mut deploy.spec)]).await?;
        }

        let name = deploy.name.clone();
        let expected = deploy.expected;
        let steps =
            |api: Arc<Self>, change: Change| async move { api.run_deploy(&catalog, &change, deploy, progress).await };
        let deployed = self.run_change(change, steps).await;
        deployed.map_err(|error| self.mark_outdated_function(error, &name, expected))
    }

    async fn run_deploy(
        &self,
        catalog: &Catalog,
        change: &Change,
        mut deploy: DeployRequest,
        progress: Progress,
    ) -> Result<Deployed, ApiError> {
        let mut commands = PendingCommands::default();
        if change.find_outcome(catalog)?.is_none() {
            commands = Box::pin(self.get_ready_for_commit(catalog, &mut deploy, &progress)).await?;
        }
        progress.report("committing", "");
        let committed = self.commit(change, deploy.to_command()).await.map_err(|error| commands.add_finished(error))?;
        drop(commands);

        let mut deployed = describe_deploy(&*self.catalog(false).await?, deploy, change, &committed)?;
        progress.report("preparing", "on all nodes; the previous version serves until then");
        deployed.not_ready = self.await_ready(&deployed.function.latest).await?;
        Ok(deployed)
    }

    /// Checks and completes the spec, tries the code and copies it. The result must be held until the commit.
    async fn get_ready_for_commit(
        &self,
        catalog: &Catalog,
        deploy: &mut DeployRequest,
        progress: &Progress,
    ) -> Result<PendingCommands, ApiError> {
        self.warn_if_unconfined(&deploy.spec, progress);
        self.check_runtime(&deploy.spec)?;
        self.fill_in_size(&mut deploy.spec).await?;
        check_spec(deploy)?;
        self.preview_commit(deploy)?;
        let known = catalog.functions.get(&deploy.name);
        // A rollback has a retained spec, and the revision at which that was read.
        if let Some(function) = known.filter(|_| deploy.expected.is_some()) {
            check_rollback(catalog, &deploy.name, &function.latest.spec, &deploy.spec)?;
        }
        self.add_base_image(deploy, progress).await?;
        apply_file_rules(catalog, &deploy.name, &mut deploy.spec);

        let is_retained = |function: &Arc<Function>| function.versions.values().any(|it| it.spec == deploy.spec);
        let is_rollback = deploy.expected.is_some() && known.is_some_and(is_retained);
        if !deploy.is_engine_named && !is_rollback {
            check_default_engine(catalog, &deploy.name, &deploy.spec)?;
        }
        let has_command = !is_rollback && needs_before_release(catalog, deploy);
        let is_live = known.is_some_and(|known| known.latest.spec == deploy.spec);
        if !has_command && !is_live {
            self.prepare(deploy, &[], progress).await?;
        }
        self.secure_code(deploy, progress).await?;
        let code = self.keep_code([&deploy.spec]);
        let mut commands = PendingCommands::default();
        if has_command {
            commands = Box::pin(self.reserve_commands(catalog, vec![deploy.clone()], progress)).await?;
            Box::pin(self.run_before_release(&commands, &[], progress)).await?;
        }
        code.confirm().await.map_err(|error| commands.add_finished(error))?;
        Ok(commands)
    }

    /// Refuses a version that this node cannot check, or that workers would refuse to run.
    pub(super) fn check_runtime(&self, spec: &FunctionSpec) -> Result<(), ApiError> {
        self.check_isolation(spec)?;
        self.runtime(spec.runtime).map(drop)
    }

    pub(super) fn warn_if_unconfined(&self, spec: &FunctionSpec, progress: &Progress) {
        let is_unconfined = self.config.lacks_isolation && spec.process.image.is_none() && !spec.process.container;
        if is_unconfined && spec.runtime == RuntimeKind::Process && !spec.egress.is_empty() {
            let node = &self.deps.node;
            let why =
                format!("{node} runs with --process-isolation none and does not restrict programs to their egress");
            progress.report(WARNING_STEP, why);
        }
    }

    /// Waits until all live nodes can run the version; names those that cannot. Nodes do not prepare a version
    /// that is no longer the newest.
    pub(super) async fn await_ready(&self, version: &FunctionVersion) -> Result<Vec<NotReady>, ApiError> {
        let FunctionVersion { function, number, revision, .. } = version;
        if self.catalog(false).await?.functions.get(function).is_none_or(|live| live.latest.number != *number) {
            return Ok(Vec::new());
        }
        let name = VersionName { function: function.clone(), number: *number, revision: *revision };
        let missing = self.deps.control.await_ready(&name, Readiness::Startable, self.config.ready_timeout).await;
        let ids: Vec<_> = missing.iter().map(|missing| missing.node).collect();
        let names = self.node_names(&ids).await?;
        Ok(names.into_iter().zip(missing).map(|(node, missing)| NotReady { node, why: missing.why }).collect())
    }

    /// Refuses what the commit would refuse, according to the catalog from the fresh read.
    fn preview_commit(&self, deploy: &DeployRequest) -> Result<(), ApiError> {
        let proposal =
            Proposal { request: deploy.request, at_ms: self.deps.clock.now_ms(), command: deploy.to_command() };
        let catalog = self.deps.store.watch().borrow().clone();
        super::routes::check_idempotence(&catalog, &deploy.name, deploy.spec.idempotent)?;
        catalog.preview(&proposal).accepted()?;
        Ok(())
    }

    /// Whether functions run on this node.
    pub(super) fn is_worker(&self) -> bool {
        let status = self.deps.control.status();
        status.nodes.iter().any(|node| node.id == status.answered_by && node.roles.worker)
    }

    pub(super) fn runtime(&self, kind: RuntimeKind) -> Result<&Arc<dyn Runtime>, ApiError> {
        self.deps.runtimes.iter().find(|runtime| runtime.kind() == kind).ok_or_else(|| {
            let node = &self.deps.node;
            let why = format!("node {node} runs no {} functions; deploy through another node", kind.name());
            ApiError::new(Code::Unavailable, why)
        })
    }

    /// Refuses programs if a worker cannot isolate them from its host, because it would refuse their calls.
    fn check_isolation(&self, spec: &FunctionSpec) -> Result<(), ApiError> {
        if !spec.has_processes() {
            return Ok(());
        }
        let setting = if spec.engine.is_snapshot() { "runtime: \"process\"" } else { "engine: \"v8\"" };
        let nodes = self.deps.control.status().nodes;
        let mut lacking = BTreeMap::<IsolationLayer, Vec<&str>>::new();
        for node in nodes.iter().filter(|node| node.alive && node.roles.worker) {
            for layer in &node.lacks {
                lacking.entry(*layer).or_default().push(node.name.as_str());
            }
        }
        if lacking.is_empty() {
            return Ok(());
        }
        let each = lacking.iter().map(|(layer, nodes)| {
            let (who, lack) = if nodes.len() == 1 { ("the node", "lacks") } else { ("the nodes", "lack") };
            format!("{who} {} {lack} {layer}: {}", nodes.join(", "), layer.how_to_enable())
        });
        let each: Vec<_> = each.collect();
        // The level `available` needs namespaces too.
        let choices = if lacking.contains_key(&IsolationLayer::Namespaces) {
            "--process-isolation none. Docker forbids namespaces by default; with Onrush's docker-compose.yml, run \
             `ONRUSH_ISOLATION=none docker-compose up -d`"
        } else {
            "--process-isolation available, which does without what is missing, or --process-isolation none"
        };
        Err(ApiError::bad_request(format!(
            "{setting} needs isolation; {}. If the code is your own, start every node with {choices}",
            each.join("; ")
        )))
    }

    pub(super) async fn fill_in_size(&self, spec: &mut FunctionSpec) -> Result<(), ApiError> {
        if spec.artifact.size == 0 {
            let digest = spec.artifact.digest;
            spec.artifact.size = self.deps.artifacts.local_size(digest).await.ok_or_else(|| {
                let why = format!(
                    "artifact {digest} is not on node {}; say its size, or upload it here first",
                    self.deps.node
                );
                ApiError::new(Code::NotFound, why)
            })?;
            if spec.runtime == RuntimeKind::Static {
                spec.assets = Some(spec.artifact);
            }
        }
        Ok(())
    }

    pub(super) fn took_too_long(&self) -> ApiError {
        let limit = self.config.prepare_timeout;
        let why = format!("fetching the code took longer than {limit:?} ([tune.api] prepare-timeout); try again");
        ApiError::new(Code::DeadlineExceeded, why)
    }
}

fn check_spec(deploy: &DeployRequest) -> Result<(), ApiError> {
    let problems: Vec<_> = deploy.spec.problems().iter().map(ToString::to_string).collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::bad_request(format!("{} cannot be deployed: {}", deploy.name, problems.join("; "))))
}

impl DeployRequest {
    fn to_command(&self) -> Command {
        Command::PutFunction { name: self.name.clone(), spec: self.spec.clone(), expected: self.expected }
    }
}

/// The function as a deploy has left it.
fn describe_deploy(
    catalog: &Catalog,
    deploy: DeployRequest,
    change: &Change,
    committed: &Committed,
) -> Result<Deployed, ApiError> {
    let Outcome::FunctionPut { version: number, changed } = committed.outcome else { return Err(change.reused()) };
    let revision = committed.revision;
    let retained =
        catalog.version(&deploy.name, number).filter(|it| it.spec.artifact.digest == deploy.spec.artifact.digest);
    let version = match (retained, &committed.receipt) {
        (Some(version), _) => Arc::clone(version),
        (None, Some(receipt)) => {
            let DeployRequest { name: function, spec, .. } = deploy;
            Arc::new(FunctionVersion { function, number, revision, created_ms: receipt.at_ms, spec })
        }
        (None, None) => return Err(change.superseded(committed, &deploy.name)),
    };
    Ok(Deployed { function: function_at(catalog, version), revision, changed, not_ready: Vec::new() })
}

/// A function with this version as its newest.
pub(super) fn function_at(catalog: &Catalog, version: Arc<FunctionVersion>) -> Arc<Function> {
    let live = catalog.functions.get(&version.function).filter(|live| live.versions.contains_key(&version.number));
    match live {
        Some(live) if live.latest.number == version.number => Arc::clone(live),
        Some(live) => Arc::new(Function { changed: version.revision, latest: version, ..Function::clone(live) }),
        None => Arc::new(Function::new(version)),
    }
}

#[cfg(test)]
mod tests;
