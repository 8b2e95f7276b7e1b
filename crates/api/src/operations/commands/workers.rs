//! Chooses the worker for a command, and runs a command on this node.

use std::sync::Arc;

use onrush_catalog::{ClusterStatus, NodeStatus, open_further_artifacts};
use onrush_runtime::{Artifact, CommandError, CommandEvent, CommandIo, CommandResult, GuestLog};
use onrush_trust::open_function_secrets;
use onrush_types::{Code, CodedError, InvocationId, LogStream};
use tokio::{sync::mpsc, time::timeout};

use crate::{Api, ApiError, operations::CommandJob};

/// How many workers may decline a command before it fails.
const MAX_WORKERS_ASKED: usize = 3;

/// Turns the platform's lines into notices. The output itself reaches the caller unchanged, and is not logged.
struct NoticeLog(mpsc::WeakSender<CommandEvent>);

impl GuestLog for NoticeLog {
    fn line(&self, _invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        if stream == LogStream::Platform
            && let Some(events) = self.0.upgrade()
        {
            drop(events.try_send(CommandEvent::Notice(text.to_owned())));
        }
    }
}

impl Api {
    pub(super) async fn run_on_worker(&self, job: &CommandJob, io: &mut CommandIo) -> CommandResult {
        let status = self.deps.control.status();
        let mut reasons = Vec::new();
        let mut code = Code::Unavailable;
        for node in choose_workers(&status) {
            let outcome = match &self.deps.command_peers {
                Some(peers) if node.id != status.answered_by => peers.run(node.id, job, io).await,
                Some(_) | None => self.run_command_here(job, io).await,
            };
            let Err(CommandError::Declined(error)) = outcome else { return outcome };
            reasons.push(format!("node {}: {error}", node.name));
            code = error.code;
        }
        if reasons.is_empty() {
            reasons.push("`onrush node list` shows no worker that takes calls and can isolate programs".to_owned());
        }
        Err(CommandError::Declined(CodedError::new(
            code,
            format!("the command was not started: {}", reasons.join("; ")),
        )))
    }

    /// Runs a command on this node, without a permission check and without its lease.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn run_command_here(&self, job: &CommandJob, io: &mut CommandIo) -> CommandResult {
        let decline = |error: ApiError| CommandError::Declined(CodedError::new(error.code, error.message));
        let _slot = self.running_commands.acquire(&job.function.namespace).map_err(decline)?;
        let runtime = self.runtime(job.spec.runtime).map_err(decline)?;
        job.databases.iter().for_each(|database| self.deps.databases.define_uncommitted(database));

        let open = Box::pin(self.open_version(job, Arc::new(NoticeLog(io.events.downgrade()))));
        let Some(artifact) = io.stop.run_until_cancelled(timeout(self.config.prepare_timeout, open)).await else {
            return Err(CommandError::failed(Code::Conflict, "the command was stopped before its start"));
        };
        let artifact = artifact.unwrap_or_else(|_| Err(self.took_too_long())).map_err(decline)?;
        runtime.run_command(artifact, &job.command, io).await
    }

    async fn open_version(&self, job: &CommandJob, log: Arc<NoticeLog>) -> Result<Artifact, ApiError> {
        let CommandJob { function, version, spec, .. } = job;
        // A secret may have been set through another node a moment ago.
        let catalog = self.catalog(true).await?;
        let secrets = open_function_secrets(&self.deps.vault, &catalog, function, spec);
        let secrets = secrets.map_err(|why| ApiError::new(Code::Unavailable, why))?;
        let path = self.deps.artifacts.open(spec.artifact).await?;
        let files = open_further_artifacts(&*self.deps.artifacts, spec).await?;
        Ok(Artifact {
            function: function.clone(),
            version: *version,
            path,
            digest: spec.artifact.digest,
            files,
            spec: Arc::new(spec.clone()),
            secrets,
            log,
        })
    }
}

/// Lasting nodes come before those that may vanish, and this node before others.
fn choose_workers(status: &ClusterStatus) -> Vec<&NodeStatus> {
    let takes_calls = |node: &&NodeStatus| node.roles.worker && node.alive && !node.draining && !node.cordoned;
    let mut workers: Vec<_> = status.nodes.iter().filter(takes_calls).filter(|node| node.lacks.is_empty()).collect();
    workers.sort_by_key(|node| (node.roles.ephemeral, node.id != status.answered_by));
    workers.truncate(MAX_WORKERS_ASKED);
    workers
}
