//! `onrush dev` when its terminal is closed, or when it is killed.

use std::{fs, path::Path, process::Stdio};

use onrush_tests::{cluster::TIMEOUT, wait};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
    time::timeout,
};

use super::{EXE, dev_database::reserve_ports};

/// `handling` is an option of `env` for signals.
async fn start_dev(handling: &str, temporary: &Path, offset: u16) -> Child {
    let mut command = Command::new("env");
    command.args([handling, EXE, "dev", "--nodes", "1", "-o", "json", "--port-offset", &offset.to_string()]);
    let mut dev = command.env("TMPDIR", temporary).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    timeout(TIMEOUT * 2, lines.next_line()).await.unwrap().unwrap().expect("the addresses");
    dev
}

#[tokio::test]
async fn a_hangup_stops_dev_and_deletes_its_data_except_under_nohup() {
    for (handling, stop_signal) in [("--default-signal=HUP", Signal::HUP), ("--ignore-signal=HUP", Signal::TERM)] {
        let temporary = tempfile::tempdir().unwrap();
        let (offset, _ports) = reserve_ports();
        let mut dev = start_dev(handling, temporary.path(), offset).await;
        assert_eq!(fs::read_dir(&temporary).unwrap().count(), 1);

        let pid = dev.id().unwrap();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t")).unwrap();
        let ignores_hangup = u64::from_str_radix(ignored, 16).unwrap() & 1 == 1;
        assert_eq!(ignores_hangup, stop_signal != Signal::HUP);

        kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), stop_signal).unwrap();
        assert!(timeout(TIMEOUT * 2, dev.wait()).await.unwrap().unwrap().success());
        assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
    }
}

#[tokio::test]
async fn the_next_start_deletes_the_data_of_a_killed_dev() {
    let temporary = tempfile::tempdir().unwrap();
    let (offset, _ports) = reserve_ports();
    let mut killed = start_dev("--default-signal", temporary.path(), offset).await;
    let abandoned = fs::read_dir(&temporary).unwrap().next().unwrap().unwrap().path();
    killed.kill().await.unwrap();
    let node_lock = fs::File::open(abandoned.join("data/node-1/lock")).unwrap();
    wait::until("the end of the node", TIMEOUT, async || node_lock.try_lock().map_err(|error| error.to_string())).await;

    let (offset, _ports) = reserve_ports();
    let mut dev = start_dev("--default-signal", temporary.path(), offset).await;
    assert!(!abandoned.is_dir());

    kill_process(Pid::from_raw(dev.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
    assert!(timeout(TIMEOUT * 2, dev.wait()).await.unwrap().unwrap().success());
}
