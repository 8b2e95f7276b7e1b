//! A rolling upgrade under load. Two versions of onrush work together in one cluster, and nodes can be downgraded,
//! until the cluster version is raised. Then nodes of the old version are refused.
//!
//! The old version is `ONRUSH_OLD_BINARY`, which `.ci/run` and `./x chaos upgrade` set to the previous release. Without
//! it, it is this build, limited to the previous cluster version, which shows only that no newer format is used too
//! early. `crates/proto/tests/public_api.rs` checks that this build has all methods and fields of the previous one.

use std::{path::PathBuf, time::Duration};

use onrush_tests::{
    Cluster, Member, balanced_load::BalancedLoad, cluster::TIMEOUT, guests, load::summary, process, wait,
};
use onrush_types::ClusterVersion;
use reqwest::Method;
use rustix::process::Signal;
use serde_json::Value;
use tokio::{
    task::JoinHandle,
    time::{MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

use crate::EXE;

const OLD_LEVEL: u64 = ClusterVersion::OLDEST.0 as u64;

/// Long election timeouts: the test's nodes and deploys share few cores, and a busy leader must not count as dead.
const ELECTION_SETTINGS: &str = "[tune.consensus]\nheartbeat = '250ms'\nelection-min = '1500ms'\nelection-max = '3s'\n";
const DEPLOY_INTERVAL: Duration = Duration::from_millis(500);

/// A version of onrush, with its settings.
struct OnrushVersion {
    exe: PathBuf,
    settings: String,
}

impl OnrushVersion {
    fn old() -> Self {
        #[allow(clippy::disallowed_methods, reason = "set by `.ci/run` and `./x chaos upgrade`")]
        match std::env::var_os("ONRUSH_OLD_BINARY") {
            Some(exe) => Self { exe: exe.into(), settings: ELECTION_SETTINGS.to_owned() },
            None => Self { exe: EXE.into(), settings: format!("{ELECTION_SETTINGS}highest-level = {OLD_LEVEL}\n") },
        }
    }

    /// Raises the cluster version as soon as all nodes support it.
    fn new() -> Self {
        Self { exe: EXE.into(), settings: format!("{ELECTION_SETTINGS}rise-after = '1s'\n") }
    }

    /// Stays at the previous cluster version, and keeps so little of each log that a new member needs snapshots.
    fn with_short_logs(self) -> Self {
        let settings = format!(
            "{ELECTION_SETTINGS}highest-level = {OLD_LEVEL}\nsnapshot-every = 4\nkeep-behind-snapshot = 1\n\
             [tune.stores]\nsnapshot-every = 4\n"
        );
        Self { settings, ..self }
    }

    fn install(&self, member: &mut Member) {
        member.exe = Some(self.exe.clone());
        member.config = member.dir().with_extension("toml");
        std::fs::write(&member.config, &self.settings).expect("a settings file");
    }
}

fn is_complete(status: &Value) -> bool {
    let nodes = status["nodes"].as_array().expect("nodes");
    let voters = nodes.iter().filter(|node| node["voter"] == true).count();
    voters == 3 && status["quorum"] == true && nodes.iter().all(|node| node["ready"] == true)
}

/// Restarts a node with another version, and waits until all nodes see it as ready.
async fn restart_with(cluster: &mut Cluster, node: usize, version: &OnrushVersion) {
    let process = cluster.members[node].running();
    process.signal(Signal::TERM);
    assert_eq!(process.ended(TIMEOUT).await, 0, "{}", process.log());
    version.install(&mut cluster.members[node]);
    cluster.restart(node).await;
    for other in 0..3 {
        cluster.status_until(other, "all nodes to be ready", TIMEOUT, is_complete).await;
    }
    check_stores(cluster, node).await;
}

/// Starts a node with the old version, after the cluster version was raised: it has to exit with one of these
/// messages.
async fn check_old_version_refused(cluster: &mut Cluster, node: usize, messages: &[&str]) {
    OnrushVersion::old().install(&mut cluster.members[node]);
    cluster.launch(node);
    let process = cluster.members[node].running();
    assert_ne!(process.ended(TIMEOUT).await, 0);
    let log = process.log();
    let last = log.lines().last().unwrap_or_default();
    assert!(messages.iter().any(|message| last.contains(message)), "{last}");
    eprintln!("refused: {last}");
    cluster.members[node].process = None;
}

/// Deploys functions through each node in turn until `stop`, with the old command line. Returns the names of those that
/// were acknowledged.
fn deploy_continuously(cluster: &Cluster, stop: CancellationToken) -> JoinHandle<Vec<String>> {
    let apis: Vec<_> = cluster.members.iter().map(Member::api).collect();
    let file = guests::component("hello").display().to_string();
    let exe = OnrushVersion::old().exe;
    tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        let mut ticks = interval(DEPLOY_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for (number, api) in apis.iter().cycle().enumerate() {
            if stop.run_until_cancelled(ticks.tick()).await.is_none() {
                break;
            }
            let name = format!("f-{number}");
            let deploy = process::run(&exe, &["--api", api, "deploy", &name, "--wasm", &file]).await;
            // Deploys fail on a restarting node, and during an election.
            if deploy.code == 0 {
                acknowledged.push(name);
            }
        }
        acknowledged
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn two_versions_work_together_until_the_cluster_version_is_raised() {
    let old = OnrushVersion::old();
    let mut cluster = Cluster::new(EXE, 3, "");
    cluster.members.iter_mut().for_each(|member| old.install(member));
    cluster.start_all().await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    cluster.status_until(0, "three voters", TIMEOUT, is_complete).await;
    for kind in ["keys", "objects"] {
        send(&cluster, 0, Method::PUT, &format!("{kind}/s/first"), "first").await;
    }
    check_stores(&cluster, 0).await;
    let gateways: Vec<_> = cluster.members.iter().map(Member::gateway).collect();
    let load = BalancedLoad::start(&cluster.http, &gateways, 50, |_| "/function/hello".to_owned());
    let stop = CancellationToken::new();
    let deploys = deploy_continuously(&cluster, stop.clone());

    // The leader is upgraded first, then a follower. The third node keeps the cluster version down.
    let first = cluster.leader(0).await;
    let second = (first + 1) % 3;
    let third = (first + 2) % 3;
    restart_with(&mut cluster, first, &OnrushVersion::new()).await;
    restart_with(&mut cluster, second, &OnrushVersion::new()).await;
    let status = cluster.status(first).await;
    assert_eq!(
        (&status["level"], &status["behind"][0]),
        (&OLD_LEVEL.into(), &cluster.members[third].name.clone().into())
    );
    let early = cluster.onrush(first, &["cluster", "upgrade", "--finalize"]).await;
    assert!(early.code == 1 && early.stderr.contains(&cluster.members[third].name), "{}", early.stderr);

    // A downgrade is still possible, also of the leader.
    let downgraded = if cluster.leader(first).await == second { second } else { first };
    restart_with(&mut cluster, downgraded, &old).await;

    // The remaining nodes are upgraded, the leader last.
    let order = if cluster.leader(third).await == downgraded { [third, downgraded] } else { [downgraded, third] };
    for node in order {
        restart_with(&mut cluster, node, &OnrushVersion::new()).await;
    }
    let is_raised = |status: &Value| status["level"].as_u64() > Some(OLD_LEVEL);
    for node in 0..3 {
        cluster.status_until(node, "the cluster version to be raised", TIMEOUT, is_raised).await;
    }

    // Now the old version is refused, on existing and on new nodes.
    let refusal = format!("the cluster is at level {}", ClusterVersion::NEWEST);
    let process = cluster.members[third].running();
    process.signal(Signal::TERM);
    process.ended(TIMEOUT).await;
    check_old_version_refused(&mut cluster, third, &[&refusal, "written by a newer onrush"]).await;
    let root = cluster.root().to_owned();
    cluster.members.push(Member::new("late", &root));
    check_old_version_refused(&mut cluster, 3, &[&refusal]).await;
    OnrushVersion::new().install(&mut cluster.members[third]);
    cluster.restart(third).await;

    stop.cancel();
    let acknowledged = deploys.await.expect("deploys do not panic");
    let calls = load.finish().await;
    eprintln!("calls: {:?}; functions deployed meanwhile: {}", summary(&calls), acknowledged.len());
    for node in 0..3 {
        let functions = cluster.onrush(node, &["list", "--fresh", "-o", "json"]).await.json();
        let names: Vec<_> =
            functions.as_array().expect("functions").iter().filter_map(|function| function["name"].as_str()).collect();
        let lost: Vec<_> = acknowledged.iter().filter(|name| !names.contains(&name.as_str())).collect();
        assert!(lost.is_empty(), "node {node} lost {lost:?}");
    }
    assert!(acknowledged.len() > 10 && calls.len() > 1_000, "too few deploys or calls");
    let failed: Vec<_> = calls.iter().filter(|call| call.status != Some(200)).collect();
    assert!(failed.is_empty(), "{} of {} calls failed, such as {:?}", failed.len(), calls.len(), failed[0]);
}

/// The catalog, the keys, the names of objects, and the calls.
const GROUPS: usize = 4;

/// One version forms every group and leads it. Two nodes of the other version join by snapshots, and take over.
async fn check_snapshots_between(founder: OnrushVersion, joiner: OnrushVersion) {
    let mut cluster = Cluster::new(EXE, 1, "");
    founder.with_short_logs().install(&mut cluster.members[0]);
    cluster.start_all().await;
    for round in 0..12 {
        cluster.deploy(0, "hello", "hello", &["--env", &format!("ROUND={round}")]).await;
        send(&cluster, 0, Method::POST, "calls?function=hello", "").await;
        for kind in ["keys", "objects"] {
            send(&cluster, 0, Method::PUT, &format!("{kind}/s/first"), "first").await;
        }
    }

    let joiner = joiner.with_short_logs();
    for name in ["n2", "n3"] {
        let mut member = Member::new(name, cluster.root());
        joiner.install(&mut member);
        cluster.members.push(member);
        cluster.restart(cluster.members.len() - 1).await;
    }
    let has_all_voters = |status: &Value| {
        let groups = status["groups"].as_array().expect("groups");
        let has_three = |group: &&Value| group["voters"].as_array().is_some_and(|voters| voters.len() == 3);
        groups.iter().filter(has_three).count() == GROUPS
    };
    cluster.status_until(0, "three voters in each group", TIMEOUT, has_all_voters).await;
    check_stores(&cluster, 1).await;
    for member in &mut cluster.members[1..] {
        let log = member.running().log();
        assert!(log.matches("installed a snapshot from the leader").count() >= GROUPS, "{log}");
    }

    assert_eq!(cluster.members[0].terminate().await, 0);
    cluster.deploy(1, "later", "hello", &[]).await;
    send(&cluster, 2, Method::PUT, "keys/s/later", "later").await;
    cluster.restart(0).await;
    assert_eq!(send(&cluster, 0, Method::GET, "keys/s/later", "").await, "later");
    assert!(cluster.onrush(0, &["list", "--fresh"]).await.success().contains("later"));
    check_stores(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_version_joins_groups_of_the_old_one_by_snapshots() {
    check_snapshots_between(OnrushVersion::old(), OnrushVersion::new()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_version_joins_groups_of_the_new_one_by_snapshots() {
    check_snapshots_between(OnrushVersion::new(), OnrushVersion::old()).await;
}

/// Sends a request to a node's API, and returns the body of its successful response.
async fn send(cluster: &Cluster, node: usize, method: Method, path: &str, body: &str) -> String {
    let url = format!("{}/v1/{path}", cluster.members[node].api());
    let succeeds = async || {
        let sent = cluster.http.request(method.clone(), &url).body(body.to_owned()).send().await;
        let reply = sent.map_err(|error| error.to_string())?;
        let status = reply.status();
        let text = reply.text().await.map_err(|error| error.to_string())?;
        if status.is_success() { Ok(text) } else { Err(text) }
    };
    wait::until(path, TIMEOUT, succeeds).await.0
}

/// Writes a key, an object and an asynchronous call through one node, and reads them through all, with the first ones.
async fn check_stores(cluster: &Cluster, writer: usize) {
    let accepted = send(cluster, writer, Method::POST, "calls?function=hello", "").await;
    let accepted: Value = serde_json::from_str(&accepted).expect("an accepted call");
    let call = accepted["id"].as_str().expect("an id");
    for kind in ["keys", "objects"] {
        send(cluster, writer, Method::PUT, &format!("{kind}/s/{call}"), call).await;
    }

    for reader in 0..3 {
        for (kind, name) in [("keys", "first"), ("objects", "first"), ("keys", call), ("objects", call)] {
            assert_eq!(send(cluster, reader, Method::GET, &format!("{kind}/s/{name}"), "").await, name);
        }
        assert!(cluster.onrush(reader, &["result", call, "--wait", "50s"]).await.success().contains("Hello"));
    }
}
