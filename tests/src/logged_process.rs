//! A child process with a log file. Tests, benchmarks and chaos scenarios start their nodes with it.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    process::{Child, ChildStdout, Command},
    time::{Instant, timeout},
};

/// How many lines of the log go into an error.
const LOG_TAIL: usize = 15;

/// A process, running or not; killed on drop.
#[derive(Debug)]
pub struct LoggedProcess {
    child: Child,
    pid: u32,
    log: PathBuf,
    /// When it was started.
    pub started: Instant,
}

impl LoggedProcess {
    /// Appends standard output and error to `log`.
    ///
    /// # Errors
    /// The log cannot be written, or the program cannot be started.
    pub fn start(command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        Self::spawn(command.stdout(open_log(log)?), log)
    }

    /// Appends standard error to `log`, and returns standard output.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_piped(command: &mut Command, log: &Path) -> anyhow::Result<(Self, ChildStdout)> {
        let mut process = Self::spawn(command.stdout(Stdio::piped()), log)?;
        let stdout = process.child.stdout.take().context("standard output is not piped")?;
        Ok((process, stdout))
    }

    fn spawn(command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let child = command.stdin(Stdio::null()).stderr(open_log(log)?).kill_on_drop(true).spawn();
        let child = child.with_context(|| format!("cannot start {}", command.as_std().get_program().display()))?;
        let pid = child.id().context("the process has exited")?;
        Ok(Self { child, pid, log: log.to_owned(), started: Instant::now() })
    }

    /// Stays the same after the process has exited.
    pub const fn pid(&self) -> u32 {
        self.pid
    }

    /// `None` while the process exists, even if it is paused.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// The whole log so far.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The last lines of the log, for error messages.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
    }

    /// Does not wait for the signal's effect.
    ///
    /// # Errors
    /// The process has exited.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        send_signal(self.child.id().context("the process has exited")?, signal)
    }

    /// Waits until the process has exited.
    ///
    /// # Errors
    /// After `limit`, with the end of its log.
    pub async fn wait(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        match timeout(limit, self.child.wait()).await {
            Ok(status) => Ok(status?),
            Err(_) => bail!("the process did not exit within {limit:?}:\n{}", self.log_tail()),
        }
    }

    /// Sends `SIGKILL`, and waits until the process has exited.
    ///
    /// # Errors
    /// Those of the operating system.
    pub async fn kill(&mut self) -> anyhow::Result<()> {
        Ok(self.child.kill().await?)
    }
}

fn open_log(log: &Path) -> anyhow::Result<File> {
    File::options().create(true).append(true).open(log).with_context(|| format!("cannot write {}", log.display()))
}

/// Sends a signal to a process that this program has started.
///
/// # Errors
/// The process has exited.
pub fn send_signal(pid: u32, signal: Signal) -> anyhow::Result<()> {
    let pid = Pid::from_raw(pid.cast_signed()).with_context(|| format!("invalid process id {pid}"))?;
    kill_process(pid, signal).context("the process has exited")
}

/// Reads a size from `/proc/PID/status`, such as `VmRSS`.
///
/// # Errors
/// The process has exited.
pub fn read_status_bytes(pid: u32, field: &str) -> anyhow::Result<u64> {
    let status =
        fs::read_to_string(format!("/proc/{pid}/status")).with_context(|| format!("process {pid} has exited"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let line = line.with_context(|| format!("/proc/{pid}/status has no {field}"))?;
    Ok(line.trim().trim_end_matches(" kB").trim().parse::<u64>()? * 1024)
}
