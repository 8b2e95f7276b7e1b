//! One application from the laptop to production: releases, environments, calls between functions, logs, certificates.

mod assets;
mod cache;
mod certificates;
mod channels;
mod dev_database;
mod dev_signals;
mod environments;
mod function_calls;
mod javascript_bindings;
mod migrations;
mod parts;
mod releases;
mod sql;
mod waiting_room;

use std::fs;

use onrush_tests::{Cluster, guests, process::Output};

use crate::EXE;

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
