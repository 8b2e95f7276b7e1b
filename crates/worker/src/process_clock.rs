//! How much the node's own process computes: for guests, and for handshakes, files, the cache, channels and stores.

use std::time::Duration;

use onrush_system::process_cpu_time;
use tokio::runtime::Handle;

/// Totals since the start of the process, or their growth in an interval.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProcessClock {
    /// The processor time of all threads.
    pub(crate) computing: Duration,
    /// How long a thread that serves sockets had work, on average. It includes their waits for a core.
    pub(crate) io_busy: Duration,
}

impl ProcessClock {
    pub(crate) fn read() -> Self {
        let metrics = Handle::current().metrics();
        let threads = metrics.num_workers();
        let busy: Duration = (0..threads).map(|thread| metrics.worker_total_busy_duration(thread)).sum();
        Self { computing: process_cpu_time(), io_busy: busy.div_f64(threads as f64) }
    }

    /// Reads the totals again, and returns their growth.
    pub(crate) fn advance(&mut self) -> Self {
        let before = std::mem::replace(self, Self::read());
        Self {
            computing: self.computing.saturating_sub(before.computing),
            io_busy: self.io_busy.saturating_sub(before.io_busy),
        }
    }
}
