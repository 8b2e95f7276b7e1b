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
        // Calls that start are in the global queue, and those that continue in the thread's own. The two alternate, so
        // that the worker's queue decides which call is next. With 1, a flood would keep others from continuing.
        .global_queue_interval(2)
        .on_thread_start(move || {
            // Linux has a niceness for each thread. If it cannot be changed, guests compete as equals.
            let _refused = rustix::process::setpriority_process(None, niceness).is_err();
        });
    BackgroundRuntime::start(&mut builder)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn calls_that_start_and_calls_that_continue_alternate() {
        let guests = GuestThreads::start(1, 0).unwrap();
        let threads = guests.handles().normal;
        let (log, order) = mpsc::channel();
        let (resume, resumed) = mpsc::channel();
        let own_log = log.clone();
        threads.spawn(async move {
            for _ in 0..20 {
                let log = own_log.clone();
                tokio::spawn(async move { log.send("continues") });
            }
            own_log.send("blocked").unwrap();
            resumed.recv()
        });
        assert_eq!(order.recv(), Ok("blocked"));

        for _ in 0..20 {
            let log = log.clone();
            threads.spawn(async move { log.send("starts") });
        }
        resume.send(()).unwrap();

        let order: Vec<_> = order.iter().take(40).collect();
        let started = order[..20].iter().filter(|call| **call == "starts").count();
        assert!((9..=11).contains(&started), "{order:?}");
    }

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
