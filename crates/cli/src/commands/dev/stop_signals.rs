//! The signals that make `onrush dev` stop its nodes and delete its temporary data.

use std::{fs, io};

use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) struct StopSignals(Vec<Signal>);

impl StopSignals {
    /// Ctrl-C, SIGTERM, and the closing of the terminal, except under `nohup`.
    pub(super) fn install() -> io::Result<Self> {
        let mut signals = vec![signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?];
        if !is_hangup_ignored() {
            signals.push(signal(SignalKind::hangup())?);
        }
        Ok(Self(signals))
    }

    pub(super) async fn wait(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

/// SIGHUP is the lowest bit of the mask.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) else { return false };
    u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1)
}
