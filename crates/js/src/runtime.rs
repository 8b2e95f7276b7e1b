//! The runtime for JavaScript.

use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use onrush_process::ProcessRuntime;
use onrush_runtime::{Artifact, CodePeers, CompiledFile, PrepareError, Prepared, Runtime};
use onrush_types::{FunctionSpec, RuntimeKind, ScriptEngine};
use onrush_wasm::{Interpreter, InterpreterSource, WasmRuntime};

use crate::{
    deno::{Deno, DenoSource},
    request_log::RequestLog,
    settings::script_settings,
    v8::V8Engine,
};

/// The path and the source of each file of `library`, each followed by NUL.
pub(crate) const LIBRARY: &str = include_str!(concat!(env!("OUT_DIR"), "/library"));

/// Runs bundles, and single ES modules.
pub struct JsRuntime {
    engine: Interpreter,
    v8: OnceLock<V8Engine>,
    stream_idle: Duration,
}

/// The engine and the library of this build.
pub fn engine_source() -> InterpreterSource {
    InterpreterSource {
        component: Cow::Borrowed(include_bytes!("../prebuilt/engine.wasm")),
        library: LIBRARY.as_bytes().to_vec(),
    }
}

impl JsRuntime {
    /// The functions share the instances, the memory and the code cache of `wasm`.
    pub fn new(wasm: Arc<WasmRuntime>, source: InterpreterSource) -> Arc<Self> {
        let stream_idle = wasm.stream_idle();
        Arc::new(Self { engine: Interpreter::new(wasm, source), v8: OnceLock::new(), stream_idle })
    }

    /// Adds the engine `v8`, whose processes are those of `processes`. Only the first call has an effect.
    pub fn use_v8(&self, processes: Arc<ProcessRuntime>, deno: DenoSource) {
        self.v8.set(V8Engine { processes, deno: Deno::new(deno), stream_idle: self.stream_idle }).ok();
    }

    fn v8(&self) -> Result<&V8Engine, PrepareError> {
        self.v8.get().ok_or_else(|| PrepareError::Unfit("the engine v8 needs a node: use `onrush dev`".to_owned()))
    }

    /// Compiles the engine and loads its library, which the first function would otherwise wait for.
    ///
    /// # Errors
    /// The engine cannot be compiled, or does not start.
    pub async fn warm_up(&self) -> Result<(), PrepareError> {
        self.engine.warm_up().await
    }
}

#[async_trait]
impl Runtime for JsRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Js
    }

    async fn install(&self, spec: &FunctionSpec) -> Result<(), PrepareError> {
        match spec.engine {
            ScriptEngine::Snapshot => Ok(()),
            ScriptEngine::V8 => self.v8()?.deno.install().await.map(drop),
        }
    }

    async fn prepare(&self, mut artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        artifact.log = Arc::new(RequestLog(artifact.log));
        let settings = script_settings(&artifact.spec);
        match artifact.spec.engine {
            ScriptEngine::Snapshot => self.engine.prepare(artifact, settings).await,
            ScriptEngine::V8 => self.v8()?.prepare(artifact, settings).await,
        }
    }

    fn use_peers(&self, peers: Arc<dyn CodePeers>) {
        if let Some(v8) = self.v8.get() {
            v8.deno.use_peers(peers);
        }
    }

    async fn compiled(&self, name: &str) -> Option<CompiledFile> {
        self.v8.get()?.deno.open_for_peer(name).await
    }
}
