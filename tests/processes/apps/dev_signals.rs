//! `onrush dev` when its terminal is closed.

use std::{fs, process::Stdio};

use onrush_tests::cluster::TIMEOUT;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    time::timeout,
};

use super::{EXE, dev_database::reserve_ports};

#[tokio::test]
async fn a_hangup_stops_dev_and_deletes_its_data_except_under_nohup() {
    for (handling, stop_signal) in [("--default-signal=HUP", Signal::HUP), ("--ignore-signal=HUP", Signal::TERM)] {
        let temporary = tempfile::tempdir().unwrap();
        let (offset, _ports) = reserve_ports();
        let mut command = Command::new("env");
        command.args([handling, EXE, "dev", "--nodes", "1", "-o", "json", "--port-offset", &offset.to_string()]);
        let mut dev =
            command.env("TMPDIR", temporary.path()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
        timeout(TIMEOUT * 2, lines.next_line()).await.unwrap().unwrap().expect("the addresses");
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
