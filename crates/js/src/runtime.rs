//! The runtime for JavaScript.

use std::{borrow::Cow, sync::Arc};

use async_trait::async_trait;
use onrush_runtime::{Artifact, PrepareError, Prepared, Runtime};
use onrush_types::RuntimeKind;
use onrush_wasm::{Interpreter, InterpreterSource, WasmRuntime};

use crate::settings::snapshot_settings;

/// Runs bundles, and single ES modules.
pub struct JsRuntime {
    engine: Interpreter,
}

/// The engine and the library of this build.
pub fn engine_source() -> InterpreterSource {
    InterpreterSource {
        component: Cow::Borrowed(include_bytes!("../prebuilt/engine.wasm")),
        library: include_bytes!(concat!(env!("OUT_DIR"), "/library")).to_vec(),
    }
}

impl JsRuntime {
    /// The functions share the instances, the memory and the code cache of `wasm`.
    pub fn new(wasm: Arc<WasmRuntime>, source: InterpreterSource) -> Arc<Self> {
        Arc::new(Self { engine: Interpreter::new(wasm, source) })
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

    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        let settings = snapshot_settings(&artifact.spec);
        self.engine.prepare(artifact, settings).await
    }
}
