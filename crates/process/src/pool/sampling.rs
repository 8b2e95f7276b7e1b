//! Measures what the processes of a pool use, for its own limits and for the node's load.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use onrush_runtime::{ProcessUsage, Usage};
use parking_lot::Mutex;
use tokio::{runtime::Handle, task::spawn_blocking, time::Instant};

use super::ProcessPool;
use crate::usage_meter::SampledUsage;

/// The time between two samples of processes with calls. Idle ones are sampled once per housekeeping.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// A large pool is sampled less often, because each thread costs two reads from `/proc`.
const INTERVAL_PER_PROCESS: Duration = Duration::from_millis(10);

/// The results of the samples. Calls read them without a lock.
pub(super) struct PoolUsage {
    is_sampling: AtomicBool,
    is_computing: AtomicBool,
    capacity: AtomicUsize,
    max_capacity: usize,
    /// The times since the worker last took them, and the memory at the last sample.
    unreported: Mutex<SampledUsage>,
}

impl PoolUsage {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            is_sampling: AtomicBool::new(false),
            is_computing: AtomicBool::new(false),
            capacity: AtomicUsize::new(capacity),
            max_capacity: capacity,
            unreported: Mutex::default(),
        }
    }

    pub(super) fn add(&self, usage: &SampledUsage) {
        let mut unreported = self.unreported.lock();
        unreported.computing += usage.computing;
        unreported.runnable += usage.runnable;
    }
}

impl ProcessPool {
    /// How many concurrent calls the processes can finish in time.
    pub(crate) fn capacity(&self) -> usize {
        self.usage.capacity.load(Relaxed)
    }

    /// How many concurrent calls the settings allow.
    pub(crate) const fn max_capacity(&self) -> usize {
        self.usage.max_capacity
    }

    /// Whether the processes mostly compute while they have calls.
    pub(crate) fn is_computing(&self) -> bool {
        self.usage.is_computing.load(Relaxed)
    }

    /// How long a process takes to answer a call; zero until one has.
    pub(crate) fn reply_time(&self) -> Duration {
        self.state.lock().demand.reply_time()
    }

    pub(crate) fn take_usage(&self) -> Usage {
        let call_cost = self.state.lock().demand.call_cost();
        let mut unreported = self.usage.unreported.lock();
        let computing = std::mem::take(&mut unreported.computing);
        let runnable = std::mem::take(&mut unreported.runnable);
        Usage {
            computing,
            memory_bytes: unreported.memory_bytes,
            processes: Some(ProcessUsage { runnable, call_cost }),
        }
    }

    /// Samples the processes soon, and again for as long as they have calls.
    pub(super) fn start_sampling(self: &Arc<Self>) {
        if !self.usage.is_sampling.load(Relaxed)
            && let Ok(runtime) = Handle::try_current()
            && !self.usage.is_sampling.swap(true, Relaxed)
        {
            runtime.spawn(keep_sampling(Arc::downgrade(self)));
        }
    }

    /// Returns how many processes had calls.
    async fn sample(self: &Arc<Self>) -> u32 {
        let running = self.state.lock().take_busy_times(Instant::now());
        running.iter().filter(|(busy, _)| !busy.is_zero()).for_each(|(_, process)| process.watch_engine());
        let mut sampled = Vec::new();
        if !running.is_empty() {
            let read = move || running.into_iter().map(|(busy, process)| (busy, process.sample_usage())).collect();
            sampled = spawn_blocking(read).await.unwrap_or_default();
        }
        sampled.iter().for_each(|(_, usage)| self.usage.add(usage));
        self.usage.unreported.lock().memory_bytes = sampled.iter().map(|(_, usage)| usage.memory_bytes).sum();

        self.update_limits(&sampled);
        self.serve_waiting();
        u32::try_from(sampled.iter().filter(|(busy, _)| !busy.is_zero()).count()).unwrap_or(u32::MAX)
    }

    fn update_limits(&self, sampled: &[(Duration, SampledUsage)]) {
        let mut state = self.state.lock();
        state.record_sample(sampled);
        self.usage.is_computing.store(state.demand.is_computing(), Relaxed);
        self.publish_capacity(state.capacity());
    }

    pub(super) fn publish_capacity(&self, capacity: usize) {
        // The worker refuses a recursive call at the capacity, so those of callers wait in the pool instead.
        if self.template.spec.calls.is_empty() {
            self.usage.capacity.store(capacity, Relaxed);
        }
    }
}

async fn keep_sampling(pool: Weak<ProcessPool>) {
    let mut interval = MIN_INTERVAL;
    loop {
        tokio::time::sleep(interval).await;
        let Some(pool) = pool.upgrade() else { return };
        let busy_processes = pool.sample().await;
        if busy_processes == 0 {
            return pool.usage.is_sampling.store(false, Relaxed);
        }
        interval = MIN_INTERVAL.max(INTERVAL_PER_PROCESS * busy_processes);
    }
}
