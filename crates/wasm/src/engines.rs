//! The wasmtime engines and their settings, each of which was measured.
//!
//! There are three engines, and each has its own pooling allocator:
//! - For WASI 0.2, without the asynchronous component model, which costs up to a third of a small call.
//! - For WASI 0.3.
//! - For WASI 0.2, with optimized code that does not check the epoch (`tiering.rs`).

use std::hash::{DefaultHasher, Hash, Hasher};

use wasmtime::{Enabled, Engine, EngineWeak, InstanceAllocationStrategy, PoolingAllocationConfig, WasmFeatures};

use crate::{Config, WasmStartError};

/// Concurrent instances of optimized code. Few are needed, because no more of them compute than there are cores.
const MAX_OPTIMIZED_INSTANCES: u32 = 128;

/// The native stack of a guest. An interpreter must reach its own limit first, to throw an error instead of trapping.
pub(crate) const MAX_WASM_STACK: usize = 4 << 20;

/// The stack of a fiber or thread that runs a guest: the guest's part, and space for calls to the host.
pub(crate) const GUEST_THREAD_STACK: usize = MAX_WASM_STACK + (3 << 19);

/// The version of WASI that a component targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum World {
    /// `wasi:http/incoming-handler@0.2.x`.
    P2,
    /// `wasi:http/handler@0.3.x`.
    P3,
}

/// How a guest is stopped that computes without end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InterruptMethod {
    /// Epoch interruption: the code checks the epoch in each loop and yields at each tick.
    Epochs,
    /// The code has no checks; a signal interrupts its thread (`interrupt.rs`).
    Signals,
}

#[derive(Clone)]
pub(crate) struct Engines {
    p2: Engine,
    p3: Engine,
    optimized: Engine,
    instances: u32,
}

impl Engines {
    /// With `pagemap_scan`, memory is reset by the scan for dirty pages, which must be reliable on this kernel
    /// (`dirty_scan.rs`).
    pub(crate) fn new(config: &Config, pagemap_scan: bool) -> Result<Self, WasmStartError> {
        let engine = |world, method, instances| {
            let mut settings = codegen_config(world, method, false);
            settings.max_wasm_stack(MAX_WASM_STACK).async_stack_size(GUEST_THREAD_STACK);
            let pooling = pooling_config(config, instances, world, pagemap_scan);
            settings.allocation_strategy(InstanceAllocationStrategy::Pooling(pooling));
            Engine::new(&settings).map_err(|error| WasmStartError::Engine(format!("{error:#}")))
        };
        let instances = config.pool_size();
        Ok(Self {
            p2: engine(World::P2, InterruptMethod::Epochs, instances)?,
            p3: engine(World::P3, InterruptMethod::Epochs, instances)?,
            // When this pool is full, the calls run on the code with epochs.
            optimized: engine(World::P2, InterruptMethod::Signals, instances.min(MAX_OPTIMIZED_INSTANCES))?,
            instances,
        })
    }

    /// The number of concurrent instances for WASI 0.2, and for 0.3.
    pub(crate) const fn instances(&self) -> u32 {
        self.instances
    }

    /// The engine for WASI 0.2 whose code does not check the epoch.
    pub(crate) const fn optimized(&self) -> &Engine {
        &self.optimized
    }

    pub(crate) const fn for_world(&self, world: World) -> &Engine {
        match world {
            World::P2 => &self.p2,
            World::P3 => &self.p3,
        }
    }

    /// Loads a function that does nothing, which fails if the process may not make memory executable.
    pub(crate) fn probe_executable_memory(&self) -> wasmtime::Result<()> {
        /// `(module (func (export "f")))`
        const MODULE: &[u8] =
            b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x07\x05\x01\x01f\0\0\x0a\x04\x01\x02\0\x0b";
        wasmtime::Module::new(&self.p2, MODULE).map(drop)
    }

    pub(crate) fn downgrade(&self) -> [EngineWeak; 3] {
        [self.p2.weak(), self.p3.weak(), self.optimized.weak()]
    }
}

/// An engine that only compiles: the same code generation, without a pool.
pub(crate) fn compiler_engine(world: World, method: InterruptMethod) -> wasmtime::Result<Engine> {
    Engine::new(&codegen_config(world, method, true))
}

/// Equal for engines that can load each other's code.
pub(crate) fn compatibility_hash(engine: &Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Everything that affects the compiled code. It must not depend on the operator's settings, because the compiler
/// process does not see them.
fn codegen_config(world: World, method: InterruptMethod, parallel: bool) -> wasmtime::Config {
    let is_async = world == World::P3;
    let mut config = wasmtime::Config::new();
    config
        .epoch_interruption(method == InterruptMethod::Epochs)
        .concurrency_support(is_async)
        .wasm_component_model_async(is_async)
        .wasm_features(WasmFeatures::MEMORY64 | WasmFeatures::MULTI_MEMORY, false)
        // Nodes of release 0.3.0 could not run a version that uses these.
        .wasm_features(WasmFeatures::WIDE_ARITHMETIC | WasmFeatures::CM_MAP, false)
        // With 4 GiB of address space per linear memory, bounds checks cost nothing.
        .memory_reservation(4 << 30)
        .memory_guard_size(32 << 20)
        .parallel_compilation(parallel);
    config
}

fn pooling_config(config: &Config, instances: u32, world: World, pagemap_scan: bool) -> PoolingAllocationConfig {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(instances)
        // A guest built by rustc has four core instances and two tables; guests with more use what others leave.
        .total_core_instances(instances.saturating_mul(4))
        .total_tables(instances.saturating_mul(2))
        .total_memories(instances)
        // Each task of a 0.3 guest may need a stack.
        .total_stacks(if world == World::P3 { instances.saturating_mul(2) } else { instances })
        .max_component_instance_size(10 << 20)
        .max_core_instance_size(10 << 20)
        .max_tables_per_module(8)
        .max_memory_size(4 << 30)
        .table_elements(config.table_elements)
        .max_unused_warm_slots(config.warm_slots());
    if pagemap_scan {
        let keep_resident = usize::try_from(config.keep_resident).unwrap_or(usize::MAX);
        pool.pagemap_scan(Enabled::Yes).linear_memory_keep_resident(keep_resident).table_keep_resident(16 << 10);
        // Most instances have nothing to decommit, and a slot that does not wait for a batch is free at once: the next
        // instance gets memory that is still in the CPU caches.
        pool.decommit_batch_size(1);
    } else {
        // Without the scan all resident memory is cleared each time, so little of it is kept.
        pool.pagemap_scan(Enabled::No).linear_memory_keep_resident(16 << 10).table_keep_resident(4 << 10);
        pool.decommit_batch_size(16);
    }
    pool
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_of_the_compiler_engine_fits_the_serving_one() {
        let engines = Engines::new(&Config { instances: 4, ..Config::default() }, false).unwrap();
        let compiled_hash = |world, method| compatibility_hash(&compiler_engine(world, method).unwrap());
        for world in [World::P2, World::P3] {
            assert_eq!(compiled_hash(world, InterruptMethod::Epochs), compatibility_hash(engines.for_world(world)));
        }
        assert_eq!(compiled_hash(World::P2, InterruptMethod::Signals), compatibility_hash(engines.optimized()));
        let hashes =
            [engines.for_world(World::P2), engines.for_world(World::P3), engines.optimized()].map(compatibility_hash);
        assert!(hashes[0] != hashes[1] && hashes[1] != hashes[2] && hashes[0] != hashes[2], "{hashes:?}");
    }
}
