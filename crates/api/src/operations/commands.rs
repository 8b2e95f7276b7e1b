//! One-off commands in the sandbox of a program: `onrush run`, and what it shares with `before-release`.
//!
//! The node that has the request holds the function's lease, and chooses a worker. A command that may have started is
//! never tried again.

mod lease; // one command of a function at a time, in the whole cluster
mod workers; // which node runs a command, and how

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Catalog, FunctionVersion};
use onrush_runtime::{CommandError, CommandEvent, CommandIo, CommandSpec};
use onrush_types::{Code, FunctionName, RuntimeKind};

pub(crate) use self::lease::CommandLease;
use super::{CommandJob, no_function};
use crate::{
    Api, ApiError, Operation,
    access::with_author,
    audit::{self, AuditedChange},
    state::CommandSlot,
};

/// The time limit of `before-release`, and the default of `onrush run`.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_hours(1);

/// How often a client hears from a command that prints nothing, so that proxies keep its connection.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);

impl Api {
    /// The commands that a stop of this node would break off: those that run here, or whose clients are connected here.
    pub fn count_commands(&self) -> usize {
        self.running_commands.count().max(self.admitted_commands.count())
    }

    /// Refuses a caller who could not read the function's secrets by deploying it.
    pub(crate) fn allow_command(&self, name: &FunctionName) -> Result<(), ApiError> {
        audit::about(AuditedChange::new("run", format_args!("{}/{}", name.namespace, name.name), None));
        self.allow(Some(&name.namespace), Operation::RunCommand)
    }

    /// Starts a command in the function's newest version, in a task of its own. The result waits for its exit code.
    /// Dropping the events stops it.
    pub(crate) fn start_command(
        self: &Arc<Self>,
        name: FunctionName,
        command: CommandSpec,
        mut io: CommandIo,
    ) -> Result<impl Future<Output = Result<u8, ApiError>> + Send + use<>, ApiError> {
        self.allow_command(&name)?;
        let CommandSlot { of_node, of_namespace } = self.admitted_commands.acquire(&name.namespace)?;
        let api = Arc::clone(self);
        let work = async move {
            let _held = of_namespace;
            Box::pin(api.run_command(name, command, &mut io)).await
        };
        Ok(self.run_boxed(of_node, Box::pin(with_author(work))))
    }

    async fn run_command(&self, name: FunctionName, command: CommandSpec, io: &mut CommandIo) -> Result<u8, ApiError> {
        find_program(&*self.catalog(true).await?, &name)?;
        let events = &io.events;
        let report = |text| drop(events.try_send(CommandEvent::Notice(text)));
        let lease = tokio::select! {
            lease = self.acquire_lease(&name, "`onrush run`", report) => lease?,
            () = events.closed() => return Err(ApiError::new(Code::Conflict, "the client has disconnected")),
        };
        self.confirm_author().await?;

        // The wait may have been for a release.
        let catalog = self.catalog(true).await?;
        let FunctionVersion { number, spec, .. } = find_program(&catalog, &name)?;
        let job = CommandJob { function: name, version: *number, spec: spec.clone(), databases: Vec::new(), command };
        let code = self.run_leased(&job, &lease, io).await?;
        if code != 0 {
            audit::set_refusal(Code::FunctionFailed);
        }
        Ok(code)
    }

    /// Runs a command, and stops it if its lease is lost or its events have no reader.
    pub(super) async fn run_leased(
        &self,
        job: &CommandJob,
        lease: &CommandLease,
        io: &mut CommandIo,
    ) -> Result<u8, ApiError> {
        let lost = || {
            let why = "the cluster had no quorum for too long, so the command was stopped to keep it from overlapping \
                       with another one";
            ApiError::new(Code::Conflict, why)
        };
        if lease.lost.is_cancelled() {
            return Err(lost());
        }
        let stop = io.stop.clone();
        let events = io.events.clone();
        let watch = async {
            lease.lost.run_until_cancelled(events.closed()).await;
            stop.cancel();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = self.run_on_worker(job, io) => outcome,
            never = watch => never,
        };

        match outcome {
            Ok(code) => Ok(code),
            Err(CommandError::Lost(why)) => {
                lease.keep_until_expiry();
                Err(ApiError::new(Code::OutcomeUnknown, why))
            }
            Err(_) if lease.lost.is_cancelled() => Err(lost()),
            Err(CommandError::Declined(error) | CommandError::Failed(error)) => Err(error.into()),
        }
    }
}

/// The newest version of a function that can run commands.
fn find_program<'a>(catalog: &'a Catalog, name: &FunctionName) -> Result<&'a FunctionVersion, ApiError> {
    let latest = &catalog.functions.get(name).ok_or_else(|| no_function(name))?.latest;
    let kind = match latest.spec.runtime {
        RuntimeKind::Process => return Ok(latest),
        RuntimeKind::Wasm => "is a component",
        RuntimeKind::Js => "is a script",
        RuntimeKind::Static => "has only static files",
    };
    Err(ApiError::bad_request(format!(
        "{name} {kind}, and only programs and images can run commands. `onrush invoke` calls a function, and \
         `onrush db migrate` applies SQL files"
    )))
}
