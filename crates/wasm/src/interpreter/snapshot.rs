//! Runs an interpreter without a host, within limits, and captures its memory.

use std::{sync::Arc, time::Duration};

use onrush_runtime::PrepareError;
use onrush_system::thread_cpu_time;
use wasmtime::{Instance, Linker, Memory, MemoryType, Module, Store, Trap, UpdateDeadline, WasmParams, WasmResults};

use super::{
    linking::REALLOC,
    split::{MEMORY_EXPORT, MEMORY_INSTANCE},
    stop_flag::raise_stop_flag,
};
use crate::{
    Config,
    limits::{InstanceLimits, LinearMemoryBudget, ReachedLimit},
};

/// How long an interpreter has to explain where it was, after it was asked to stop.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// Each attempt leaves out a further part of the program. The library of scripts knows this number, in `load.js`.
const MAX_ATTEMPTS: usize = 8;

/// The content of a linear memory, without the stack at its start and the zeros at its end.
pub(super) struct MemoryImage {
    /// The size of the memory, in pages of 64 KiB.
    pub(super) pages: u64,
    /// The address of `bytes`.
    pub(super) start: usize,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct SnapshotLimits {
    /// The function's memory limit in bytes.
    pub(super) memory: u64,
    pub(super) config: Arc<Config>,
    pub(super) budget: Arc<LinearMemoryBudget>,
}

pub(super) struct ProgramSnapshot {
    pub(super) image: MemoryImage,
    /// The reports of the attempts that were discarded.
    pub(super) warnings: String,
    /// What the program has printed.
    pub(super) output: String,
}

pub(super) fn load_library(
    code: &Module,
    image: &MemoryImage,
    library: &[u8],
    limits: &SnapshotLimits,
) -> Result<MemoryImage, PrepareError> {
    let mut compiler = OfflineInstance::new(code, image, limits)?;
    let input = compiler.write_input(library)?;
    let span = compiler.call("compile_library", input)?;
    let compiled = compiler.read_span(span).to_vec();

    let mut instance = OfflineInstance::new(code, image, limits)?;
    let input = instance.write_input(&compiled)?;
    instance.call::<_, ()>("load_library", input)?;
    Ok(instance.capture(image.start))
}

pub(super) fn load_program(
    code: &Module,
    base_image: &MemoryImage,
    input: &[u8],
    reserve: u64,
    limits: &SnapshotLimits,
) -> Result<ProgramSnapshot, PrepareError> {
    let mut hints = Vec::new();
    let mut warnings = String::new();
    for _ in 0..MAX_ATTEMPTS {
        let mut instance = OfflineInstance::new(code, base_image, limits)?;
        let (address, length) = instance.write_input(&[format!("{hints:?}\n").as_bytes(), input].concat())?;
        let hint: u32 = instance.call("load_program", (address, length))?;
        if hint == 0 {
            let output = instance.read_report();
            instance.enlarge_heap(reserve)?;
            return Ok(ProgramSnapshot { image: instance.capture(base_image.start), warnings, output });
        }
        hints.push(hint);
        warnings.push_str(&instance.read_report());
    }
    Err(PrepareError::Failed("bug: the interpreter discards every attempt".to_owned()))
}

/// An instance whose imports trap.
struct OfflineInstance<'a> {
    store: Store<InstanceLimits>,
    instance: Instance,
    memory: Memory,
    limits: &'a SnapshotLimits,
}

impl<'a> OfflineInstance<'a> {
    fn new(code: &Module, image: &MemoryImage, limits: &'a SnapshotLimits) -> Result<Self, PrepareError> {
        let instance_limits = InstanceLimits::new(limits.memory, &limits.config, Arc::clone(&limits.budget));
        let mut store = Store::new(code.engine(), instance_limits);
        store.limiter(|limits| limits);
        match instantiate(&mut store, code, image, limits.config.snapshot_time) {
            Ok((instance, memory)) => Ok(Self { store, instance, memory, limits }),
            Err(error) => Err(explain_limit(store.data(), limits)
                .unwrap_or_else(|| PrepareError::Failed(format!("cannot start the interpreter: {error:#}")))),
        }
    }

    /// Returns the address and the length.
    fn write_input(&mut self, input: &[u8]) -> Result<(u32, u32), PrepareError> {
        let length = u32::try_from(input.len()).unwrap_or(u32::MAX);
        let address: u32 = self.call("allocate", length)?;
        let written = self.memory.write(&mut self.store, address as usize, input);
        written.map_err(|error| PrepareError::Failed(format!("bug: {error}")))?;
        Ok((address, length))
    }

    /// Allocates a block and shrinks it, which leaves its memory free.
    fn enlarge_heap(&mut self, bytes: u64) -> Result<(), PrepareError> {
        let Ok(bytes @ 1..) = u32::try_from(bytes) else { return Ok(()) };
        let block: u32 = self.call(REALLOC, (0_u32, 0_u32, 1_u32, bytes))?;
        self.call::<_, u32>(REALLOC, (block, bytes, 1_u32, 1_u32)).map(drop)
    }

    fn call<P: WasmParams, R: WasmResults>(&mut self, name: &str, arguments: P) -> Result<R, PrepareError> {
        call_export(&mut self.store, self.instance, name, arguments).map_err(|error| self.explain_failure(&error))
    }

    fn explain_failure(&mut self, error: &wasmtime::Error) -> PrepareError {
        if let Some(limit) = explain_limit(self.store.data(), self.limits) {
            return limit;
        }
        let time = self.limits.config.snapshot_time;
        let too_long = format!("the top level computes for longer than {time:?} ([tune.wasm] snapshot-time)");
        match error.downcast_ref::<Trap>() {
            Some(Trap::Interrupt) => PrepareError::Unfit(too_long),
            Some(Trap::UnreachableCodeReached) => PrepareError::Unfit(self.read_report().trim_end().to_owned()),
            Some(trap) => PrepareError::Unfit(format!("the top level trapped: {trap}")),
            None => PrepareError::Failed(format!("the interpreter failed: {error:#}")),
        }
    }

    fn read_report(&mut self) -> String {
        let span = call_export(&mut self.store, self.instance, "report", ()).unwrap_or(0);
        String::from_utf8_lossy(self.read_span(span)).into_owned()
    }

    fn read_span(&self, span: u64) -> &[u8] {
        let start = (span >> 32) as usize;
        let length = (span & u64::from(u32::MAX)) as usize;
        self.memory.data(&self.store).get(start..start + length).unwrap_or_default()
    }

    fn capture(&self, start: usize) -> MemoryImage {
        let data = self.memory.data(&self.store).get(start..).unwrap_or_default();
        let length = data.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        MemoryImage { pages: self.memory.size(&self.store), start, bytes: data[..length].to_vec() }
    }
}

/// The instance may compute for `max_time` on this thread. Time without a core does not count, so that a busy node
/// refuses no program that an idle one accepts.
fn instantiate(
    store: &mut Store<InstanceLimits>,
    code: &Module,
    image: &MemoryImage,
    max_time: Duration,
) -> wasmtime::Result<(Instance, Memory)> {
    let memory = Memory::new(&mut *store, MemoryType::new(u32::try_from(image.pages)?, None)?)?;
    memory.write(&mut *store, image.start, &image.bytes)?;
    let mut linker = Linker::new(code.engine());
    linker.define(&mut *store, MEMORY_INSTANCE, MEMORY_EXPORT, memory)?;
    linker.define_unknown_imports_as_traps(code)?;

    store.epoch_deadline_callback(|_| Ok(UpdateDeadline::Continue(1)));
    let instance = linker.instantiate(&mut *store, code)?;
    let stop_flag: u32 = call_export(store, instance, "stop_flag", ())?;
    let deadline = thread_cpu_time() + max_time;
    store.epoch_deadline_callback(move |mut store| {
        let overtime = thread_cpu_time().saturating_sub(deadline);
        if !overtime.is_zero() {
            raise_stop_flag(&mut store, memory, stop_flag)?;
        }
        Ok(if overtime > STOP_GRACE { UpdateDeadline::Interrupt } else { UpdateDeadline::Continue(1) })
    });
    Ok((instance, memory))
}

fn call_export<P: WasmParams, R: WasmResults>(
    store: &mut Store<InstanceLimits>,
    instance: Instance,
    name: &str,
    arguments: P,
) -> wasmtime::Result<R> {
    instance.get_typed_func(&mut *store, name)?.call(store, arguments)
}

fn explain_limit(instance: &InstanceLimits, limits: &SnapshotLimits) -> Option<PrepareError> {
    match instance.last_reached()? {
        ReachedLimit::FunctionMemory => Some(PrepareError::Unfit(format!(
            "loading the program needs more memory than its limit of {} MiB ('memory' in its manifest)",
            limits.memory >> 20
        ))),
        ReachedLimit::NodeMemory => Some(PrepareError::Failed(
            "this node has no memory left for functions ([tune.wasm] memory-total); try again later".to_owned(),
        )),
        ReachedLimit::TableElements => None,
    }
}
