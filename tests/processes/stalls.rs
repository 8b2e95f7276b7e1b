//! Replicas and background tasks that make no progress show in the status, in `doctor` and in the metrics.

use std::{fs, path::PathBuf};

use onrush_tests::{Cluster, cluster::TIMEOUT, process, wait};
use serde_json::Value;

use crate::EXE;

const SETTINGS: &str = "[tune.node]\nstalled-after = '2s'\n\
                        [tune.consensus]\nsnapshot-every = 4\nkeep-behind-snapshot = 0\n\
                        [tune.artifacts]\nrepair-interval = '200ms'\n";

fn list_stalls(status: &Value) -> Vec<&str> {
    let warnings = status["warnings"].as_array().unwrap().iter().map(|warning| warning.as_str().unwrap());
    warnings.filter(|warning| warning.starts_with("stalled: ")).collect()
}

/// Waits until the first node's status has a stall of this task, and returns its warning.
async fn wait_for_stall(cluster: &Cluster, task: &str, node: usize, error: &str) -> String {
    let start = format!("stalled: {task} on {} has made no progress for ", cluster.members[node].name);
    let find = |status: &Value| {
        let is_expected = |warning: &&str| warning.starts_with(&start) && warning.contains(error);
        list_stalls(status).into_iter().find(is_expected).map(str::to_owned)
    };
    let (status, _) = cluster.status_until(0, &start, TIMEOUT, |status| find(status).is_some()).await;
    find(&status).unwrap()
}

async fn wait_for_no_stalls(cluster: &Cluster) {
    cluster.status_until(0, "no stalls", TIMEOUT, |status| list_stalls(status).is_empty()).await;
}

async fn read_stalled_seconds(cluster: &Cluster, node: usize, task: &str) -> f64 {
    let metrics = cluster.http.get(format!("{}/metrics", cluster.members[node].api())).send().await.unwrap();
    let metrics = metrics.text().await.unwrap();
    let series = format!("onrush_node_stalled_seconds{{task=\"{task}\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
}

/// Makes enough changes for a snapshot of the catalog.
async fn change_catalog(cluster: &Cluster) {
    for command in ["cordon", "uncordon"].repeat(6) {
        let change = async || {
            let output = cluster.onrush(0, &["node", command, "n1"]).await;
            if output.code == 0 { Ok(()) } else { Err(output.stderr) }
        };
        wait::until(command, TIMEOUT, change).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_cannot_install_a_snapshot_is_reported_until_it_has_caught_up() {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    cluster.members[2].kill().await;
    change_catalog(&cluster).await;

    let small_limit = cluster.root().join("small-limit.toml");
    fs::write(&small_limit, format!("{SETTINGS}[tune.consensus.storage]\nmax-snapshot = '100B'\n")).unwrap();
    let usual = std::mem::replace(&mut cluster.members[2].config, small_limit);
    cluster.launch(2);
    let warning = wait_for_stall(&cluster, "catalog.catch-up", 2, "accepts at most 100").await;
    assert!(warning.ends_with("Stop no other voter meanwhile"), "{warning}");

    let doctor = cluster.onrush(0, &["doctor", "--data-dir", cluster.root().to_str().unwrap()]).await;
    let is_finding = |line: &str| line.starts_with("wrong stalled") && line.contains("catalog.catch-up on n3");
    assert!(doctor.code == 1 && doctor.stdout.lines().any(is_finding), "{doctor:?}");

    cluster.members[2].kill().await;
    cluster.members[2].config = usual;
    cluster.restart(2).await;
    change_catalog(&cluster).await;
    wait_for_no_stalls(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_write_hangs_is_reported() {
    let mut cluster = Cluster::start_with(EXE, 1, SETTINGS).await;
    // Opening a pipe blocks until it has a reader. A snapshot that is being written has the same name.
    let temporary = cluster.members[0].dir().join("raft/snapshot.new");
    let create_pipe = async || {
        let output = process::run("mkfifo".as_ref(), &[temporary.to_str().unwrap()]).await;
        if output.code == 0 { Ok(()) } else { Err(output.stderr) }
    };
    wait::until("a pipe", TIMEOUT, create_pipe).await;
    change_catalog(&cluster).await;

    let warning = wait_for_stall(&cluster, "catalog.snapshot", 0, "").await;
    assert!(!warning.contains("last error"), "{warning}");
    assert!(read_stalled_seconds(&cluster, 0, "catalog.snapshot").await >= 2.0);
    assert!(cluster.members[0].running().log().contains("task makes no progress"));
    cluster.members[0].kill().await;
}

fn find_artifact(cluster: &Cluster) -> PathBuf {
    let folders = fs::read_dir(cluster.members[0].dir().join("artifacts")).unwrap().flatten();
    let folders = folders.filter(|folder| folder.file_name().len() == 2);
    folders.flat_map(|folder| fs::read_dir(folder.path()).unwrap().flatten()).next().unwrap().path()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_that_keeps_failing_is_reported_until_it_succeeds() {
    let cluster = Cluster::start_with(EXE, 1, SETTINGS).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    fs::remove_file(find_artifact(&cluster)).unwrap();

    wait_for_stall(&cluster, "artifacts.repair", 0, "last error").await;
    assert!(read_stalled_seconds(&cluster, 0, "artifacts.repair").await >= 2.0);

    cluster.deploy(0, "again", "hello", &[]).await;
    wait_for_no_stalls(&cluster).await;
    assert!(read_stalled_seconds(&cluster, 0, "artifacts.repair").await < 1.0);
}
