//! Nodes as processes of this machine, each with a network namespace and a small disk in memory. The disk survives the
//! node's process, but not the scenario.

use std::{
    collections::BTreeMap,
    fs,
    io::{ErrorKind, Write as _},
    net::IpAddr,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use onrush_tests::LoggedProcess;
use rustix::process::Signal;
use tokio::{
    process::Command,
    time::{Instant, sleep},
};

use super::{
    NodeAddress, NodeEnvironment,
    star_network::{HUB, StarNetwork, node_address, node_name},
    sync_delay::SyncDelay,
};
use crate::{command::run_line, scenario::Scenario};

/// Enough for a scenario, and quick to fill.
const DISK_SIZE: &str = "256m";
/// The same for scenarios that do not fill it. Only what is used takes memory.
const LARGE_DISK_SIZE: &str = "2g";
/// For a debug build on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a graceful shutdown may take: a node drains for 2 s and waits up to 30 s for calls.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(50);
/// How long a signal may take to have its effect.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two starts of a node that exits by itself.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// `RocksDB` preallocates a whole write buffer, and with the default size would not notice a full disk for minutes.
const SMALL_WRITE_BUFFER: &str = "[tune.consensus.storage]\nwrite-buffer = \"64KiB\"\n";
/// Lets functions call the execution counter, at the hub, and repeats asynchronous calls soon.
const SETTINGS: &str = "[tune.wasm.egress]\nallow-networks = [\"10.77.0.1\"]\n[tune.calls]\nretry-pause = \"500ms\"\n";
/// Replaces the wall clock of a single process.
const LIBFAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
/// How long libfaketime caches the skew.
const SKEW_CACHE: Duration = Duration::from_secs(1);

/// The nodes, their network and their disks.
pub(crate) struct NamespaceCluster {
    exe: PathBuf,
    logs: PathBuf,
    network: StarNetwork,
    nodes: Vec<Option<LoggedProcess>>,
    http: reqwest::Client,
    sync_delays: BTreeMap<usize, SyncDelay>,
    /// Clock skews in seconds, if the scenario needs them.
    skews: Option<BTreeMap<usize, i64>>,
}

impl NamespaceCluster {
    /// Prepares the nodes without starting them. This process has to be in namespaces of its own.
    pub(crate) async fn create(
        exe: &Path,
        logs: &Path,
        node_count: usize,
        scenario: &Scenario,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(logs).with_context(|| format!("cannot create {}", logs.display()))?;
        // Hides the machine's own /run; the mount disappears with this process.
        run_line("mount -t tmpfs onrush-chaos /run").await?;
        let write_buffer = if scenario.fills_disks() { SMALL_WRITE_BUFFER } else { "" };
        fs::write("/run/settings.toml", format!("{SETTINGS}{write_buffer}"))?;
        let disk_size = if scenario.fills_disks() { DISK_SIZE } else { LARGE_DISK_SIZE };
        let network = StarNetwork::create(node_count).await?;
        for node in 0..node_count {
            fs::create_dir_all(disk_path(node))?;
            run_line(&format!("mount -t tmpfs -o size={disk_size} onrush-chaos {}", disk_path(node).display())).await?;
            fs::write(log_path(logs, node), "")?;
            fs::write(skew_path(node), "+0")?;
        }
        Ok(Self {
            exe: exe.to_owned(),
            logs: logs.to_owned(),
            network,
            nodes: (0..node_count).map(|_| None).collect(),
            http: reqwest::Client::builder().timeout(Duration::from_secs(2)).build()?,
            sync_delays: BTreeMap::new(),
            skews: scenario.skews_clocks().then(BTreeMap::new),
        })
    }

    fn launch(&mut self, node: usize) -> anyhow::Result<()> {
        let name = node_name(node);
        let address = node_address(node);
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{name}")).arg(&self.exe);
        command.args(["start", "--insecure", "--config", "/run/settings.toml", "--name", &name]);
        command.arg("--data-dir").arg(disk_path(node).join("data"));
        for (listener, port) in [("--gateway", 8080), ("--api", 7070), ("--peer", 7071)] {
            command.arg(listener).arg(format!("{address}:{port}"));
        }
        for seed in 0..self.nodes.len() {
            command.arg("--seed").arg(format!("{}:7071", node_address(seed)));
        }
        if self.skews.is_some() {
            command.env("LD_PRELOAD", LIBFAKETIME).env("FAKETIME_TIMESTAMP_FILE", skew_path(node));
            command.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        self.nodes[node] = Some(LoggedProcess::start(&mut command, &log_path(&self.logs, node))?);
        Ok(())
    }

    /// Waits until a node is ready. Restarts it once, as it may have been about to exit when `start` was called.
    async fn wait_ready(&mut self, node: usize) -> anyhow::Result<()> {
        let url = format!("http://{}:8080/readyz", node_address(node));
        let mut was_restarted = false;
        let started = Instant::now();
        while started.elapsed() < READY_TIMEOUT {
            if self.http.get(&url).send().await.is_ok_and(|reply| reply.status().is_success()) {
                return Ok(());
            }
            let process = self.process(node)?;
            if process.exit_status().is_some() {
                let name = node_name(node);
                ensure!(!was_restarted, "{name} exited before it was ready:\n{}", process.log_tail());
                self.launch(node)?;
                was_restarted = true;
            }
            sleep(Duration::from_millis(20)).await;
        }
        bail!("{} was not ready within {READY_TIMEOUT:?}:\n{}", node_name(node), self.process(node)?.log_tail())
    }

    fn process(&mut self, node: usize) -> anyhow::Result<&mut LoggedProcess> {
        self.nodes[node].as_mut().with_context(|| format!("{} does not run", node_name(node)))
    }
}

fn disk_path(node: usize) -> PathBuf {
    Path::new("/run/disks").join(node_name(node))
}

/// A file that takes all free space.
fn filler_path(node: usize) -> PathBuf {
    disk_path(node).join("filler")
}

/// The file that libfaketime reads the skew from.
fn skew_path(node: usize) -> PathBuf {
    Path::new("/run").join(node_name(node)).with_extension("clock")
}

fn log_path(logs: &Path, node: usize) -> PathBuf {
    logs.join(node_name(node)).with_extension("log")
}

/// The difference between a reply's `date` header and the machine's clock, in seconds.
fn observed_skew(reply: &reqwest::Response) -> Option<i64> {
    let reply_time = httpdate::parse_http_date(reply.headers().get("date")?.to_str().ok()?).ok()?;
    let unix_seconds = |time: SystemTime| -> Option<i64> {
        time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs().try_into().ok()
    };
    Some(unix_seconds(reply_time)? - unix_seconds(SystemTime::now())?)
}

#[async_trait]
impl NodeEnvironment for NamespaceCluster {
    fn addresses(&self) -> Vec<NodeAddress> {
        let address = |node: usize| NodeAddress {
            name: node_name(node),
            gateway: format!("http://{}:8080", node_address(node)),
            api: format!("http://{}:7070", node_address(node)),
        };
        (0..self.nodes.len()).map(address).collect()
    }

    fn local_address(&self) -> IpAddr {
        HUB
    }

    async fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        for node in nodes {
            self.process(*node)?.signal(Signal::KILL)?;
        }
        for node in nodes {
            self.process(*node)?.wait(SIGNAL_TIMEOUT).await?;
            self.nodes[*node] = None;
        }
        Ok(())
    }

    async fn stop(&mut self, node: usize) -> anyhow::Result<()> {
        let process = self.process(node)?;
        process.signal(Signal::TERM)?;
        let status = process.wait(SHUTDOWN_TIMEOUT).await?;
        ensure!(status.success(), "a node did not stop gracefully:\n{}", process.log_tail());
        self.nodes[node] = None;
        Ok(())
    }

    async fn start(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        for node in nodes {
            let is_running = self.nodes[*node].as_mut().is_some_and(|process| process.exit_status().is_none());
            if !is_running {
                self.launch(*node)?;
            }
        }
        for node in nodes {
            self.wait_ready(*node).await?;
        }
        Ok(())
    }

    async fn restart_exited(&mut self) -> anyhow::Result<()> {
        for node in 0..self.nodes.len() {
            if let Some(process) = &mut self.nodes[node]
                && process.exit_status().is_some()
                && process.started.elapsed() > RESTART_DELAY
            {
                self.launch(node)?;
            }
        }
        Ok(())
    }

    async fn pause(&mut self, node: usize) -> anyhow::Result<()> {
        let process = self.process(node)?;
        process.signal(Signal::STOP)?;
        let signalled = Instant::now();
        while signalled.elapsed() < SIGNAL_TIMEOUT {
            let stat = fs::read_to_string(format!("/proc/{}/stat", process.pid()))?;
            // The state follows the name, which is in brackets and may contain spaces and brackets itself.
            if stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T')) {
                return Ok(());
            }
            sleep(Duration::from_millis(5)).await;
        }
        bail!("a node was not paused within {SIGNAL_TIMEOUT:?}")
    }

    async fn resume(&mut self, node: usize) -> anyhow::Result<()> {
        if let Some(process) = &mut self.nodes[node]
            && process.exit_status().is_none()
        {
            process.signal(Signal::CONT)?;
        }
        Ok(())
    }

    async fn drop_packets(&mut self, from: usize, to: usize) -> anyhow::Result<()> {
        self.network.drop_packets(from, to).await
    }

    async fn unplug(&mut self, node: usize) -> anyhow::Result<()> {
        self.network.unplug(node).await
    }

    async fn heal_network(&mut self) -> anyhow::Result<()> {
        self.network.heal().await
    }

    async fn fill_disk(&mut self, node: usize) -> anyhow::Result<()> {
        let mut filler = fs::File::create(filler_path(node))?;
        // Halves the chunk whenever it does not fit, down to the last byte.
        let mut chunk = vec![0_u8; 1 << 20];
        while !chunk.is_empty() {
            match filler.write_all(&chunk) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => chunk.truncate(chunk.len() / 2),
                Err(error) => return Err(error).context("a disk cannot be filled"),
            }
        }
        Ok(())
    }

    async fn free_disk(&mut self, node: usize) -> anyhow::Result<()> {
        match fs::remove_file(filler_path(node)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("a disk cannot be freed"),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    async fn delay_syncs(&mut self, node: usize, delay: Duration) -> anyhow::Result<()> {
        if let Some(previous) = self.sync_delays.remove(&node) {
            previous.detach().await?;
        }
        if !delay.is_zero() {
            let process_id = self.process(node)?.pid();
            self.sync_delays.insert(node, SyncDelay::attach(process_id, delay).await?);
        }
        Ok(())
    }

    async fn skew_clock(&mut self, node: usize, seconds: i64) -> anyhow::Result<()> {
        let skews = self.skews.as_mut().context("the nodes were started with the machine's clock")?;
        let previous = skews.insert(node, seconds).unwrap_or(0);
        fs::write(skew_path(node), format!("{seconds:+}"))?;
        if seconds <= previous {
            // A backward jump cannot be observed: the `date` header never goes back.
            sleep(SKEW_CACHE * 2).await;
            return Ok(());
        }
        let url = format!("http://{}:8080/healthz", node_address(node));
        let started = Instant::now();
        let hint = "libfaketime needs a dynamically linked binary, such as one from `cargo build`";
        while observed_skew(&self.http.get(&url).send().await?).is_none_or(|skew| skew.abs_diff(seconds) > 5) {
            let is_in_time = started.elapsed() < SKEW_CACHE * 10;
            ensure!(is_in_time, "the clock of {} did not change: {hint}", node_name(node));
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn wipe_disk(&mut self, node: usize) -> anyhow::Result<()> {
        // Child processes of a killed node, such as a compiler, may write for a moment longer.
        let data = disk_path(node).join("data");
        let started = Instant::now();
        loop {
            match fs::remove_dir_all(&data) {
                Ok(()) => return Ok(()),
                Err(error) if started.elapsed() > READY_TIMEOUT => return Err(error).context("a disk cannot be wiped"),
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        }
    }
}
