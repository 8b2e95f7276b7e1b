//! `./x test` runs one seed of each kind twice, `./x chaos long` eight, and `./x chaos seeds` thousands.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

use std::process::{Command, Output};

fn run_dst(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_onrush-dst")).args(arguments).output().unwrap()
}

#[test]
fn a_cluster_keeps_its_guarantees_under_faults() {
    // Three nodes take a third of the time of five.
    let output = run_dst(&["seeds", "--kind", "faults", "--count", "8", "--nodes", "3"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn a_cluster_keeps_its_guarantees_under_an_operator() {
    let output = run_dst(&["seeds", "--kind", "operator", "--count", "8"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn two_runs_of_a_seed_with_faults_are_equal() {
    assert_runs_are_equal("faults", "7");
}

#[test]
fn two_runs_of_a_seed_with_an_operator_are_equal() {
    assert_runs_are_equal("operator", "1");
}

fn assert_runs_are_equal(kind: &str, seed: &str) {
    let trace = || {
        let output = run_dst(&["replay", seed, "--kind", kind, "--trace"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let first = trace();
    let second = trace();
    let difference = first.lines().zip(second.lines()).find(|(one, other)| one != other);
    assert_eq!(difference, None);
    assert_eq!(first, second);
}
