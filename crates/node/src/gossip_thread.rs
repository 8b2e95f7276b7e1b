//! The thread that gossips. On the threads that serve sockets, a heartbeat would wait behind all requests of a burst,
//! and the busiest node would be reported as dead.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

/// A runtime with one thread. It ends in the background when this is dropped.
pub(crate) struct GossipThread {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl GossipThread {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("gossip").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// The sockets that `work` binds, and the tasks that it spawns, also belong to this thread.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> AbortOnDropHandle<T> {
        AbortOnDropHandle::new(self.handle.spawn(work))
    }
}

impl Drop for GossipThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
