//! The tokio runtime of `start` and `serve`. Its threads serve sockets and run short calls.

use std::{io, thread::available_parallelism};

use tokio::runtime::{Builder, Runtime};

/// Creates a runtime with this number of threads; 0 means one per core.
pub(super) fn create(threads: usize) -> io::Result<Runtime> {
    let threads = if threads == 0 { available_parallelism().map_or(1, usize::from) } else { threads };
    let mut builder = Builder::new_multi_thread();
    // The LIFO slot would run a woken task before all other ready ones. Each reply would then be written as soon
    // as its guest is done, and would wake its client alone, which costs more than all of Onrush's own work with
    // many connections. Without the slot, replies are written in batches.
    #[cfg(tokio_unstable)]
    builder.disable_lifo_slot();
    builder.worker_threads(threads).thread_name("io").enable_all().build()
}
