//! The thread that gossips. On the threads that serve sockets, a heartbeat would wait behind all requests of a burst,
//! and the busiest node would be reported as dead.

use std::io;

use tokio::runtime::Builder;
use tokio_util::task::AbortOnDropHandle;

use crate::background_runtime::BackgroundRuntime;

/// A runtime with one thread.
pub(crate) struct GossipThread(BackgroundRuntime);

impl GossipThread {
    pub(crate) fn start() -> io::Result<Self> {
        BackgroundRuntime::start(Builder::new_multi_thread().worker_threads(1).thread_name("gossip")).map(Self)
    }

    /// The sockets that `work` binds, and the tasks that it spawns, also belong to this thread.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> AbortOnDropHandle<T> {
        AbortOnDropHandle::new(self.0.handle().spawn(work))
    }
}
