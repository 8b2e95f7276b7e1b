//! Files that would vanish: read-only packages, refused databases, and versions from before those rules.

use std::fs;

use onrush_tests::{Cluster, cluster::TIMEOUT, process::Output, wait};
use onrush_types::ClusterVersion;

use super::{SERVER, evaluate, has_requirements, start, write_project};
use crate::machines::released_cluster;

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

/// The cluster ran 0.3.0, held at version 9, and its program opens a database at its start.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_from_before_the_upgrade_stays_writable_also_after_a_rollback() {
    if !has_requirements() {
        return;
    }
    let mut cluster = released_cluster("held-at-9-e55074fa", 1, "process-isolation = \"available\"\n").await;
    cluster.start_all().await;
    cluster.status_until(0, "the conversion", TIMEOUT, |status| status["level"] == ClusterVersion::OLDEST.0).await;
    assert_eq!(evaluate(&cluster, SAVE_NOTE).await, "4");

    let setup = "open('/tmp/old.db', 'w')";
    for rollback in [&["rollback", "--app", "app"][..], &["rollback", "app"]] {
        assert_refused(&up(&cluster, setup, "timeout = '9s'").await, "/tmp/old.db");
        up(&cluster, "", "").await.success();
        assert!(evaluate(&cluster, SAVE_NOTE).await.contains("Read-only file system"));
        cluster.onrush(0, rollback).await.success();
        assert_eq!(evaluate(&cluster, SAVE_NOTE).await, "4", "{rollback:?}");
    }
}
