//! Ways back into a private cluster whose tokens are lost, and what nodes and clients say about tokens that do not
//! work.

use std::{path::Path, sync::Arc};

use onrush_seams::TokioNetwork;
use onrush_tests::{
    cluster::{Member, TIMEOUT},
    private::{all_alive, member, onrush, start},
    process::{self, NodeProcess, Output},
    wait,
};
use onrush_trust::PrivateNetwork;
use onrush_types::{ClusterId, NodeId};

use crate::EXE;

fn admin_token(node: &Member) -> String {
    std::fs::read_to_string(node.dir().join("admin-token")).unwrap().trim().to_owned()
}

/// Starts the first node of a cluster; its seeds, and the token that may do everything.
async fn form_cluster(node: &mut Member) -> ([String; 1], String) {
    let seeds = [node.peer()];
    start(node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    (seeds, admin_token(node))
}

async fn reset(data_dir: &Path, more: &[&str]) -> Output {
    let dir = data_dir.display().to_string();
    process::run(EXE.as_ref(), &[&["token", "reset", "--data-dir", &dir], more].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_cluster_has_new_first_tokens() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2", "n3"].map(|name| member(EXE, name, root.path()));
    let (seeds, old) = form_cluster(&mut nodes[0]).await;
    let token = nodes[0].dir().join("join-token");
    start(&mut nodes[1], &seeds, Some(&token));
    nodes[1].running().ready(TIMEOUT).await;
    all_alive(&nodes[1], &old, 2).await;
    for node in &mut nodes[..2] {
        node.kill().await;
    }
    nodes[0].wipe().await;

    let dir = nodes[1].dir().display().to_string();
    let said = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes"]).await.success();
    assert!(said.contains("admin-token"), "{said}");
    let seeds = [nodes[1].peer()];
    start(&mut nodes[1], &seeds, None);
    nodes[1].running().ready(TIMEOUT).await;
    let new = admin_token(&nodes[1]);
    assert_ne!(new, old);
    for token in [&new, &old] {
        onrush(&nodes[1], token, &["token", "list"]).await.success();
    }
    let token = nodes[1].dir().join("join-token");
    start(&mut nodes[2], &seeds, Some(&token));
    nodes[2].running().ready(TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_makes_a_new_admin_token_whether_it_runs_or_not() {
    let root = tempfile::tempdir().unwrap();
    let mut node = member(EXE, "n1", root.path());
    let (seeds, old) = form_cluster(&mut node).await;
    std::fs::remove_file(node.dir().join("admin-token")).unwrap();
    let made = reset(node.dir(), &["-o", "json"]).await.json();
    assert_eq!((&made["done"], made["file"].as_str()), (&true.into(), node.dir().join("admin-token").to_str()));
    let new = admin_token(&node);
    for token in [&new, &old] {
        onrush(&node, token, &["token", "list"]).await.success();
    }
    let log = onrush(&node, &new, &["audit"]).await.success();
    let line = format!("token reset {}: done, revision", made["name"].as_str().unwrap());
    assert!(log.contains(&line) && log.contains(" uid:"), "{log}");

    node.kill().await;
    let said = reset(node.dir(), &[]).await.success();
    assert!(said.contains("does not run"), "{said}");
    start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let newer = async || Some(admin_token(&node)).filter(|token| *token != new).ok_or("the old token".to_owned());
    let (newer, _) = wait::until("another token", TIMEOUT, newer).await;
    onrush(&node, &newer, &["token", "list"]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_new_admin_token_comes_later() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2", "n3"].map(|name| member(EXE, name, root.path()));
    let (seeds, admin) = form_cluster(&mut nodes[0]).await;
    let token = nodes[0].dir().join("join-token");
    for node in &mut nodes[1..] {
        start(node, &seeds, Some(&token));
        node.running().ready(TIMEOUT).await;
    }
    let all_vote = async || {
        let status = onrush(&nodes[0], &admin, &["cluster", "status", "-o", "json"]).await.json();
        let voters = status["nodes"].as_array().unwrap().iter().filter(|node| node["voter"] == true);
        if voters.count() == 3 { Ok(()) } else { Err(status.to_string()) }
    };
    wait::until("three voters", TIMEOUT, all_vote).await;
    for node in &mut nodes[1..] {
        node.kill().await;
    }
    let refused = reset(nodes[0].dir(), &[]).await;
    assert!(refused.code == 1 && refused.stderr.contains("majority of the voters"), "{refused:?}");
    assert_eq!(admin_token(&nodes[0]), admin, "the old one is still there");
    start(&mut nodes[1], &seeds, None);
    let newer = async || Some(admin_token(&nodes[0])).filter(|token| *token != admin).ok_or("the old token".to_owned());
    let (newer, _) = wait::until("another token", TIMEOUT, newer).await;
    onrush(&nodes[0], &newer, &["token", "list"]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_can_make_no_token_says_why() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "worker", "open"].map(|name| member(EXE, name, root.path()));
    let (seeds, _) = form_cluster(&mut nodes[0]).await;
    let mut arguments = nodes[1].private(&seeds, Some(&nodes[0].dir().join("join-token")));
    arguments.extend(["--roles", "gateway,worker"].map(str::to_owned));
    nodes[1].process = Some(NodeProcess::start(EXE.as_ref(), &arguments, &nodes[1].log_path()));
    nodes[1].running().ready(TIMEOUT).await;
    let open = nodes[2].arguments(&[]);
    nodes[2].process = Some(NodeProcess::start(EXE.as_ref(), &open, &nodes[2].log_path()));
    nodes[2].running().ready(TIMEOUT).await;
    let nowhere = root.path().join("nowhere");
    for (dir, why) in [
        (nodes[1].dir(), "does not have the role control"),
        (nodes[2].dir(), "runs with --insecure"),
        (nowhere.as_path(), "no member of a cluster"),
    ] {
        let refused = reset(dir, &[]).await;
        assert!(refused.code == 1 && refused.stderr.contains(why), "{refused:?}");
    }
    assert!(!nowhere.try_exists().unwrap(), "a directory that was misspelt is not made");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_for_a_foreign_certificate_says_that_a_proxy_must_forward_tcp() {
    let root = tempfile::tempdir().unwrap();
    let mut node = member(EXE, "n1", root.path());
    let (_, admin) = form_cluster(&mut node).await;
    // A certificate of another authority, as a proxy has one.
    let elsewhere = PrivateNetwork::open(root.path(), Arc::new(TokioNetwork), false, None).unwrap();
    elsewhere.form_cluster(ClusterId::new(), NodeId(1), "localhost:1", 1_800_000_000_000).unwrap();
    let ca = root.path().join("ca.pem").display().to_string();
    let with_token = onrush(&node, &admin, &["list", "--ca", &ca]).await;
    let without_token = process::run(EXE.as_ref(), &["list", "--ca", &ca, "--api", &node.api()]).await;
    for refused in [with_token, without_token] {
        assert!(refused.code == 1 && refused.stderr.starts_with("error: the server's certificate"), "{refused:?}");
        assert!(refused.stderr.contains("or a proxy that ends TLS itself"), "{refused:?}");
        assert!(refused.stderr.contains("a proxy must forward TCP"), "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_token_that_cannot_be_read_is_not_taken_for_none() {
    let root = tempfile::tempdir().unwrap();
    let mut node = member(EXE, "n1", root.path());
    // Root reads files of any mode, but not a directory.
    std::fs::create_dir_all(node.dir().join("join-token")).unwrap();
    let seeds = [node.peer()];
    start(&mut node, &seeds, None);
    assert_eq!(node.running().ended(TIMEOUT).await, 1);
    let log = node.running().log();
    assert!(log.contains("join-token: the user of the node has to read it: "), "{log}");
}
