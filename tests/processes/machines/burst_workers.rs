//! Workers that are added for a burst hold nothing, and leave by themselves.

use std::path::Path;

use futures::future::join_all;
use onrush_tests::{
    Cluster, Member,
    cluster::TIMEOUT,
    private::{all_alive, member, onrush, start},
    wait,
};
use rustix::process::Signal;
use serde_json::Value;

use super::{EXE, QUICK_STOP, assert_readable, nodes, put_both, wait_until_settled};

/// Ephemeral nodes expire after `voter-dead-after` if that is less than a minute. At their usual priority, guests would
/// be starved by the nodes of other tests.
fn settings() -> String {
    format!("{QUICK_STOP}guest-niceness = 0\n[tune.consensus]\nvoter-dead-after = '8s'\n")
}

/// Returns the id of a call whose body is stored as an object.
async fn send_large_call(cluster: &Cluster, node: usize, text: &str) -> String {
    let url = format!("{}/async-function/job", cluster.members[node].gateway());
    let send = async || {
        let body = text.repeat(100_000 / text.len());
        let reply = cluster.http.post(&url).body(body).send().await.map_err(|error| error.to_string())?;
        if reply.status() != 202 {
            return Err(reply.text().await.unwrap());
        }
        Ok(reply.headers()["x-call-id"].to_str().unwrap().to_owned())
    };
    wait::until("an accepted call", TIMEOUT, send).await.0
}

/// Ends a worker as an autoscaler does: by a signal, and then its disk is gone.
async fn delete_machine(number: usize, worker: &mut Member) {
    if number.is_multiple_of(2) {
        assert_eq!(worker.terminate().await, 0);
    } else {
        worker.kill().await;
    }
    worker.wipe().await;
}

/// Workers with these flags join three voters, take writes, and are deleted while the voters take further writes.
async fn run_bursts(exe: &str, flags: &[&str], workers: usize, rounds: usize) -> Cluster {
    let mut cluster = Cluster::start_with(exe, 3, &settings()).await;
    cluster.deploy(0, "job", "hello-lean", &[]).await;
    cluster.onrush(0, &["queue", "pause", "job"]).await.success();
    let mut written = vec!["before".to_owned()];
    put_both(&cluster, 0, "before").await;
    wait_until_settled(&cluster, 0, 3).await;

    let mut calls = Vec::new();
    for round in 0..rounds {
        // The same names in each round, while killed workers may still be members.
        let joined: Vec<_> = (0..workers).map(|number| cluster.launch_new(&format!("w{number}"), flags)).collect();
        for node in joined {
            cluster.members[node].running().ready(TIMEOUT).await;
            for name in super::names(&format!("r{round}w{node}-"), 4) {
                put_both(&cluster, node, &name).await;
                calls.push(send_large_call(&cluster, node, &name).await);
                written.push(name);
            }
        }

        let mut leaving = cluster.members.split_off(3);
        let deleted = join_all(leaving.iter_mut().enumerate().map(|(number, worker)| delete_machine(number, worker)));
        let meanwhile = super::names(&format!("r{round}-"), 6);
        let writes = async {
            for (number, name) in meanwhile.iter().enumerate() {
                put_both(&cluster, number % 3, name).await;
            }
        };
        tokio::join!(deleted, writes);
        written.extend(meanwhile);
    }

    assert_eq!(wait_until_settled(&cluster, 0, 3).await["objects_lost"], 0);
    assert_readable(&cluster, 1, &written).await;
    cluster.onrush(0, &["queue", "resume", "job"]).await.success();
    for id in calls {
        let url = format!("{}/v1/calls/{id}", cluster.members[0].api());
        let has_finished = async || {
            let call: Value = cluster.http.get(&url).send().await.unwrap().json().await.unwrap();
            if call["state"] == "finished" { Ok(()) } else { Err(call.to_string()) }
        };
        wait::until("a call with a large body", TIMEOUT, has_finished).await;
    }
    cluster
}

async fn assert_no_member_is_left(cluster: &Cluster) {
    let (status, _) = cluster.status_until(0, "only the voters", TIMEOUT, |status| nodes(status).len() == 3).await;
    assert_eq!(status["warnings"], serde_json::json!([]));
    let report = cluster.onrush(0, &["doctor"]).await.stdout;
    assert!(report.contains("3 ready") && !report.contains("dead"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_workers_take_no_object_and_no_call_with_them() {
    run_bursts(EXE, &["--roles", "gateway,worker"], 4, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ephemeral_workers_leave_no_member_behind_and_free_their_names() {
    assert_no_member_is_left(&run_bursts(EXE, &["--ephemeral"], 3, 2).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: ./x chaos workers"]
async fn thirty_nodes_shrink_to_three_ten_times() {
    // Dozens of unoptimised nodes on few cores miss their heartbeats.
    #[allow(clippy::disallowed_methods, reason = "set by `./x chaos workers`")]
    let exe = std::env::var("OPTIMISED_ONRUSH").expect("./x chaos workers names an optimised binary");
    assert_no_member_is_left(&run_bursts(&exe, &["--ephemeral"], 27, 10).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ephemeral_worker_prints_the_lines_of_functions_to_standard_output() {
    let mut cluster = Cluster::new(EXE, 1, "[tune.worker.logs]\nprint = true\n");
    cluster.members[0].flags = vec!["--roles".to_owned(), "gateway,control".to_owned()];
    cluster.start_all().await;
    let worker = cluster.launch_new("w1", &["--ephemeral"]);
    cluster.members[worker].running().ready(TIMEOUT).await;
    let has_worker = |status: &Value| nodes(status).iter().filter(|node| node["ready"] == true).count() == 2;
    cluster.status_until(0, "the worker", TIMEOUT, has_worker).await;
    cluster.deploy(0, "hostile", "hostile", &[]).await;

    assert_eq!(cluster.call(worker, "/function/hostile/log").await.unwrap().0, 200);
    let process = cluster.members[worker].running();
    process.read_until("out line function=hostile.default", TIMEOUT).await;
    assert!(!process.log().contains("out line"), "{}", process.log());
}

async fn id_of(first: &Member, admin: &str, name: &str) -> Option<u64> {
    let status = onrush(first, admin, &["cluster", "status", "-o", "json"]).await.json();
    nodes(&status).iter().find(|node| node["name"] == name)?["id"].as_u64()
}

async fn assert_refused(worker: &mut Member, seeds: &[String], token: &Path, reason: &str) {
    start(worker, seeds, Some(token));
    assert_eq!(worker.running().ended(TIMEOUT).await, 1);
    let log = worker.running().log();
    assert!(log.lines().last().unwrap().contains(reason), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ephemeral_node_returns_after_a_silence_but_not_after_its_removal() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("onrush-node.toml"), settings()).unwrap();
    let [mut first, mut worker] = ["n1", "w1"].map(|name| member(EXE, name, root.path()));
    let seeds = [first.peer()];
    start(&mut first, &seeds, None);
    first.running().ready(TIMEOUT).await;
    let admin = std::fs::read_to_string(first.dir().join("admin-token")).unwrap().trim().to_owned();
    let token = root.path().join("token");
    let created = onrush(&first, &admin, &["token", "create", "--join", "9", "--ephemeral"]).await;
    std::fs::write(&token, created.success()).unwrap();

    assert_refused(&mut worker, &seeds, &token, "admits only ephemeral nodes").await;
    worker.flags = vec!["--ephemeral".to_owned()];
    start(&mut worker, &seeds, Some(&token));
    worker.running().ready(TIMEOUT).await;
    all_alive(&first, &admin, 2).await;
    let has_no_key = ["trust.json", "newcomer.pem"].iter().all(|file| !worker.dir().join(file).try_exists().unwrap());
    assert!(has_no_key && worker.dir().join("raft").is_dir());
    onrush(&worker, &admin, &["token", "create", "by-worker", "--allow", "shop:read"]).await.success();

    let id = id_of(&first, &admin, "w1").await.unwrap();
    worker.running().signal(Signal::STOP);
    let has_expired = async || id_of(&first, &admin, "w1").await.map_or(Ok(()), |id| Err(id.to_string()));
    wait::until("the silent node to expire", TIMEOUT, has_expired).await;
    assert!(onrush(&first, &admin, &["audit"]).await.success().contains("by-worker"), "its audit lines last");
    worker.running().signal(Signal::CONT);
    worker.running().ready(TIMEOUT).await;
    assert!(id_of(&first, &admin, "w1").await > Some(id));

    onrush(&first, &admin, &["node", "remove", "w1"]).await.success();
    assert_eq!(worker.running().ended(TIMEOUT).await, 1);
    assert!(!worker.dir().join("raft").try_exists().unwrap(), "it leaves no catalog");
    assert_refused(&mut worker, &seeds, &token, "an operator has removed it").await;

    first.kill().await;
    first.flags = worker.flags.clone();
    assert_refused(&mut first, &seeds, &token, "belongs to a lasting node").await;
}
