//! Disaster recovery: a new cluster from a backup, or from the data of one node.

use std::os::unix::fs::PermissionsExt as _;

use onrush_tests::{Cluster, Member, NodeProcess, cluster::TIMEOUT, process, stores::wait_for_voters, wait};
use serde_json::Value;

use crate::EXE;

fn has_three_voters(status: &Value) -> bool {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes.len() == 3 && nodes.iter().all(|node| node["voter"] == true)
}

/// Name, version and digest of every function.
async fn list_functions(cluster: &Cluster, node: usize) -> Vec<(Value, Value, Value)> {
    let list = cluster.onrush(node, &["list", "-o", "json"]).await.json();
    let function =
        |function: &Value| (function["name"].clone(), function["version"].clone(), function["digest"].clone());
    list.as_array().expect("a list").iter().map(function).collect()
}

async fn cluster_with_functions() -> Cluster {
    let cluster = Cluster::start(EXE, 3).await;
    cluster.status_until(0, "three voters", TIMEOUT, has_three_voters).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    cluster.deploy(1, "echo", "hello", &[]).await;
    cluster.deploy(2, "echo", "echo", &[]).await;
    let route = ["route", "set", "front", "--path", "/front", "--function", "hello"];
    cluster.onrush(0, &route).await.success();
    cluster
}

/// Starts a node as its only seed. Returns the reply of its route.
async fn start_alone(member: &mut Member) -> String {
    let seeds = [member.peer()];
    let mut node = NodeProcess::start(EXE.as_ref(), &member.arguments(&seeds), &member.log_path());
    node.ready(TIMEOUT).await;
    member.process = Some(node);
    let reply = reqwest::get(format!("{}/front", member.gateway())).await.expect("a reply");
    reply.text().await.expect("a text")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_becomes_a_new_cluster() {
    let mut cluster = cluster_with_functions().await;
    let before = list_functions(&cluster, 0).await;
    let old = cluster.status(0).await["cluster"].clone();
    cluster.onrush(0, &["kv", "set", "greeting", "hello", "--store", "words"]).await.success();
    let picture = cluster.root().join("picture").display().to_string();
    std::fs::write(&picture, "many bytes").unwrap();
    cluster.onrush(1, &["object", "put", "pictures/a", &picture]).await.success();
    let file = cluster.root().join("backup.onrush").display().to_string();
    // A file of another backup that is being written at the same time.
    let other = cluster.root().join("backup.part");
    std::fs::write(&other, "half").unwrap();
    let backup = cluster.onrush(1, &["backup", &file, "--objects", "-o", "json"]).await.json();
    assert!(backup["artifacts"] == 2 && backup["objects"] == 1, "{backup}");
    assert_eq!(std::fs::read_to_string(&other).unwrap(), "half");
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    for member in &mut cluster.members {
        member.kill().await;
        member.wipe().await;
    }
    let dir = cluster.members[0].dir().display().to_string();
    let restore = ["restore", &file, "--data-dir", &dir, "--name", "n1", "--insecure"];
    process::run(EXE.as_ref(), &restore).await.success();
    let again = process::run(EXE.as_ref(), &restore).await;
    assert!(again.code == 1 && again.stderr.contains("empty directory"), "{again:?}");
    assert_eq!(start_alone(&mut cluster.members[0]).await, "Hello from Onrush!\n");
    assert_eq!(list_functions(&cluster, 0).await, before);
    assert_ne!(cluster.status(0).await["cluster"], old, "the restored cluster needs a new id");
    // Other nodes can join it, and it accepts writes.
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.status_until(2, "three voters", TIMEOUT, has_three_voters).await;
    cluster.deploy(2, "hello", "echo", &[]).await;
    assert_eq!(cluster.onrush(1, &["kv", "get", "greeting", "--store", "words"]).await.success(), "hello");
    assert_eq!(cluster.onrush(2, &["object", "get", "pictures/a"]).await.success(), "many bytes");
    let version = &list_functions(&cluster, 1).await[1];
    assert_eq!((version.0.as_str(), version.1.as_u64()), (Some("hello"), Some(2)), "version numbers continue");
    let wrong = process::run(EXE.as_ref(), &["restore", EXE, "--data-dir", &format!("{dir}-other")]).await;
    assert!(wrong.code == 1 && wrong.stderr.contains("is not a backup"), "{wrong:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_does_not_fit_prints_one_error_and_keeps_the_old_backup() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup.onrush").display().to_string();
    cluster.onrush(0, &["backup", &file]).await.success();
    let old = std::fs::read(&file).unwrap();
    let api = cluster.members[0].api();
    // With SIGXFSZ ignored, a write beyond the limit for files fails as it does on a full disk.
    let script = r#"trap '' XFSZ; exec prlimit --fsize="$0" "$@""#;
    // The space ends in the first header, in the code, and in the central directory.
    for limit in [0, old.len() / 2, old.len() - 50] {
        let bytes = limit.to_string();
        let arguments = ["-c", script, &bytes, EXE, "backup", &file, "--api", &api, "-o", "json"];
        let failed = process::run("sh".as_ref(), &arguments).await;
        let error: Value = serde_json::from_str(&failed.stderr).unwrap_or_else(|_| panic!("{limit}: {failed:?}"));
        let message = error["message"].as_str().unwrap();
        assert!(failed.code == 1 && message.starts_with(&file) && message.contains("File too large"), "{failed:?}");
        assert!(std::fs::read(&file).unwrap() == old, "{limit}: the old backup has changed");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "{limit}: a partial file is left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_that_is_left_becomes_a_new_cluster() {
    let mut cluster = cluster_with_functions().await;
    let before = list_functions(&cluster, 0).await;
    for member in &mut cluster.members {
        member.kill().await;
    }
    let dir = cluster.members[2].dir().display().to_string();
    // In a larger cluster, a node may lack some artifacts.
    let code = cluster.members[2].dir().join("artifacts");
    let elsewhere = cluster.root().join("elsewhere");
    std::fs::rename(&code, &elsewhere).unwrap();
    let report = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir]).await;
    assert!(report.stderr.contains("this node lacks 2 artifacts, of the functions echo.default, hello"), "{report:?}");
    std::fs::rename(&elsewhere, &code).unwrap();
    let report = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir]).await.success();
    assert!(["2 functions", "log ends at ", "--yes"].iter().all(|text| report.contains(text)), "{report}");
    process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes"]).await.success();
    assert_eq!(start_alone(&mut cluster.members[2]).await, "Hello from Onrush!\n");
    assert_eq!(list_functions(&cluster, 2).await, before);
    // A member of the old cluster is refused, and can join as a new node after a wipe.
    cluster.members[0].process = None;
    let seeds = [cluster.members[2].peer()];
    let member = &mut cluster.members[0];
    let mut old = NodeProcess::start(EXE.as_ref(), &member.arguments(&seeds), &member.log_path());
    assert_eq!(old.ended(TIMEOUT).await, 1);
    assert!(old.log().contains("empty data directory"), "{}", old.log());
    member.wipe().await;
    let mut back = NodeProcess::start(EXE.as_ref(), &member.arguments(&seeds), &member.log_path());
    back.ready(TIMEOUT).await;
    member.process = Some(back);
    cluster.deploy(0, "hello", "echo", &[]).await;
}

/// The copy of a group on a node, from the report of `recover`.
fn copy_of<'a>(report: &'a Value, group: &str, node: &str) -> &'a Value {
    let group =
        report["groups"].as_array().expect("groups").iter().find(|one| one["name"] == group).expect("the group");
    group["copies"].as_array().expect("copies").iter().find(|copy| copy["node"] == node).expect("the node")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_group_is_recovered_from_the_survivor_that_has_most_of_it() {
    let mut cluster = cluster_with_functions().await;
    cluster.onrush(0, &["kv", "set", "old", "1"]).await.success();
    wait_for_voters(&cluster, "keys").await;
    let stale = cluster.members[2].dir().display().to_string();
    cluster.members[2].kill().await;
    // The first write may have to wait for an election.
    let write = async || {
        let written = cluster.onrush(0, &["kv", "set", "new", "2"]).await;
        if written.code == 0 { Ok(()) } else { Err(written.stderr) }
    };
    wait::until("a write without the third node", TIMEOUT, write).await;
    let picture = cluster.root().join("picture").display().to_string();
    std::fs::write(&picture, "many bytes").unwrap();
    cluster.deploy(0, "late", "hello-lean", &[]).await;
    cluster.onrush(0, &["object", "put", "a", &picture]).await.success();
    for member in &mut cluster.members {
        member.kill().await;
    }

    let others = [0, 1].map(|index| cluster.members[index].dir().display().to_string());
    let recover = ["recover", "--data-dir", &stale, "--from", &others[0], "--from", &others[1], "-o", "json"];
    let report = process::run(EXE.as_ref(), &recover).await.json();
    let [behind, current] = ["n3", "n1"].map(|node| copy_of(&report, "keys", node));
    assert!(behind["entries"] == 1 && current["entries"] == 2, "{report}");
    assert!(behind["last_write_ms"].as_u64() < current["last_write_ms"].as_u64(), "{report}");
    assert_eq!(copy_of(&report, "objects", "n3")["copy"], "missing");
    assert_eq!(report["warnings"], serde_json::json!([]));

    process::run(EXE.as_ref(), &[&recover[..], &["--yes"]].concat()).await.success();
    for member in &cluster.members[..2] {
        member.wipe().await;
    }
    start_alone(&mut cluster.members[2]).await;
    assert_eq!(cluster.onrush(2, &["kv", "get", "new"]).await.success(), "2");
    assert_eq!(cluster.onrush(2, &["object", "get", "a"]).await.success(), "many bytes");
    cluster.onrush(2, &["invoke", "late"]).await.success();
    cluster.onrush(2, &["kv", "set", "later", "3"]).await.success();
    let keys = cluster.onrush(2, &["kv", "list", "-o", "json"]).await.json();
    assert!(keys[0]["key"] == "later" && keys[0]["revision"].as_u64() > Some(1 << 32), "{keys}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_that_would_lose_a_group_needs_force() {
    let mut cluster = Cluster::start(EXE, 1).await;
    cluster.onrush(0, &["kv", "set", "a", "1"]).await.success();
    cluster.members[0].kill().await;
    std::fs::remove_dir_all(cluster.members[0].dir().join("groups/1")).unwrap();

    let dir = cluster.members[0].dir().display().to_string();
    let report = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir]).await;
    assert!(report.code == 0 && report.stderr.contains("the group keys, but it is not on n1"), "{report:?}");
    let refused = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("--force"), "{refused:?}");
    process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes", "--force"]).await.success();
    cluster.restart(0).await;
    cluster.onrush(0, &["kv", "set", "a", "2", "--if-absent"]).await.success();
}
