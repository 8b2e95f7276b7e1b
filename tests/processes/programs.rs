//! Functions that are native programs.

use std::{path::Path, time::Duration};

use futures::future::join_all;
use onrush_tests::{Cluster, cluster::TIMEOUT, guests, wait};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use crate::EXE;

/// Runs programs with the node's own permissions.
const NO_ISOLATION: &str = "process-isolation = \"none\"\n";

/// A client of the Lambda Runtime API, after the common beginning `guests::BASH`.
const PROGRAM: &str = r#"while ask GET next ''; do
  echo "serving $id"
  ask POST "$id/response" '{"statusCode":201,"headers":{"x-made-by":"bash"},"body":"served"}'
done
"#;

/// An HTTP server that handles one request at a time. Every Debian has Perl.
const SERVER: &str = r#"#!/usr/bin/perl
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die $!;
while (my $client = $server->accept) {
  my $request = <$client> or next;
  my $upgrade = 0;
  while (<$client>) { $upgrade = 1 if /^upgrade: echo/i; last if /^\r?$/ }
  if ($upgrade) {
    print $client "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: echo\r\nx-made-by: perl\r\n\r\n";
    while (<$client>) { print $client "echo $_" }
    next;
  }
  print $client "HTTP/1.1 200 OK\r\ncontent-length: 6\r\nx-made-by: perl\r\nconnection: close\r\n\r\nserved";
  close $client;
}
"#;

/// Creates a package with this program.
fn create_package(program: &str) -> tempfile::TempDir {
    let package = tempfile::tempdir().unwrap();
    std::fs::write(package.path().join("bootstrap"), program).unwrap();
    package
}

async fn deploy(cluster: &Cluster, name: &str, package: &Path, more: &[&str]) {
    let arguments = [&["deploy", name, "--process", package.to_str().unwrap()], more].concat();
    cluster.onrush(0, &arguments).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_run_as_functions_if_the_operator_allows_it() {
    let package = create_package(&format!("{}{PROGRAM}", guests::BASH));
    let deploy = ["deploy", "shop", "--process", package.path().to_str().unwrap()];

    let without_bubblewrap =
        Cluster::start_with(EXE, 1, "[tune.process.confine]\nbubblewrap = \"/nowhere/bwrap\"\n").await;
    let refused = without_bubblewrap.onrush(0, &deploy).await;
    assert!(refused.stderr.contains("lacks namespaces"), "{refused:?}");

    let cluster = Cluster::start_with(EXE, 2, NO_ISOLATION).await;
    cluster.onrush(1, &deploy).await.success();
    for node in [0, 1] {
        let reply =
            cluster.http.get(format!("{}/function/shop", cluster.members[node].gateway())).send().await.unwrap();
        assert_eq!((reply.status().as_u16(), &reply.headers()["x-made-by"] == "bash"), (201, true));
        assert_eq!(reply.text().await.unwrap(), "served");
    }
    let has_logs = async || {
        let logs = cluster.onrush(0, &["logs", "shop"]).await;
        if logs.stdout.matches("serving ").count() >= 2 { Ok(()) } else { Err(format!("{logs:?}")) }
    };
    wait::until("the program's log lines", TIMEOUT, has_logs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_exceeds_its_timeout_is_in_the_log_of_its_function() {
    let cluster = Cluster::start_with(EXE, 2, NO_ISOLATION).await;
    let package = create_package(&format!("{}ask GET next ''; exec sleep 60", guests::BASH));
    deploy(&cluster, "slow", package.path(), &["--timeout", "1s"]).await;
    for gateway in [0, 1] {
        // On a busy machine, the timeout may pass before the process runs.
        let call = async || match cluster.call(gateway, "/function/slow").await.unwrap() {
            (504, _, body) if String::from_utf8_lossy(&body).contains("longer than its timeout") => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("a call that exceeds its timeout", TIMEOUT, call).await;
    }
    let has_logs = async || {
        let logs = cluster.onrush(0, &["logs", "slow"]).await;
        let lines = logs.stdout.matches("platform: the function took longer than its timeout").count();
        if lines >= 2 { Ok(()) } else { Err(format!("{logs:?}")) }
    };
    wait::until("a line for each call", TIMEOUT, has_logs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_calls_without_a_running_process_all_succeed() {
    let cluster = Cluster::start_with(EXE, 2, NO_ISOLATION).await;
    deploy(&cluster, "shop", create_package(&format!("{}{PROGRAM}", guests::BASH)).path(), &[]).await;
    let calls = join_all((0..200).map(|call| cluster.call(call % 2, "/function/shop"))).await;
    let failed: Vec<_> = calls.iter().filter(|call| !matches!(call, Ok((201, _, _)))).collect();
    assert!(failed.is_empty(), "{} failed: {:?}", failed.len(), failed.first());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_start_a_program_is_named_and_its_calls_go_to_another() {
    let cluster = Cluster::start_with(EXE, 2, NO_ISOLATION).await;
    let broken = cluster.members[1].dir().display();
    let package = create_package(&format!("{}[[ $PWD == {broken}/* ]] && exit 127\n{PROGRAM}", guests::BASH));
    let arguments = ["deploy", "shop", "--process", package.path().to_str().unwrap(), "-o", "json"];
    let deployed = cluster.onrush(0, &arguments).await.json();
    // The reports of the nodes may be a second old.
    let has_failures = async || {
        let described = cluster.onrush(0, &["describe", "shop", "-o", "json"]).await.json();
        if described["start_failures"].is_array() { Ok(described) } else { Err(described.to_string()) }
    };
    let (described, _) = wait::until("the failure in the description", TIMEOUT, has_failures).await;
    for nodes in [&deployed["not_ready"], &described["start_failures"]] {
        let [failure] = &nodes.as_array().unwrap()[..] else { panic!("{nodes}") };
        assert!(failure["node"] == *cluster.members[1].name && failure["why"].as_str().unwrap().contains("127"));
    }

    let warned = cluster.onrush(1, &["deploy", "other", "--process", package.path().to_str().unwrap()]).await;
    assert!(warned.stderr.contains(&format!("does not start on node {}", cluster.members[1].name)), "{warned:?}");
    warned.success();

    let calls = join_all((0..64).map(|call| cluster.call(call % 2, "/function/shop"))).await;
    let failed: Vec<_> = calls.iter().filter(|call| !matches!(call, Ok((201, _, _)))).collect();
    assert!(failed.is_empty(), "{} failed: {:?}", failed.len(), failed.first());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_the_role_worker_refuses_a_program_that_cannot_start() {
    let mut cluster = Cluster::start_with(EXE, 1, NO_ISOLATION).await;
    let control = cluster.launch_new("control", &["--roles", "gateway,control"]);
    let sees_worker = async || {
        let listed = cluster.onrush(control, &["node", "list", "-o", "json"]).await;
        let nodes = serde_json::from_str::<Vec<serde_json::Value>>(&listed.stdout).unwrap_or_default();
        if nodes.iter().filter(|node| node["alive"] == true).count() == 2 { Ok(()) } else { Err(format!("{listed:?}")) }
    };
    wait::until("both nodes", TIMEOUT, sees_worker).await;

    let noise = "for line in $(seq 28); do printf '{\"frame\": \"%0600d\"}\\n' 0 >&2; done";
    let package = create_package(&format!("#!/bin/sh\necho 'DATABASE_URL is not set' >&2\n{noise}\nexit 1\n"));
    let arguments = ["deploy", "shop", "--process", package.path().to_str().unwrap(), "--http"];
    let refused = cluster.onrush(control, &arguments).await;
    let place = format!("tried on node {}", cluster.members[0].name);
    assert!(refused.stderr.contains(&place) && refused.stderr.contains("DATABASE_URL is not set"), "{refused:?}");
    assert_eq!(cluster.onrush(0, &["list", "-o", "json"]).await.json(), serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_of_a_queue_delay_the_calls_of_one_key() {
    let cluster = Cluster::start_with(EXE, 1, NO_ISOLATION).await;
    let package = create_package(&format!("{}{PROGRAM}", guests::BASH));
    deploy(&cluster, "mail", package.path(), &["--queue-rate-per-key", "1/h"]).await;
    for key in ["ada", "ada", "ada", "bob"] {
        let call = cluster.http.post(format!("{}/async-function/mail", cluster.members[0].gateway()));
        assert_eq!(call.header("x-onrush-key", key).send().await.unwrap().status(), 202);
    }
    let expected = serde_json::json!({ "calls": 2, "keys": [{ "key": "ada", "calls": 2 }], "more": false });
    let is_delayed = async || {
        let backlog = cluster.onrush(0, &["queue", "backlog", "mail", "-o", "json"]).await.json();
        if backlog == expected { Ok(()) } else { Err(backlog.to_string()) }
    };
    wait::until("one call of each key", TIMEOUT, is_delayed).await;
    let described = cluster.onrush(0, &["describe", "mail", "-o", "json"]).await.json();
    assert_eq!(described["queue"], serde_json::json!({ "per_key": { "rate": "1/h" } }));
}

#[tokio::test(flavor = "multi_thread")]
async fn http_servers_run_as_functions_and_end_when_their_node_is_killed() {
    let mut cluster = Cluster::start_with(EXE, 1, NO_ISOLATION).await;
    let package = create_package(SERVER);
    deploy(&cluster, "site", package.path(), &["--http", "--instance-concurrency", "1", "--warm", "2"]).await;
    let describe = cluster.onrush(0, &["describe", "site", "-o", "json"]).await.json();
    assert_eq!((&describe["http"], &describe["warm"]), (&true.into(), &2.into()));
    let (status, _, body) = cluster.call(0, "/function/site/a?b=c").await.unwrap();
    assert_eq!((status, body.as_ref()), (200, &b"served"[..]));
    let folder = cluster.members[0].dir().join("programs").display().to_string();
    let running = || count_processes_in(&folder);
    let two_run = async || if running() == 2 { Ok(()) } else { Err(format!("{} run", running())) };
    wait::until("two warm servers", TIMEOUT, two_run).await;

    let are_counted = async || {
        let metrics = cluster.http.get(format!("{}/metrics", cluster.members[0].api())).send().await.unwrap();
        let text = metrics.text().await.unwrap();
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u32>().ok());
        let processes = ["starts_total{outcome=\"ok\"}", "start_seconds_count", "running", "crashes_total"];
        let processes = processes.map(|name| value(&format!("onrush_process_{name}")));
        let others = [
            "onrush_raft_sync_seconds_count",
            "onrush_artifacts_sync_seconds_count",
            "onrush_server_open_connections{listener=\"api\"}",
            "onrush_server_connections_total{listener=\"gateway\",event=\"served\"}",
        ];
        // The deploy's trial start counts too.
        let is_complete = processes == [3, 3, 2, 0].map(Some) && others.iter().all(|name| value(name) > Some(0));
        if is_complete { Ok(()) } else { Err(text) }
    };
    wait::until("metrics of processes, syncs and connections", TIMEOUT, are_counted).await;

    cluster.members[0].kill().await;
    let none_run = async || if running() == 0 { Ok(()) } else { Err(format!("{} run", running())) };
    wait::until("the servers to end with their node", Duration::from_secs(10), none_run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_can_be_upgraded_through_every_gateway() {
    let cluster = Cluster::start_with(EXE, 2, NO_ISOLATION).await;
    deploy(&cluster, "site", create_package(SERVER).path(), &["--http"]).await;
    let mut ran_on = std::collections::BTreeSet::new();
    for member in &cluster.members {
        let mut stream = BufReader::new(TcpStream::connect(member.gateway().replace("http://", "")).await.unwrap());
        let request = "GET /function/site HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n";
        stream.write_all(request.as_bytes()).await.unwrap();
        let line = async |stream: &mut BufReader<TcpStream>| {
            let mut line = String::new();
            tokio::time::timeout(TIMEOUT, stream.read_line(&mut line)).await.unwrap().unwrap();
            line
        };
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let next = line(&mut stream).await;
            assert!(!next.is_empty(), "the connection ended: {head}");
            head += &next;
        }
        assert!(
            head.starts_with("HTTP/1.1 101") && head.contains("upgrade: echo") && head.contains("x-made-by"),
            "{head}"
        );
        ran_on.extend(head.lines().find_map(|line| line.strip_prefix("x-onrush-node: ")).map(str::to_owned));
        for word in ["one\n", "two\n"] {
            stream.write_all(word.as_bytes()).await.unwrap();
            assert_eq!(line(&mut stream).await, format!("echo {word}"));
        }
        stream.shutdown().await.unwrap();
        assert_eq!(line(&mut stream).await, "", "the server closes the connection after the client");
    }
    assert_eq!(ran_on.len(), 1, "both gateways use the node where the server runs: {ran_on:?}");
}

/// Counts processes whose working directory is in this folder.
fn count_processes_in(folder: &str) -> usize {
    let processes = std::fs::read_dir("/proc").expect("Linux").flatten();
    let directories = processes.filter_map(|process| std::fs::read_link(process.path().join("cwd")).ok());
    directories.filter(|directory| directory.starts_with(folder)).count()
}
