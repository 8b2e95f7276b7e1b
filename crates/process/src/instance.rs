//! One process: started with a way for calls to reach it, and ended together with all processes that it has started.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use onrush_runtime::{GuestLog, LineWriter};
use onrush_sandbox::{ProcessTree, ProgramHandle, RunningProgram, Sandbox, StartClock, StartCost, is_alive};
use onrush_seams::{Entropy as _, OsEntropy, WallClock};
use onrush_types::{FunctionSpec, InvocationId, LAMBDA_FUNCTION_NAME, LAMBDA_PREFIX, LogStream, SecretValue};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};
use tokio::{process::Child, time::Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::output_pipe::OutputPipe;
pub(crate) use self::{command::run_command, watchdog::Liveness};
use crate::{
    Config,
    egress::{ProgramEgress, ServedEgress},
    entry_point::EntryPoint,
    http_client::ServerKind,
    http_port::{HttpPort, ReservedPort},
    http_probe::OptionsTolerance,
    local_api::LocalApi,
    memory_watch,
    metrics::{self, FrozenProcess, RunningProcess},
    orphan_reaper::{OrphanReaper, TrackedGroup},
    process_command::{build_command, port_variables},
    runtime_api_session::{ProcessPhase, RuntimeApiSession},
    scratch::ReadOnlyWatch,
    script::{ScriptPorts, is_out_of_heap},
    server_ports::ServerPorts,
    usage_meter::{SampledUsage, UsageMeter},
    version_files::VersionFiles,
};

mod command; // one-off commands
mod command_pipes; // their input and output
mod output_pipe;
mod start_outcome; // waits until a process is ready, and explains why it is not
mod watchdog; // replaces a server that answers nothing any more

/// Begins the reason of a process that has ended; its exit status follows.
pub(crate) const PROCESS_ENDED: &str = "the process ended: ";

/// How often processes that are not the node's children are checked for their end.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The region of functions that do not set their own.
const DEFAULT_REGION: &str = "us-east-1";

/// Everything that the processes of a version are started with.
pub(crate) struct ProcessTemplate {
    pub(crate) config: Arc<Config>,
    pub(crate) files: VersionFiles,
    pub(crate) entry: EntryPoint,
    pub(crate) sandbox: Sandbox,
    pub(crate) function: String,
    pub(crate) version: String,
    pub(crate) spec: Arc<FunctionSpec>,
    pub(crate) secrets: Vec<(String, SecretValue)>,
    /// None on a node without access to the cluster's state.
    pub(crate) state: Option<crate::state_api::ProgramAccess>,
    pub(crate) log: Arc<dyn GuestLog>,
    pub(crate) egress: Arc<ProgramEgress>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) reaper: OrphanReaper,
    /// The ports of a server that has a sandbox, but no image.
    pub(crate) package_ports: Option<ServerPorts>,
    /// Set while a start decides whether the version replaces another.
    pub(crate) is_trial: AtomicBool,
    /// Set until a start on this node has written no database outside of `scratch`. The node that deploys a version
    /// may be unable to start it.
    pub(crate) needs_file_check: AtomicBool,
    /// The same as `log`, if the package or the image is read-only.
    pub(crate) read_only_watch: Option<Arc<ReadOnlyWatch>>,
    pub(crate) options_tolerance: Arc<OptionsTolerance>,
}

impl ProcessTemplate {
    /// Maximum number of concurrent calls in one process.
    pub(crate) fn max_calls(&self) -> usize {
        let default = if self.spec.process.http { self.config.server_calls } else { 1 };
        self.spec.process.calls.map_or(default, |calls| usize::try_from(calls).unwrap_or(usize::MAX)).max(1)
    }

    const fn server_kind(&self) -> ServerKind {
        if self.files.script.is_some() { ServerKind::Engine } else { ServerKind::Unknown }
    }

    /// The region whose services the function calls, as far as it says so.
    pub(crate) fn region(&self) -> &str {
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter();
        let mut set = variables.filter_map(|name| self.spec.environment.get(name)).filter(|region| !region.is_empty());
        set.next().map_or(DEFAULT_REGION, String::as_str)
    }

    /// The function's name for its own code: that of the AWS Lambda API, if it was deployed there.
    pub(crate) fn lambda_name(&self) -> &str {
        self.spec.annotations.get(LAMBDA_FUNCTION_NAME).unwrap_or(&self.function)
    }

    /// The version for its own code. The Lambda API has other numbers, and none for the newest version.
    pub(crate) fn lambda_version(&self) -> &str {
        let is_lambda = self.spec.annotations.keys().any(|name| name.starts_with(LAMBDA_PREFIX));
        if is_lambda { "$LATEST" } else { &self.version }
    }

    pub(crate) fn start_timeout(&self) -> Duration {
        self.config.start_timeout(&self.spec.process)
    }

    fn stop_timeout(&self) -> Duration {
        self.spec.process.stop_timeout.unwrap_or(self.config.stop_grace)
    }

    /// None without a sandbox, because the ports of the host are not the program's own.
    pub(crate) fn ports(&self) -> Option<&ServerPorts> {
        self.files.image.as_ref().map(|image| &image.ports).or(self.package_ports.as_ref())
    }

    /// The value of `$PORT`; none if the program is not a server. Without a sandbox, the port is reserved on the host.
    fn choose_port(&self) -> Result<(Option<u16>, Option<ReservedPort>), String> {
        match self.ports() {
            _ if !self.spec.process.http => Ok((None, None)),
            Some(ports) => Ok((Some(ports.expected), None)),
            None => ReservedPort::find().map(|reserved| (Some(reserved.number), Some(reserved))),
        }
    }

    fn take_output(&self, child: &mut Child) -> io::Result<[Arc<OutputPipe>; 2]> {
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let lines = |stream| LineWriter::new(Arc::clone(&self.log), stream, self.config.line);
        Ok([
            OutputPipe::new(stdout.into_owned_fd()?, lines(LogStream::Stdout))?,
            OutputPipe::new(stderr.into_owned_fd()?, lines(LogStream::Stderr))?,
        ])
    }

    /// Adds a line of the platform to the function's log.
    fn log_event(&self, text: &str) {
        self.log.line(None, LogStream::Platform, text);
    }

    /// Adds a line of the platform about a call.
    pub(crate) fn log_call(&self, call: InvocationId, text: &str) {
        self.log.line(Some(call), LogStream::Platform, text);
    }
}

/// A process that can be called.
pub(crate) struct ProcessInstance {
    /// The number by which sessions name it.
    pub(crate) id: u32,
    pub(crate) session: Arc<RuntimeApiSession>,
    /// Set for an HTTP server.
    pub(crate) http_port: Option<HttpPort>,
    pub(crate) start_cost: StartCost,
    pub(crate) liveness: Arc<Liveness>,
    usage: Mutex<UsageMeter>,
    /// `None` while the program runs, which a pre-fork server always does.
    frozen: Mutex<Option<FrozenTree>>,
    output: [Arc<OutputPipe>; 2],
    group: ProcessGroup,
    program: Arc<ProgramHandle>,
    /// Ends the server that the process reaches on loopback.
    _local_api: Option<DropGuard>,
    /// Ends its connections to other hosts.
    _egress: DropGuard,
    template: Arc<ProcessTemplate>,
}

impl ProcessInstance {
    /// Starts a process and waits until it can be called.
    ///
    /// # Errors
    /// Why it cannot be called.
    pub(crate) async fn start(template: &Arc<ProcessTemplate>) -> Result<Self, String> {
        let started_at = Instant::now();
        let may_send_options = !template.options_tolerance.is_fatal();
        let mut started = Self::try_start(template).await;
        if started.is_err() && may_send_options && template.options_tolerance.is_fatal() {
            template.log_event("the server exited after OPTIONS *; starting it again, and asking for GET / instead");
            started = Self::try_start(template).await;
        }
        if let Some(hint) = template.read_only_watch.as_ref().and_then(|watch| watch.find_hint_since(started_at)) {
            started = started.map_err(|why| format!("{why}; {hint}"));
        }
        match &started {
            Ok(_) => metrics::record_start(started_at.elapsed()),
            Err(why) => {
                metrics::record_failed_start();
                template.log_event(&format!("the process does not start: {why}"));
            }
        }
        started
    }

    async fn try_start(template: &Arc<ProcessTemplate>) -> Result<Self, String> {
        let clock = StartClock::new(Instant::now());
        let session = RuntimeApiSession::new(template.files.extensions());
        let mut launch = template.sandbox.prepare_launch().await?;
        let is_trial = template.is_trial.load(Ordering::Relaxed);
        if template.needs_file_check.load(Ordering::Relaxed) {
            launch.share_written_folders();
        }
        let LocalApi { mut variables, port: api_port, stop_guard: local_api } =
            LocalApi::start(&session, template, &mut launch).await?;
        let listeners = launch.take_egress_listeners();
        let ServedEgress { variables: proxy, ports: mut node_ports, stop_guard: egress } =
            template.egress.serve(listeners, &template.spec.environment);
        variables.extend(proxy);
        node_ports.extend(api_port);
        let (port, reserved) = template.choose_port()?;
        variables.extend(port.into_iter().flat_map(|port| port_variables(template, port)));

        let mut command = build_command(template, &variables);
        if let (Some(script), Some(calls), Some(node)) = (&template.files.script, port, api_port) {
            command.args((script.program.arguments)(ScriptPorts { calls, node }));
        }
        let started = launch.start(command, port.is_some()).await;
        let RunningProgram { mut child, handle: program } =
            started.map_err(|why| format!("{} cannot be started: {why}", template.entry.name))?;
        let http_port = port.map(|port| HttpPort::new(port, reserved, Arc::clone(&program), template.server_kind()));
        let group = ProcessGroup::of(&child);
        let output = template.take_output(&mut child).map_err(|error| format!("its output cannot be read: {error}"))?;
        let copies = output.clone().map(|pipe| tokio::spawn(pipe.copy_all()));
        let exit = ExitWatcher {
            session: Arc::clone(&session),
            template: Arc::clone(template),
            program: Arc::clone(&program),
            group: group.id,
            has_ended: group.has_ended.clone(),
            tracked: group.id.map(|id| template.reaper.track(id)),
            _running: RunningProcess::new(),
        };
        tokio::spawn(exit.run(child));
        let instance = Self {
            id: u32::try_from(OsEntropy.next_u64() >> 32).unwrap_or_default(),
            session,
            http_port,
            start_cost: StartCost::default(),
            liveness: Arc::default(),
            usage: Mutex::default(),
            frozen: Mutex::default(),
            output,
            group,
            program,
            _local_api: local_api,
            _egress: egress,
            template: Arc::clone(template),
        };
        instance.finish_start(&clock, &node_ports, is_trial, copies).await
    }

    /// Whether replies may continue after the call's deadline.
    pub(crate) fn is_streaming(&self) -> bool {
        self.template.spec.limits.streaming
    }

    /// Assigns further output to this call, if the process has one call at a time.
    pub(crate) fn assign_output(&self, call: InvocationId) {
        if self.template.max_calls() == 1 {
            self.output.iter().for_each(|pipe| pipe.lines.begin(call));
        }
    }

    /// Logs what the process has written before its reply. The reply may overtake that, which would then be missing
    /// from the call's log, or be assigned to the next call.
    pub(crate) fn log_waiting_output(&self) {
        self.output.iter().for_each(|pipe| pipe.copy_waiting());
    }

    /// Empty after the end of the process, whose id may then belong to another one.
    fn read_tree(&self) -> ProcessTree {
        self.program.pid().filter(|_| !self.group.has_ended.is_cancelled()).map(ProcessTree::read).unwrap_or_default()
    }

    /// What the program has used since the last sample.
    pub(crate) fn sample_usage(&self) -> SampledUsage {
        self.usage.lock().sample(&self.read_tree())
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.read_tree().anonymous_bytes()
    }

    /// Stops all processes of the program until [`ProcessInstance::resume`]. A pre-fork server keeps running: after a
    /// pause, its master would kill the workers for having missed their heartbeats. So does the init process of a
    /// sandbox, which has to end the sandbox if the node is killed.
    pub(crate) fn freeze(&self) {
        let tree = self.read_tree();
        if tree.has_workers() {
            return;
        }

        let running = tree.pids().filter(|pid| Some(*pid) != self.program.init_pid() && is_alive(*pid));
        let pids: Vec<_> = running.filter(|pid| kill_process(*pid, Signal::STOP).is_ok()).collect();
        if !pids.is_empty() {
            *self.frozen.lock() = Some(FrozenTree { pids, _counted: FrozenProcess::new() });
        }
    }

    /// Whether one of the frozen processes was killed. Its parent is frozen too, so it cannot report that by exiting.
    pub(crate) fn was_killed_while_frozen(&self) -> bool {
        self.frozen.lock().as_ref().is_some_and(|frozen| !frozen.pids.iter().copied().all(is_alive))
    }

    pub(crate) fn resume(&self) {
        let Some(frozen) = self.frozen.lock().take() else { return };
        for pid in frozen.pids.into_iter().rev() {
            // Fails if it was killed meanwhile.
            kill_process(pid, Signal::CONT).ok();
        }
    }

    /// Asks the process to end, and kills it when its time is over.
    pub(crate) async fn stop(self: Arc<Self>) {
        let grace = self.template.stop_timeout();
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        self.session.end("it was asked to end");
        self.resume();
        self.session.extensions.notify_shutdown(self.template.clock.now_ms().saturating_add(grace_ms));
        let ended = async {
            self.terminate_behind_shells().await;
            if !self.group.has_ended.is_cancelled() {
                // May wait for ever, because a program in a sandbox can stop the init process that stays with it.
                self.program.terminate().await;
            }
            self.group.has_ended.cancelled().await;
        };
        // Dropping `self` kills what is left.
        tokio::time::timeout(grace, ended).await.ok();
    }

    /// Asks the programs that a shell runs to end, and waits for them. The shell would not pass the signal on, and
    /// they would be killed as soon as it has ended. Extensions have their own event for that.
    async fn terminate_behind_shells(&self) {
        if !self.template.files.extensions().is_empty() {
            return;
        }
        let signal = self.program.stop_signal();
        let mut pids = self.read_tree().behind_shells(self.program.init_pid(), signal);
        pids.retain(|pid| kill_process(*pid, signal).is_ok());
        while pids.iter().copied().any(is_alive) {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    }
}

/// The processes of a program that `SIGSTOP` has frozen.
struct FrozenTree {
    pids: Vec<Pid>,
    _counted: FrozenProcess,
}

/// A process and all processes that it has started. Dropping it kills them.
struct ProcessGroup {
    id: Option<Pid>,
    /// Cancelled when the process has ended. Its id may then belong to another process.
    has_ended: CancellationToken,
}

impl ProcessGroup {
    fn of(child: &Child) -> Self {
        let id = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        Self { id, has_ended: CancellationToken::new() }
    }

    fn kill(&self) {
        if let Some(id) = self.id.filter(|_| !self.has_ended.is_cancelled()) {
            // Fails if the process has just ended.
            kill_process_group(id, Signal::KILL).ok();
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Waits for the end of a process, and cleans up after it.
struct ExitWatcher {
    session: Arc<RuntimeApiSession>,
    template: Arc<ProcessTemplate>,
    program: Arc<ProgramHandle>,
    group: Option<Pid>,
    has_ended: CancellationToken,
    tracked: Option<TrackedGroup>,
    _running: RunningProcess,
}

impl ExitWatcher {
    /// Waits until the process has ended or must be killed, and returns the reason.
    async fn wait_for_end(&self, child: &mut Child) -> String {
        let script = self.template.files.script.as_ref();
        let exceeded_limit = async {
            // A script has its limit without isolation too, as on the other engine.
            let is_unconfined = script.is_some() && matches!(self.template.sandbox, Sandbox::Unconfined);
            let limit = self.template.sandbox.watched_memory();
            let (root, limit) = self.group.zip(limit.or(is_unconfined.then_some(self.template.spec.limits.memory)))?;
            memory_watch::wait_until_above(root, limit, &self.session.running).await;
            Some(limit)
        };
        let emptied_cache = async { Some(script?.cache.wait_until_emptied().await) };
        tokio::select! {
            Some(reason) = emptied_cache => reason,
            status = child.wait() => match status {
                Ok(status) => match (script, self.program.kill_reason()) {
                    (Some(script), reason) if reason.is_some() || is_out_of_heap(status) => script.describe_memory_limit(),
                    (_, reason) => reason.unwrap_or_else(|| format!("{PROCESS_ENDED}{status}")),
                },
                Err(error) => format!("lost contact with the process: {error}"),
            },
            Some(limit) = exceeded_limit => match script {
                Some(script) => script.describe_memory_limit(),
                None => format!("it exceeded its memory limit of {} MiB", limit >> 20),
            },
        }
    }

    async fn run(self, mut child: Child) {
        let why = self.wait_for_end(&mut child).await;
        let phase = self.session.end(&*why);
        if phase == ProcessPhase::Ready {
            metrics::record_crash();
            self.template.log_event(&why);
        } else if phase != ProcessPhase::Starting && self.session.extensions.has_shutdown_subscriber() {
            // The process was asked to end, and its extensions were notified. They get the same time as the process.
            let group_ended = async {
                while self.group.is_some_and(|group| test_kill_process_group(group).is_ok()) {
                    tokio::time::sleep(EXIT_POLL_INTERVAL).await;
                }
            };
            tokio::time::timeout(self.template.stop_timeout(), group_ended).await.ok();
        }
        // As long as the group has processes, its id is not used again. Without any, there is nothing to kill.
        if let Some(group) = self.group {
            kill_process_group(group, Signal::KILL).ok();
        }
        self.has_ended.cancel();
        drop(self.tracked);
    }
}
