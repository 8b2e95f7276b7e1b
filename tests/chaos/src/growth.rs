//! An operator grows a cluster, replaces every machine and shrinks it to one node, each command right after the one
//! before, while clients write keys and objects and send calls. The nodes run on loopback, so this needs no root.

mod clients; // what is sent, and what must be there afterwards
mod tick_receiver; // the runs of a schedule

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, ensure};
use onrush_client::ClientOptions;
use onrush_tests::{
    Member, NodeProcess, Output, cluster::TIMEOUT, guests, process, shortcuts::CODE_CACHE_VARIABLE, wait,
};
use rustix::process::Signal;
use tokio::time::Instant;

use self::{clients::Clients, tick_receiver::TickReceiver};

/// The size of the cluster at the start, and after it has shrunk for the first time.
const USUAL_NODES: usize = 3;

/// Lets the results of the schedule reach this program.
const SETTINGS: &str = "[tune.wasm.egress]\nallow-networks = [\"127.0.0.1\"]\n";

/// A scenario of this kind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GrowthScenario {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    peak_nodes: usize,
    is_private: bool,
    /// The longest acceptable time between two runs of a schedule for each second.
    max_gap: Duration,
}

pub(crate) const GROWTH_SCENARIOS: &[GrowthScenario] = &[
    GrowthScenario {
        name: "growth",
        description: "3 nodes grow to 10 and shrink to 3, each is replaced, and all but one are removed",
        peak_nodes: 10,
        is_private: false,
        max_gap: Duration::from_secs(3),
    },
    GrowthScenario {
        name: "growth-private",
        description: "the same in a private cluster",
        peak_nodes: 10,
        is_private: true,
        max_gap: Duration::from_secs(3),
    },
    GrowthScenario {
        name: "growth-short",
        description: "the same with 4 nodes at most, and time for a machine that runs other tests",
        peak_nodes: 4,
        is_private: true,
        max_gap: Duration::from_secs(15),
    },
];

/// The nodes, and the clients that use them.
struct Operator<'a> {
    scenario: &'a GrowthScenario,
    binary: &'a Path,
    root: &'a Path,
    logs: &'a Path,
    /// The members, the oldest first.
    nodes: Vec<Member>,
    joined: usize,
    /// When each step began.
    steps: Vec<(Instant, String)>,
    admin_token: Option<String>,
    clients: Clients,
}

/// Plays a scenario, and prints its figures.
///
/// # Errors
/// The guarantee that did not hold.
pub(crate) async fn play(scenario: &GrowthScenario, binary: &Path, logs: &Path) -> anyhow::Result<()> {
    let root = tempfile::tempdir()?;
    fs::write(root.path().join("onrush-node.toml"), SETTINGS)?;
    drop(fs::remove_dir_all(logs));
    fs::create_dir_all(logs)?;
    let clients = Clients::default();
    let mut operator = Operator {
        scenario,
        binary,
        root: root.path(),
        logs,
        nodes: Vec::new(),
        joined: 0,
        steps: Vec::new(),
        admin_token: None,
        clients,
    };

    operator.join(1).await?;
    operator.join(USUAL_NODES - 1).await?;
    let ticks = TickReceiver::start().await?;
    operator.deploy(ticks.url()).await?;
    let load = operator.clients.start().await;
    ticks.wait_for_next().await;

    let started = Instant::now();
    operator.change_nodes().await?;
    ticks.wait_for_next().await;
    let gap = ticks.longest_gap().context("the schedule has never run")?;
    let longest_gap = gap.end - gap.start;
    let sent = load.finish().await?;
    println!(
        "  {} nodes joined in {:.0} s; longest gap of the schedule: {longest_gap:.1?}",
        operator.joined,
        started.elapsed().as_secs_f64()
    );

    operator.clients.verify(&sent).await?;
    let step = operator.steps.iter().rfind(|(began, _)| *began <= gap.start).map_or("", |(_, step)| step);
    ensure!(longest_gap <= scenario.max_gap, "the schedule had a gap of {longest_gap:.1?} after the step `{step}`");
    Ok(())
}

impl Operator<'_> {
    async fn change_nodes(&mut self) -> anyhow::Result<()> {
        self.join(self.scenario.peak_nodes - USUAL_NODES).await?;
        while self.nodes.len() > USUAL_NODES {
            self.retire(self.nodes.len() - 1, self.nodes.len().is_multiple_of(2)).await?;
        }
        for replaced in 0..USUAL_NODES {
            self.join(1).await?;
            self.retire(0, replaced != 1).await?;
        }
        self.retire(0, false).await?;
        self.retire(0, true).await
    }

    /// Starts these nodes at the same time, and waits until they are ready.
    async fn join(&mut self, count: usize) -> anyhow::Result<()> {
        let first_new = self.nodes.len();
        self.steps.push((Instant::now(), format!("grow from {first_new} to {} nodes", first_new + count)));
        let first_dir = self.root.join("n1");
        for _ in 0..count {
            self.joined += 1;
            let mut node = Member::new(&format!("n{}", self.joined), self.root);
            let seeds = [self.nodes.first().unwrap_or(&node).peer()];
            let join_token = (self.joined > 1).then(|| first_dir.join("join-token"));
            let arguments = match self.scenario.is_private {
                true => node.private(&seeds, join_token.as_deref()),
                false => node.arguments(&seeds),
            };
            let log = self.logs.join(&node.name).with_extension("log");
            let compiles_alone = [(CODE_CACHE_VARIABLE, Path::new(""))];
            node.process = Some(NodeProcess::start_with_environment(self.binary, &arguments, &compiles_alone, &log));
            self.nodes.push(node);
        }

        for node in &mut self.nodes[first_new..] {
            node.running().ready(TIMEOUT).await;
            if self.scenario.is_private && self.admin_token.is_none() {
                self.admin_token = Some(fs::read_to_string(first_dir.join("admin-token"))?.trim().to_owned());
            }
            let options = |url| ClientOptions { token: self.admin_token.clone(), ..ClientOptions::new(url) };
            self.clients.add_node(&node.name, &options(node.api()), &options(node.gateway())).await?;
        }
        Ok(())
    }

    /// Takes a node from the clients, as a load balancer would, and removes it: after a drain and a stop, or while it
    /// runs.
    async fn retire(&mut self, index: usize, is_stopped_first: bool) -> anyhow::Result<()> {
        let mut node = self.nodes.remove(index);
        self.steps.push((Instant::now(), format!("retire {}", node.name)));
        self.clients.remove_node(&node.name).await;
        if is_stopped_first {
            self.run(&["node", "drain", &node.name]).await?;
            node.running().signal(Signal::TERM);
            node.running().ended(TIMEOUT).await;
        }
        self.run(&["node", "remove", &node.name]).await?;
        // The machine is switched off immediately.
        if !is_stopped_first {
            node.kill().await;
        }
        Ok(())
    }

    async fn deploy(&self, results_url: &str) -> anyhow::Result<()> {
        let manifest = format!(
            "[function.hello]\nsource = {:?}\n\n[function.tick]\nsource = {:?}\non-success = {results_url:?}\n\n\
             [[schedule]]\nname = \"each-second\"\nfunction = \"tick\"\ncron = \"* * * * * *\"\n",
            guests::component("hello"),
            guests::component("echo"),
        );
        let file = self.root.join("onrush.toml");
        fs::write(&file, manifest)?;
        let has_voters = async || {
            let status =
                self.run(&["cluster", "status", "-o", "json"]).await.map_err(|error| error.to_string())?.json();
            let voters = status["nodes"].as_array().into_iter().flatten().filter(|node| node["voter"] == true);
            if voters.count() == USUAL_NODES { Ok(()) } else { Err(status.to_string()) }
        };
        wait::until("three voters", TIMEOUT, has_voters).await;
        self.run(&["deploy", "-f", &file.to_string_lossy()]).await.map(drop)
    }

    /// Runs a command through the newest node. It must succeed.
    async fn run(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let api = self.nodes.last().map(Member::api).unwrap_or_default();
        let mut all = [arguments, &["--api", &api]].concat();
        all.extend(self.admin_token.iter().flat_map(|token| ["--token", token]));
        let output = process::run(self.binary, &all).await;
        ensure!(output.code == 0, "`onrush {}` failed: {}", arguments.join(" "), output.stderr);
        Ok(output)
    }
}
