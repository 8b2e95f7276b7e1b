//! Signals of commands that serve: which ones stop them, and which ones are ignored.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Handlers for the signals that users, systemd and tools such as logrotate send to servers.
pub(super) struct SignalHandlers {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    user_1: Signal,
    user_2: Signal,
}

impl SignalHandlers {
    /// Installs the handlers. From now on, none of these signals ends the process by itself. Child processes start
    /// with the default handlers.
    pub(super) fn install() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            user_1: signal(SignalKind::user_defined1())?,
            user_2: signal(SignalKind::user_defined2())?,
        })
    }

    /// Waits for SIGINT or SIGTERM.
    ///
    /// The other signals ask a server to read its settings or open its log again (`systemctl reload`, logrotate), or
    /// tell it that its terminal was closed. There is nothing to do, and ending would interrupt calls.
    pub(super) async fn wait_for_stop(&mut self) {
        loop {
            let signal = tokio::select! {
                _ = self.interrupt.recv() => return,
                _ = self.terminate.recv() => return,
                _ = self.hangup.recv() => "SIGHUP",
                _ = self.user_1.recv() => "SIGUSR1",
                _ = self.user_2.recv() => "SIGUSR2",
            };
            tracing::info!(signal, "signal ignored; settings are read only at the start");
        }
    }
}
