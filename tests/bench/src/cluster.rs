//! Clusters of real `onrush` processes, used through the command line, the API and the gateway like any other.

mod calls; // asynchronous calls that wait
mod functions; // deploys functions, artifacts and routes
mod stores; // key-value and object stores

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, bail};
use futures::future::try_join_all;
use onrush_tests::Member;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

pub(crate) use self::calls::CALLED_FUNCTION;
use crate::{context::BenchContext, server_process::ServerProcess};

/// How often a condition is checked, every 50 ms, before the wait for it fails.
const MAX_POLLS: usize = 600;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct ClusterNode {
    pub(crate) name: String,
    /// `None` while it is stopped.
    pub(crate) server: Option<ServerProcess>,
    arguments: Vec<String>,
    core: usize,
    member: Member,
}

/// The nodes of a cluster and their settings.
#[derive(Debug, Clone)]
pub(crate) struct ClusterSpec {
    /// The roles of each node, separated by commas; empty for all roles.
    pub(crate) roles: Vec<&'static str>,
    /// The core of each node. The last one is used for all nodes after it.
    pub(crate) cores: Vec<usize>,
    /// The content of the settings file.
    pub(crate) settings: String,
    /// With certificates, tokens and sealed gossip. Otherwise nodes start with `--insecure`.
    pub(crate) private: bool,
}

impl ClusterSpec {
    /// Nodes with all roles, on the servers' core.
    pub(crate) fn new(context: &BenchContext, nodes: usize) -> Self {
        Self { roles: vec![""; nodes], cores: vec![context.cores.server], settings: String::new(), private: false }
    }
}

#[derive(Debug)]
pub(crate) struct OnrushCluster {
    pub(crate) nodes: Vec<ClusterNode>,
    private: bool,
    program: PathBuf,
    dir: TempDir,
}

impl ClusterNode {
    /// The URL of its gateway, without a path.
    pub(crate) fn gateway(&self) -> String {
        self.member.gateway()
    }

    /// The address of its gateway, `IP:PORT`.
    pub(crate) fn gateway_address(&self) -> String {
        self.gateway().replace("http://", "")
    }

    /// The URL of its API, without a path.
    pub(crate) fn api(&self) -> String {
        self.member.api()
    }

    /// Its process.
    ///
    /// # Errors
    /// If the node is stopped.
    pub(crate) fn process(&self) -> anyhow::Result<&ServerProcess> {
        self.server.as_ref().with_context(|| format!("{} is stopped", self.name))
    }

    fn start(&mut self, program: &Path) -> anyhow::Result<()> {
        self.server = Some(ServerProcess::start(self.core, program, &self.arguments, &self.member.log_path())?);
        Ok(())
    }

    async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let server = self.server.as_mut().with_context(|| format!("{} is stopped", self.name))?;
        server.wait_until("`ready`", async |output| output.lines().any(|line| line == "ready")).await
    }
}

impl OnrushCluster {
    /// Starts a cluster of the measured build, and waits until all nodes are ready.
    pub(crate) async fn start(context: &BenchContext, spec: &ClusterSpec) -> anyhow::Result<Self> {
        Self::start_build(context, spec, &context.paths.onrush).await
    }

    /// Starts a cluster of another build, and waits until all nodes are ready.
    pub(crate) async fn start_build(
        context: &BenchContext,
        spec: &ClusterSpec,
        program: &Path,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
        let nodes = create_nodes(context, spec, dir.path())?;
        let mut cluster = Self { nodes, private: spec.private, program: program.to_owned(), dir };
        if spec.private {
            cluster.start_first_node().await?;
        }
        for node in cluster.nodes.iter_mut().filter(|node| node.server.is_none()) {
            node.start(&cluster.program)?;
        }
        // All at once, so that an error is that of the first node which exits.
        try_join_all(cluster.nodes.iter_mut().map(ClusterNode::wait_until_ready)).await?;
        cluster.wait_until_all_ready(context).await?;
        Ok(cluster)
    }

    /// Forms a private cluster with its first node, and gives its join token to the others.
    async fn start_first_node(&mut self) -> anyhow::Result<()> {
        let token = self.secret_argument("join-token");
        let [first, others @ ..] = &mut self.nodes[..] else { return Ok(()) };
        first.start(&self.program)?;
        first.wait_until_ready().await?;
        others.iter_mut().for_each(|node| node.arguments.extend(["--join-token".to_owned(), token.clone()]));
        Ok(())
    }

    /// The command line argument that refers to a secret in the first node's data directory.
    fn secret_argument(&self, file: &str) -> String {
        format!("@{}", self.dir.path().join("n1").join(file).display())
    }

    /// A token with all permissions.
    pub(crate) fn admin_token(&self) -> anyhow::Result<String> {
        Ok(std::fs::read_to_string(self.dir.path().join("n1/admin-token"))?.trim().to_owned())
    }

    /// Waits until every node sees that all nodes are ready.
    pub(crate) async fn wait_until_all_ready(&self, context: &BenchContext) -> anyhow::Result<()> {
        for node in &self.nodes {
            self.wait_until_node_sees_all(context, node).await?;
        }
        Ok(())
    }

    async fn wait_until_node_sees_all(&self, context: &BenchContext, node: &ClusterNode) -> anyhow::Result<()> {
        let mut status = Value::Null;
        for _ in 0..MAX_POLLS {
            status = self.status(context, node).await.unwrap_or_default();
            let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            if nodes.iter().filter(|node| node["ready"] == true).count() >= self.nodes.len() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("{} does not see {} ready nodes within 30 s: {status}", node.name, self.nodes.len())
    }

    /// The cluster's status, as one node sees it.
    async fn status(&self, context: &BenchContext, node: &ClusterNode) -> anyhow::Result<Value> {
        if self.private {
            return Ok(serde_json::from_str(&self.run_at(node, &["cluster", "status", "-o", "json"]).await?)?);
        }
        let reply = context.http.get(format!("{}/v1/cluster", node.api())).send().await?;
        Ok(serde_json::from_slice(&reply.bytes().await?)?)
    }

    /// Waits for a leader that runs, as the node with this index sees it. Returns the leader's index.
    pub(crate) async fn find_leader(&self, context: &BenchContext, observer: usize) -> anyhow::Result<usize> {
        for _ in 0..MAX_POLLS {
            let status = self.status(context, &self.nodes[observer]).await.unwrap_or_default();
            let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let leader = nodes.iter().find(|node| node["id"].is_u64() && node["id"] == status["leader"]);
            let index = leader.and_then(|leader| self.nodes.iter().position(|node| leader["name"] == *node.name));
            if let Some(index) = index.filter(|index| self.nodes[*index].server.is_some()) {
                return Ok(index);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("the cluster has no leader within 30 s")
    }

    /// Runs an `onrush` command against the first node. Returns its output.
    pub(crate) async fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_at(&self.nodes[0], arguments).await
    }

    async fn run_at(&self, node: &ClusterNode, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        command.args(arguments);
        if self.private {
            let token = self.secret_argument("admin-token");
            command.args(["--api", &node.api().replace("http://", ""), "--token", &token]);
        } else {
            command.args(["--api", &node.api()]);
        }
        let output = command.current_dir(self.dir.path()).stdin(Stdio::null()).kill_on_drop(true).output().await?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("`onrush {}` failed: {}", arguments.join(" "), errors.trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The cluster's temporary directory. Other servers may have their files there.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Starts a node that is stopped, and waits until it is ready.
    pub(crate) async fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        self.nodes[index].start(&self.program)?;
        self.nodes[index].wait_until_ready().await
    }

    /// The processes of all running nodes.
    pub(crate) fn servers(&self) -> Vec<&ServerProcess> {
        self.nodes.iter().filter_map(|node| node.server.as_ref()).collect()
    }

    /// Stops all nodes at once, because a node that drains waits until the others have noticed.
    pub(crate) async fn stop(mut self) {
        let servers: Vec<_> = self.nodes.iter_mut().filter_map(|node| node.server.take()).collect();
        for server in &servers {
            drop(server.signal(rustix::process::Signal::TERM));
        }
        for server in servers {
            server.stop().await;
        }
    }
}

/// Prepares the nodes' arguments. Those with the role `control` are the seeds.
fn create_nodes(context: &BenchContext, spec: &ClusterSpec, dir: &Path) -> anyhow::Result<Vec<ClusterNode>> {
    let members: Vec<_> = (1..=spec.roles.len()).map(|number| Member::new(&format!("n{number}"), dir)).collect();
    let voters = members.iter().zip(&spec.roles).filter(|(_, roles)| roles.is_empty() || roles.contains("control"));
    let seeds: Vec<_> = voters.map(|(member, _)| member.peer()).collect();

    let mut nodes = Vec::new();
    for (index, (member, roles)) in members.into_iter().zip(&spec.roles).enumerate() {
        std::fs::write(&member.config, &spec.settings)?;
        let mut arguments = vec!["start".to_owned(), format!("--voters={}", if seeds.len() >= 3 { 3 } else { 1 })];
        arguments.extend(if spec.private { member.private(&seeds, None) } else { member.arguments(&seeds) });
        if !roles.is_empty() {
            arguments.push(format!("--roles={roles}"));
        }
        let core = spec.cores.get(index).or(spec.cores.last()).copied().unwrap_or(context.cores.server);
        nodes.push(ClusterNode { name: member.name.clone(), server: None, arguments, core, member });
    }
    Ok(nodes)
}
