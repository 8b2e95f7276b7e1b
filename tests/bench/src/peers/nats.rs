//! NATS JetStream: three servers on loopback with a work queue that each of them stores.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    context::BenchContext,
    load::nats_connection::NatsConnection,
    server_process::{ServerProcess, free_port},
};

/// The name of the work queue, which is also the subject of its messages.
const QUEUE: &str = "calls";
/// How long a first request is repeated before the servers count as broken: first they elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// When a server has its messages on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NatsDurability {
    /// It acknowledges before it syncs, which is its default.
    Unsynced,
    /// It syncs each write first.
    Synced,
}

#[derive(Debug)]
pub(crate) struct NatsCluster {
    pub(crate) servers: Vec<ServerProcess>,
    /// The addresses for clients, `IP:PORT`.
    pub(crate) addresses: Vec<String>,
    _dir: TempDir,
}

/// The ports of one server.
struct Ports {
    clients: u16,
    routes: u16,
    health: u16,
}

impl Ports {
    fn find() -> anyhow::Result<Self> {
        Ok(Self { clients: free_port()?, routes: free_port()?, health: free_port()? })
    }
}

impl NatsCluster {
    /// Starts the servers on the servers' core, and creates the work queue.
    pub(crate) async fn start(context: &BenchContext, durability: NatsDurability) -> anyhow::Result<Self> {
        let program = find_program()?;
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let ports = (0..3).map(|_| Ports::find()).collect::<anyhow::Result<Vec<_>>>()?;
        let mut servers = Vec::new();
        for number in 0..ports.len() {
            let config = dir.path().join(format!("s{number}.conf"));
            std::fs::write(&config, server_config(dir.path(), &ports, number, durability))?;
            let arguments = [Path::new("-c"), &config];
            let log = config.with_extension("log");
            servers.push(ServerProcess::start(context.cores.server, &program, arguments, &log)?);
        }
        for (server, ports) in servers.iter_mut().zip(&ports) {
            let url = format!("http://127.0.0.1:{}/healthz", ports.health);
            server.wait_until_serving(&context.http, &url).await?;
        }
        let addresses: Vec<_> = ports.iter().map(|ports| format!("127.0.0.1:{}", ports.clients)).collect();
        create_queue(&addresses[0]).await?;
        for address in &addresses {
            let added = repeat_request(address, QUEUE, "first", is_acknowledgement).await;
            added.with_context(|| format!("the stream takes no message through {address}"))?;
        }
        Ok(Self { servers, addresses, _dir: dir })
    }

    pub(crate) async fn stop(self) {
        for server in self.servers {
            drop(server.kill().await);
        }
    }
}

/// Adds a message to the work queue. Returns once its leader has acknowledged it.
pub(crate) async fn add_message(connection: &mut NatsConnection, message: &str) -> anyhow::Result<()> {
    let answer = connection.request(QUEUE, message).await?;
    ensure!(is_acknowledgement(&answer), "JetStream does not acknowledge a message: {answer}");
    Ok(())
}

/// A refusal has a sequence number too, which is 0.
fn is_acknowledgement(answer: &str) -> bool {
    answer.contains("\"seq\"") && !answer.contains("\"error\"")
}

/// The version of the installed server, such as `nats-server: v2.9.10`. Empty without one.
pub(crate) fn version() -> String {
    let output = find_program().ok().and_then(|program| Command::new(program).arg("--version").output().ok());
    output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

/// Whether a server of this version can sync each write: from 2.10 on.
pub(crate) fn can_sync(version: &str) -> bool {
    let number = version.rsplit('v').next().unwrap_or_default();
    let mut parts = number.split('.').map(|part| part.parse::<u32>().unwrap_or(0));
    (parts.next(), parts.next()) >= (Some(2), Some(10))
}

fn find_program() -> anyhow::Result<PathBuf> {
    let folders = ["/usr/local/bin", "/usr/bin", "/usr/sbin"];
    let mut paths = folders.iter().map(|folder| Path::new(folder).join("nats-server"));
    paths.find(|path| path.is_file()).context("nats-server is missing: apt-get install nats-server")
}

fn server_config(dir: &Path, ports: &[Ports], number: usize, durability: NatsDurability) -> String {
    let Ports { clients, routes, health } = &ports[number];
    let peers: Vec<_> = ports.iter().map(|ports| format!("\"nats://127.0.0.1:{}\"", ports.routes)).collect();
    let peers = peers.join(", ");
    let sync = match durability {
        NatsDurability::Unsynced => "",
        NatsDurability::Synced => ", sync_interval: always",
    };
    format!(
        "server_name: s{number}\n\
         listen: \"127.0.0.1:{clients}\"\n\
         http: \"127.0.0.1:{health}\"\n\
         jetstream {{ store_dir: \"{}\"{sync} }}\n\
         cluster {{ name: bench, listen: \"127.0.0.1:{routes}\", routes: [{peers}] }}\n",
        dir.join(format!("s{number}")).display()
    )
}

async fn create_queue(address: &str) -> anyhow::Result<()> {
    let config = json!({
        "name": QUEUE, "subjects": [QUEUE], "retention": "workqueue", "storage": "file", "num_replicas": 3,
    });
    let subject = format!("$JS.API.STREAM.CREATE.{QUEUE}");
    let created = repeat_request(address, &subject, &config.to_string(), |answer| answer.contains("\"created\"")).await;
    created.context("nats-server cannot create a stream with three replicas")
}

/// Sends a request until it has the expected answer. During an election, servers refuse requests or drop them.
async fn repeat_request(
    address: &str,
    subject: &str,
    message: &str,
    is_expected: fn(&str) -> bool,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        // A late answer on the same connection would be taken for the next one.
        let mut connection = NatsConnection::open(address).await?;
        let answer = match timeout(ANSWER_TIMEOUT, connection.request(subject, message)).await {
            Ok(answer) => answer?,
            Err(_) => format!("no answer within {ANSWER_TIMEOUT:?}"),
        };
        if is_expected(&answer) {
            return Ok(());
        }
        ensure!(started.elapsed() < ELECTION_TIMEOUT, "{answer}");
        sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_can_sync_from_2_10_on() {
        let versions = ["nats-server: v2.9.10", "nats-server: v2.10.0", "nats-server: v2.14.5", "nats-server: v3.0.1"];
        assert_eq!(versions.map(can_sync), [false, true, true, true]);
        assert!(!can_sync(""));
    }

    #[test]
    fn a_refusal_is_not_an_acknowledgement() {
        assert!(is_acknowledgement(r#"{"stream":"calls","seq":7}"#));
        assert!(!is_acknowledgement(r#"{"error":{"code":503},"stream":"calls","seq":0}"#));
        assert!(!is_acknowledgement("NATS/1.0 503"));
    }
}
