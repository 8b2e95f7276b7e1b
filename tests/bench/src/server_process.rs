//! A server that is measured: its process, pinned to one core, with its CPU time and memory.

use std::{collections::BTreeSet, ffi::OsStr, fs, net::TcpListener, path::Path, time::Duration};

use anyhow::{Context as _, bail};
use onrush_tests::logged_process::{LoggedProcess, read_status_bytes};
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::{process::Command, time::Instant};

/// How long a server may take to start on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// An empty configuration. The machine's own may prefer a key exchange that browsers do not use, such as P-384.
pub(crate) const DEFAULT_OPENSSL: &str = "/dev/null";

/// A running server with its child processes. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct ServerProcess {
    name: String,
    process: LoggedProcess,
}

impl ServerProcess {
    /// Starts a program on one core. Its output goes to `log`.
    pub(crate) fn start<A: AsRef<OsStr>>(
        core: usize,
        program: &Path,
        arguments: impl IntoIterator<Item = A>,
        log: &Path,
    ) -> anyhow::Result<Self> {
        let name = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // A server is ready when its log says so, and an earlier one may have said that.
        fs::write(log, "").with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = Command::new("taskset");
        command.args(["-c", &core.to_string()]).arg(program).args(arguments);
        // With the first, wasmtime would capture a backtrace per call.
        command.env("RUST_BACKTRACE", "0").env("OPENSSL_CONF", DEFAULT_OPENSSL);
        Ok(Self { name, process: LoggedProcess::start(&mut command, log)? })
    }

    pub(crate) const fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Waits until `is_ready`, which gets the server's output, returns true. `condition` names it in errors.
    pub(crate) async fn wait_until(
        &mut self,
        condition: &str,
        mut is_ready: impl AsyncFnMut(&str) -> bool,
    ) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            if is_ready(&self.process.log()).await {
                return Ok(());
            }
            if let Some(status) = self.process.exit_status() {
                let output = self.process.log_tail();
                bail!("{} exited ({status}) while waiting for {condition}:\n{output}", self.name);
            }
            if start.elapsed() > START_TIMEOUT {
                let output = self.process.log_tail();
                bail!("{} did not start within {START_TIMEOUT:?}, waiting for {condition}:\n{output}", self.name);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until a GET of this URL succeeds.
    pub(crate) async fn wait_until_serving(&mut self, http: &reqwest::Client, url: &str) -> anyhow::Result<()> {
        self.wait_until("a successful reply", async |_| {
            http.get(url).send().await.is_ok_and(|reply| reply.status().is_success())
        })
        .await
    }

    /// The CPU time of the server and its children so far, in steps of 10 ms.
    pub(crate) fn cpu_time(&self) -> anyhow::Result<Duration> {
        with_children(self.pid()).into_iter().map(cpu_time_of).sum()
    }

    /// The same to the microsecond, from the scheduler. Lacks the threads that have ended.
    pub(crate) fn precise_cpu_time(&self) -> anyhow::Result<Duration> {
        with_children(self.pid()).into_iter().map(precise_cpu_time_of).sum()
    }

    /// The resident memory of the server and its children, in bytes.
    pub(crate) fn resident_bytes(&self) -> anyhow::Result<u64> {
        with_children(self.pid()).into_iter().map(resident_bytes_of).sum()
    }

    /// The most resident memory that the server has had, without its children, in bytes.
    pub(crate) fn peak_resident_bytes(&self) -> anyhow::Result<u64> {
        read_status_bytes(self.pid(), "VmHWM")
    }

    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.process.signal(signal)
    }

    /// Stops the server gracefully, and kills it if it does not exit in time.
    pub(crate) async fn stop(mut self) {
        let signalled = self.signal(Signal::TERM);
        if signalled.is_ok() && self.process.wait(Duration::from_secs(8)).await.is_ok() {
            return;
        }
        drop(self.process.kill().await);
    }

    /// `kill -9`.
    pub(crate) async fn kill(mut self) -> anyhow::Result<()> {
        self.process.kill().await
    }
}

/// A process and its children. The measured servers have no grandchildren that stay.
fn with_children(pid: u32) -> Vec<u32> {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let children = children.split_whitespace().filter_map(|child| child.parse().ok());
    std::iter::once(pid).chain(children).collect()
}

fn cpu_time_of(pid: u32) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).with_context(|| format!("process {pid} has exited"))?;
    let ticks = parse_cpu_ticks(&stat).with_context(|| format!("/proc/{pid}/stat has an unexpected format"))?;
    Ok(Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()))
}

fn precise_cpu_time_of(pid: u32) -> anyhow::Result<Duration> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).with_context(|| format!("process {pid} has exited"))?;
    let statistics = threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("schedstat")).ok());
    // The fields are: nanoseconds on a core, nanoseconds in the run queue, number of time slices.
    let nanos = statistics.filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(Duration::from_nanos(nanos.sum()))
}

/// Reads user and system time. The name in field 2 may contain spaces and brackets, so count from its last bracket.
fn parse_cpu_ticks(stat: &str) -> Option<u64> {
    let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
}

fn resident_bytes_of(pid: u32) -> anyhow::Result<u64> {
    read_status_bytes(pid, "VmRSS")
}

/// Finds a free port on loopback, for servers that cannot report the port that they took. Never returns a port twice.
pub(crate) fn free_port() -> anyhow::Result<u16> {
    static RETURNED_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        if RETURNED_PORTS.lock().insert(port) {
            return Ok(port);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_behind_a_name_with_brackets() {
        let stat = "7 (a b) c) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20";
        assert_eq!(parse_cpu_ticks(stat), Some(200));
        assert_eq!(parse_cpu_ticks("nonsense"), None);
    }

    #[test]
    fn a_port_is_never_returned_twice() {
        let ports: BTreeSet<_> = (0..500).map(|_| free_port().unwrap()).collect();
        assert_eq!(ports.len(), 500);
    }

    #[test]
    fn the_usage_of_a_process_is_measured() {
        assert!(resident_bytes_of(std::process::id()).unwrap() > 1 << 20);
        assert!(cpu_time_of(std::process::id()).is_ok());
        assert!(precise_cpu_time_of(std::process::id()).unwrap() > Duration::ZERO);
    }
}
