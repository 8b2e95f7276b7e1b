//! The runtime: turns artifacts into versions that are ready for calls.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use async_trait::async_trait;
use onrush_cache::{FunctionCaches, Purges};
use onrush_runtime::{Artifact, CallPriority, CodePeers, CompiledFile, Inspection, PrepareError, Prepared, Runtime};
use onrush_store_api::ClusterState;
use onrush_system::MemoryLimit;
use onrush_types::{Digest, FunctionName, RuntimeKind};
use parking_lot::Mutex;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
};
use tracing::{debug, warn};
use wasmtime::component::{Component, Linker};
use wasmtime_wasi::p2::bindings::CommandPre;
use wasmtime_wasi_http::{p2::bindings::ProxyPre, p3::bindings::ServicePre};

use crate::{
    Config,
    aot_compiler::AotCompiler,
    background::run_in_background,
    cache_api::ProgramCaches,
    cgi::LinkedProgram,
    code_cache::{CodeCache, LoadedCode},
    dirty_scan::DirtyScan,
    egress::EgressClient,
    engines::{Engines, World},
    epoch_ticker::{TickWork, start_epoch_ticker},
    host::{Host, StoreTemplate, component_linker, module_linker},
    idle_instances::{IdleInstances, VersionInstances},
    inspect::{self, EntryPoint},
    instance::LinkedGuest,
    interpreter::{HeapReserve, MappedSnapshot},
    interrupt::Interrupter,
    limits::LinearMemoryBudget,
    missing_import::explain_missing_import,
    offload::OffloadPolicy,
    pool_size::build_engines,
    prewarm::CallInterval,
    tiering::{TierCompiler, TierState, TierUp},
    version::WasmVersion,
    written_pages::PageScanner,
};

/// Why the runtime cannot start. The machine or the settings are at fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WasmStartError {
    /// wasmtime refused the settings, or could not reserve the pool of instances.
    #[error(
        "the wasm runtime cannot start: {0}; if address space is limited (ulimit -v), allow at least 32 GiB, which is \
         not memory"
    )]
    Engine(String),
    /// The folder for compiled code is not usable.
    #[error("compiled code cannot be kept in {folder}: {reason}")]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// The error of the operating system.
        reason: String,
    },
    /// The settings for outgoing requests are not usable.
    #[error("the settings for outgoing requests of functions are invalid ([tune.wasm.egress]): {0}")]
    Egress(String),
}

/// The threads that guests compute on.
#[derive(Debug, Clone)]
pub struct GuestHandles {
    /// For calls with [`CallPriority::Normal`].
    pub normal: Handle,
    /// For calls with [`CallPriority::Express`].
    pub express: Handle,
}

impl GuestHandles {
    pub(crate) fn get(&self, priority: CallPriority) -> &Handle {
        match priority {
            CallPriority::Normal => &self.normal,
            CallPriority::Express => &self.express,
        }
    }
}

impl From<Handle> for GuestHandles {
    fn from(handle: Handle) -> Self {
        Self { normal: handle.clone(), express: handle }
    }
}

/// Runs components, and modules for WASI preview 1.
pub struct WasmRuntime {
    pub(crate) config: Arc<Config>,
    pub(crate) compiler: Arc<AotCompiler>,
    /// `None` if all code checks the epoch.
    tiering: Option<Tiering>,
    p2_linker: Linker<Host>,
    p3_linker: Linker<Host>,
    module_linker: wasmtime::Linker<Host>,
    egress_client: Arc<EgressClient>,
    caches: OnceLock<Arc<FunctionCaches>>,
    cluster_state: OnceLock<ClusterState>,
    guest_handles: GuestHandles,
    pub(crate) memory_budget: Arc<LinearMemoryBudget>,
    idle_instances: Arc<IdleInstances>,
    page_scanner: Option<PageScanner>,
    concurrency: Mutex<HashMap<FunctionName, Weak<Semaphore>>>,
    /// The code of all versions in use. Versions with the same artifact share one file and one mapping.
    loaded: Mutex<HashMap<Digest, Weak<LinkedGuest>>>,
}

/// What the tier-up of all versions needs.
struct Tiering {
    compiler: Arc<TierCompiler>,
    interrupter: Arc<Interrupter>,
}

impl WasmRuntime {
    /// Starts a runtime that computes on the threads of `guest_handles` and keeps compiled code in `cache_dir`.
    ///
    /// # Errors
    /// See [`WasmStartError`].
    pub fn new(
        config: Config,
        guest_handles: impl Into<GuestHandles>,
        cache_dir: PathBuf,
    ) -> Result<Arc<Self>, WasmStartError> {
        let guest_handles = guest_handles.into();
        let cache = CodeCache::open(cache_dir.clone(), config.compiled_bytes, config.disk_reserve)
            .map_err(|error| WasmStartError::Folder { folder: cache_dir, reason: error.to_string() })?;
        let dirty_scan = config.pagemap_scan.then(DirtyScan::detect).flatten();
        let page_scanner = dirty_scan.as_ref().map(DirtyScan::scanner);
        let config = Config { keep_resident: config.slot_resident(MemoryLimit::new().bytes()), ..config };
        let engines = build_engines(&config, dirty_scan.is_some())?;
        warn_without_executable_memory(&engines);
        // Each call needs the size of the pools.
        let config = Arc::new(Config { instances: engines.instances(), ..config });
        let p2_linker = component_linker(engines.for_world(World::P2), World::P2).map_err(engine_error)?;
        let p3_linker = component_linker(engines.for_world(World::P3), World::P3).map_err(engine_error)?;
        let optimized_linker = component_linker(engines.optimized(), World::P2).map_err(engine_error)?;
        let module_linker = module_linker(engines.for_world(World::P2)).map_err(engine_error)?;
        let egress_client = EgressClient::new(config.egress.clone()).map_err(WasmStartError::Egress)?;
        let memory_budget = new_memory_budget(&config);
        let idle_instances = Arc::new(IdleInstances::default());
        let interrupter = new_interrupter(&config, &engines, &guest_handles);
        let tick_work = TickWork::new(
            interrupter.as_ref(),
            dirty_scan,
            &idle_instances,
            config.idle_time,
            Arc::clone(&memory_budget),
        );
        start_epoch_ticker(&engines, config.tick.max(Duration::from_millis(1)), tick_work)?;
        let compiler = Arc::new(AotCompiler::new(config.clone(), engines, cache));
        let tier_compiler = Arc::new(TierCompiler { compiler: compiler.clone(), linker: optimized_linker });
        Ok(Arc::new(Self {
            config,
            compiler,
            tiering: interrupter.map(|interrupter| Tiering { compiler: tier_compiler, interrupter }),
            p2_linker,
            p3_linker,
            module_linker,
            egress_client,
            caches: OnceLock::new(),
            cluster_state: OnceLock::new(),
            guest_handles,
            memory_budget,
            idle_instances,
            page_scanner,
            concurrency: Mutex::default(),
            loaded: Mutex::default(),
        }))
    }

    /// Connects the caches of functions to the node's purges. Call it first, or a purge stays in this runtime.
    pub fn use_purges(&self, purges: Arc<Purges>) {
        self.caches.set(FunctionCaches::new(purges)).unwrap_or_else(|_| debug!("the caches are already in use"));
    }

    fn caches(&self) -> &Arc<FunctionCaches> {
        self.caches.get_or_init(|| FunctionCaches::new(Purges::new()))
    }

    /// Gives access to the cluster's state to all versions that are prepared from now on. The programs that share the
    /// state get their caches from this runtime.
    pub fn use_state(&self, state: ClusterState) {
        let caches =
            ProgramCaches { caches: Arc::clone(self.caches()), egress_client: Arc::clone(&self.egress_client) };
        state.platform.connect_caches(Arc::new(caches));
        self.cluster_state.set(state).unwrap_or_else(|_| debug!("the cluster's state is already set"));
    }

    /// How long the call of a function with `streaming` may go on without progress of its response.
    pub fn stream_idle(&self) -> Duration {
        self.config.stream_idle
    }

    /// The linear memory of all live instances, in bytes.
    pub fn memory_in_use(&self) -> u64 {
        self.memory_budget.used()
    }

    /// How often the instance of a script was reset; `None` if this kernel does not allow that.
    pub fn instance_resets(&self) -> Option<u64> {
        self.page_scanner.map(|_| self.memory_budget.resets.load(std::sync::atomic::Ordering::Relaxed))
    }

    /// How often guests have grown their memory, which takes a system call each time.
    pub fn memory_growths(&self) -> u64 {
        self.memory_budget.growths.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// The number of calls that ran on code without epoch checks.
    pub fn optimized_calls(&self) -> u64 {
        self.tiering.as_ref().map_or(0, |tiering| tiering.interrupter.call_count())
    }

    /// The code with this digest. `load` runs only if no version has it.
    pub(crate) async fn load_shared(
        &self,
        digest: Digest,
        load: impl Future<Output = Result<LinkedGuest, PrepareError>>,
    ) -> Result<Arc<LinkedGuest>, PrepareError> {
        let known = self.loaded.lock().get(&digest).and_then(Weak::upgrade);
        if let Some(linked) = known {
            return Ok(linked);
        }
        let linked = Arc::new(load.await?);

        let mut loaded = self.loaded.lock();
        loaded.retain(|_, linked| linked.strong_count() > 0);
        loaded.insert(digest, Arc::downgrade(&linked));
        Ok(linked)
    }

    async fn load(&self, artifact: &Artifact) -> Result<LinkedGuest, PrepareError> {
        match self.compiler.load(&artifact.path, artifact.digest).await? {
            (World::P2, LoadedCode::Component(component)) => link_component(&self.p2_linker, &component),
            (World::P3, LoadedCode::Component(component)) => link_component(&self.p3_linker, &component),
            (_, LoadedCode::Module(module)) => {
                let pre =
                    self.module_linker.instantiate_pre(&module).map_err(|error| explain_missing_import(&error))?;
                Ok(LinkedGuest::Program(LinkedProgram::Module(pre)))
            }
        }
    }

    fn tier_up(&self, artifact: &Artifact) -> Option<TierUp> {
        self.tiering.as_ref().map(|tiering| TierUp {
            compiler: tiering.compiler.clone(),
            interrupter: tiering.interrupter.clone(),
            artifact_path: artifact.path.clone(),
            digest: artifact.digest,
        })
    }

    /// The limit of the function's instances, which all its versions share.
    fn function_concurrency(&self, function: &FunctionName) -> Arc<Semaphore> {
        let mut functions = self.concurrency.lock();
        if let Some(concurrency) = functions.get(function).and_then(Weak::upgrade) {
            return concurrency;
        }
        functions.retain(|_, concurrency| concurrency.strong_count() > 0);
        let concurrency = Arc::new(Semaphore::new(self.config.function_capacity()));
        functions.insert(function.clone(), Arc::downgrade(&concurrency));
        concurrency
    }

    pub(crate) fn new_version(
        &self,
        artifact: &Artifact,
        linked: Arc<LinkedGuest>,
        heap_reserve: Option<Arc<HeapReserve>>,
    ) -> Arc<WasmVersion> {
        let limits = &artifact.spec.limits;
        // A CGI program ends with its call.
        let reuse = if matches!(*linked, LinkedGuest::Program(_)) { 0 } else { limits.reuse };
        let can_tier_up = reuse <= 1 && !limits.streaming && matches!(*linked, LinkedGuest::P2(_));
        let tier_up = self.tier_up(artifact).filter(|_| can_tier_up);
        let mut template = StoreTemplate::new(
            artifact,
            self.config.clone(),
            self.memory_budget.clone(),
            &self.egress_client,
            self.caches(),
            self.cluster_state.get(),
        );
        if let LinkedGuest::Snapshot(snapshot) = &*linked {
            template.snapshot = MappedSnapshot::new(snapshot.pre.component());
            template.page_scanner = self.page_scanner.filter(|_| reuse <= 1);
        }
        Arc::new_cyclic(|this| WasmVersion {
            this: this.clone(),
            linked,
            heap_reserve,
            instance_bytes: Default::default(),
            template,
            guest_handles: self.guest_handles.clone(),
            concurrency: self.function_concurrency(&artifact.function),
            instances: VersionInstances::new(self.config.idle_instances),
            idle_instances: self.idle_instances.clone(),
            call_interval: CallInterval::default(),
            reuse,
            stream_idle: limits.streaming.then_some(self.config.stream_idle),
            offload: Arc::new(OffloadPolicy::new(self.config.quick)),
            tier: TierState::default(),
            tier_up,
        })
    }
}

#[async_trait]
impl Runtime for WasmRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Wasm
    }

    async fn inspect(&self, path: PathBuf) -> Result<Inspection, PrepareError> {
        let max_bytes = self.config.component_bytes;
        let inspected =
            run_in_background(move || inspect::inspect(&inspect::read_artifact(&path, max_bytes)?)).await??;
        Ok(inspected.inspection)
    }

    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        let linked = self.load_shared(artifact.digest, self.load(&artifact)).await?;
        Ok(self.new_version(&artifact, linked, None))
    }

    fn use_peers(&self, peers: Arc<dyn CodePeers>) {
        self.compiler.use_peers(peers);
    }

    async fn compiled(&self, name: &str) -> Option<CompiledFile> {
        self.compiler.open_compiled(name).await
    }
}

fn link_component(linker: &Linker<Host>, component: &Component) -> Result<LinkedGuest, PrepareError> {
    let pre = linker.instantiate_pre(component).map_err(|error| explain_missing_import(&error))?;
    let component_type = component.component_type();
    let exports = component_type.exports(component.engine()).map(|(name, _)| name);
    let Some((entry_point, _)) = inspect::choose_entry_point(exports) else {
        return Err(PrepareError::Unfit("a component without an entry point".to_owned()));
    };
    let linked = match entry_point {
        EntryPoint::Service => ServicePre::new(pre).map(LinkedGuest::P3),
        EntryPoint::Proxy => ProxyPre::new(pre).map(LinkedGuest::P2),
        EntryPoint::Command => CommandPre::new(pre).map(|pre| LinkedGuest::Program(LinkedProgram::Component(pre))),
    };
    linked.map_err(|error| {
        PrepareError::Unfit(format!("the component's export does not match the interface that it names: {error:#}"))
    })
}

fn engine_error(error: wasmtime::Error) -> WasmStartError {
    WasmStartError::Engine(format!("{error:#}"))
}

/// The node still starts, because it can be a gateway, vote and run programs.
fn warn_without_executable_memory(engines: &Engines) {
    if let Err(error) = engines.probe_executable_memory() {
        tracing::error!(
            error = %format_args!("{error:#}"),
            "no WebAssembly function can run or be deployed on this node, which may not make memory executable; remove \
             MemoryDenyWriteExecute=yes from its unit, or allow execmem in SELinux"
        );
    }
}

fn new_memory_budget(config: &Config) -> Arc<LinearMemoryBudget> {
    match config.memory_total {
        0 => {
            let limit = MemoryLimit::new();
            LinearMemoryBudget::half_of(move || limit.bytes())
        }
        total => LinearMemoryBudget::fixed(total),
    }
}

/// Enables the tier-up where it is possible. Nothing depends on it, so an error only disables it.
fn new_interrupter(config: &Config, engines: &Engines, guest_handles: &GuestHandles) -> Option<Arc<Interrupter>> {
    // A guest without epoch checks blocks its thread, and only a runtime with several threads can move other tasks.
    let has_other_threads = |handle: &Handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread;
    if config.tier_up.is_zero()
        || !has_other_threads(&guest_handles.normal)
        || !has_other_threads(&guest_handles.express)
    {
        return None;
    }
    Interrupter::new(engines.optimized(), config.max_uninterrupted)
        .inspect_err(|error| warn!(%error, "tier-up disabled: guests cannot be interrupted by a signal"))
        .ok()
}
