//! The threads that run guests: separate tokio runtimes with a lower priority, so that functions that compute never
//! delay sockets, gossip or Raft.

use std::thread::available_parallelism;

use onrush_wasm::GuestHandles;
use tokio::runtime::Builder;

use crate::background_runtime::BackgroundRuntime;

/// The niceness of express threads is that of the others divided by this.
const EXPRESS_DIVISOR: i32 = 8;

/// The runtimes for guests.
pub(crate) struct GuestThreads {
    normal: BackgroundRuntime,
    express: BackgroundRuntime,
}

impl GuestThreads {
    /// Starts `threads` of each kind, or one for each core if it is 0. The express threads are for calls that must not
    /// wait behind those of other namespaces; their priority is hardly lower than that of the node.
    pub(crate) fn start(threads: usize, niceness: u8) -> anyhow::Result<Self> {
        let niceness = i32::from(niceness.min(19));
        let threads = if threads == 0 { available_parallelism().map_or(1, usize::from) } else { threads };
        Ok(Self {
            normal: build_runtime("guest", threads, niceness)?,
            express: build_runtime("guest-express", threads, niceness / EXPRESS_DIVISOR)?,
        })
    }

    pub(crate) fn handles(&self) -> GuestHandles {
        GuestHandles { normal: self.normal.handle().clone(), express: self.express.handle().clone() }
    }
}

fn build_runtime(name: &str, threads: usize, niceness: i32) -> std::io::Result<BackgroundRuntime> {
    let mut builder = Builder::new_multi_thread();
    // `cargo install --git` does not read `.cargo/config.toml`, which sets this.
    #[cfg(tokio_unstable)]
    builder.disable_lifo_slot();
    builder
        .worker_threads(threads)
        .thread_name(name)
        // The worker's queue decides which call is next, not tokio's scheduler: an admitted call starts before other
        // guests continue.
        .global_queue_interval(1)
        .on_thread_start(move || {
            // Linux has a niceness for each thread. If it cannot be changed, guests compete as equals.
            let _refused = rustix::process::setpriority_process(None, niceness).is_err();
        });
    BackgroundRuntime::start(&mut builder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn guests_run_on_separate_threads_with_a_lower_priority() {
        let niceness_before = rustix::process::getpriority_process(None).unwrap();
        let guests = GuestThreads::start(2, 7).unwrap();
        let GuestHandles { normal, express } = guests.handles();
        for (threads, expected) in [(normal, 7), (express, 0)] {
            let niceness = threads.spawn(async { rustix::process::getpriority_process(None) }).await.unwrap();
            assert_eq!(niceness.unwrap(), expected);
        }
        let niceness = rustix::process::getpriority_process(None).unwrap();
        assert_eq!(niceness, niceness_before, "other threads keep their priority");
    }
}
