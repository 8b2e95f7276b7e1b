//! Where work runs that may wait for a disk.
//!
//! The log and the state each have a thread of their own, so that functions which fill tokio's blocking pool cannot
//! delay a vote. A thread ends when the store that owns it is dropped.

#[cfg(any(test, feature = "test-util"))]
use std::{fmt, sync::Arc};
use std::{io, thread, time::Duration};

use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tracing::warn;

use super::error::StorageFault;

type IoJob = Box<dyn FnOnce() + Send>;

/// Capacity of a thread's queue. openraft awaits each job, so there are rarely two.
const QUEUE_CAPACITY: usize = 16;

/// A job that takes longer is logged: until it is done, this node confirms no change.
const SLOW_WRITE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(crate) enum IoWorker {
    /// Runs jobs in the caller: memory does not block, and a simulation should not have threads.
    #[cfg_attr(not(any(test, feature = "test-util")), allow(dead_code, reason = "only for disks in memory"))]
    Inline,
    /// Runs jobs in the caller with the delays of a simulated disk.
    #[cfg(any(test, feature = "test-util"))]
    Delayed(WriteDelay),
    /// Runs one job after the other on one thread.
    Thread(mpsc::Sender<IoJob>),
    /// Runs several jobs at once on tokio's blocking pool.
    #[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only for real disks"))]
    BlockingPool,
}

/// The delays of a simulated disk: one before each write, and one before its result is returned. A power cut can hit
/// either.
#[cfg(any(test, feature = "test-util"))]
#[derive(Clone)]
pub struct WriteDelay(Arc<dyn Fn() -> Duration + Send + Sync>);

#[cfg(any(test, feature = "test-util"))]
impl WriteDelay {
    /// `next` returns the delay for each use.
    pub fn new(next: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self(Arc::new(next))
    }

    async fn wait(&self) {
        let delay = (self.0)();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }
}

#[cfg(any(test, feature = "test-util"))]
impl fmt::Debug for WriteDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WriteDelay")
    }
}

impl IoWorker {
    #[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only for real disks"))]
    pub(crate) fn spawn_thread(name: &str) -> io::Result<Self> {
        let (sender, mut jobs) = mpsc::channel::<IoJob>(QUEUE_CAPACITY);
        let run_jobs = move || {
            while let Some(job) = jobs.blocking_recv() {
                job();
            }
        };
        thread::Builder::new().name(name.to_owned()).spawn(run_jobs)?;
        Ok(Self::Thread(sender))
    }

    /// Runs a job. Dropping the future does not stop it: on a thread it still runs before any later job.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, StorageFault> + Send + 'static,
    ) -> Result<T, StorageFault> {
        let panicked = || StorageFault::Io(io::Error::other("the storage thread has ended; see the log for its panic"));
        match self {
            Self::Inline => job(),
            #[cfg(any(test, feature = "test-util"))]
            Self::Delayed(delay) => {
                delay.wait().await;
                let result = job();
                delay.wait().await;
                result
            }
            Self::Thread(sender) => {
                let (reply, result) = oneshot::channel();
                // The job is dropped, with its reference to the disk, before its result is sent.
                let job = move || drop(reply.send(job()));
                sender.send(Box::new(job)).await.map_err(|_| panicked())?;
                wait_and_warn(result).await.map_err(|_| panicked())?
            }
            Self::BlockingPool => tokio::task::spawn_blocking(job).await.map_err(|_| panicked())?,
        }
    }

    /// Drops a value where jobs run.
    pub(crate) async fn drop_there(&self, value: impl Send + 'static) -> Result<(), StorageFault> {
        let job = move || {
            drop(value);
            Ok(())
        };
        self.run(job).await
    }
}

/// Waits for a job's result, and logs one that takes long.
async fn wait_and_warn<T>(mut result: oneshot::Receiver<T>) -> Result<T, oneshot::error::RecvError> {
    let started = Instant::now();
    if let Ok(result) = timeout(SLOW_WRITE, &mut result).await {
        return result;
    }
    warn!(waited = ?SLOW_WRITE, "disk write is slow; this node confirms no change until it is done");
    let result = result.await;
    warn!(took = ?started.elapsed(), "slow disk write done");
    result
}
