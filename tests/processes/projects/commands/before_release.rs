//! `before-release`: when it runs, what a failure keeps, and concurrent pipelines.

use std::fs;

use onrush_tests::{Cluster, process::Output};

use super::{
    SERVER, assert_failed, finish, read_until, spawn, start, start_pair, unique_time, wait_for_sleepers, write_project,
};
use crate::projects::evaluate;

/// Counts its runs in a key, and then waits for as long as the key `hold` exists.
const MIGRATE: &str = "
import os, time, urllib.request
keys = os.environ['ONRUSH_STATE_URL'] + '/keys/state'
print('migration', urllib.request.urlopen(keys + '/runs?add=1', b'').read().decode().strip(), os.environ['KEY'])
while b'hold' in urllib.request.urlopen(keys).read():
    time.sleep(0.02)
";

/// The server starts only after a migration.
const NEEDS_TABLES: &str =
    "import os, urllib.request; urllib.request.urlopen(os.environ['ONRUSH_STATE_URL'] + '/keys/state/runs')";

/// Returns the path of the manifest.
fn write_version(cluster: &Cluster, version: &str, command: &str) -> String {
    let manifest = format!(
        "app = 'app'\n[function.app]\nruntime = 'python'\ncommand = 'python3 server.py'\nbefore-release = '{command}'\n\
         stores = ['state']\nsecrets = ['key']\nenvironment = {{ VERSION = '{version}' }}"
    );
    let server = format!("{NEEDS_TABLES}\n{SERVER}");
    let files = [("server.py", &*server), ("migrate.py", MIGRATE), ("onrush.toml", &*manifest)];
    let directory = write_project(cluster, version, &files.map(|(name, text)| (name, text.as_bytes())));
    directory.join("onrush.toml").display().to_string()
}

async fn up(cluster: &Cluster, version: &str, command: &str, flags: &[&str]) -> Output {
    cluster.onrush(0, &[&["up", "-f", &write_version(cluster, version, command)], flags].concat()).await
}

async fn assert_state(cluster: &Cluster, version: &str, runs: &str) {
    assert_eq!(evaluate(cluster, "result = os.environ['VERSION']").await, version);
    assert_eq!(cluster.onrush(0, &["kv", "get", "runs", "--store", "state"]).await.success().trim(), runs);
}

#[tokio::test(flavor = "multi_thread")]
async fn it_runs_once_for_each_new_version_and_a_failure_keeps_the_last_one() {
    let Some(cluster) = start(1, "").await else { return };
    cluster.onrush(0, &["secret", "set", "key", "--value", "hidden"]).await.success();
    let migrate = "python3 migrate.py";
    let first = up(&cluster, "one", migrate, &[]).await;
    assert!(first.code == 0 && first.stderr.contains("before-release: migration 1 hidden"), "{first:?}");
    assert!(up(&cluster, "one", migrate, &[]).await.success().contains("unchanged"));
    up(&cluster, "two", migrate, &["--dry-run"]).await.success();
    assert_state(&cluster, "one", "1").await;

    let failed = up(&cluster, "two", "python3 migrate.py; printf broken >&2; exit 4", &[]).await;
    assert_failed(&failed, "before-release failed: exit code 4; it wrote:");
    assert_failed(&failed, "  broken\n");
    assert_failed(&up(&cluster, "two", "false; python3 migrate.py", &[]).await, "exit code 1");
    let with_build = write_version(&cluster, "two", migrate);
    fs::write(&with_build, format!("{}\nbuild = 'false; true'", fs::read_to_string(&with_build).unwrap())).unwrap();
    assert_failed(&cluster.onrush(0, &["up", "-f", &with_build]).await, "build");
    assert_state(&cluster, "one", "2").await;

    up(&cluster, "two", migrate, &[]).await.success();
    cluster.onrush(0, &["rollback", "--app", "app"]).await.success();
    assert_state(&cluster, "one", "3").await;
    cluster.onrush(0, &["rollback", "app"]).await.success();
    assert_state(&cluster, "two", "3").await;

    let mut watch = spawn(&cluster, 0, &["up", "--watch", "-f", &write_version(&cluster, "three", migrate)]);
    read_until(&mut watch.stdout, "is live").await;
    watch.kill().await.unwrap();
    assert_state(&cluster, "three", "3").await;
    up(&cluster, "three", migrate, &[]).await.success();
    assert_state(&cluster, "three", "4").await;
    assert!(cluster.onrush(0, &["audit"]).await.success().contains("before-release"));
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelines_through_different_nodes_do_not_overlap() {
    let Some(cluster) = start_pair().await else { return };
    cluster.onrush(0, &["secret", "set", "key", "--value", "hidden"]).await.success();
    let pipeline =
        |node, version, command: &str| spawn(&cluster, node, &["up", "-f", &write_version(&cluster, version, command)]);
    let migrate = "python3 migrate.py";

    cluster.onrush(0, &["kv", "set", "hold", "1", "--store", "state"]).await.success();
    let mut first = pipeline(1, "one", migrate);
    read_until(&mut first.stderr, "migration 1").await;
    let mut second = pipeline(0, "two", migrate);
    read_until(&mut second.stderr, "waiting for another command").await;
    cluster.onrush(0, &["kv", "delete", "hold", "--store", "state"]).await.success();
    finish(first).await.success();
    assert_failed(&finish(second).await, "in the meantime");
    assert_state(&cluster, "one", "1").await;

    let time = unique_time(&cluster);
    let mut cancelled = pipeline(1, "two", &format!("sleep {time}"));
    wait_for_sleepers(&time, 1).await;
    cancelled.kill().await.unwrap();
    wait_for_sleepers(&time, 0).await;
    assert_state(&cluster, "one", "1").await;
    finish(pipeline(0, "two", migrate)).await.success();
    assert_state(&cluster, "two", "2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_whose_other_code_was_lost_during_the_command_is_not_committed() {
    let Some(cluster) = start(1, "").await else { return };
    cluster.onrush(0, &["secret", "set", "key", "--value", "hidden"]).await.success();
    cluster.onrush(0, &["kv", "set", "hold", "1", "--store", "state"]).await.success();
    let manifest = write_version(&cluster, "one", "python3 migrate.py");
    let site = write_project(&cluster, "public", &[("index.html", b"page")]);
    fs::write(&manifest, format!("{}\n[function.site]\nassets = {site:?}", fs::read_to_string(&manifest).unwrap()))
        .unwrap();
    let mut release = spawn(&cluster, 0, &["up", "-f", &manifest]);
    read_until(&mut release.stderr, "migration 1").await;

    let shards = fs::read_dir(cluster.members[0].dir().join("artifacts")).unwrap().flatten();
    let mut files = shards.flat_map(|shard| fs::read_dir(shard.path())).flatten().flatten().map(|file| file.path());
    fs::remove_file(files.find(|path| fs::read(path).unwrap().ends_with(b"onrush-assets-1\n")).unwrap()).unwrap();
    cluster.onrush(0, &["kv", "delete", "hold", "--store", "state"]).await.success();
    let failed = finish(release).await;
    assert_failed(&failed, "no reachable node has artifact");
    assert_failed(&failed, "app.default: before-release has run, and its changes stay");
    assert_eq!(cluster.call(0, "/function/site/").await.unwrap().0, 404);
}
