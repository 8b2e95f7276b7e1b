//! The thread that increments wasmtime's epoch, and the periodic work at its ticks.

use std::{
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    thread::{self, Thread},
    time::Duration,
};

use tokio::time::Instant;
use wasmtime::EngineWeak;

use crate::{
    WasmStartError, dirty_scan::DirtyScan, engines::Engines, idle_instances::IdleInstances, interrupt::Interrupter,
    limits::LinearMemoryBudget,
};

/// After this many ticks without an instance, the ticker parks.
const IDLE_AFTER_TICKS: u32 = 100;

const ONE_SECOND: Duration = Duration::from_secs(1);

/// The number of instances on this node. The first one unparks the ticker.
#[derive(Default)]
pub(crate) struct InstanceCount {
    count: AtomicUsize,
    ticker: OnceLock<Thread>,
}

impl InstanceCount {
    pub(crate) fn increment(&self) {
        if self.count.fetch_add(1, Ordering::SeqCst) == 0
            && let Some(ticker) = self.ticker.get()
        {
            ticker.unpark();
        }
    }

    pub(crate) fn decrement(&self) {
        self.count.fetch_sub(1, Ordering::SeqCst);
    }
}

/// What is done at each tick, beside the epoch.
///
/// It must not own the [`Interrupter`], which keeps its engine alive: the ticker runs as long as an engine is alive.
pub(crate) struct TickWork {
    interrupter: Weak<Interrupter>,
    dirty_scan: Option<DirtyScan>,
    idle_instances: Weak<IdleInstances>,
    idle_time: Duration,
    memory: Arc<LinearMemoryBudget>,
    last_eviction: Instant,
    last_memory_refresh: Instant,
}

impl TickWork {
    pub(crate) fn new(
        interrupter: Option<&Arc<Interrupter>>,
        dirty_scan: Option<DirtyScan>,
        idle_instances: &Arc<IdleInstances>,
        idle_time: Duration,
        memory: Arc<LinearMemoryBudget>,
    ) -> Self {
        let now = Instant::now();
        Self {
            interrupter: interrupter.map_or_else(Weak::new, Arc::downgrade),
            dirty_scan,
            idle_instances: Arc::downgrade(idle_instances),
            idle_time,
            memory,
            last_eviction: now,
            last_memory_refresh: now,
        }
    }

    /// Quick calls are mostly missed, and need no ticks.
    fn has_instances(&self) -> bool {
        self.memory.instances.count.load(Ordering::SeqCst) > 0
    }

    fn run(&mut self) {
        if let Some(interrupter) = self.interrupter.upgrade() {
            interrupter.interrupt_overdue();
        }
        if let Some(scan) = &mut self.dirty_scan {
            scan.check_swap();
        }
        if self.last_eviction.elapsed() > self.idle_time.min(ONE_SECOND)
            && let Some(idle_instances) = self.idle_instances.upgrade()
        {
            idle_instances.evict_expired(self.idle_time);
            self.last_eviction = Instant::now();
        }
        if self.last_memory_refresh.elapsed() > ONE_SECOND {
            self.memory.refresh();
            self.last_memory_refresh = Instant::now();
        }
    }
}

/// Starts the ticker. It has its own thread, because a busy scheduler must not stop the clock that limits guests. It
/// runs until the last engine is dropped: a guest may outlive the rest of the runtime, and nothing else would stop it.
///
/// Without instances it parks for a second at a time, so that an idle node does not wake up 200 times a second.
pub(crate) fn start_epoch_ticker(engines: &Engines, tick: Duration, mut work: TickWork) -> Result<(), WasmStartError> {
    let engines = engines.downgrade();
    let run = move || {
        work.memory.instances.ticker.get_or_init(thread::current);
        let mut idle_ticks = 0_u32;
        loop {
            idle_ticks = if work.has_instances() { 0 } else { idle_ticks.saturating_add(1) };
            if idle_ticks >= IDLE_AFTER_TICKS {
                thread::park_timeout(ONE_SECOND);
            }
            thread::sleep(tick);
            let alive = engines.iter().filter_map(EngineWeak::upgrade);
            if alive.map(|engine| engine.increment_epoch()).count() == 0 {
                return;
            }
            work.run();
        }
    };
    let thread = thread::Builder::new().name("wasm-epoch".to_owned()).spawn(run);
    thread.map(drop).map_err(|error| WasmStartError::Engine(format!("cannot start the epoch thread: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, limits::InstanceLimits};

    #[test]
    fn the_first_instance_unparks_the_ticker() {
        let budget = LinearMemoryBudget::fixed(0);
        let (sender, unparked) = std::sync::mpsc::channel();
        let ticker = thread::spawn(move || {
            thread::park();
            sender.send(()).unwrap();
        });
        budget.instances.ticker.set(ticker.thread().clone()).unwrap();

        let instance = InstanceLimits::new(0, &Config::default(), Arc::clone(&budget));

        unparked.recv_timeout(Duration::from_secs(60)).unwrap();
        assert_eq!(budget.instances.count.load(Ordering::SeqCst), 1);
        drop(instance);
        assert_eq!(budget.instances.count.load(Ordering::SeqCst), 0);
    }
}
