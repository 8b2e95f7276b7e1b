//! A cluster of nodes on loopback, all with the same seed list.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;

use crate::{
    ports::Port,
    process::{self, NodeProcess, Output},
    shortcuts::{CODE_CACHE_VARIABLE, with_quick_stop},
    wait,
};

/// How long a node may take to become ready, and a condition to hold, on a busy machine with two cores.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Settings for tests that expect every call of a load to succeed. Guests normally run at a low priority, so another
/// test on the same cores would starve them, and the node would rightly refuse calls as overload.
pub const WITHOUT_LOAD_SHEDDING: &str =
    "[tune.node]\nguest-niceness = 0\n[tune.worker]\noverload-patience = \"60s\"\ndelay-limit = \"60s\"\n";

/// A node with its ports and its data directory, which outlive its process.
#[derive(Debug)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its process, while it runs.
    pub process: Option<NodeProcess>,
    /// The program that it runs, if not the cluster's.
    pub exe: Option<PathBuf>,
    /// Its settings file.
    pub config: PathBuf,
    /// Further arguments of `onrush start`.
    pub flags: Vec<String>,
    gateway: Port,
    api: Port,
    peer: Port,
    dir: PathBuf,
}

impl Member {
    /// Creates a node without starting it.
    pub fn new(name: &str, root: &Path) -> Self {
        let config = root.join("onrush-node.toml");
        if !config.is_file() {
            std::fs::write(&config, "").expect("a settings file");
        }
        Self {
            name: name.to_owned(),
            process: None,
            exe: None,
            config,
            flags: Vec::new(),
            gateway: Port::reserve(),
            api: Port::reserve(),
            peer: Port::reserve(),
            dir: root.join(name),
        }
    }

    /// The gateway's URL, without a path.
    pub fn gateway(&self) -> String {
        format!("http://{}", self.gateway.address())
    }

    /// The API's URL, without a path.
    pub fn api(&self) -> String {
        format!("http://{}", self.api.address())
    }

    /// The address of its peer listener.
    pub fn peer(&self) -> String {
        self.peer.address()
    }

    /// Its data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The arguments for `onrush start`.
    pub fn arguments(&self, seeds: &[String]) -> Vec<String> {
        let mut arguments: Vec<String> = ["--insecure", "--name", &self.name].map(str::to_owned).to_vec();
        let options = [
            ("--config", self.config.display().to_string()),
            ("--gateway", self.gateway.address()),
            ("--api", self.api.address()),
            ("--peer", self.peer.address()),
            ("--data-dir", self.dir.display().to_string()),
        ];
        let seeds = seeds.iter().map(|seed| ("--seed", seed.clone()));
        for (flag, value) in options.into_iter().chain(seeds) {
            arguments.extend([flag.to_owned(), value]);
        }
        arguments.extend_from_slice(&self.flags);
        arguments
    }

    /// The same for a node of a private cluster. `token` is the file with the join token, if it needs one.
    pub fn private(&self, seeds: &[String], token: Option<&Path>) -> Vec<String> {
        let mut arguments = self.arguments(seeds);
        arguments.remove(0);
        if let Some(token) = token {
            arguments.extend(["--join-token".to_owned(), format!("@{}", token.display())]);
        }
        arguments
    }

    /// The log of its process.
    pub fn log_path(&self) -> PathBuf {
        self.dir.with_extension("log")
    }

    /// Its process.
    ///
    /// # Panics
    /// If it does not run.
    pub fn running(&mut self) -> &mut NodeProcess {
        self.process.as_mut().expect("the node runs")
    }

    /// Deletes its data directory. Waits for child processes of a killed node, such as a compiler, which may write
    /// for a moment longer.
    ///
    /// # Panics
    /// If something keeps writing there.
    pub async fn wipe(&self) {
        let remove = async || match std::fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.to_string()),
            Ok(()) | Err(_) => Ok(()),
        };
        wait::until("an empty directory", TIMEOUT, remove).await;
    }

    /// Sends `SIGTERM`, and returns the exit code.
    ///
    /// # Panics
    /// If it does not run, or does not end in time.
    pub async fn terminate(&mut self) -> i32 {
        let mut process = self.process.take().expect("the node runs");
        process.signal(rustix::process::Signal::TERM);
        process.ended(TIMEOUT).await
    }

    /// Sends `SIGKILL`.
    pub async fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().await;
        }
    }
}

/// Nodes that run the same program.
pub struct Cluster {
    /// The nodes of the seed list, then those that joined later.
    pub members: Vec<Member>,
    /// An HTTP client for tests.
    pub http: reqwest::Client,
    shares_code: bool,
    exe: PathBuf,
    seeds: Vec<String>,
    root: tempfile::TempDir,
}

impl Cluster {
    /// Starts `count` nodes, named `n1`, `n2` and so on, and waits until all are ready.
    ///
    /// # Panics
    /// If one takes too long.
    pub async fn start(exe: &str, count: usize) -> Self {
        Self::start_with(exe, count, "").await
    }

    /// The same, with the content of a settings file.
    ///
    /// # Panics
    /// If one takes too long.
    pub async fn start_with(exe: &str, count: usize, settings: &str) -> Self {
        let mut cluster = Self::new(exe, count, settings);
        cluster.start_all().await;
        cluster
    }

    /// The same, for tests of compilation: no node takes compiled code from other nodes of tests.
    ///
    /// # Panics
    /// If one takes too long.
    pub async fn start_compiling(exe: &str, count: usize, settings: &str) -> Self {
        let mut cluster = Self::new(exe, count, settings);
        cluster.shares_code = false;
        cluster.start_all().await;
        cluster
    }

    /// Like [`start_with`](Self::start_with), without starting the nodes.
    ///
    /// # Panics
    /// If files cannot be written.
    pub fn new(exe: &str, count: usize, settings: &str) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        std::fs::write(root.path().join("onrush-node.toml"), with_quick_stop(settings)).expect("a settings file");
        let members: Vec<_> = (1..=count).map(|i| Member::new(&format!("n{i}"), root.path())).collect();
        let seeds = members.iter().map(Member::peer).collect();
        let http = reqwest::Client::builder().timeout(TIMEOUT).build().expect("a client");
        Self { members, http, shares_code: true, exe: exe.into(), seeds, root }
    }

    /// Starts the nodes that do not run, and waits until every node sees that all are ready.
    ///
    /// # Panics
    /// If that takes too long.
    pub async fn start_all(&mut self) {
        for node in 0..self.members.len() {
            if self.members[node].process.is_none() {
                self.launch(node);
            }
        }
        for member in &mut self.members {
            member.running().ready(TIMEOUT).await;
        }
        let count = self.members.len();
        let all_ready = |status: &Value| {
            let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            nodes.iter().filter(|node| node["ready"] == true).count() >= count
        };
        for node in 0..count {
            self.status_until(node, "every node to see that all are ready", TIMEOUT, all_ready).await;
        }
    }

    /// Starts one node and waits until it is ready.
    ///
    /// # Panics
    /// If it takes too long.
    pub async fn restart(&mut self, index: usize) {
        self.launch(index);
        self.members[index].running().ready(TIMEOUT).await;
    }

    /// Starts one node without waiting.
    pub fn launch(&mut self, index: usize) {
        let member = &mut self.members[index];
        let exe = member.exe.as_ref().unwrap_or(&self.exe);
        let variables = if self.shares_code { Vec::new() } else { vec![(CODE_CACHE_VARIABLE, Path::new(""))] };
        let arguments = member.arguments(&self.seeds);
        let process = NodeProcess::start_with_environment(exe, &arguments, &variables, &member.log_path());
        member.process = Some(process);
    }

    /// Adds a node that is not in the seed list. Returns its index.
    ///
    /// # Panics
    /// If it takes too long to be ready.
    pub async fn join(&mut self, name: &str) -> usize {
        self.members.push(Member::new(name, self.root.path()));
        let index = self.members.len() - 1;
        self.restart(index).await;
        index
    }

    /// Starts a node with further arguments that is not in the seed list, without waiting. Returns its index.
    pub fn launch_new(&mut self, name: &str, flags: &[&str]) -> usize {
        let mut member = Member::new(name, self.root.path());
        member.flags = flags.iter().map(ToString::to_string).collect();
        self.members.push(member);
        self.launch(self.members.len() - 1);
        self.members.len() - 1
    }

    /// The program under test.
    pub fn exe(&self) -> &Path {
        &self.exe
    }

    /// The seed list.
    pub fn seeds(&self) -> &[String] {
        &self.seeds
    }

    /// A directory for the test's files, deleted with the cluster.
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// Runs a client command against one node's API.
    pub async fn onrush(&self, node: usize, arguments: &[&str]) -> Output {
        let api = self.members[node].api();
        let arguments: Vec<_> = [&["--api", &api], arguments].concat();
        process::run(&self.exe, &arguments).await
    }

    /// Deploys an example component through one node.
    ///
    /// # Panics
    /// If that fails.
    pub async fn deploy(&self, node: usize, name: &str, component: &str, more: &[&str]) {
        let file = crate::guests::component(component).display().to_string();
        let arguments: Vec<_> = [&["deploy", name, "--wasm", &file], more].concat();
        self.onrush(node, &arguments).await.success();
    }

    /// The cluster's status as one node sees it.
    ///
    /// # Panics
    /// If the command fails.
    pub async fn status(&self, node: usize) -> Value {
        self.onrush(node, &["cluster", "status", "-o", "json"]).await.json()
    }

    /// Waits until the cluster's status, as one node sees it, satisfies `condition`. Returns the status, and how long
    /// it took.
    ///
    /// # Panics
    /// After `limit`.
    pub async fn status_until(
        &self,
        node: usize,
        what: &str,
        limit: Duration,
        condition: impl Fn(&Value) -> bool,
    ) -> (Value, Duration) {
        let poll = async || {
            let output = self.onrush(node, &["cluster", "status", "-o", "json"]).await;
            let status: Value = serde_json::from_str(&output.stdout).map_err(|_| output.stderr)?;
            if condition(&status) { Ok(status) } else { Err(status.to_string()) }
        };
        wait::until(what, limit, poll).await
    }

    /// The index of the leader, as one node sees it.
    ///
    /// # Panics
    /// If there is none for too long.
    pub async fn leader(&self, node: usize) -> usize {
        let has_leader = |status: &Value| status["leader"].as_u64().is_some_and(|id| id > 0);
        let (status, _) = self.status_until(node, "a leader", TIMEOUT, has_leader).await;
        let nodes = status["nodes"].as_array().expect("nodes");
        let leader = nodes.iter().find(|node| node["id"] == status["leader"]).expect("the leader is a node");
        self.members.iter().position(|member| leader["name"] == member.name).expect("the leader is a member")
    }

    /// Sends a `GET` through one node's gateway. Returns the status, the name of the node that ran the call, and the
    /// body.
    ///
    /// # Errors
    /// If there is no complete reply.
    pub async fn call(&self, node: usize, path: &str) -> Result<(u16, String, bytes::Bytes), reqwest::Error> {
        let url = format!("{}{path}", self.members[node].gateway());
        let reply = self.http.get(url).send().await?;
        let ran_on = reply.headers().get("x-onrush-node").and_then(|name| name.to_str().ok());
        let ran_on = ran_on.unwrap_or_default().to_owned();
        Ok((reply.status().as_u16(), ran_on, reply.bytes().await?))
    }
}

impl Drop for Cluster {
    /// Prints the nodes' logs if the test fails.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in &self.members {
                let log = std::fs::read_to_string(member.log_path()).unwrap_or_default();
                eprintln!("--- log of {} ---\n{log}", member.name);
            }
        }
    }
}
