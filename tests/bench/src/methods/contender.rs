//! Starts, measures and stops one of the systems that take turns.

use std::path::Path;

use anyhow::Context as _;
use tempfile::TempDir;

use super::row_workload::{Deployment, RowPeer, RowWorkload};
use crate::{
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    load::wrk::{self, WrkResult, WrkTarget},
    peers::{
        nginx::{self, NginxMode},
        wasmtime,
    },
    plain_server,
    server_process::ServerProcess,
};

/// A build of Onrush, or the peer of a row.
pub(crate) struct Contender {
    pub(crate) label: &'static str,
    servers: ContenderServers,
    url: String,
    /// The bearer token of its requests.
    token: Option<String>,
    dir: TempDir,
}

enum ContenderServers {
    Cluster(OnrushCluster),
    Processes(Vec<ServerProcess>),
}

impl Contender {
    /// Starts a cluster of a build, and deploys the workload.
    pub(crate) async fn start_build(
        context: &BenchContext,
        label: &'static str,
        workload: &RowWorkload,
        program: &Path,
        is_private: bool,
    ) -> anyhow::Result<Self> {
        let roles = workload.roles.to_vec();
        let spec = ClusterSpec { roles, private: is_private, ..ClusterSpec::new(context, workload.roles.len()) };
        let cluster = OnrushCluster::start_build(context, &spec, program).await?;
        let called = cluster.nodes.last().context("the cluster has no nodes")?;
        let path = format!("{}{}", workload.path, workload.query);
        match workload.deployment {
            Deployment::Guest { name, options } if is_private => cluster.deploy(context, name, name, options).await?,
            Deployment::Guest { name, options } => {
                let file = context.guest(name)?.display().to_string();
                cluster.run(&[&["deploy", name, "--wasm", &file], options].concat()).await?;
                called.wait_until_callable(context, &path).await?;
            }
            Deployment::Route(filter) => cluster.deploy_routes(context, &[filter]).await?,
        }
        let scheme = if is_private { "https" } else { "http" };
        let url = format!("{scheme}://{}{path}", called.gateway_address());
        let token = is_private.then(|| cluster.admin_token()).transpose()?;
        Ok(Self { label, servers: ContenderServers::Cluster(cluster), url, token, dir: tempfile::tempdir()? })
    }

    /// Starts the system that the row compares Onrush with.
    pub(crate) async fn start_peer(context: &BenchContext, workload: &RowWorkload) -> anyhow::Result<Self> {
        match workload.peer {
            RowPeer::Wasmtime { guest, flags } => {
                let dir = tempfile::tempdir()?;
                let (server, url) = wasmtime::start(context, guest, flags, dir.path()).await?;
                let servers = ContenderServers::Processes(vec![server]);
                let url = format!("{url}{}", workload.query);
                Ok(Self { label: "wasmtime serve", servers, url, token: None, dir })
            }
            RowPeer::NginxCache => Self::start_nginx(context, "nginx proxy_cache", NginxMode::Cache).await,
            RowPeer::NginxProxy => Self::start_nginx(context, "nginx and a plain origin", NginxMode::Proxy).await,
            RowPeer::InsecureCluster => {
                Self::start_build(context, "this build, insecure", workload, &context.paths.onrush, false).await
            }
        }
    }

    async fn start_nginx(context: &BenchContext, label: &'static str, mode: NginxMode) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let (origin, origin_address) = plain_server::start(context, context.cores.server, dir.path()).await?;
        let (nginx, url) = nginx::start(context, &origin_address, mode, dir.path()).await?;
        Ok(Self { label, servers: ContenderServers::Processes(vec![nginx, origin]), url, token: None, dir })
    }

    pub(crate) async fn measure_turn(
        &self,
        context: &BenchContext,
        workload: &RowWorkload,
    ) -> anyhow::Result<WrkResult> {
        let script = self.write_script(context, workload)?;
        let target = WrkTarget { url: &self.url, connections: workload.connections, script: script.as_deref() };
        let servers = match &self.servers {
            ContenderServers::Cluster(cluster) => cluster.servers(),
            ContenderServers::Processes(processes) => processes.iter().collect(),
        };
        wrk::measure_turn(context, &target, &servers).await
    }

    /// Writes a script for `wrk` if requests need a token, or the photo of `examples/image`.
    fn write_script(&self, context: &BenchContext, workload: &RowWorkload) -> anyhow::Result<Option<String>> {
        let text = match &self.token {
            Some(token) => format!("wrk.headers[\"Authorization\"] = \"Bearer {token}\"\n"),
            None if workload.row == "image" => format!(
                "wrk.method = \"POST\"\nwrk.headers[\"Content-Type\"] = \"image/jpeg\"\n\
                 wrk.body = io.open({:?}, \"rb\"):read(\"*a\")\n",
                context.paths.root.join("examples/image/sample.jpg").display().to_string()
            ),
            None => return Ok(None),
        };
        let script = self.dir.path().join("request.lua");
        std::fs::write(&script, text)?;
        Ok(Some(script.display().to_string()))
    }

    pub(crate) async fn stop(self) {
        match self.servers {
            ContenderServers::Cluster(cluster) => cluster.stop().await,
            ContenderServers::Processes(processes) => {
                for process in processes {
                    process.stop().await;
                }
            }
        }
    }
}
