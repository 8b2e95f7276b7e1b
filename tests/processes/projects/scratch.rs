//! Files that would vanish: read-only packages, refused databases, and versions from before those rules.

use std::{fs, path::Path};

use onrush_tests::{Cluster, cluster::TIMEOUT, process::Output, wait};
use onrush_types::ClusterVersion;

use super::{SERVER, evaluate, start, write_project};

const SAVE_NOTE: &str = "os.makedirs('data', exist_ok=True); result = open('data/note.txt', 'w').write('kept')";

const ADD_ROW: &str = "import sqlite3; db = sqlite3.connect('notes.db'); db.execute('create table notes (text)')\n\
                       db.execute('insert into notes values (1)'); db.commit(); result = 'added'";

/// Releases a server that runs `setup` at its start.
async fn up(cluster: &Cluster, setup: &str, settings: &str) -> Output {
    let manifest = format!(
        "app = 'app'\n[function.app]\nruntime = 'python'\ncommand = 'python3 server.py'\ncontainer = true\n{settings}"
    );
    let server = format!("{setup}\n{SERVER}");
    let files = [("server.py", server.as_bytes()), ("onrush.toml", manifest.as_bytes())];
    let manifest = write_project(cluster, "app", &files).join("onrush.toml");
    cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await
}

fn assert_refused(output: &Output, text: &str) {
    assert!(output.code == 1 && output.stderr.contains(text), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_the_package_fails_unless_scratch_has_its_path() {
    let Some(cluster) = start(1, "").await else { return };
    assert_refused(&up(&cluster, &format!("import os; {SAVE_NOTE}"), "").await, "scratch = [");
    up(&cluster, "", "").await.success();
    assert!(evaluate(&cluster, SAVE_NOTE).await.contains("Read-only file system"));
    assert!(evaluate(&cluster, ADD_ROW).await.contains("unable to open database file"));

    evaluate(&cluster, "import subprocess; result = subprocess.call(['touch', 'new'])").await;
    wait::until("the hint in the log", TIMEOUT, async || {
        let log = cluster.onrush(0, &["logs", "app"]).await.success();
        if log.contains("scratch = [") { Ok(()) } else { Err(log) }
    })
    .await;

    up(&cluster, "", "scratch = ['data', 'notes.db']").await.success();
    assert_eq!([evaluate(&cluster, SAVE_NOTE).await, evaluate(&cluster, ADD_ROW).await], ["4", "added"]);
    assert!(evaluate(&cluster, "open('server.py', 'a')").await.contains("Read-only file system"));
    assert_refused(&up(&cluster, "", "scratch = ['/data']").await, "outside of the package");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_is_refused_unless_scratch_covers_it() {
    let Some(cluster) = start(1, "").await else { return };
    let setup = "import sqlite3; sqlite3.connect('/tmp/orders').execute('create table orders (id)')";
    assert_refused(&up(&cluster, setup, "").await, r#"scratch = ["/tmp/orders"]"#);
    up(&cluster, setup, "scratch = ['/tmp/orders']").await.success();

    fs::write(cluster.root().join("app/notes.db"), "").unwrap();
    assert_refused(&up(&cluster, "", "scratch = ['.cache']").await, r#"scratch = [".cache", "notes.db"]"#);
    up(&cluster, "", "scratch = ['.cache', 'notes.db']").await.success();
    assert_eq!(evaluate(&cluster, ADD_ROW).await, "added");
    up(&cluster, setup, "scratch = ['.']").await.success();
}

pub(super) async fn restart_at_newest_level(cluster: &mut Cluster) {
    assert_eq!(cluster.members[0].terminate().await, 0);
    let config: &Path = &cluster.members[0].config;
    fs::write(config, fs::read_to_string(config).unwrap().replace("highest-level = 9", "rise-after = '1ms'")).unwrap();
    cluster.restart(0).await;
    cluster.status_until(0, "the upgrade", TIMEOUT, |status| status["level"] == ClusterVersion::NEWEST.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_from_before_the_upgrade_stays_writable_also_after_a_rollback() {
    let Some(mut cluster) = start(1, "[tune.consensus]\nhighest-level = 9\n").await else { return };
    let setup = "open('/tmp/old.db', 'w')";
    up(&cluster, setup, "").await.success();
    restart_at_newest_level(&mut cluster).await;
    assert_eq!(evaluate(&cluster, SAVE_NOTE).await, "4");
    assert!(up(&cluster, setup, "").await.success().contains("unchanged"));

    for rollback in [&["rollback", "--app", "app"][..], &["rollback", "app"]] {
        assert_refused(&up(&cluster, setup, "timeout = '9s'").await, "/tmp/old.db");
        up(&cluster, "", "").await.success();
        assert!(evaluate(&cluster, SAVE_NOTE).await.contains("Read-only file system"));
        cluster.onrush(0, rollback).await.success();
        assert_eq!(evaluate(&cluster, SAVE_NOTE).await, "4", "{rollback:?}");
    }
}
