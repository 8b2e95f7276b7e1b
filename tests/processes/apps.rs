//! One application from the laptop to production: releases, environments, calls between functions, logs, certificates.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

#[path = "apps/assets.rs"]
mod assets;
#[path = "apps/certificates.rs"]
mod certificates;
#[path = "apps/channels.rs"]
mod channels;
#[path = "apps/dev_database.rs"]
mod dev_database;
#[path = "apps/environments.rs"]
mod environments;
#[path = "apps/function_calls.rs"]
mod function_calls;
#[path = "apps/javascript_bindings.rs"]
mod javascript_bindings;
#[path = "apps/migrations.rs"]
mod migrations;
#[path = "apps/releases.rs"]
mod releases;
#[path = "apps/sql.rs"]
mod sql;
#[path = "apps/waiting_room.rs"]
mod waiting_room;

use std::fs;

use onrush_tests::{Cluster, guests, process::Output};

const EXE: &str = env!("CARGO_BIN_EXE_onrush");

/// Writes a manifest in which `HELLO` and `ECHO` stand for the example components, and returns its path.
fn write_manifest(cluster: &Cluster, text: &str) -> String {
    let quoted = |name| format!("{:?}", guests::component(name));
    let path = cluster.root().join("onrush.toml");
    fs::write(&path, text.replace("HELLO", &quoted("hello")).replace("ECHO", &quoted("echo"))).unwrap();
    path.display().to_string()
}

async fn up(cluster: &Cluster, manifest: &str, flags: &[&str]) -> Output {
    cluster.onrush(0, &[&["up", "-f", &write_manifest(cluster, manifest)], flags].concat()).await
}
