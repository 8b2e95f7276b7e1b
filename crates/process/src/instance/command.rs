//! A one-off command: a process with the sandbox and the environment of a version, whose streams go to its caller.

use std::{sync::Arc, time::Duration};

use onrush_runtime::{CommandError, CommandEvent, CommandIo, CommandResult, CommandSpec};
use onrush_sandbox::{CommandStreams, ProcessTree, ProgramHandle, RunningProgram, find_shell_exit_code, to_exit_code};
use onrush_types::{Code, CodedError};
use rustix::process::{Signal, kill_process, kill_process_group};
use tokio::process::Child;
use tokio_util::sync::DropGuard;

use super::{ProcessGroup, ProcessTemplate, command_pipes::CommandPipes};
use crate::{
    freeze_guard::guard_group,
    local_api::LocalApi,
    memory_watch,
    metrics::{self, RunningProcess},
    orphan_reaper::TrackedGroup,
    process_command::{EndpointVariable, build_command, port_variables},
    runtime_api_session::RuntimeApiSession,
    scratch::lost_data,
};

/// Time between SIGTERM and SIGKILL. Not the function's `stop-timeout`, because the next command starts when the lease
/// of a lost one expires.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// The process of a command. Dropping it kills everything that the command has started.
struct CommandProcess {
    child: Child,
    group: ProcessGroup,
    program: Arc<ProgramHandle>,
    session: Arc<RuntimeApiSession>,
    _tracked: Option<TrackedGroup>,
    _freeze_guard: Option<DropGuard>,
    _local_api: Option<DropGuard>,
    _egress: DropGuard,
    _running: RunningProcess,
}

/// Runs the entry point of `template` to its end.
pub(crate) async fn run_command(
    template: Arc<ProcessTemplate>,
    spec: &CommandSpec,
    io: &mut CommandIo,
) -> CommandResult {
    let (streams, node_streams) =
        CommandStreams::open(spec.terminal.as_ref().map(|terminal| (terminal.rows, terminal.columns)))
            .map_err(decline)?;
    let pipes = CommandPipes::new(node_streams, &template).map_err(decline)?;
    let mut process = match CommandProcess::start(&template, spec, streams, io).await? {
        Ok(process) => process,
        Err(why) => {
            metrics::record_command(&spec.line, false);
            return report_failed_start(&template.entry.name, &why, io).await;
        }
    };

    let has_ended = process.group.has_ended.clone();
    let stop = io.stop.clone();
    let supervise = process.supervise(&template, spec.timeout, stop.cancelled());
    let (mut outcome, ()) = tokio::join!(supervise, pipes.relay(io, &has_ended));

    let program = Arc::clone(&process.program);
    drop(process);
    match tokio::task::spawn_blocking(move || lost_data::check_command(&template, &program)).await {
        Ok(Ok(None)) => {}
        Ok(Ok(Some(warning))) => drop(stop.run_until_cancelled(io.events.send(CommandEvent::Notice(warning))).await),
        Ok(Err(why)) if outcome == Ok(0) => outcome = Err(CommandError::failed(Code::BadRequest, why)),
        Ok(Err(why)) => drop(stop.run_until_cancelled(io.events.send(CommandEvent::Notice(why))).await),
        Err(error) => outcome = Err(CommandError::failed(Code::Internal, format!("cannot check its files: {error}"))),
    }
    metrics::record_command(&spec.line, outcome == Ok(0));
    outcome
}

/// A program that is missing or not executable ends as in a shell.
async fn report_failed_start(program: &str, why: &str, io: &CommandIo) -> CommandResult {
    let message = format!("{program} cannot be started: {why}");
    let Some(code) = find_shell_exit_code(why) else { return Err(CommandError::failed(Code::BadRequest, message)) };
    let line = CommandEvent::Stderr(format!("{message}\n").into());
    drop(io.stop.run_until_cancelled(io.events.send(line)).await);
    Ok(code)
}

fn decline(why: impl std::fmt::Display) -> CommandError {
    CommandError::Declined(CodedError::new(Code::Internal, format!("the command cannot be started: {why}")))
}

fn stopped() -> CommandError {
    CommandError::failed(Code::Conflict, "the command was stopped")
}

impl CommandProcess {
    /// The inner error says why the program itself does not start.
    async fn start(
        template: &ProcessTemplate,
        spec: &CommandSpec,
        streams: CommandStreams,
        io: &CommandIo,
    ) -> Result<Result<Self, String>, CommandError> {
        let session = RuntimeApiSession::new(&[]);
        let mut launch = template.sandbox.prepare_launch().await.map_err(decline)?;
        launch.share_written_folders();
        let local_api = LocalApi::start(&session, template, &mut launch).await.map_err(decline)?;
        let egress = template.egress.serve(launch.take_egress_listeners(), &template.spec.environment);
        let mut variables = local_api.variables;
        variables.extend(egress.variables);
        // Settings that a command shares with the server may read it.
        let (port, _) = template.choose_port().map_err(decline)?;
        variables.extend(port.into_iter().flat_map(|port| port_variables(template, port)));
        variables.extend(spec.terminal.as_ref().map(|it| EndpointVariable { name: "TERM", value: it.term.clone() }));

        if io.stop.is_cancelled() {
            return Err(stopped());
        }
        let started = launch.start_command(build_command(template, &variables), streams).await;
        let RunningProgram { child, handle: program } = match started {
            Ok(running) => running,
            Err(why) => return Ok(Err(why)),
        };
        let group = ProcessGroup::of(&child);
        Ok(Ok(Self {
            _tracked: group.id.map(|id| template.reaper.track(id)),
            // As for the reaper, a machine without a shell still runs commands.
            _freeze_guard: group.id.and_then(|id| guard_group(id).ok()),
            child,
            group,
            program,
            session,
            _local_api: local_api.stop_guard,
            _egress: egress.stop_guard,
            _running: RunningProcess::new(),
        }))
    }

    /// Returns when the command has ended, by itself or because of a limit or `stop`.
    async fn supervise(
        &mut self,
        template: &ProcessTemplate,
        timeout: Duration,
        stop: impl Future<Output = ()>,
    ) -> CommandResult {
        let watched = self.group.id.zip(template.sandbox.watched_memory());
        let calls = &self.session.running;
        let exceeded_memory = async {
            let (root, limit) = watched?;
            memory_watch::wait_until_above(root, limit, calls).await;
            Some(limit)
        };
        let ended = tokio::select! {
            status = self.child.wait() => Ok(status),
            () = stop => Err(stopped()),
            () = tokio::time::sleep(timeout) => {
                let why = format!("the command was stopped after its limit of {}", humantime::format_duration(timeout));
                Err(CommandError::failed(Code::DeadlineExceeded, why))
            }
            Some(limit) = exceeded_memory => {
                let why = format!("the command exceeded the function's `memory` of {} MiB", limit >> 20);
                Err(CommandError::failed(Code::FunctionFailed, why))
            }
        };
        if ended.is_err() {
            self.terminate().await;
        }
        // As long as the group has processes, its id is not used again. Without any, there is nothing to kill.
        if let Some(group) = self.group.id {
            kill_process_group(group, Signal::KILL).ok();
        }
        self.group.has_ended.cancel();

        let status = ended?.map_err(|error| CommandError::failed(Code::Internal, error.to_string()))?;
        match self.program.kill_reason().filter(|_| !status.success()) {
            Some(why) => Err(CommandError::failed(Code::FunctionFailed, format!("the command was killed: {why}"))),
            None => Ok(to_exit_code(status)),
        }
    }

    /// Sends SIGTERM to all its processes, and SIGKILL if it does not end in time.
    async fn terminate(&mut self) {
        for signal in [Signal::TERM, Signal::KILL] {
            let tree = self.program.pid().map(ProcessTree::read).unwrap_or_default();
            // The sandbox ends with its init process, which would cut the grace period short.
            let spared = self.program.init_pid().filter(|_| signal == Signal::TERM);
            for pid in tree.pids().filter(|pid| Some(*pid) != spared) {
                kill_process(pid, signal).ok();
            }
            if tokio::time::timeout(STOP_GRACE, self.child.wait()).await.is_ok() {
                return;
            }
        }
    }
}
