//! Runs `onrush` commands and nodes as processes.

use std::{path::Path, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{ChildStdout, Command},
};

use crate::{
    logged_process::{LoggedProcess, read_status_bytes},
    shortcuts::{CODE_CACHE, CODE_CACHE_VARIABLE},
};

/// The result of a command.
#[derive(Debug)]
pub struct Output {
    /// The exit code; -1 if a signal ended it.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Output {
    /// The standard output of a successful command.
    ///
    /// # Panics
    /// If it failed, with its output.
    #[track_caller]
    pub fn success(self) -> String {
        assert_eq!(self.code, 0, "the command failed: {}{}", self.stdout, self.stderr);
        self.stdout
    }

    /// The standard output of a successful command, as JSON.
    ///
    /// # Panics
    /// If it failed, or printed something else.
    #[track_caller]
    pub fn json(self) -> serde_json::Value {
        let text = self.success();
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("invalid JSON ({error}): {text}"))
    }
}

/// Runs a client command.
///
/// # Panics
/// If it cannot be started, or takes longer than a minute.
pub async fn run(exe: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(exe);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(60), command.output()).await;
    let output = output.unwrap_or_else(|_| panic!("`onrush {}` did not end", arguments.join(" ")));
    let output = output.unwrap_or_else(|error| panic!("{}: {error}", exe.display()));
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Output { code: output.status.code().unwrap_or(-1), stdout: text(output.stdout), stderr: text(output.stderr) }
}

/// A running `onrush start`; killed when it is dropped.
#[derive(Debug)]
pub struct NodeProcess {
    process: LoggedProcess,
    lines: Lines<BufReader<ChildStdout>>,
}

impl NodeProcess {
    /// Starts a node and appends its log to `log`.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start(exe: &Path, arguments: &[String], log: &Path) -> Self {
        Self::start_with_environment(exe, arguments, &[], log)
    }

    /// The same, with further environment variables.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start_with_environment(exe: &Path, arguments: &[String], variables: &[(&str, &Path)], log: &Path) -> Self {
        let mut command = Command::new(exe);
        if !variables.iter().any(|(name, _)| *name == CODE_CACHE_VARIABLE) {
            command.env(CODE_CACHE_VARIABLE, &*CODE_CACHE);
        }
        command.arg("start").args(arguments).envs(variables.iter().copied());
        let (process, stdout) = LoggedProcess::start_piped(&mut command, log).expect("a running node");
        Self { process, lines: BufReader::new(stdout).lines() }
    }

    /// Waits until the node prints `ready`. Returns the lines before that.
    ///
    /// # Panics
    /// If the process exits first, or after `limit`; with its log.
    pub async fn ready(&mut self, limit: Duration) -> Vec<String> {
        self.read_until("ready", limit).await
    }

    /// Waits for a line on standard output that ends with `text`. Returns the lines before it.
    ///
    /// # Panics
    /// If the process exits first, or after `limit`; with its log.
    pub async fn read_until(&mut self, text: &str, limit: Duration) -> Vec<String> {
        let mut before = Vec::new();
        loop {
            match tokio::time::timeout(limit, self.lines.next_line()).await {
                Ok(Ok(Some(line))) if line.ends_with(text) => return before,
                Ok(Ok(Some(line))) => before.push(line),
                Ok(Ok(None) | Err(_)) => panic!("the node exited before it printed {text:?}:\n{}", self.log()),
                Err(_) => panic!("the node has not printed {text:?} after {limit:?}:\n{}", self.log()),
            }
        }
    }

    /// Sends `SIGKILL` and waits for the end of the process.
    ///
    /// # Panics
    /// If the process cannot be killed.
    pub async fn kill(&mut self) {
        self.process.kill().await.expect("the process can be killed");
    }

    /// Sends a signal.
    ///
    /// # Panics
    /// If the process has exited.
    pub fn signal(&self, signal: rustix::process::Signal) {
        self.process.signal(signal).expect("a running process");
    }

    /// Waits for the end of the process. Returns its exit code, or -1 if a signal ended it.
    ///
    /// # Panics
    /// After `limit`; with its log.
    pub async fn ended(&mut self, limit: Duration) -> i32 {
        self.process.wait(limit).await.expect("the node exits").code().unwrap_or(-1)
    }

    /// Its log so far.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Its process id.
    pub const fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Its resident memory in bytes.
    ///
    /// # Panics
    /// If the process has exited.
    pub fn resident(&self) -> u64 {
        read_status_bytes(self.pid(), "VmRSS").expect("a running process")
    }
}
