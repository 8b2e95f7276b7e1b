//! A node of `onrush dev`, as a child process.

use std::{path::PathBuf, process::Stdio, time::Duration};

use onrush_types::Code;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, BufReader},
    process::Command,
    sync::watch,
};

use super::ports::NodePorts;
use crate::{error::CliError, output};

/// If a node needs more time to start, its log is shown.
const QUIET_START: Duration = Duration::from_secs(10);

/// The log of a node. Lines of a successful start are dropped, except warnings and errors.
struct NodeLog {
    name: String,
    /// The lines so far, until it is clear whether they are shown.
    buffered: Mutex<Option<Vec<String>>>,
}

impl NodeLog {
    fn new(name: String) -> Self {
        Self { name, buffered: Mutex::new(Some(Vec::new())) }
    }

    fn add_line(&self, line: &str) {
        match self.buffered.lock().as_mut() {
            Some(buffered) if !line.contains("WARN") && !line.contains("ERROR") => buffered.push(line.to_owned()),
            Some(_) | None => output::print_note(format_args!("{} | {line}", self.name)),
        }
    }

    /// Drops the buffered lines. Later ones are shown.
    fn discard_buffer(&self) {
        self.buffered.lock().take();
    }

    /// Shows the buffered lines, and all later ones.
    fn print_buffer(&self) {
        let buffered = self.buffered.lock().take();
        buffered.into_iter().flatten().for_each(|line| output::print_note(format_args!("{} | {line}", self.name)));
    }
}

/// Settings that all nodes share.
pub(super) struct NodeOptions {
    /// The directory that contains the data directories of the nodes.
    pub(super) directory: PathBuf,
    /// The settings file of all nodes.
    pub(super) settings: PathBuf,
    pub(super) seeds: Vec<String>,
    pub(super) voters: u8,
    pub(super) process_isolation: String,
}

/// The process of a node. It ends with `onrush dev`, even if that is killed.
pub(super) struct NodeProcess {
    pub(super) name: String,
    pid: Option<Pid>,
    ready: watch::Receiver<bool>,
    /// The exit status, once the process has ended.
    exit_status: watch::Receiver<Option<String>>,
}

impl NodeProcess {
    /// Starts node `number`, counted from 1.
    pub(super) fn start(number: usize, ports: &NodePorts, options: &NodeOptions) -> Result<Self, CliError> {
        let name = format!("node-{number}");
        let mut process = command(&name, ports, options)?
            .spawn()
            .map_err(|error| CliError::internal(format!("{name} cannot be started: {error}")))?;
        let pid = process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let (ready_sender, ready) = watch::channel(false);
        let (exit_sender, exit_status) = watch::channel(None);
        let stdout = process.stdout.take();
        let stderr = process.stderr.take();
        let log = NodeLog::new(name.clone());
        tokio::spawn(async move {
            let read_stdout = read_lines(stdout, |line| {
                if line == "ready" {
                    log.discard_buffer();
                    ready_sender.send_replace(true);
                }
            });
            let read_stderr = read_lines(stderr, |line| log.add_line(line));
            let show_slow_start = async {
                tokio::time::sleep(QUIET_START).await;
                log.print_buffer();
                std::future::pending().await
            };
            let exited = async { tokio::join!(process.wait(), read_stdout, read_stderr).0 };
            let status = tokio::select! { status = exited => status, never = show_slow_start => never };
            log.print_buffer();
            exit_sender.send_replace(Some(status.map_or_else(|error| error.to_string(), |status| status.to_string())));
        });
        Ok(Self { name, pid, ready, exit_status })
    }

    /// Waits until the node serves calls.
    pub(super) async fn wait_until_ready(&mut self) -> Result<(), CliError> {
        tokio::select! {
            outcome = self.ready.wait_for(|ready| *ready) => if outcome.is_ok() { return Ok(()) },
            _ = self.exit_status.wait_for(Option::is_some) => {}
        }
        let status = self.wait_for_exit().await;
        let why = format!("{} ended before it was ready ({status}); see its log lines above", self.name);
        Err(CliError::new(Code::Unavailable, why))
    }

    /// Waits until the process has ended, and returns its exit status.
    pub(super) async fn wait_for_exit(&mut self) -> String {
        let status = self.exit_status.wait_for(Option::is_some).await;
        status.ok().and_then(|status| status.clone()).unwrap_or_else(|| "unknown".to_owned())
    }

    /// Completes when the process has ended. Does not borrow the node, so that it can be spawned.
    pub(super) fn exited(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut exit_status = self.exit_status.clone();
        async move { drop(exit_status.wait_for(Option::is_some).await) }
    }

    /// Drains the node and ends the process.
    pub(super) fn terminate(&self) {
        self.send_signal(Signal::TERM);
    }

    /// Ends the process at once.
    pub(super) fn kill(&mut self) {
        self.send_signal(Signal::KILL);
    }

    fn send_signal(&self, signal: Signal) {
        // After the end of the process, its id may belong to another one.
        if let Some(pid) = self.pid.filter(|_| self.exit_status.borrow().is_none()) {
            let _ended = kill_process(pid, signal).is_err();
        }
    }
}

fn command(name: &str, ports: &NodePorts, options: &NodeOptions) -> Result<Command, CliError> {
    let program = std::env::current_exe()
        .map_err(|error| CliError::internal(format!("the path of this program is unknown: {error}")))?;
    let mut command = Command::new(program);
    command.args(["start", "--insecure", "--die-with-parent", "--name", name]);
    command.arg("--data-dir").arg(options.directory.join(name));
    command.arg("--config").arg(&options.settings);
    for (flag, address) in [("--gateway", ports.gateway()), ("--api", ports.api()), ("--peer", ports.peer())] {
        command.args([flag, &address.to_string()]);
    }
    command.args(["--voters", &options.voters.to_string()]);
    command.args(options.seeds.iter().flat_map(|seed| ["--seed", seed]));
    command.args(["--process-isolation", &options.process_isolation]);
    // A process group of its own, so that the terminal sends Ctrl-C only to `onrush dev`, which then stops the nodes.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    Ok(command)
}

async fn read_lines(stream: Option<impl AsyncRead + Unpin>, mut handle_line: impl FnMut(&str)) {
    let Some(stream) = stream else { return };
    let mut lines = BufReader::new(stream).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        handle_line(&line);
    }
}
