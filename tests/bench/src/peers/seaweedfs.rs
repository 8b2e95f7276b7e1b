//! SeaweedFS: a master, three volume servers that each have a copy of every file, and a filer, on loopback.

use std::{path::Path, time::Duration};

use anyhow::Context as _;
use tempfile::TempDir;

use crate::{
    context::BenchContext,
    server_process::{ServerProcess, free_port},
};

/// A copy on two more servers.
const REPLICATION: &str = "002";

const MASTER_WARM_UP: Duration = Duration::from_secs(17);

#[derive(Debug)]
pub(crate) struct SeaweedCluster {
    pub(crate) servers: Vec<ServerProcess>,
    /// The URL of the filer, without a path.
    pub(crate) url: String,
    _dir: TempDir,
}

/// The ports of a server: for HTTP, and for gRPC.
struct Ports {
    http: u16,
    grpc: u16,
}

impl Ports {
    fn find() -> anyhow::Result<Self> {
        Ok(Self { http: free_port()?, grpc: free_port()? })
    }
}

impl SeaweedCluster {
    /// Starts all servers on the servers' core, and waits until a file can be stored.
    pub(crate) async fn start(context: &BenchContext) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let master = Ports::find()?;
        let address = format!("-master=127.0.0.1:{}.{}", master.http, master.grpc);
        let replication = format!("-defaultReplication={REPLICATION}");
        let mut servers = vec![start_server(context, dir.path(), "master", &master, "-mdir", &[&replication])?];
        for number in 1..=3 {
            let name = format!("volume{number}");
            servers.push(start_server(context, dir.path(), &name, &Ports::find()?, "-dir", &[&address, "-max=50"])?);
        }
        // A new master creates further volumes only after this time, and uploads fail meanwhile.
        tokio::time::sleep(MASTER_WARM_UP).await;
        let filer = Ports::find()?;
        let replication = format!("-defaultReplicaPlacement={REPLICATION}");
        let arguments = [&*address, &*replication];
        let mut filer_server = start_server(context, dir.path(), "filer", &filer, "-defaultStoreDir", &arguments)?;
        let url = format!("http://127.0.0.1:{}", filer.http);
        filer_server
            .wait_until("a stored file", async |_| {
                let stored = context.http.put(format!("{url}/ready?fsync=true")).body("ready").send().await;
                stored.is_ok_and(|reply| reply.status().is_success())
            })
            .await?;
        servers.push(filer_server);
        Ok(Self { servers, url, _dir: dir })
    }

    pub(crate) async fn stop(self) {
        for server in self.servers {
            drop(server.kill().await);
        }
    }
}

/// Starts `weed ROLE` with a directory of its own. `name` is the role, and may end with a number.
fn start_server(
    context: &BenchContext,
    dir: &Path,
    name: &str,
    ports: &Ports,
    dir_flag: &str,
    more: &[&str],
) -> anyhow::Result<ServerProcess> {
    let data = dir.join(name);
    std::fs::create_dir(&data)?;
    let own = [
        name.trim_end_matches(char::is_numeric).to_owned(),
        "-ip=127.0.0.1".to_owned(),
        "-ip.bind=127.0.0.1".to_owned(),
        format!("-port={}", ports.http),
        format!("-port.grpc={}", ports.grpc),
        format!("{dir_flag}={}", data.display()),
    ];
    let arguments = own.into_iter().chain(more.iter().map(|argument| (*argument).to_owned()));
    ServerProcess::start(context.cores.server, context.seaweedfs()?, arguments, &data.with_extension("log"))
}
