//! What becomes of the last process of a function after its idle timeout.

use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use onrush_process::Config;
use onrush_runtime::Runtime as _;
use rustix::process::{Pid, Signal, kill_process};

use super::bench::{Bench, HEAD, bench, is_running, wait_until};

fn config() -> Config {
    let housekeeping = Duration::from_millis(10);
    Config { idle_timeout: Duration::from_millis(50), housekeeping, free_memory_percent: 0, ..Config::default() }
}

/// Replies with its id and that of its child.
fn program() -> String {
    format!("{HEAD} sleep 1000 & while next; do reply \"\\\"$$ $!\\\"\"; done")
}

fn is_frozen(pid: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| stat.contains(") T "))
}

#[tokio::test]
async fn the_last_process_is_frozen_with_its_children_and_resumed_by_a_call() {
    let bench = bench(config(), &program()).await;
    let pids = bench.get_root().await.unwrap();
    for _ in 0..2 {
        wait_until("both processes to freeze", || pids.split(' ').all(is_frozen)).await;
        assert_eq!(bench.get_root().await.unwrap(), pids);
    }
}

#[tokio::test]
async fn a_program_that_loses_a_process_while_it_is_frozen_is_replaced() {
    let bench = bench(config(), &program()).await;
    let pids = bench.get_root().await.unwrap();
    wait_until("both processes to freeze", || pids.split(' ').all(is_frozen)).await;

    let (parent, child) = pids.split_once(' ').unwrap();
    kill_process(Pid::from_raw(child.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    wait_until("its parent to be ended", || !is_running(parent)).await;
    assert_ne!(bench.get_root().await.unwrap(), pids);
}

#[tokio::test]
async fn a_frozen_process_can_handle_sigterm() {
    let script = format!("{HEAD} trap 'echo goodbye; exit' TERM; while next; do reply \"\\\"$$\\\"\"; done");
    let bench = bench(Config { stop_grace: Duration::from_secs(30), ..config() }, &script).await;
    let pid = bench.get_root().await.unwrap();
    wait_until("the process to freeze", || is_frozen(&pid)).await;
    bench.runtime.shut_down().await;
    wait_until("its last line", || bench.log.contains("goodbye")).await;
}

#[tokio::test]
async fn a_program_behind_shells_can_handle_sigterm() {
    let inner = format!("{HEAD} trap 'sleep 0.1; echo goodbye; exit' TERM; while next; do reply \"\\\"$$\\\"\"; done");
    let files = [("bootstrap", "#!/bin/sh\nsh -c 'cd . && bash inner; true'\ntrue\n"), ("inner", &*inner)];
    let bench = Bench::start(Config { stop_grace: Duration::from_secs(30), ..config() }, &files, |_| ()).await;
    let pid = bench.get_root().await.unwrap();
    wait_until("the process to freeze", || is_frozen(&pid)).await;
    bench.runtime.shut_down().await;
    wait_until("its last line", || bench.log.contains("goodbye")).await;
}

#[tokio::test]
async fn a_process_ends_if_memory_is_short_or_too_many_are_frozen_or_its_function_says_so() {
    for (config, freeze) in [
        (Config { free_memory_percent: 100, ..config() }, true),
        (Config { max_frozen: 0, ..config() }, true),
        (config(), false),
    ] {
        let bench = Bench::start(config, &[("bootstrap", &program())], |spec| spec.process.freeze = freeze).await;
        let pids = bench.get_root().await.unwrap();
        wait_until("both processes to end", || pids.split(' ').all(|pid| !is_running(pid))).await;
    }
}

#[tokio::test]
async fn the_gauge_counts_only_processes_that_are_frozen_now() {
    // All tasks of this test run on its thread.
    let recorder = PrometheusBuilder::new().build_recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let gauge = || {
        let text = recorder.handle().render();
        text.lines().find_map(|line| line.strip_prefix("onrush_process_frozen ")?.parse::<i32>().ok()).unwrap()
    };

    // Like the master of a pre-fork server, Perl has a child with the same executable.
    let fork = r#"read -r < <(perl -e '$| = 1; print "\n" if fork; sleep 1000')"#;
    let pre_fork = bench(config(), &format!("{HEAD} {fork}; while next; do reply \"\\\"$$\\\"\"; done")).await;
    let master = pre_fork.get_root().await.unwrap();

    // Its idle timeout ends after the server's. Each call resumes the program, which is then frozen again.
    let plain = bench(Config { idle_timeout: Duration::from_millis(200), ..config() }, &program()).await;
    let freeze_plain = async || {
        let pids = plain.get_root().await.unwrap();
        wait_until("both processes to freeze", || pids.split(' ').all(is_frozen)).await;
        assert!(is_running(&master) && !is_frozen(&master));
        assert_eq!(gauge(), 1);
        pids
    };
    freeze_plain().await;
    let pids = freeze_plain().await;

    let (parent, _) = pids.split_once(' ').unwrap();
    kill_process(Pid::from_raw(parent.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    wait_until("the killed process to leave the gauge", || gauge() == 0).await;

    freeze_plain().await;
    plain.runtime.shut_down().await;
    assert_eq!(gauge(), 0);
}
