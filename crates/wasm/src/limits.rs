//! The memory and table limits of one instance, and the memory limit of all instances together.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use onrush_system::{ByteBudget, ByteLease};
use tracing::info;
use wasmtime::ResourceLimiter;

use crate::{Config, epoch_ticker::InstanceCount};

/// The limit for all instances, in bytes, if the memory limit of this process is not known.
const DEFAULT_TOTAL: u64 = 256 << 20;

/// Reads the memory limit of this process.
type ReadMemoryLimit = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// Limits the linear memory of all instances on this node.
pub(crate) struct LinearMemoryBudget {
    /// `None` if the operator has set the limit.
    read_limit: Option<ReadMemoryLimit>,
    bytes: Arc<ByteBudget>,
    /// How often a memory has grown after it was created.
    pub(crate) growths: AtomicU64,
    /// How often an instance was reset.
    pub(crate) resets: AtomicU64,
    /// The instances that share the budget.
    pub(crate) instances: InstanceCount,
}

impl LinearMemoryBudget {
    /// A fixed budget in bytes.
    pub(crate) fn fixed(total: u64) -> Arc<Self> {
        Self::new(total, None)
    }

    fn new(total: u64, read_limit: Option<ReadMemoryLimit>) -> Arc<Self> {
        let bytes = ByteBudget::named("instances", total);
        Arc::new(Self {
            read_limit,
            bytes,
            growths: AtomicU64::new(0),
            resets: AtomicU64::new(0),
            instances: InstanceCount::default(),
        })
    }

    /// Half of the memory that this process may use. The other half is for the node itself, which would be killed
    /// together with its guests.
    pub(crate) fn half_of(read_limit: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Arc<Self> {
        let budget = Self::new(0, Some(Box::new(read_limit)));
        budget.refresh();
        budget
    }

    /// Applies a changed memory limit. Called periodically.
    pub(crate) fn refresh(&self) {
        if let Some(read_limit) = &self.read_limit {
            let total = read_limit().map_or(DEFAULT_TOTAL, |limit| limit / 2);
            if self.bytes.set_limit(total) != total {
                info!(bytes = total, "memory limit of all wasm instances set");
            }
        }
    }

    pub(crate) fn used(&self) -> u64 {
        self.bytes.used()
    }

    /// Whether at least half of the budget is free, so that instances may be kept that are only likely to be needed.
    pub(crate) fn is_half_free(&self) -> bool {
        self.used() <= self.bytes.limit() / 2
    }

    /// Memory for something that only makes calls faster.
    pub(crate) fn lease_spare(&self, bytes: u64) -> Option<ByteLease> {
        self.bytes.try_lease(bytes).filter(|_| self.is_half_free())
    }
}

/// A limit that a guest has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReachedLimit {
    /// The function's own memory limit.
    FunctionMemory,
    /// The memory limit of all functions on this node.
    NodeMemory,
    TableElements,
}

/// The limits of one instance, enforced by wasmtime.
pub(crate) struct InstanceLimits {
    memory: u64,
    used_memory: ByteLease,
    /// The part of `used_memory` that was added to existing memories.
    grown_memory: u64,
    table_elements: usize,
    /// Maximum number of core instances, tables and memories, each.
    core_instances: usize,
    budget: Arc<LinearMemoryBudget>,
    last_reached: Option<ReachedLimit>,
}

impl InstanceLimits {
    pub(crate) fn new(memory: u64, config: &Config, budget: Arc<LinearMemoryBudget>) -> Self {
        budget.instances.increment();
        Self {
            memory,
            used_memory: budget.bytes.empty_lease(),
            grown_memory: 0,
            table_elements: config.table_elements,
            core_instances: config.core_instances,
            budget,
            last_reached: None,
        }
    }

    pub(crate) const fn used_memory(&self) -> u64 {
        self.used_memory.bytes()
    }

    pub(crate) const fn grown_memory(&self) -> u64 {
        self.grown_memory
    }

    pub(crate) const fn last_reached(&self) -> Option<ReachedLimit> {
        self.last_reached
    }
}

impl ResourceLimiter for InstanceLimits {
    fn memory_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current) as u64;
        if self.used_memory().saturating_add(growth) > self.memory {
            self.last_reached = Some(ReachedLimit::FunctionMemory);
            return Ok(false);
        }
        if !self.used_memory.try_grow(growth) {
            self.last_reached = Some(ReachedLimit::NodeMemory);
            return Ok(false);
        }
        if current > 0 {
            self.grown_memory += growth;
            self.budget.growths.fetch_add(1, Ordering::Relaxed);
        }
        Ok(true)
    }

    // `memory_grow_failed` releases nothing: it is also called for growths that were never reserved, and a guest could
    // use those to get below its limit.

    fn table_growing(&mut self, _: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        let fits = desired <= self.table_elements;
        if !fits {
            self.last_reached = Some(ReachedLimit::TableElements);
        }
        Ok(fits)
    }

    fn instances(&self) -> usize {
        self.core_instances
    }

    fn tables(&self) -> usize {
        self.core_instances
    }

    fn memories(&self) -> usize {
        self.core_instances
    }
}

impl Drop for InstanceLimits {
    fn drop(&mut self) {
        self.budget.instances.decrement();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_stays_within_its_memory_limit_and_releases_its_memory() {
        let budget = LinearMemoryBudget::fixed(1000);
        let mut limits = InstanceLimits::new(300, &Config::default(), budget.clone());
        assert!(limits.memory_growing(0, 200, None).unwrap());
        assert!(!limits.memory_growing(200, 301, None).unwrap());
        assert_eq!(limits.last_reached(), Some(ReachedLimit::FunctionMemory));
        assert!(limits.memory_growing(0, 100, None).unwrap(), "a second memory counts too");
        assert_eq!(budget.used(), 300);
        drop(limits);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn all_instances_stay_within_the_nodes_memory_limit() {
        let budget = LinearMemoryBudget::fixed(500);
        let config = Config::default();
        let mut first = InstanceLimits::new(400, &config, budget.clone());
        let mut second = InstanceLimits::new(400, &config, budget);
        assert!(first.memory_growing(0, 400, None).unwrap());
        assert!(!second.memory_growing(0, 400, None).unwrap());
        assert_eq!(second.last_reached(), Some(ReachedLimit::NodeMemory));
        drop(first);
        assert!(second.memory_growing(0, 400, None).unwrap());
    }

    #[test]
    fn the_budget_follows_the_memory_limit_even_if_it_is_small() {
        let limit = Arc::new(AtomicU64::new(256 << 20));
        let budget = LinearMemoryBudget::half_of({
            let limit = Arc::clone(&limit);
            move || Some(limit.load(Ordering::Relaxed))
        });
        assert!(budget.bytes.try_lease((128 << 20) + 1).is_none(), "the node needs the other half");
        let _held = budget.bytes.try_lease(64 << 20).unwrap();
        limit.store(64 << 20, Ordering::Relaxed);
        budget.refresh();
        assert!(budget.bytes.try_lease(1).is_none(), "more is in use than is allowed now");
        limit.store(1 << 30, Ordering::Relaxed);
        budget.refresh();
        assert!(budget.bytes.try_lease(448 << 20).is_some());
        assert_eq!(LinearMemoryBudget::half_of(|| None).bytes.limit(), DEFAULT_TOTAL);
    }
}
