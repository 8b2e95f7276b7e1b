//! Metrics of the processes of all functions on this node.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use onrush_runtime::CommandLine;

const STARTS: &str = "onrush_process_starts_total";
const START_TIME: &str = "onrush_process_start_seconds";
const RUNNING: &str = "onrush_process_running";
const FROZEN: &str = "onrush_process_frozen";
const CRASHES: &str = "onrush_process_crashes_total";
const COMMANDS: &str = "onrush_process_commands_total";

pub(crate) fn describe() {
    describe_counter!(STARTS, "starts of programs, by `outcome`: `ok` or `failed`");
    describe_histogram!(START_TIME, Unit::Seconds, "time until the process of a program could be called");
    describe_gauge!(RUNNING, "processes of programs, including those that are starting");
    describe_gauge!(FROZEN, "processes of programs that are frozen after their idle timeout");
    describe_counter!(CRASHES, "processes of programs that exited unexpectedly after their start");
    describe_counter!(
        COMMANDS,
        "one-off commands that have ended, by `kind`: `before-release` or `run`, and `outcome`: `ok` or `failed`"
    );
    for outcome in ["ok", "failed"] {
        counter!(STARTS, "outcome" => outcome).increment(0);
        for kind in ["before-release", "run"] {
            counter!(COMMANDS, "kind" => kind, "outcome" => outcome).increment(0);
        }
    }
    gauge!(RUNNING).increment(0);
    gauge!(FROZEN).increment(0);
    counter!(CRASHES).increment(0);
}

pub(crate) fn record_start(duration: Duration) {
    counter!(STARTS, "outcome" => "ok").increment(1);
    histogram!(START_TIME).record(duration);
}

pub(crate) fn record_failed_start() {
    counter!(STARTS, "outcome" => "failed").increment(1);
}

pub(crate) fn record_command(line: &CommandLine, is_ok: bool) {
    let kind = match line {
        CommandLine::BeforeRelease(_) => "before-release",
        CommandLine::Run(_) => "run",
    };
    counter!(COMMANDS, "kind" => kind, "outcome" => if is_ok { "ok" } else { "failed" }).increment(1);
}

pub(crate) fn record_crash() {
    counter!(CRASHES).increment(1);
}

/// Counts a process as frozen until it is dropped.
pub(crate) struct FrozenProcess(());

impl FrozenProcess {
    pub(crate) fn new() -> Self {
        gauge!(FROZEN).increment(1);
        Self(())
    }
}

impl Drop for FrozenProcess {
    fn drop(&mut self) {
        gauge!(FROZEN).decrement(1);
    }
}

/// Counts a process as running until it is dropped.
pub(crate) struct RunningProcess(());

impl RunningProcess {
    pub(crate) fn new() -> Self {
        gauge!(RUNNING).increment(1);
        Self(())
    }
}

impl Drop for RunningProcess {
    fn drop(&mut self) {
        gauge!(RUNNING).decrement(1);
    }
}
