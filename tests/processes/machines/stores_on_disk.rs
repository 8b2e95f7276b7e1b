//! Keys and calls on disk: beyond the quotas of a group in memory, and on their way from there.

use std::path::Path;

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    process::{self, NodeProcess},
    stores::wait_for_voters,
    wait,
};

use super::{EXE, QUICK_STOP, assert_readable, names, put_both, released_cluster};

const MIB: usize = 1 << 20;

fn large_value(number: usize) -> String {
    format!("{number:08}").repeat(MIB / 8)
}

async fn put_large(cluster: &Cluster, number: usize) -> Result<(), String> {
    let url = format!("{}/v1/keys/large/{number}", cluster.members[0].api());
    let reply = cluster.http.put(url).body(large_value(number)).send().await.unwrap();
    if reply.status().is_success() { Ok(()) } else { Err(reply.text().await.unwrap()) }
}

async fn assert_large(cluster: &Cluster, node: usize, numbers: &[usize]) {
    for number in numbers {
        let url = format!("{}/v1/keys/large/{number}", cluster.members[node].api());
        let value = cluster.http.get(url).send().await.unwrap().text().await.unwrap();
        assert!(value == large_value(*number), "key {number}: {}", &value[..value.len().min(200)]);
    }
}

/// Waits until all running nodes have the same keys.
async fn wait_for_equal_checksums(cluster: &Cluster) {
    let are_equal = async || {
        let mut lines = Vec::new();
        for member in &cluster.members {
            let metrics = cluster.http.get(format!("{}/metrics", member.api())).send().await.unwrap();
            let metrics = metrics.text().await.unwrap();
            let is_checksum = |line: &&str| line.starts_with("onrush_store_checksum{group=\"keys\"}");
            lines.push(metrics.lines().find(is_checksum).map(str::to_owned));
        }
        let are_equal = lines.iter().all(|line| line.is_some() && *line == lines[0]);
        if are_equal { Ok(()) } else { Err(format!("{lines:?}")) }
    };
    wait::until("equal checksums", TIMEOUT, are_equal).await;
}

fn has_table(cluster: &Cluster, node: usize) -> Result<(), String> {
    let snapshot = std::fs::read(cluster.members[node].dir().join("groups/1/snapshot")).unwrap_or_default();
    if snapshot.starts_with(b"onrush table ") { Ok(()) } else { Err(format!("node {node} has no table")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_beyond_the_quota_of_memory_reach_new_voters_a_backup_and_a_recovered_cluster() {
    let mut cluster = Cluster::start_with(EXE, 1, QUICK_STOP).await;
    put_both(&cluster, 0, "first").await;
    wait::until("a table", TIMEOUT, async || has_table(&cluster, 0)).await;
    for number in 0..80 {
        put_large(&cluster, number).await.unwrap();
    }

    for name in ["n2", "n3"] {
        cluster.join(name).await;
    }
    wait_for_voters(&cluster, "keys").await;
    wait_for_equal_checksums(&cluster).await;
    assert!(cluster.members[2].running().log().contains("installed a snapshot from the leader"));

    let file = cluster.root().join("backup.onrush").display().to_string();
    cluster.onrush(1, &["backup", &file]).await.success();
    for member in &mut cluster.members {
        member.kill().await;
    }
    let mut restored = Cluster::new(EXE, 1, "");
    let dir = restored.members[0].dir().display().to_string();
    process::run(EXE.as_ref(), &["restore", &file, "--data-dir", &dir, "--name", "n1", "--insecure"]).await.success();
    has_table(&restored, 0).unwrap();
    restored.start_all().await;
    assert_large(&restored, 0, &[0, 40, 79]).await;

    let survivor = cluster.members[0].dir().display().to_string();
    let other = cluster.members[2].dir().display().to_string();
    process::run(EXE.as_ref(), &["recover", "--data-dir", &survivor, "--from", &other, "--yes"]).await.success();
    cluster.restart(0).await;
    assert_large(&cluster, 0, &[0, 40, 79]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_group_of_39fae0af_moves_to_the_disk_although_its_nodes_are_killed() {
    let mut cluster = released_cluster("full-group-39fae0af", 3, QUICK_STOP).await;
    let written = names("early", 3);
    assert!(has_table(&cluster, 0).is_err());
    (0..3).for_each(|node| cluster.launch(node));

    // As soon as a node has begun to write its table.
    let group = cluster.members[0].dir().join("groups/1");
    let has_begun = async || {
        let mut names = std::fs::read_dir(&group).unwrap().map(|entry| entry.unwrap().file_name());
        if names.any(|name| name.to_string_lossy().starts_with("table-")) { Ok(()) } else { Err(String::new()) }
    };
    wait::until("the conversion", TIMEOUT, has_begun).await;
    for member in &mut cluster.members {
        member.kill().await;
    }

    cluster.start_all().await;
    for node in 0..3 {
        wait::until("a table", TIMEOUT, async || has_table(&cluster, node)).await;
    }
    wait::until("space for more keys", TIMEOUT, async || put_large(&cluster, 63).await).await;
    wait_for_equal_checksums(&cluster).await;
    assert_readable(&cluster, 1, &written).await;
    assert_large(&cluster, 2, &[0, 62, 63]).await;
}

fn table_bytes(cluster: &Cluster) -> u64 {
    let group = std::fs::read_dir(cluster.members[0].dir().join("groups/1")).unwrap().flatten();
    let tables = group.filter(|entry| entry.file_name().to_string_lossy().starts_with("table-"));
    let files = tables.flat_map(|table| std::fs::read_dir(table.path()).unwrap().flatten());
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_space_of_deleted_keys_returns_without_further_writes() {
    check_space_returns(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_space_of_deleted_keys_returns_after_a_restart() {
    check_space_returns(Some(0)).await;
}

async fn check_space_returns(restarted_node: Option<usize>) {
    let mut cluster = Cluster::start_with(EXE, 1, QUICK_STOP).await;
    put_both(&cluster, 0, "kept").await;
    wait::until("a table", TIMEOUT, async || has_table(&cluster, 0)).await;
    for number in 0..40 {
        put_large(&cluster, number).await.unwrap();
    }
    let has_size = |cluster: &Cluster, sizes: std::ops::Range<u64>| {
        let mib = table_bytes(cluster) >> 20;
        if sizes.contains(&mib) { Ok(()) } else { Err(format!("{mib} MiB")) }
    };
    wait::until("a flush", TIMEOUT, async || has_size(&cluster, 30..u64::MAX)).await;

    for number in 0..40 {
        let url = format!("{}/v1/keys/large/{number}", cluster.members[0].api());
        assert!(cluster.http.delete(url).send().await.unwrap().status().is_success());
    }
    if let Some(node) = restarted_node {
        cluster.members[node].kill().await;
        cluster.restart(node).await;
    }
    wait::until("a compaction", TIMEOUT, async || has_size(&cluster, 0..1)).await;
    assert_readable(&cluster, 0, &["kept".to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_voter_warns_of_an_almost_full_queue_and_names_its_namespace() {
    let mut cluster = Cluster::start_with(EXE, 3, "[tune.calls]\nnamespace-bytes = '4MiB'\n").await;
    cluster.deploy(0, "echo", "echo", &[]).await;
    cluster.onrush(0, &["queue", "pause", "echo"]).await.success();
    wait_for_voters(&cluster, "calls").await;
    let url = format!("{}/async-function/echo", cluster.members[0].gateway());
    for _ in 0..70 {
        // The last ones may be refused.
        cluster.http.post(&url).body(vec![7; 60_000]).send().await.unwrap();
    }

    for node in 0..3 {
        let has_warned = async || {
            let status = cluster.onrush(node, &["cluster", "status"]).await;
            let text = status.stdout + &status.stderr + &cluster.members[node].running().log();
            let is_named = text.lines().any(|line| line.contains("80 % of a quota") && line.contains("default"));
            if is_named && text.contains("% of [tune.calls] namespace-bytes is used") { Ok(()) } else { Err(text) }
        };
        wait::until("the warning", TIMEOUT, has_warned).await;
    }
}

/// Exit handlers destroy the global state of RocksDB, which aborts a thread that is still inside it. That race is too
/// rare to provoke, so this asks the dynamic linker what it has called.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_without_exit_handlers() {
    let cluster = Cluster::new(EXE, 1, QUICK_STOP);
    let member = &cluster.members[0];
    let variables = [("LD_DEBUG", Path::new("files"))];
    let mut node =
        NodeProcess::start_with_environment(cluster.exe(), &member.arguments(&[]), &variables, &member.log_path());
    node.ready(TIMEOUT).await;
    let prefix = format!(" {}:\tcalling", node.pid());

    node.signal(rustix::process::Signal::TERM);
    assert_eq!(node.ended(TIMEOUT).await, 0);
    let log = node.log();
    assert!(log.contains(&format!("{prefix} init")), "{log}");
    assert!(!log.contains(&format!("{prefix} fini")), "{log}");
}
