//! Wrong clocks: a minority harms nothing, and after a wrong majority the cluster recovers without reviving anything.
//! libfaketime gives each node a system clock of its own.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use onrush_tests::{
    Cluster,
    cluster::{Member, TIMEOUT},
    private::{self, all_alive},
    process::NodeProcess,
    wait,
};
use serde_json::Value;

use crate::EXE;

/// In seconds.
const HOUR: i64 = 3_600;
const YEAR: i64 = 365 * 24 * HOUR;

fn find_libfaketime() -> PathBuf {
    let architectures = fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let folders = architectures.chain(["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(PathBuf::from));
    let library = folders.map(|folder| folder.join("faketime/libfaketimeMT.so.1")).find(|library| library.is_file());
    library.expect("these tests need libfaketime: install the package `libfaketime`")
}

fn real_seconds() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed()
}

fn clock_file(node: &Member) -> PathBuf {
    node.dir().with_extension("clock")
}

/// Sets a node's system clock to the real time plus `error_seconds`. A running node sees that within a second.
fn set_clock(node: &Member, error_seconds: i64) {
    let draft = node.dir().with_extension("draft");
    fs::write(&draft, format!("{error_seconds:+}\n")).unwrap();
    fs::rename(draft, clock_file(node)).unwrap();
}

fn launch(node: &mut Member, arguments: &[String], error_seconds: i64) {
    set_clock(node, error_seconds);
    let library = find_libfaketime();
    let clock = clock_file(node);
    let variables = [
        ("LD_PRELOAD", library.as_path()),
        ("FAKETIME_TIMESTAMP_FILE", &clock),
        ("FAKETIME_CACHE_DURATION", Path::new("1")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", Path::new("1")),
    ];
    node.process = Some(NodeProcess::start_with_environment(Path::new(EXE), arguments, &variables, &node.log_path()));
}

/// Stops a node if it runs, and starts it with this clock.
async fn restart(node: &mut Member, arguments: &[String], error_seconds: i64) {
    node.kill().await;
    launch(node, arguments, error_seconds);
    node.running().ready(TIMEOUT).await;
}

async fn start_plain_cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::new(EXE, count, "");
    let seeds = cluster.seeds().to_vec();
    for node in &mut cluster.members {
        launch(node, &node.arguments(&seeds), 0);
    }
    cluster.start_all().await;
    wait::until("cluster version 8", TIMEOUT, async || {
        let has_mark = |node: &Member| node.dir().join("time").is_file();
        cluster.members.iter().all(has_mark).then_some(()).ok_or_else(|| "a node has no file `time`".to_owned())
    })
    .await;
    cluster
}

async fn restart_plain(cluster: &mut Cluster, node: usize, error_seconds: i64) {
    let arguments = cluster.members[node].arguments(cluster.seeds());
    restart(&mut cluster.members[node], &arguments, error_seconds).await;
}

fn count_log_lines(node: &Member, text: &str) -> usize {
    fs::read_to_string(node.log_path()).unwrap_or_default().matches(text).count()
}

/// Sets the clocks of running nodes, and waits until each logs `text` once more.
async fn step_clocks(nodes: &[Member], error_seconds: i64, text: &str) {
    let counts: Vec<_> = nodes.iter().map(|node| count_log_lines(node, text)).collect();
    nodes.iter().for_each(|node| set_clock(node, error_seconds));
    for (node, before) in nodes.iter().zip(counts) {
        let is_logged = async || (count_log_lines(node, text) > before).then_some(()).ok_or_else(|| node.name.clone());
        wait::until(text, TIMEOUT, is_logged).await;
    }
}

/// Sends a request until it has a definite response.
async fn send(request: reqwest::RequestBuilder) -> reqwest::Response {
    let attempt = async || match request.try_clone().unwrap().send().await {
        Ok(response) if !response.status().is_server_error() => Ok(response),
        failed => Err(format!("{failed:?}")),
    };
    wait::until("a response", TIMEOUT, attempt).await.0
}

fn keys_url(cluster: &Cluster, node: usize) -> String {
    format!("{}/v1/keys/shop", cluster.members[node].api())
}

async fn put_key(cluster: &Cluster, node: usize, key: &str, ttl: &str) {
    let request = cluster.http.put(format!("{}/{key}?ttl={ttl}", keys_url(cluster, node))).body("x");
    assert_eq!(send(request).await.status(), 204, "{key}");
}

async fn is_lock_free(cluster: &Cluster, node: usize, key: &str) -> bool {
    let request = cluster.http.put(format!("{}/{key}?ttl=1h", keys_url(cluster, node))).header("if-none-match", "*");
    send(request.body("x")).await.status() == 204
}

/// When a key expires, in seconds from the real time; none if it does not exist.
async fn expires_in(cluster: &Cluster, node: usize, key: &str) -> Option<i64> {
    let list = send(cluster.http.get(format!("{}?prefix={key}", keys_url(cluster, node)))).await;
    let list: Value = list.json().await.unwrap();
    Some(list["keys"][0]["expires_ms"].as_i64()? / 1_000 - real_seconds())
}

/// Asserts that a key with a ttl of an hour is held, and expires within that hour.
async fn assert_held_for_an_hour(cluster: &Cluster, node: usize, key: &str) {
    assert!(!is_lock_free(cluster, node, key).await, "{key} is free through node {node}");
    let seconds = expires_in(cluster, node, key).await;
    assert!(seconds.is_some_and(|seconds| (HOUR / 2..HOUR + 60).contains(&seconds)), "{key} expires in {seconds:?} s");
}

async fn wait_until_expired(cluster: &Cluster, key: &str) {
    let is_gone = async || expires_in(cluster, 0, key).await.map_or(Ok(()), |seconds| Err(format!("{seconds} s left")));
    wait::until("a key to expire", TIMEOUT, is_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_wrong_clock_of_three_changes_no_expiry_and_is_reported() {
    let mut cluster = start_plain_cluster(3).await;
    put_key(&cluster, 0, "session", "1h").await;

    // Each node in turn, so one of them leads.
    for (node, error_seconds) in [(0, YEAR), (1, -YEAR), (2, 2 * HOUR)] {
        step_clocks(&cluster.members[node..=node], error_seconds, "system clock deviates").await;
        let metrics = send(cluster.http.get(format!("{}/metrics", cluster.members[node].api()))).await;
        let metrics = metrics.text().await.unwrap();
        let deviation = metrics.lines().find_map(|line| line.strip_prefix("onrush_clock_deviation_seconds "));
        assert!((deviation.unwrap().parse::<f64>().unwrap() - error_seconds as f64).abs() < 5.0, "{deviation:?}");

        let lock = format!("lock-{node}");
        put_key(&cluster, node, &lock, "1h").await;
        for reader in 0..3 {
            assert_held_for_an_hour(&cluster, reader, &lock).await;
            assert_held_for_an_hour(&cluster, reader, "session").await;
        }
        step_clocks(&cluster.members[node..=node], 0, "agrees with the cluster's time again").await;
    }

    restart_plain(&mut cluster, 2, YEAR).await;
    put_key(&cluster, 2, "after-start", "1h").await;
    for key in ["after-start", "session"] {
        assert_held_for_an_hour(&cluster, 0, key).await;
    }
    assert!(cluster.members.iter().all(|node| count_log_lines(node, "cluster time stepped") == 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_keep_their_lifetime_while_all_clocks_step_ahead_and_back() {
    for count in [1, 3] {
        let cluster = start_plain_cluster(count).await;
        put_key(&cluster, 0, "before", "1h").await;
        step_clocks(&cluster.members, YEAR, "cluster time stepped").await;
        put_key(&cluster, count - 1, "ahead", "1h").await;
        put_key(&cluster, count - 1, "short", "1s").await;
        wait_until_expired(&cluster, "short").await;

        step_clocks(&cluster.members, 0, "cluster time stepped").await;
        assert!(is_lock_free(&cluster, 0, "short").await);
        for key in ["ahead", "short"] {
            assert_held_for_an_hour(&cluster, count - 1, key).await;
        }
        // With several nodes, an election during the step would make it count as elapsed.
        if count == 1 {
            assert_held_for_an_hour(&cluster, 0, "before").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_that_starts_with_wrong_clocks_recovers_and_revives_nothing() {
    let mut cluster = start_plain_cluster(1).await;
    let upload = async |cluster: &Cluster, url: &str| send(cluster.http.put(url).body("x")).await.status();
    let sign = async |cluster: &Cluster, validity: &str| {
        let url = format!("{}/v1/objects/photos/cat?sign=PUT&for={validity}", cluster.members[0].api());
        let signed: Value = send(cluster.http.post(url)).await.json().await.unwrap();
        format!("{}{}", cluster.members[0].gateway(), signed["url"].as_str().unwrap())
    };
    let expired_url = sign(&cluster, "1s").await;
    put_key(&cluster, 0, "session", "1h").await;
    put_key(&cluster, 0, "short", "3s").await;
    wait_until_expired(&cluster, "short").await;
    assert_eq!(upload(&cluster, &expired_url).await, 403);

    restart_plain(&mut cluster, 0, -YEAR).await;
    assert_eq!(upload(&cluster, &expired_url).await, 403);
    assert_eq!(expires_in(&cluster, 0, "short").await, None);
    put_key(&cluster, 0, "behind", "1h").await;
    let new_urls_work = async || match upload(&cluster, &sign(&cluster, "1h").await).await.as_u16() {
        200 => Ok(()),
        status => Err(status.to_string()),
    };
    wait::until("a new URL to be valid", TIMEOUT, new_urls_work).await;
    assert_eq!(upload(&cluster, &expired_url).await, 403);

    restart_plain(&mut cluster, 0, 0).await;
    for key in ["session", "behind"] {
        assert_held_for_an_hour(&cluster, 0, key).await;
    }

    restart_plain(&mut cluster, 0, YEAR).await;
    put_key(&cluster, 0, "ahead", "1h").await;
    assert_eq!(expires_in(&cluster, 0, "session").await, None, "a year of downtime, for all that the node knows");
    restart_plain(&mut cluster, 0, 0).await;
    assert!(is_lock_free(&cluster, 0, "session").await);
    for key in ["session", "ahead"] {
        assert_held_for_an_hour(&cluster, 0, key).await;
    }
}

/// The nodes of a private cluster, whose logs are printed if the test fails.
#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_was_deployed_under_a_wrong_clock_keeps_nothing_of_it() {
    let mut cluster = start_plain_cluster(1).await;
    restart_plain(&mut cluster, 0, YEAR).await;
    let script = cluster.root().join("now.js");
    fs::write(&script, "export default { fetch: () => Response.json(Math.floor(Date.now() / 1000)) }").unwrap();
    cluster.onrush(0, &["deploy", "now", "--js", script.to_str().unwrap()]).await.success();

    for error_seconds in [YEAR, 0] {
        restart_plain(&mut cluster, 0, error_seconds).await;
        let response = send(cluster.http.get(format!("{}/function/now", cluster.members[0].gateway()))).await;
        let seen: i64 = response.json().await.unwrap();
        assert!((seen - real_seconds() - error_seconds).abs() < HOUR, "{seen} with an error of {error_seconds}");
    }
}

async fn start_private_cluster(count: usize, error_seconds: i64) -> (Cluster, String) {
    let mut cluster = Cluster::new(EXE, count, "");
    for node in 0..count {
        cluster.members[node].exe = Some(EXE.into());
        restart_private(&mut cluster, node, error_seconds).await;
    }
    let admin = fs::read_to_string(cluster.members[0].dir().join("admin-token")).unwrap();
    (cluster, admin.trim().to_owned())
}

async fn restart_private(cluster: &mut Cluster, node: usize, error_seconds: i64) {
    let join_token = (node > 0).then(|| cluster.members[0].dir().join("join-token"));
    let arguments = cluster.members[node].private(&cluster.seeds()[..1], join_token.as_deref());
    restart(&mut cluster.members[node], &arguments, error_seconds).await;
}

/// Runs a client command until it succeeds. Returns its output.
async fn until_success(node: &Member, token: &str, arguments: &[&str]) -> String {
    let attempt = async || {
        let output = private::onrush(node, token, arguments).await;
        if output.code == 0 { Ok(output.stdout.trim().to_owned()) } else { Err(output.stderr) }
    };
    wait::until(&arguments.join(" "), TIMEOUT, attempt).await.0
}

async fn wait_for_three_voters(cluster: &Cluster, admin: &str) {
    wait::until("three voters", TIMEOUT, async || {
        let status = until_success(&cluster.members[0], admin, &["cluster", "status", "-o", "json"]).await;
        let nodes = serde_json::from_str::<Value>(&status).unwrap()["nodes"].as_array().cloned().unwrap();
        nodes.iter().all(|node| node["voter"] == true).then_some(()).ok_or(status)
    })
    .await;
}

async fn create_token(node: &Member, admin: &str, name: &str, life: &str) -> String {
    until_success(node, admin, &["token", "create", name, "--allow", "*:read", "--expires", life]).await
}

async fn is_expired(node: &Member, token: &str) -> bool {
    private::onrush(node, token, &["kv", "stores"]).await.stderr.contains("has expired")
}

/// Waits until the catalog has recorded a step back, which sets the expiry of an expired token to 0.
async fn wait_until_marked_as_expired(node: &Member, admin: &str, name: &str) {
    wait::until("the end of the era", TIMEOUT, async || {
        let list = until_success(node, admin, &["token", "list", "-o", "json"]).await;
        let tokens: Value = serde_json::from_str(&list).unwrap();
        let is_marked = |token: &Value| token["name"] == name && token["expires_ms"] == 0;
        tokens.as_array().unwrap().iter().any(is_marked).then_some(()).ok_or(list)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_cluster_outlasts_one_wrong_clock_and_then_three() {
    let (mut cluster, admin) = start_private_cluster(3, 0).await;
    all_alive(&cluster.members[0], &admin, 3).await;
    let site = create_token(&cluster.members[0], &admin, "site", "1h").await;
    until_success(&cluster.members[0], &admin, &["kv", "set", "session", "cart", "--ttl", "1h"]).await;

    for (name, error_seconds) in [("ahead", YEAR), ("behind", -YEAR)] {
        restart_private(&mut cluster, 2, error_seconds).await;
        all_alive(&cluster.members[2], &admin, 3).await;
        let created = create_token(&cluster.members[2], &admin, name, "1h").await;
        until_success(&cluster.members[2], &admin, &["kv", "set", name, "x", "--ttl", "1h"]).await;
        for (node, token) in [(0, &site), (2, &site), (1, &created)] {
            assert_eq!(until_success(&cluster.members[node], token, &["kv", "get", "session"]).await, "cart");
        }
    }

    step_clocks(&cluster.members, YEAR, "cluster time stepped").await;
    // It needs new connections, with new certificates.
    restart_private(&mut cluster, 1, YEAR).await;
    all_alive(&cluster.members[1], &admin, 3).await;
    assert!(is_expired(&cluster.members[0], &site).await);

    step_clocks(&cluster.members, 0, "cluster time stepped").await;
    restart_private(&mut cluster, 2, 0).await;
    all_alive(&cluster.members[2], &admin, 3).await;
    wait_until_marked_as_expired(&cluster.members[0], &admin, "site").await;
    for node in &cluster.members {
        assert!(is_expired(node, &site).await, "through {}", node.name);
    }

    let created = create_token(&cluster.members[2], &admin, "corrected", "1h").await;
    for node in &cluster.members {
        until_success(node, &created, &["kv", "stores"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_voters_that_restart_without_most_members_create_tokens_and_delete_none() {
    let (mut cluster, admin) = start_private_cluster(3, 0).await;
    wait_for_three_voters(&cluster, &admin).await;
    cluster.members.push(private::member(EXE, "n4", cluster.root()));
    restart_private(&mut cluster, 3, 0).await;
    let site = create_token(&cluster.members[1], &admin, "site", "1h").await;

    for node in &mut cluster.members {
        node.kill().await;
    }
    for node in 0..2 {
        restart_private(&mut cluster, node, 2 * HOUR).await;
    }
    create_token(&cluster.members[0], &admin, "unconfirmed", "1h").await;
    assert!(is_expired(&cluster.members[0], &site).await);

    cluster.members.iter().for_each(|node| set_clock(node, 0));
    until_success(&cluster.members[0], &site, &["cluster", "status"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_that_restart_with_different_clocks_use_the_earlier_one() {
    let (mut cluster, admin) = start_private_cluster(3, 0).await;
    wait_for_three_voters(&cluster, &admin).await;
    let site = create_token(&cluster.members[0], &admin, "site", "1h").await;
    let mark = cluster.members[0].dir().join("time");
    wait::until("the latest time on disk", TIMEOUT, async || fs::metadata(&mark).map_err(|error| error.to_string()))
        .await;

    for node in &mut cluster.members {
        node.kill().await;
    }
    restart_private(&mut cluster, 0, 2 * HOUR).await;
    restart_private(&mut cluster, 1, 0).await;
    until_success(&cluster.members[0], &site, &["kv", "stores"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_token_of_a_cluster_from_1970_works_once_the_clock_is_set() {
    let (mut cluster, admin) = start_private_cluster(1, 24 * HOUR - real_seconds()).await;
    restart_private(&mut cluster, 0, 0).await;
    let short = create_token(&cluster.members[0], &admin, "short", "1s").await;
    let node = &cluster.members[0];
    let has_expired = async || is_expired(node, &short).await.then_some(()).ok_or_else(|| "valid".to_owned());
    wait::until("a token to expire", TIMEOUT, has_expired).await;

    step_clocks(&cluster.members, -HOUR, "cluster time stepped").await;
    assert!(is_expired(node, &short).await);
    wait_until_marked_as_expired(node, &admin, "short").await;
    assert!(is_expired(node, &short).await);

    let created = create_token(node, &admin, "behind", "10m").await;
    until_success(node, &created, &["kv", "stores"]).await;
}
