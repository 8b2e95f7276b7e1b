//! Ahead-of-time compilation: turns artifacts into compiled code, through the cache, one component at a time and off
//! the threads that serve sockets.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
    thread,
};

use onrush_runtime::{CodePeers, CompiledFile, PrepareError};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};
use tokio::{
    fs,
    sync::{Mutex, OwnedSemaphorePermit, Semaphore, SemaphorePermit, oneshot},
    task::spawn_blocking,
};
use tracing::{debug, warn};
use wasmtime::{Engine, Module};

use crate::{
    CompilerProcess, Config,
    background::{COMPILER_NICENESS, lower_priority, run_in_background, should_give_way},
    code_cache::{CodeCache, LoadedCode, remove_if_exists},
    compile_process::{compile_in_child, compile_to_file},
    engines::{Engines, InterruptMethod, World},
    inspect,
    user_cache::UserCacheEntry,
};

pub(crate) struct AotCompiler {
    config: Arc<Config>,
    engines: Engines,
    cache: Arc<CodeCache>,
    /// Has one permit, for the component that is being compiled.
    running: Arc<Semaphore>,
    queue: Semaphore,
    peers: OnceLock<Arc<dyn CodePeers>>,
    /// Allows one download at a time.
    download: Mutex<()>,
}

/// The right to compile.
struct CompilePermit<'a> {
    _queue: SemaphorePermit<'a>,
    /// Shared with the compiler thread, which continues even if the caller has given up.
    running: Arc<OwnedSemaphorePermit>,
}

impl AotCompiler {
    pub(crate) fn new(config: Arc<Config>, engines: Engines, cache: CodeCache) -> Self {
        let queue = Semaphore::new(config.compile_queue.max(1));
        Self {
            config,
            engines,
            cache: Arc::new(cache),
            running: Arc::new(Semaphore::new(1)),
            queue,
            peers: OnceLock::new(),
            download: Mutex::default(),
        }
    }

    /// See [`Runtime::use_peers`](onrush_runtime::Runtime::use_peers).
    pub(crate) fn use_peers(&self, peers: Arc<dyn CodePeers>) {
        self.peers.set(peers).unwrap_or_else(|_| debug!("the peers for compiled code are already set"));
    }

    /// See [`Runtime::compiled`](onrush_runtime::Runtime::compiled).
    pub(crate) async fn open_compiled(&self, name: &str) -> Option<CompiledFile> {
        let cache = Arc::clone(&self.cache);
        let name = name.to_owned();
        run_blocking(move || cache.open_named(&name)).await.ok()?
    }

    /// Loads the artifact's code: from the cache, from another node, or newly compiled.
    pub(crate) async fn load(&self, path: &Path, digest: Digest) -> Result<(World, LoadedCode), PrepareError> {
        // At the node's own priority, because calls may be waiting for it.
        if let Some(loaded) = run_blocking(self.cache_loader(digest)).await? {
            return Ok(loaded);
        }
        let max_bytes = self.config.component_bytes;
        let source = path.to_owned();
        let inspected =
            run_in_background(move || inspect::inspect(&inspect::read_artifact(&source, max_bytes)?)).await??;
        let engine = self.engines.for_world(inspected.world);
        self.download(engine, digest).await?;
        if let Some(loaded) = run_in_background(self.cache_loader(digest)).await? {
            return Ok(loaded);
        }
        let permit = self.wait_for_permit().await?;
        // Another call may have compiled the same artifact meanwhile.
        if let Some(loaded) = run_in_background(self.cache_loader(digest)).await? {
            return Ok(loaded);
        }
        self.compile(engine, InterruptMethod::Epochs, path, digest, permit.running).await?;
        run_in_background(self.cache_loader(digest)).await?.ok_or_else(not_loaded)
    }

    /// Like [`AotCompiler::load`], for WASI 0.2 code without epoch checks.
    pub(crate) async fn load_optimized(&self, path: &Path, digest: Digest) -> Result<LoadedCode, PrepareError> {
        let engine = self.engines.optimized();
        let load_cached = || {
            let cache = self.cache.clone();
            let engine = engine.clone();
            run_in_background(move || cache.load(&cache.code_path(&digest, &engine), &engine))
        };
        if let Some(loaded) = load_cached().await? {
            return Ok(loaded);
        }
        self.download(engine, digest).await?;
        if let Some(loaded) = load_cached().await? {
            return Ok(loaded);
        }
        let permit = self.wait_for_permit().await?;
        self.compile(engine, InterruptMethod::Signals, path, digest, permit.running).await?;
        load_cached().await?.ok_or_else(not_loaded)
    }

    /// Loads a core module that is part of this program, like [`AotCompiler::load`].
    pub(crate) async fn load_module(&self, module: Vec<u8>) -> Result<Module, PrepareError> {
        let engine = self.engines.for_world(World::P2);
        let digest = Digest(Sha256::digest(&module).into());
        let compile = |permit| async move {
            let source = self.cache.source_path(&digest);
            let cache = Arc::clone(&self.cache);
            let path = source.clone();
            let write = move || cache.prepare_write(module.len() as u64).and_then(|()| std::fs::write(path, module));
            run_blocking(write).await?.map_err(cannot_keep)?;
            let compiled = self.compile(engine, InterruptMethod::Epochs, &source, digest, permit).await;
            fs::remove_file(&source).await.unwrap_or_else(|error| debug!(%error, "cannot remove a compiled source"));
            compiled
        };
        match self.load_or_compile(digest, compile).await? {
            LoadedCode::Module(module) => Ok(module),
            LoadedCode::Component(_) => Err(not_loaded()),
        }
    }

    /// Loads a component for WASI 0.2 that this program generates, which happens only if no cache has its code. It is
    /// compiled in this process, because a user determines only its data.
    pub(crate) async fn load_generated(
        &self,
        digest: Digest,
        generate: impl Future<Output = Result<Vec<u8>, PrepareError>>,
    ) -> Result<LoadedCode, PrepareError> {
        let compile = |permit| async move {
            let component = generate.await?;
            let engine = self.engines.for_world(World::P2).clone();
            let cache = Arc::clone(&self.cache);
            run_in_background(move || {
                let _permit = permit;
                cache.prepare_write(component.len() as u64).map_err(cannot_keep)?;
                let target = cache.code_path(&digest, &engine);
                let scratch = cache.scratch_path(&target);
                compile_to_file(&engine, &component, &scratch)?;
                cache.commit(&scratch, &target).map_err(cannot_keep)
            })
            .await?
        };
        self.load_or_compile(digest, compile).await
    }

    /// For WASI 0.2: from the cache, from another node, or from `compile`, which adds the code to the cache.
    async fn load_or_compile<F: Future<Output = Result<(), PrepareError>>>(
        &self,
        digest: Digest,
        compile: impl FnOnce(Arc<OwnedSemaphorePermit>) -> F,
    ) -> Result<LoadedCode, PrepareError> {
        if let Some((_, code)) = run_blocking(self.cache_loader(digest)).await? {
            return Ok(code);
        }
        self.download(self.engines.for_world(World::P2), digest).await?;
        let permit = self.wait_for_permit().await?;
        if let Some((_, code)) = run_in_background(self.cache_loader(digest)).await? {
            return Ok(code);
        }
        compile(Arc::clone(&permit.running)).await?;
        run_in_background(self.cache_loader(digest)).await?.map(|(_, code)| code).ok_or_else(not_loaded)
    }

    /// Returns the work that verifies and maps the artifact's code, if the cache has it.
    fn cache_loader(&self, digest: Digest) -> impl FnOnce() -> Option<(World, LoadedCode)> + use<> {
        let cache = self.cache.clone();
        let engines = self.engines.clone();
        move || {
            [World::P2, World::P3].into_iter().find_map(|world| {
                let engine = engines.for_world(world);
                Some((world, cache.load(&cache.code_path(&digest, engine), engine)?))
            })
        }
    }

    /// Downloads the code from another node, if this cluster's nodes share keys and one of them has it.
    async fn download(&self, engine: &Engine, digest: Digest) -> Result<(), PrepareError> {
        let Some(peers) = self.peers.get() else { return Ok(()) };
        let _guard = self.download.lock().await;
        let target = self.cache.code_path(&digest, engine);
        let exists = fs::try_exists(&target).await.unwrap_or(false);
        let Some(name) = target.file_name().and_then(|name| name.to_str()).filter(|_| !exists) else {
            return Ok(());
        };
        let downloaded = self.cache.download_path(&target);
        let is_complete = peers.fetch(name, &downloaded).await;
        let cache = Arc::clone(&self.cache);
        let commit = move || {
            if is_complete { cache.commit(&downloaded, &target) } else { remove_if_exists(&downloaded) }
        };
        // Without the download, this node compiles.
        run_in_background(commit)
            .await?
            .unwrap_or_else(|error| warn!(%error, "cannot keep compiled code from another node"));
        Ok(())
    }

    async fn wait_for_permit(&self) -> Result<CompilePermit<'_>, PrepareError> {
        let queue = self.queue.try_acquire().map_err(|_| {
            PrepareError::Failed(
                "too many components wait to be compiled ([tune.wasm] compile-queue); try again later".to_owned(),
            )
        })?;
        let running = self.running.clone().acquire_owned().await;
        let running = running.map_err(|_| PrepareError::Failed("the compiler is closed".to_owned()))?;
        Ok(CompilePermit { _queue: queue, running: Arc::new(running) })
    }

    async fn compile(
        &self,
        engine: &Engine,
        method: InterruptMethod,
        source: &Path,
        digest: Digest,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Result<(), PrepareError> {
        let cache = self.cache.clone();
        let artifact = source.to_owned();
        // The code is about as large as the artifact, or larger. `commit` checks its real size.
        let prepare_write = move || cache.prepare_write(artifact.metadata().map_or(0, |metadata| metadata.len()));
        run_blocking(prepare_write).await?.map_err(cannot_keep)?;
        let target = self.cache.code_path(&digest, engine);
        let scratch = self.cache.scratch_path(&target);
        let compile = async {
            match &self.config.compiler {
                // `permit` is held here too, until the code is in the cache. Otherwise the next call in the queue could
                // compile the same artifact again.
                CompilerProcess::InProcess => {
                    self.compile_in_thread(engine, method, source, &scratch, Arc::clone(&permit)).await
                }
                CompilerProcess::Child(program) => {
                    compile_in_child(program, method, source, &scratch, &self.config).await
                }
            }
        };
        let compile = Box::pin(compile);
        if let Some(folder) = self.config.user_cache.clone() {
            let name = target.file_name().unwrap_or_default().to_string_lossy().into_owned();
            UserCacheEntry { folder, name }.copy_or_compile(&scratch, self.config.compile_time, compile).await?;
        } else {
            compile.await?;
        }

        let cache = self.cache.clone();
        run_in_background(move || cache.commit(&scratch, &target)).await?.map_err(cannot_keep)
    }

    async fn compile_in_thread(
        &self,
        engine: &Engine,
        method: InterruptMethod,
        source: &Path,
        target: &Path,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Result<(), PrepareError> {
        let engine = engine.clone();
        let source = source.to_owned();
        let target = target.to_owned();
        let max_bytes = self.config.component_bytes;
        let (result_sender, result) = oneshot::channel();
        let work = move || {
            if should_give_way(method) {
                lower_priority(COMPILER_NICENESS);
            }
            let compiled =
                inspect::read_artifact(&source, max_bytes).and_then(|bytes| compile_to_file(&engine, &bytes, &target));
            // Held until the work ends, even if its caller has given up: the thread cannot be stopped.
            let _permit = permit;
            result_sender.send(compiled).unwrap_or_else(|_| debug!("compiled after the caller gave up"));
        };
        let thread = thread::Builder::new().name("wasm-compile".to_owned()).spawn(work);
        thread.map_err(|error| PrepareError::Failed(format!("cannot start the compiler thread: {error}")))?;
        result.await.map_err(|_| PrepareError::Failed("the compiler panicked".to_owned()))?
    }
}

/// Runs `work` on a thread that may block.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, PrepareError> {
    spawn_blocking(work).await.map_err(|error| PrepareError::Failed(format!("bug: {error}")))
}

fn cannot_keep(error: std::io::Error) -> PrepareError {
    PrepareError::Failed(format!("cannot keep compiled code: {error}"))
}

fn not_loaded() -> PrepareError {
    PrepareError::Failed("compiled code could not be loaded; this node's log has the reason".to_owned())
}
