//! Short scenarios in every test run; the one with a fault needs namespaces. `./x chaos nodes` plays all of them.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

use std::{path::Path, process::Command};

use onrush_tests::skip;

fn has_namespaces() -> bool {
    let output = Command::new("unshare").args(["--mount", "--net", "--pid", "--fork", "ip", "link"]).output();
    output.is_ok_and(|output| output.status.success())
}

#[test]
fn a_cluster_keeps_its_guarantees_when_the_leader_is_killed() {
    let chaos = Path::new(env!("CARGO_BIN_EXE_onrush-chaos"));
    let binary = chaos.with_file_name("onrush");
    assert!(binary.is_file(), "{} is missing: run `cargo build -p onrush`", binary.display());
    if skip::find_program("ip").is_none() {
        skip::missing_tool("iproute2 is not installed");
        return;
    }
    if !has_namespaces() {
        skip::unsupported("network and mount namespaces cannot be created; they need root");
        return;
    }
    let logs = tempfile::tempdir().unwrap();
    let mut command = Command::new(chaos);
    command.arg("--binary").arg(binary).arg("--logs").arg(logs.path()).args(["--patience", "3", "leader-kill"]);
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    assert!(report.contains("lost: 0"), "{report}");
}

#[test]
fn nothing_is_lost_when_a_cluster_grows_is_replaced_and_shrinks_to_one_node() {
    let chaos = Path::new(env!("CARGO_BIN_EXE_onrush-chaos"));
    let binary = chaos.with_file_name("onrush");
    assert!(binary.is_file(), "{} is missing: run `cargo build -p onrush`", binary.display());
    let logs = tempfile::tempdir().unwrap();
    let mut command = Command::new(chaos);
    command.arg("--binary").arg(binary).arg("--logs").arg(logs.path()).arg("growth-short");
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(report.matches("lost: 0").count(), 4, "{report}");
}
