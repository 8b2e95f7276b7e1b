//! Deploys: whatever can be refused is refused before the catalog changes.
//!
//! 1. Check the spec.
//! 2. Read a fresh catalog, which needs a quorum.
//! 3. Fetch the artifact, inspect it and compile it on this node.
//! 4. Copy the artifact to a majority of the voters. With `before-release`, this and the command precede step 3.
//! 5. Commit. After a refusal before this, the artifact store removes the copies.
//! 6. Wait until the live nodes can run the version.

mod before_release; // the command of a new version
mod copies; // code is on a majority of the voters at its commit
mod file_rules; // which programs get a read-only package
mod parts; // the parts of large code and of large sites

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, PoisonError},
};

use onrush_catalog::{Command, Function, FunctionVersion, Outcome, Proposal, VersionName, open_further_artifacts};
use onrush_runtime::{Artifact, GuestLog, PrepareError, Runtime};
use onrush_trust::open_function_secrets;
use onrush_types::{
    Code, FunctionName, FunctionSpec, InvocationId, IsolationLayer, Label, LogStream, RequestId, Revision, RuntimeKind,
    VersionNumber,
};
use tokio::{sync::mpsc, time::timeout};

pub use self::before_release::BEFORE_RELEASE_STEP;
use self::before_release::PendingCommands;
pub(super) use self::{before_release::needs_before_release, file_rules::apply_file_rules, parts::reuse_parts};
use super::apps::check_rollback;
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
    /// The id of the request; a repeated request returns the first outcome.
    pub request: RequestId,
}

/// The function after a deploy.
#[derive(Debug, Clone)]
pub struct Deployed {
    /// The function with its new version.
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

/// The name of steps that are warnings about the function, not progress.
pub const WARNING_STEP: &str = "warning";

/// More steps than a change reports without waiting, so that a slow reader misses none.
pub(crate) const STEP_BUFFER: usize = 256;

/// A step of a deploy, as users see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// Empty for a step of a single deploy, or of a whole release.
    pub(crate) function: String,
    pub(crate) step: &'static str,
    pub(crate) detail: String,
}

/// Reports the steps of a deploy. The default discards them.
#[derive(Clone, Default)]
pub struct Progress {
    listener: Option<mpsc::Sender<Step>>,
    function: String,
}

impl Progress {
    pub(crate) const fn new(listener: mpsc::Sender<Step>) -> Self {
        Self { listener: Some(listener), function: String::new() }
    }

    /// Reports the steps of one function of a release.
    pub(super) fn of_function(&self, function: &FunctionName) -> Self {
        Self { listener: self.listener.clone(), function: function.to_string() }
    }

    /// Whether the client that asked for the steps has gone.
    pub(super) fn is_abandoned(&self) -> bool {
        self.listener.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    pub(super) fn report(&self, step: &'static str, detail: impl Into<String>) {
        if let Some(listener) = &self.listener {
            // A slow listener misses steps, so that it does not delay the deploy.
            drop(listener.try_send(Step { function: self.function.clone(), step, detail: detail.into() }));
        }
    }
}

impl Api {
    /// Deploys a new version of a function.
    pub async fn deploy(self: &Arc<Self>, mut deploy: DeployRequest, progress: Progress) -> Result<Deployed, ApiError> {
        let FunctionName { namespace, name } = &deploy.name;
        audit::about(AuditedChange::new("deploy", format_args!("{namespace}/{name}"), Some(deploy.request)));
        self.allow(Some(namespace), Operation::ChangeFunction)?;
        self.admit_code(vec![(deploy.name.clone(), &mut deploy.spec)]).await?;
        let name = deploy.name.clone();
        let expected = deploy.expected;
        let api = Arc::clone(self);
        let deployed = self.owned(async move { api.run_deploy(deploy, progress).await }).await;
        deployed.map_err(|error| self.mark_outdated_function(error, &name, expected))
    }

    async fn run_deploy(&self, mut deploy: DeployRequest, progress: Progress) -> Result<Deployed, ApiError> {
        self.warn_if_unconfined(&deploy.spec, &progress);
        self.check_runtime(&deploy.spec)?;
        self.fill_in_size(&mut deploy.spec).await?;
        check_spec(&deploy)?;
        let known = self.catalog(false).await?;
        let mut commands = PendingCommands::default();
        if !known.requests.contains_key(&deploy.request) {
            // Without a quorum the commit would fail. This read fails before anything is compiled and copied.
            let catalog = self.catalog(true).await?;
            self.preview_commit(&deploy)?;
            // A rollback sends a retained spec, with the revision at which it has read that.
            if let Some(function) = catalog.functions.get(&deploy.name).filter(|_| deploy.expected.is_some()) {
                check_rollback(&catalog, &deploy.name, &function.latest.spec, &deploy.spec)?;
            }
            self.add_base_image(&mut deploy, &progress).await?;
            apply_file_rules(&catalog, &deploy.name, &mut deploy.spec);
            let is_retained = |function: &Arc<Function>| function.versions.values().any(|it| it.spec == deploy.spec);
            let is_rollback = deploy.expected.is_some() && catalog.functions.get(&deploy.name).is_some_and(is_retained);
            let has_command = !is_rollback && needs_before_release(&catalog, &deploy);
            let is_live = catalog.functions.get(&deploy.name).is_some_and(|known| known.latest.spec == deploy.spec);
            if !has_command && !is_live {
                self.prepare(&deploy, &progress).await?;
            }
            self.secure_code(&deploy, &progress).await?;
            let code = self.keep_code([&deploy.spec]);
            if has_command {
                commands = Box::pin(self.reserve_commands(&catalog, vec![deploy.clone()], &progress)).await?;
                Box::pin(self.run_before_release(&commands, &[], &progress)).await?;
            }
            code.confirm().await.map_err(|error| commands.add_finished(error))?;
        }
        progress.report("committing", "");
        let command = Command::PutFunction { name: deploy.name.clone(), spec: deploy.spec, expected: deploy.expected };
        let committed = self.commit(deploy.request, command).await;
        let (revision, outcome) = committed.map_err(|error| commands.add_finished(error))?;
        drop(commands);
        let Outcome::FunctionPut { changed, .. } = outcome else {
            let why = format!("request id {} was used for another change already", deploy.request);
            return Err(ApiError::new(Code::Conflict, why));
        };
        let function = self.describe(&deploy.name, false).await.map_err(|_| {
            ApiError::new(Code::Conflict, format!("{} was deployed and then removed by another request", deploy.name))
        })?;
        progress.report("preparing", "on all nodes; the previous version serves until then");
        let not_ready = self.await_ready(&function.latest).await?;
        Ok(Deployed { function, revision, changed, not_ready })
    }

    /// Refuses a version that this node cannot check, or that workers would refuse to run.
    pub(super) fn check_runtime(&self, spec: &FunctionSpec) -> Result<(), ApiError> {
        self.check_isolation(spec)?;
        self.runtime(spec.runtime).map(drop)
    }

    pub(super) fn warn_if_unconfined(&self, spec: &FunctionSpec, progress: &Progress) {
        let is_unconfined = self.config.lacks_isolation && spec.process.image.is_none() && !spec.process.container;
        if is_unconfined && spec.runtime == RuntimeKind::Process && !spec.egress.is_empty() {
            let node = &self.parts.node;
            let why =
                format!("{node} runs with --process-isolation none and does not restrict programs to their egress");
            progress.report(WARNING_STEP, why);
        }
    }

    /// Waits until all live nodes can run the version; names those that cannot.
    pub(super) async fn await_ready(&self, version: &FunctionVersion) -> Result<Vec<NotReady>, ApiError> {
        let FunctionVersion { function, number, revision, .. } = version;
        let name = VersionName { function: function.clone(), number: *number, revision: *revision };
        let missing = self.parts.control.await_ready(&name, self.config.ready_timeout).await;
        let ids: Vec<_> = missing.iter().map(|missing| missing.node).collect();
        let names = self.node_names(&ids).await?;
        Ok(names.into_iter().zip(missing).map(|(node, missing)| NotReady { node, why: missing.why }).collect())
    }

    /// Refuses what the commit would refuse, according to the catalog from the fresh read.
    fn preview_commit(&self, deploy: &DeployRequest) -> Result<(), ApiError> {
        let command =
            Command::PutFunction { name: deploy.name.clone(), spec: deploy.spec.clone(), expected: deploy.expected };
        let proposal = Proposal { request: deploy.request, at_ms: self.parts.clock.now_ms(), command };
        let catalog = self.parts.store.watch().borrow().clone();
        super::routes::check_idempotence(&catalog, &deploy.name, deploy.spec.idempotent)?;
        catalog.preview(&proposal).accepted()?;
        Ok(())
    }

    /// Inspects and compiles the artifact on this node, so that code that can never run is refused. Only the download
    /// has a time limit here: the rest waits for a core on a busy node, and the runtimes bound it.
    pub(super) async fn prepare(&self, deploy: &DeployRequest, progress: &Progress) -> Result<(), ApiError> {
        let runtime = self.runtime(deploy.spec.runtime)?;
        progress.report("inspecting", format!("sha256 {}", deploy.spec.artifact.digest.short()));
        let download = async {
            let path = self.parts.artifacts.open(deploy.spec.artifact).await?;
            if let Some(archive) = deploy.spec.assets {
                self.parts.assets.check(archive).await?;
            }
            self.check_pictures(deploy).await?;
            Ok::<_, ApiError>((path, open_further_artifacts(&*self.parts.artifacts, &deploy.spec).await?))
        };
        let (path, files) =
            timeout(self.config.prepare_timeout, download).await.map_err(|_| self.took_too_long())??;
        // A program is checked while it is unpacked.
        let is_wasm = deploy.spec.runtime == RuntimeKind::Wasm;
        let world = if is_wasm { runtime.inspect(path.clone()).await?.world } else { String::new() };
        report_preparation(progress, &deploy.spec, world);
        let catalog = self.catalog(false).await?;
        let newest = catalog.functions.get(&deploy.name).map_or(VersionNumber(0), |function| function.latest.number);
        let is_started = deploy.spec.has_processes() && self.is_worker();
        let secrets = || open_function_secrets(&self.parts.vault, &catalog, &deploy.name, &deploy.spec);
        let secrets =
            if is_started { secrets().map_err(|why| ApiError::new(Code::Unavailable, why))? } else { Vec::new() };
        let log = Arc::<StartLog>::default();
        let artifact = Artifact {
            function: deploy.name.clone(),
            version: newest.next(),
            path,
            digest: deploy.spec.artifact.digest,
            files,
            spec: Arc::new(deploy.spec.clone()),
            secrets,
            log: log.clone(),
        };
        // Keeps the compiled code on disk. The worker prepares the version again for its first call.
        let prepared = runtime.prepare(artifact).await?;
        if is_started {
            progress.report("starting", "the program, once");
            prepared.start_one().await.map_err(|error| log.explain(error, self.name_among_workers()))?;
        } else {
            let output = log.output.lock().unwrap_or_else(PoisonError::into_inner);
            output.iter().for_each(|line| progress.report("printed", line.clone()));
        }
        for warning in log.warnings.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            progress.report(WARNING_STEP, warning);
        }
        Ok(())
    }

    async fn check_pictures(&self, deploy: &DeployRequest) -> Result<(), ApiError> {
        let Some(pictures) = &self.parts.pictures else { return Ok(()) };
        let checked = pictures.check(&deploy.name, &deploy.spec).await;
        checked.map_err(|error| ApiError::new(error.code, error.to_string()))
    }

    /// Whether functions run on this node.
    pub(super) fn is_worker(&self) -> bool {
        let status = self.parts.control.status();
        status.nodes.iter().any(|node| node.id == status.answered_by && node.roles.worker)
    }

    /// This node's name, if functions run on other nodes too.
    fn name_among_workers(&self) -> Option<&Label> {
        let status = self.parts.control.status();
        status.nodes.iter().any(|node| node.id != status.answered_by && node.roles.worker).then_some(&self.parts.node)
    }

    pub(super) fn runtime(&self, kind: RuntimeKind) -> Result<&Arc<dyn Runtime>, ApiError> {
        self.parts.runtimes.iter().find(|runtime| runtime.kind() == kind).ok_or_else(|| {
            let node = &self.parts.node;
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
        let nodes = self.parts.control.status().nodes;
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
        Err(ApiError::bad_request(format!(
            "{setting} needs isolation; {}. If the code is your own, start every node with \
             --process-isolation available, which does without what is missing, or --process-isolation none",
            each.join("; ")
        )))
    }

    pub(super) async fn fill_in_size(&self, spec: &mut FunctionSpec) -> Result<(), ApiError> {
        if spec.artifact.size == 0 {
            let digest = spec.artifact.digest;
            spec.artifact.size = self.parts.artifacts.local_size(digest).await.ok_or_else(|| {
                let why = format!(
                    "artifact {digest} is not on node {}; say its size, or upload it here first",
                    self.parts.node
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

/// The first and the last lines that a program wrote while it was started, for the error message if it fails.
#[derive(Default)]
struct StartLog {
    output: Mutex<VecDeque<String>>,
    /// The first lines of the platform. After a failed start they only repeat the error.
    warnings: Mutex<Vec<String>>,
}

impl StartLog {
    /// Enough for a stack trace.
    const LINES: usize = 30;
    /// Some languages name the cause before the stack trace.
    const FIRST_LINES: usize = 10;

    /// `node` is where the program was started, if the cause may be something that only this node lacks.
    fn explain(&self, error: PrepareError, node: Option<&Label>) -> ApiError {
        let place = node.map(|node| format!(" (on node {node}; other nodes have not tried it)")).unwrap_or_default();
        let lines = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        let written = lines.iter().map(|line| format!("\n  {line}")).collect::<String>();
        let written = if written.is_empty() { written } else { format!("; it wrote:{written}") };
        ApiError::new(error.code(), format!("{error}{place}{written}"))
    }
}

impl GuestLog for StartLog {
    fn line(&self, _invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        if stream == LogStream::Platform {
            let mut warnings = self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
            if warnings.len() < Self::FIRST_LINES {
                warnings.push(text.to_owned());
            }
            return;
        }
        let mut lines = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == Self::LINES {
            lines.remove(Self::FIRST_LINES);
            "...".clone_into(&mut lines[Self::FIRST_LINES]);
        }
        lines.push_back(text.to_owned());
    }
}

/// Reports what the runtime does with an artifact. Programs are not compiled, and have no world.
fn report_preparation(progress: &Progress, spec: &FunctionSpec, world: String) {
    match spec.runtime {
        RuntimeKind::Wasm => progress.report("compiling", world),
        RuntimeKind::Static => {}
        RuntimeKind::Js if spec.has_processes() => progress.report("installing", "the engine v8, if the node lacks it"),
        RuntimeKind::Js => progress.report("evaluating", "the top level, for the snapshot"),
        RuntimeKind::Process => progress.report("unpacking", if spec.is_image() { "the image" } else { "the package" }),
    }
}

#[cfg(test)]
mod tests;
