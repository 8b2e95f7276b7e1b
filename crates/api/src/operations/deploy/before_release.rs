//! `before-release`: the command of a new version runs before its trial start, which may need what the command creates.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use onrush_catalog::Catalog;
use onrush_runtime::{CommandEvent, CommandHandle, CommandIo, CommandLine, CommandSpec, GuestLog, LineWriter};
use onrush_sql::Database;
use onrush_types::{Code, FunctionName, FunctionSpec, InvocationId, LogStream, VersionNumber};
use tokio::sync::mpsc;

use super::{DeployRequest, Progress, WARNING_STEP};
use crate::{
    Api, ApiError,
    audit::AuditedChange,
    command_peers::CommandJob,
    operations::commands::{COMMAND_TIMEOUT, CommandLease},
    state::CommandSlot,
};

/// The name of steps that are lines of the command's output, or about it.
pub const BEFORE_RELEASE_STEP: &str = "before-release";

/// Longer lines are truncated.
const MAX_LINE_BYTES: usize = 2 << 10;

/// How much of the end of the output an error has. With gRPC it has to fit into a header.
const MAX_TAIL_BYTES: usize = 3 << 10;

/// The new versions of a change whose commands are due. No other command of their functions starts while it is held,
/// which must be until the commit.
#[derive(Default)]
pub(in crate::operations) struct PendingCommands {
    versions: Vec<(DeployRequest, CommandLease)>,
    _slot: Option<CommandSlot>,
}

impl PendingCommands {
    /// For an error after all commands have run.
    pub(in crate::operations) fn add_finished(&self, error: ApiError) -> ApiError {
        add_finished(error, &self.versions)
    }
}

fn add_finished(mut error: ApiError, finished: &[(DeployRequest, CommandLease)]) -> ApiError {
    for (deploy, _) in finished {
        error.message += &format!("\n{}: before-release has run, and its changes stay", deploy.name);
    }
    error
}

/// Whether a version has a command, and is not live already.
pub(in crate::operations) fn needs_before_release(catalog: &Catalog, deploy: &DeployRequest) -> bool {
    deploy.spec.process.before_release.is_some()
        && live_spec(catalog, &deploy.name) != Some(&deploy.spec)
        && !catalog.requests.contains_key(&deploy.request)
}

fn live_spec<'a>(catalog: &'a Catalog, name: &FunctionName) -> Option<&'a FunctionSpec> {
    catalog.functions.get(name).map(|function| &function.latest.spec)
}

impl Api {
    /// Waits for other commands of these functions. They are sorted by name, so two releases cannot block each other.
    /// `seen` is the catalog from the start of the change.
    pub(in crate::operations) async fn reserve_commands(
        &self,
        seen: &Catalog,
        deploys: Vec<DeployRequest>,
        progress: &Progress,
    ) -> Result<PendingCommands, ApiError> {
        let Some(first) = deploys.first() else { return Ok(PendingCommands::default()) };
        let slot = self.admitted_commands.acquire(&first.name.namespace)?;
        let mut versions = Vec::new();
        for deploy in deploys {
            let progress = progress.of_function(&deploy.name);
            let report = |text: String| progress.report(BEFORE_RELEASE_STEP, text);
            let lease = progress.keep_alive(self.acquire_lease(&deploy.name, "before-release", report)).await??;

            let catalog = self.catalog(true).await?;
            if !needs_before_release(&catalog, &deploy) {
                continue;
            }
            if live_spec(&catalog, &deploy.name) != live_spec(seen, &deploy.name) {
                let why = format!(
                    "{} was deployed or removed in the meantime, so before-release has not run. To deploy this version \
                     anyway, run the command again",
                    deploy.name
                );
                return Err(ApiError::new(Code::Conflict, why).outdated());
            }
            versions.push((deploy, lease));
        }
        Ok(PendingCommands { versions, _slot: Some(slot) })
    }

    /// Runs the commands until one fails, and then prepares and starts their versions.
    pub(in crate::operations) async fn run_before_release(
        &self,
        pending: &PendingCommands,
        databases: &[Arc<Database>],
        progress: &Progress,
    ) -> Result<(), ApiError> {
        for (finished, (deploy, lease)) in pending.versions.iter().enumerate() {
            let FunctionName { namespace, name } = &deploy.name;
            let progress = progress.of_function(&deploy.name);
            let change = AuditedChange::new("before-release", format_args!("{namespace}/{name}"), Some(deploy.request));
            let add_earlier = |error| add_finished(error, &pending.versions[..finished]);
            self.confirm_author().await.map_err(add_earlier)?;
            let run = Box::pin(self.run_one(deploy, lease, databases, &progress));
            self.record_part(change, run).await.map_err(add_earlier)?;
        }
        for (deploy, _) in &pending.versions {
            let prepared = self.prepare(deploy, databases, &progress.of_function(&deploy.name)).await;
            let name_function = |error: ApiError| ApiError::new(error.code, format!("{}: {error}", deploy.name));
            prepared.map_err(|error| pending.add_finished(name_function(error)))?;
        }
        Ok(())
    }

    async fn run_one(
        &self,
        deploy: &DeployRequest,
        lease: &CommandLease,
        databases: &[Arc<Database>],
        progress: &Progress,
    ) -> Result<(), ApiError> {
        let text = deploy.spec.process.before_release.clone().unwrap_or_default();
        progress.report(BEFORE_RELEASE_STEP, format!("running {text}"));
        let catalog = self.catalog(false).await?;
        let newest = catalog.functions.get(&deploy.name).map_or(VersionNumber(0), |function| function.latest.number);
        let job = CommandJob {
            function: deploy.name.clone(),
            version: newest.next(),
            spec: deploy.spec.clone(),
            databases: databases.to_vec(),
            command: CommandSpec { line: CommandLine::BeforeRelease(text), terminal: None, timeout: COMMAND_TIMEOUT },
        };

        let (mut io, CommandHandle { input, events, .. }) = CommandIo::channel();
        drop(input);
        let run = async move { self.run_leased(&job, lease, &mut io).await };
        let (outcome, tail) = tokio::join!(run, progress.keep_alive(show_output(events, progress)));
        let error = match outcome {
            Ok(0) => return Ok(()),
            Ok(code) => ApiError::bad_request(format!("exit code {code}")),
            // Clients and proxies repeat requests that fail with these codes.
            Err(error) if matches!(error.code, Code::DeadlineExceeded | Code::FunctionFailed) => {
                ApiError::bad_request(error.message)
            }
            Err(error) => error,
        };
        let written: String = tail.unwrap_or_default().iter().map(|line| format!("\n  {line}")).collect();
        let written = if written.is_empty() { written } else { format!("; it wrote:{written}") };
        Err(ApiError::new(error.code, format!("{}: before-release failed: {error}{written}", deploy.name)))
    }
}

/// The lines that are complete, and not shown yet.
#[derive(Default)]
struct NewLines(Mutex<Vec<String>>);

impl GuestLog for NewLines {
    fn line(&self, _invocation: Option<InvocationId>, _stream: LogStream, text: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(text.to_owned());
    }
}

/// Reports the output line by line, and returns its last lines.
async fn show_output(mut events: mpsc::Receiver<CommandEvent>, progress: &Progress) -> VecDeque<String> {
    let new_lines = Arc::<NewLines>::default();
    let [stdout, stderr] =
        [LogStream::Stdout, LogStream::Stderr].map(|stream| LineWriter::new(new_lines.clone(), stream, MAX_LINE_BYTES));
    let mut tail = VecDeque::new();
    let mut tail_bytes = 0;
    let mut has_ended = false;
    while !has_ended {
        match events.recv().await {
            Some(CommandEvent::Started) => {}
            Some(CommandEvent::Stdout(bytes)) => stdout.push(&bytes),
            Some(CommandEvent::Stderr(bytes)) => stderr.push(&bytes),
            Some(CommandEvent::Notice(text)) => progress.deliver(WARNING_STEP, format!("before-release: {text}")).await,
            None => {
                stdout.end();
                stderr.end();
                has_ended = true;
            }
        }
        let lines = std::mem::take(&mut *new_lines.0.lock().unwrap_or_else(PoisonError::into_inner));
        for line in lines {
            // With its line end and indentation.
            tail_bytes += line.len() + 3;
            tail.push_back(line.clone());
            while tail_bytes > MAX_TAIL_BYTES {
                tail_bytes -= tail.pop_front().map_or(tail_bytes, |oldest| oldest.len() + 3);
            }
            progress.deliver(BEFORE_RELEASE_STEP, line).await;
        }
    }
    tail
}
