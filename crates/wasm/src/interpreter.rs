//! Runs programs of an interpreter that is itself WebAssembly.
//!
//! The interpreter's code is compiled once per node. A function is a snapshot of the interpreter's memory after it has
//! loaded the program, in a component that imports that code.
mod call; // the entry point, and the request and response of a call
mod heap_reserve; // a larger heap for calls that would grow their memory
mod linking; // the component around a snapshot
mod mapped_snapshot; // unmaps the snapshots of idle functions; unsafe
mod message; // headers and bodies in that interface
mod reset; // returns an instance to its snapshot; unsafe
mod snapshot; // runs the interpreter without a host, and captures its memory
mod split; // separates the interpreter's code from its memory
mod state_request; // small requests to the cluster's state
mod stop_flag; // asks a running interpreter to stop; unsafe

use std::{borrow::Cow, sync::Arc};

use onrush_runtime::{Artifact, PrepareError, Prepared};
use onrush_types::{Digest, LogStream};
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;
use wasmtime::{Module, component::Linker};

pub(crate) use self::{
    call::{LinkedSnapshot, SnapshotCall, SnapshotEntry},
    heap_reserve::HeapReserve,
    mapped_snapshot::{MappedSnapshot, SnapshotUse},
};
use self::{
    linking::CODE_IMPORT,
    snapshot::{MemoryImage, SnapshotLimits},
    split::SplitInterpreter,
};
use crate::{
    WasmRuntime,
    background::run_in_background,
    code_cache::LoadedCode,
    engines::World,
    host::{Host, component_linker},
    inspect::check_size,
    instance::LinkedGuest,
};

/// Changes when this crate builds other components from the same inputs, because it is part of their cache key.
const LAYOUT_VERSION: &[u8] = b"4";

/// An interpreter: a component of the world `onrush:interpreter/interpreter`, without adapters. Its first core module
/// has its stack below its data, and these further exports.
///
/// | export | meaning |
/// |---|---|
/// | `allocate(length) -> address` | space for the input of one of the next three |
/// | `compile_library(address, length) -> span` | translates the library, in an instance that is discarded |
/// | `load_library(address, length)` | evaluates the translation |
/// | `load_program(address, length) -> hint` | evaluates a line with the earlier hints in JSON, a line with the settings, and the program. A result other than 0 discards the instance, and is a hint for the following attempts |
/// | `stop_flag() -> address` | a byte that becomes 1 when the time is up |
/// | `report() -> span` | text: the reason after a trap, a warning after a discarded attempt, else the program's output |
///
/// A span is an address in the upper half of an `i64`, and a length. All imports trap until the first call.
#[derive(Clone)]
pub struct Interpreter {
    runtime: Arc<WasmRuntime>,
    source: Arc<InterpreterSource>,
    loaded: Arc<OnceCell<Arc<LoadedInterpreter>>>,
}

/// The files of an [`Interpreter`].
pub struct InterpreterSource {
    /// The component.
    pub component: Cow<'static, [u8]>,
    /// What it evaluates before each program.
    pub library: Vec<u8>,
}

/// An interpreter whose code is compiled. A node creates it for its first function.
struct LoadedInterpreter {
    digest: Digest,
    split: SplitInterpreter,
    code: Module,
    linker: Linker<Host>,
    /// The memory with the library loaded. Not needed while all snapshots are in the cache.
    base_image: OnceCell<Arc<MemoryImage>>,
}

impl Interpreter {
    /// Does no work until the first [`Interpreter::prepare`] or [`Interpreter::warm_up`].
    pub fn new(runtime: Arc<WasmRuntime>, source: InterpreterSource) -> Self {
        Self { runtime, source: Arc::new(source), loaded: Arc::default() }
    }

    /// Does the work that the first program would otherwise wait for.
    ///
    /// # Errors
    /// The interpreter cannot be compiled, or does not start.
    pub async fn warm_up(&self) -> Result<(), PrepareError> {
        let loaded = self.loaded.get_or_try_init(|| self.load()).await?;
        loaded.base_image.get_or_try_init(|| self.load_library(loaded)).await.map(drop)
    }

    /// Prepares the program in `artifact`. `settings` is one line that the interpreter gets with it, and becomes part
    /// of the snapshot. Warnings and the program's output go to the artifact's log when the snapshot is made.
    ///
    /// # Errors
    /// [`PrepareError::Unfit`] has the interpreter's reason for refusing the program.
    pub async fn prepare(&self, artifact: Artifact, settings: String) -> Result<Arc<dyn Prepared>, PrepareError> {
        let loaded = Arc::clone(self.loaded.get_or_try_init(|| self.load()).await?);
        let recipe = SnapshotRecipe { interpreter: self.clone(), loaded, artifact: artifact.clone(), settings };
        let linked = recipe.load(0).await?;
        Ok(self.runtime.new_version(&artifact, linked, Some(HeapReserve::new(recipe))))
    }

    async fn load(&self) -> Result<Arc<LoadedInterpreter>, PrepareError> {
        let source = Arc::clone(&self.source);
        let (digest, split, module) = run_in_background(move || {
            let (split, module) = SplitInterpreter::new(&source.component)?;
            Ok::<_, wasmtime::Error>((hash(&[LAYOUT_VERSION, &source.component, &source.library]), split, module))
        })
        .await?
        .map_err(invalid_interpreter)?;

        let code = self.runtime.compiler.load_module(module).await?;
        map_pages(code.text());
        let mut linker = component_linker(code.engine(), World::P2).map_err(invalid_interpreter)?;
        call::add_to_linker(&mut linker, self.runtime.config.header_bytes).map_err(invalid_interpreter)?;
        linker.root().module(CODE_IMPORT, &code).map_err(invalid_interpreter)?;
        Ok(Arc::new(LoadedInterpreter { digest, split, code, linker, base_image: OnceCell::new() }))
    }

    async fn load_library(&self, loaded: &Arc<LoadedInterpreter>) -> Result<Arc<MemoryImage>, PrepareError> {
        let limits = self.snapshot_limits(u64::MAX);
        let loaded = Arc::clone(loaded);
        let source = Arc::clone(&self.source);
        let load = move || snapshot::load_library(&loaded.code, &loaded.split.image, &source.library, &limits);
        let image = run_in_background(load).await?;
        image.map(Arc::new).map_err(|error| PrepareError::Failed(format!("the interpreter does not start: {error}")))
    }

    fn snapshot_limits(&self, memory: u64) -> SnapshotLimits {
        let config = Arc::clone(&self.runtime.config);
        SnapshotLimits { memory, config, budget: Arc::clone(&self.runtime.memory_budget) }
    }
}

/// All that a function's snapshot is made from.
struct SnapshotRecipe {
    interpreter: Interpreter,
    loaded: Arc<LoadedInterpreter>,
    artifact: Artifact,
    settings: String,
}

impl SnapshotRecipe {
    /// Loads the snapshot whose heap has `reserve` more free bytes than the interpreter leaves by itself.
    async fn load(&self, reserve: u64) -> Result<Arc<LinkedGuest>, PrepareError> {
        let Self { interpreter: Interpreter { runtime, .. }, loaded, artifact, settings } = self;
        let memory = artifact.spec.limits.memory.to_le_bytes();
        let digest =
            hash(&[&loaded.digest.0, &artifact.digest.0, &memory, &reserve.to_le_bytes(), settings.as_bytes()]);
        let link = async {
            let code = runtime.compiler.load_generated(digest, self.make_component(reserve)).await?;
            let LoadedCode::Component(component) = code else {
                return Err(PrepareError::Failed("bug: the snapshot is not a component".to_owned()));
            };
            let linked = loaded.linker.instantiate_pre(&component).and_then(LinkedSnapshot::new);
            linked.map(LinkedGuest::Snapshot).map_err(invalid_interpreter)
        };
        runtime.load_shared(digest, link).await
    }

    async fn make_component(&self, reserve: u64) -> Result<Vec<u8>, PrepareError> {
        let loaded = Arc::clone(&self.loaded);
        let base_image = loaded.base_image.get_or_try_init(|| self.interpreter.load_library(&loaded)).await?;
        let base_image = Arc::clone(base_image);
        let limits = self.interpreter.snapshot_limits(self.artifact.spec.limits.memory);
        let settings = self.settings.clone();
        let artifact = self.artifact.clone();
        let log = Arc::clone(&artifact.log);

        run_in_background(move || {
            let max_bytes = limits.config.component_bytes;
            let program = check_size(artifact.read_bundle(max_bytes)?, max_bytes)?;
            let input = [settings.as_bytes(), b"\n", &program].concat();
            let snapshot = snapshot::load_program(&loaded.code, &base_image, &input, reserve, &limits)?;
            // A second snapshot would only repeat them.
            if reserve == 0 {
                snapshot.output.lines().for_each(|line| log.line(None, LogStream::Stdout, line));
                snapshot.warnings.lines().for_each(|line| log.line(None, LogStream::Platform, line));
            }
            Ok(loaded.split.linking.component_with(&snapshot.image))
        })
        .await?
    }
}

/// Reads each page of mapped code, whose page faults would otherwise take a quarter of the first call.
fn map_pages(code: &[u8]) {
    for byte in code.iter().step_by(rustix::param::page_size()) {
        std::hint::black_box(*byte);
    }
}

/// Each part is preceded by its length, so that no two lists have the same digest.
fn hash(parts: &[&[u8]]) -> Digest {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    Digest(hasher.finalize().into())
}

fn invalid_interpreter(error: wasmtime::Error) -> PrepareError {
    PrepareError::Failed(format!("bug: invalid interpreter: {error:#}"))
}
