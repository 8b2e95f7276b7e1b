//! Code is tried before its commit, so that code that can never run is refused.
//!
//! The node that has the request compiles components and scripts. A program may need what only workers have, so a
//! worker starts it. If it fails there, the cause may be that worker, so a second one has the last word.

use std::{
    collections::VecDeque,
    fs::File,
    io::BufReader,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

use onrush_assets::credentials;
use onrush_catalog::{ClusterStatus, NodeStatus, open_further_artifacts};
use onrush_runtime::{Artifact, GuestLog};
use onrush_sql::Database;
use onrush_trust::open_function_secrets;
use onrush_types::{Code, CodedError, FunctionSpec, InvocationId, Label, LogStream, RuntimeKind, VersionNumber};
use tokio::{task::spawn_blocking, time::timeout};

use super::{DeployRequest, Progress, WARNING_STEP};
use crate::{
    Api, ApiError,
    operations::{TrialDeclined, TrialJob, TrialReport, acquire_permit},
};

/// How many workers start a program before it is refused.
const MAX_FAILED_STARTS: usize = 2;

/// How many workers are asked, including those that decline.
const MAX_WORKERS_ASKED: usize = 8;

impl Api {
    /// Checks and tries a version. Only the download has a time limit here: the rest waits for a core on a busy node,
    /// and the runtimes bound it.
    pub(in crate::operations) async fn prepare(
        &self,
        deploy: &DeployRequest,
        databases: &[Arc<Database>],
        progress: &Progress,
    ) -> Result<(), ApiError> {
        self.inspect(deploy, progress).await?;
        let job = TrialJob {
            function: deploy.name.clone(),
            spec: deploy.spec.clone(),
            databases: databases.to_vec(),
            kept_as: None,
        };
        if job.spec.has_processes() && Box::pin(self.start_on_workers(deploy, &job, progress)).await? {
            return Ok(());
        }

        let report = Box::pin(self.try_version(&job, false, progress)).await?;
        if let Some(failure) = &report.failure {
            return Err(explain(&job.spec, failure, "", &report.output));
        }
        report.output.into_iter().for_each(|line| progress.report("printed", line));
        report.warnings.into_iter().for_each(|warning| progress.report(WARNING_STEP, warning));
        Ok(())
    }

    /// Starts a program on this node for another one, without a permission check.
    ///
    /// # Errors
    /// The program was not tried.
    pub async fn try_start_here(&self, job: &TrialJob) -> Result<TrialReport, ApiError> {
        let _permit = acquire_permit(&self.changes, "changes")?;
        // It must get the current secrets.
        self.catalog(true).await?;
        job.databases.iter().for_each(|database| self.deps.databases.define_uncommitted(database));
        let Some(number) = job.kept_as else {
            return Box::pin(self.try_version(job, true, &Progress::default())).await;
        };
        let started = self.deps.control.start_upcoming(job.function.clone(), number, job.spec.clone()).await;
        let failure = started.err().map(|why| CodedError::new(Code::FunctionFailed, why));
        Ok(TrialReport { failure, ..TrialReport::default() })
    }

    /// The checks that every node can make.
    async fn inspect(&self, deploy: &DeployRequest, progress: &Progress) -> Result<(), ApiError> {
        let runtime = self.runtime(deploy.spec.runtime)?;
        progress.report("inspecting", format!("sha256 {}", deploy.spec.artifact.digest.short()));
        let download = async {
            let path = self.deps.artifacts.open(deploy.spec.artifact).await?;
            if let Some(archive) = deploy.spec.assets {
                self.deps.assets.check(archive).await?;
            }
            if let Some(pictures) = &self.deps.pictures {
                let checked = pictures.check(&deploy.spec).await;
                checked.map_err(|error| ApiError::new(error.code, error.to_string()))?;
            }
            Ok::<_, ApiError>(path)
        };
        let path = timeout(self.config.prepare_timeout, download).await.map_err(|_| self.took_too_long())??;
        if deploy.spec.runtime == RuntimeKind::Process && progress.has_listener() {
            warn_of_credentials(path.clone(), progress).await;
        }
        // A program is checked while it is unpacked.
        let is_wasm = deploy.spec.runtime == RuntimeKind::Wasm;
        let world = if is_wasm { runtime.inspect(path).await?.world } else { String::new() };
        report_preparation(progress, &deploy.spec, world);
        Ok(())
    }

    /// Returns false if no live worker supports the trial.
    async fn start_on_workers(
        &self,
        deploy: &DeployRequest,
        job: &TrialJob,
        progress: &Progress,
    ) -> Result<bool, ApiError> {
        let status = self.deps.control.status();
        let workers = order_workers(&status);
        let mut failed: Vec<(&Label, CodedError, Vec<String>)> = Vec::new();
        let mut declined = Vec::new();
        let mut has_old_worker = false;
        for &node in &workers {
            match self.start_on(&status, node, deploy, job, progress).await? {
                Ok(TrialReport { failure: None, warnings, .. }) => {
                    let others = failed.iter().map(|(name, why, _)| format!("it does not start on node {name}: {why}"));
                    others.chain(warnings).for_each(|warning| progress.report(WARNING_STEP, warning));
                    return Ok(true);
                }
                Ok(TrialReport { failure: Some(why), output, .. }) => failed.push((&node.name, why, output)),
                Err(TrialDeclined::Unavailable(why)) => declined.push(format!("node {}: {why}", node.name)),
                Err(TrialDeclined::Unsupported) => has_old_worker = true,
            }
            if failed.len() == MAX_FAILED_STARTS {
                break;
            }
        }

        if let Some((_, failure, output)) = failed.first() {
            let is_only_worker = matches!(workers[..], [only] if only.id == status.answered_by);
            let names: Vec<_> = failed.iter().map(|(name, ..)| format!("on node {name}")).collect();
            let place = if is_only_worker { String::new() } else { format!(" (tried {})", names.join(" and ")) };
            return Err(explain(&job.spec, failure, &place, output));
        }
        if declined.is_empty() || has_old_worker {
            return Ok(false);
        }
        let why = format!("no worker could try to start the program: {}; try again", declined.join("; "));
        Err(ApiError::new(Code::Unavailable, why))
    }

    /// The outer error ends the deploy.
    async fn start_on(
        &self,
        status: &ClusterStatus,
        node: &NodeStatus,
        deploy: &DeployRequest,
        job: &TrialJob,
        progress: &Progress,
    ) -> Result<Result<TrialReport, TrialDeclined>, ApiError> {
        let Some(peers) = self.deps.command_peers.as_ref().filter(|_| node.id != status.answered_by) else {
            return self.try_version(job, true, progress).await.map(Ok);
        };
        // The worker fetches the code from the voters.
        self.secure_code(deploy, &Progress::default()).await?;
        progress.report("starting", format!("the program, once, on node {}", node.name));
        // As much time for the start as for the download.
        let limit = self.config.prepare_timeout.saturating_mul(2);
        let tried = timeout(limit, peers.try_start(node.id, job)).await;
        Ok(tried.unwrap_or_else(|_| Err(TrialDeclined::Unavailable(format!("no result within {limit:?}")))))
    }

    /// Prepares a version on this node, which keeps the compiled code on disk. An error means that it was not tried.
    async fn try_version(
        &self,
        job: &TrialJob,
        is_started: bool,
        progress: &Progress,
    ) -> Result<TrialReport, ApiError> {
        let TrialJob { function, spec, .. } = job;
        let runtime = self.runtime(spec.runtime)?;
        let download = async {
            let path = self.deps.artifacts.open(spec.artifact).await?;
            Ok::<_, ApiError>((path, open_further_artifacts(&*self.deps.artifacts, spec).await?))
        };
        let (path, files) =
            timeout(self.config.prepare_timeout, download).await.map_err(|_| self.took_too_long())??;
        let catalog = self.catalog(false).await?;
        let newest = catalog.functions.get(function).map_or(VersionNumber(0), |known| known.latest.number);
        let mut secrets = Vec::new();
        if is_started {
            let opened = open_function_secrets(&self.deps.vault, &catalog, function, spec);
            secrets = opened.map_err(|why| ApiError::new(Code::Unavailable, why))?;
        }

        let log = Arc::<StartLog>::default();
        let artifact = Artifact {
            function: function.clone(),
            version: newest.next(),
            path,
            digest: spec.artifact.digest,
            files,
            spec: Arc::new(spec.clone()),
            secrets,
            log: log.clone(),
        };
        let failure = match runtime.prepare(artifact).await {
            Ok(prepared) if is_started => {
                progress.report("starting", "the program, once");
                prepared.start_one().await.err()
            }
            Ok(_) => None,
            Err(error) => Some(error),
        };
        Ok(log.to_report(failure.map(|error| CodedError::new(error.code(), error.to_string()))))
    }
}

/// The command line has this warning before the upload. Other clients get it from the node.
async fn warn_of_credentials(package: PathBuf, progress: &Progress) {
    let find = move || File::open(package).map(BufReader::new).map(credentials::find_in_zip).unwrap_or_default();
    let names = spawn_blocking(find).await.unwrap_or_default();
    if !names.is_empty() {
        let why = format!("the package {}: {}. {}", credentials::WARNING, names.join(", "), credentials::ZIP_REMEDY);
        progress.report(WARNING_STEP, why);
    }
}

/// The live workers: first those that take calls, and among them this node and then the lasting ones.
fn order_workers(status: &ClusterStatus) -> Vec<&NodeStatus> {
    let mut workers: Vec<_> = status.nodes.iter().filter(|node| node.roles.worker && node.alive).collect();
    workers.sort_by_key(|node| {
        (node.draining || node.cordoned || !node.ready, node.id != status.answered_by, node.roles.ephemeral)
    });
    workers.truncate(MAX_WORKERS_ASKED);
    workers
}

/// The refusal of a version that has failed its trial.
fn explain(spec: &FunctionSpec, failure: &CodedError, place: &str, output: &[String]) -> ApiError {
    let written: String = output.iter().map(|line| format!("\n  {line}")).collect();
    let written = if written.is_empty() { written } else { format!("; it wrote:{written}") };
    let mut why = format!("{}{place}{written}", failure.why);
    if spec.runtime == RuntimeKind::Js && why.contains("SyntaxError") {
        why.push_str(
            "\nNodes run only JavaScript. If this is TypeScript or JSX, deploy it with `onrush deploy NAME --js FILE`, \
             or compile it first, as with `esbuild FILE --bundle --format=esm`",
        );
    }
    if why.contains("No module named 'pkg_resources'") {
        why.push_str("\nAdd `setuptools<81` to the project's dependencies, because later releases lack pkg_resources");
    }
    ApiError::new(failure.code, why)
}

/// The first and the last lines that a version wrote while it was tried.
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

    fn to_report(&self, failure: Option<CodedError>) -> TrialReport {
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect();
        TrialReport { failure, output, warnings: self.warnings.lock().unwrap_or_else(PoisonError::into_inner).clone() }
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
pub(super) fn report_preparation(progress: &Progress, spec: &FunctionSpec, world: String) {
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
