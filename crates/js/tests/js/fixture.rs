//! A runtime for tests, and functions from source text.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use onrush_invoke::{Body, CallTarget, Deadline, Invocation, InvokeError};
use onrush_js::{DenoSource, JsRuntime};
use onrush_js_bundle::{BundleOptions, Engine};
use onrush_process::ProcessRuntime;
use onrush_runtime::{Artifact, CallLife, GuestLog, PrepareError, Prepared, Runtime as _};
use onrush_seams::SystemClock;
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, LogStream, Revision, RuntimeKind, ScriptEngine,
    SecretValue, VersionNumber, secret_variable,
};
use onrush_wasm::{Config, InterpreterSource, WasmRuntime};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::state_requests::stalled_state;

/// Declares a test for each engine, for functions that take the engine as their argument.
macro_rules! on_both_engines {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            use onrush_types::ScriptEngine;

            #[tokio::test]
            async fn snapshot() {
                super::$name(ScriptEngine::Snapshot).await;
            }

            #[tokio::test]
            async fn v8() {
                if onrush_tests::deno::find().is_some() {
                    super::$name(ScriptEngine::V8).await;
                }
            }
        }
    )*};
}
pub(crate) use on_both_engines;

#[derive(Default)]
pub(crate) struct RecordedLog(Mutex<Vec<(Option<InvocationId>, String)>>);

impl GuestLog for RecordedLog {
    fn line(&self, call: Option<InvocationId>, _: LogStream, text: &str) {
        self.0.lock().push((call, text.to_owned()));
    }
}

impl RecordedLog {
    pub(crate) fn text(&self) -> String {
        self.0.lock().iter().flat_map(|(_, line)| [line.as_str(), "\n"]).collect()
    }

    /// Waits for a line with this text, and returns its call.
    pub(crate) async fn wait_for(&self, text: &str) -> Option<InvocationId> {
        let find = async || {
            let found = self.0.lock().iter().find(|(_, line)| line.contains(text)).map(|(call, _)| *call);
            found.ok_or_else(|| self.text())
        };
        onrush_tests::wait::until(text, Duration::from_secs(30), find).await.0
    }
}

pub(crate) struct JsFixture {
    runtime: Arc<JsRuntime>,
    pub(crate) wasm: Arc<WasmRuntime>,
    pub(crate) log: Arc<RecordedLog>,
    /// The settings of the next function.
    pub(crate) spec: FunctionSpec,
    /// The value of each of its secrets.
    pub(crate) secret: &'static str,
    project: Arc<TempDir>,
}

/// All tests share the compiled engine.
pub(crate) fn shared_cache() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("js-cache")
}

/// A cache belongs to one process at a time.
pub(crate) fn lock_shared_cache() -> File {
    let file = File::create(shared_cache().with_extension("lock")).unwrap();
    file.lock().unwrap();
    file
}

impl JsFixture {
    pub(crate) fn new() -> Self {
        Self::with(Config::default(), onrush_js::engine_source())
    }

    pub(crate) fn on(engine: ScriptEngine) -> Self {
        Self::new().using(engine)
    }

    /// On V8, the fixture has stores that answer only reads.
    pub(crate) fn using(mut self, engine: ScriptEngine) -> Self {
        self.spec.engine = engine;
        if engine == ScriptEngine::V8 {
            let folder = self.project.path().join("programs");
            let processes = ProcessRuntime::new(Default::default(), folder, Arc::new(SystemClock)).unwrap();
            let state = stalled_state();
            self.wasm.use_state(state.clone());
            processes.use_state(state);
            self.runtime.use_v8(processes, DenoSource::File(onrush_tests::deno::find().unwrap()));
        }
        self
    }

    pub(crate) fn with(config: Config, engine: InterpreterSource) -> Self {
        let config = Config { instances: 8, compiled_bytes: 256 << 20, ..config };
        let _lock = lock_shared_cache();
        let wasm = WasmRuntime::new(config, tokio::runtime::Handle::current(), shared_cache()).unwrap();
        Self {
            runtime: JsRuntime::new(Arc::clone(&wasm), engine),
            wasm,
            log: Arc::default(),
            spec: FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([0; 32]), size: 1 }),
            secret: "",
            project: Arc::new(tempfile::tempdir().unwrap()),
        }
    }

    /// Keeps the project and the cache, as an upgraded node does.
    pub(crate) fn restart(&mut self, engine: InterpreterSource) {
        Self { runtime: self.runtime, wasm: self.wasm, .. } = Self::with(Config::default(), engine);
    }

    /// Adds a file to the project.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.project.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    pub(crate) async fn deploy(&self, source: &str) -> JsFunction {
        self.try_deploy(source).await.unwrap()
    }

    /// Deploys the source as `app.ts`. The error is the bundler's or the engine's reason.
    pub(crate) async fn try_deploy(&self, source: &str) -> Result<JsFunction, String> {
        self.deploy_file(&self.write("app.ts", source)).await
    }

    pub(crate) async fn deploy_file(&self, entry: &Path) -> Result<JsFunction, String> {
        let engine = if self.spec.engine.is_snapshot() { Engine::Snapshot } else { Engine::V8 };
        let options = BundleOptions { engine: Some(engine), ..Default::default() };
        let bundle = onrush_js_bundle::bundle(entry, &options).map_err(|error| error.to_string())?;
        self.deploy_artifact(&bundle.bytes).await
    }

    pub(crate) async fn deploy_artifact(&self, bytes: &[u8]) -> Result<JsFunction, String> {
        let path = self.project.path().join("artifact");
        fs::write(&path, bytes).unwrap();
        // With the project's path, so that an earlier run of the test has not left the snapshot in the cache.
        let digest = Sha256::new().chain_update(bytes).chain_update(path.as_os_str().as_encoded_bytes()).finalize();
        let secret = |name: &String| (secret_variable(name), SecretValue::new(self.secret).unwrap());
        let artifact = Artifact {
            function: function_name(),
            version: VersionNumber(1),
            path,
            digest: Digest(digest.into()),
            files: Default::default(),
            spec: Arc::new(self.spec.clone()),
            secrets: self.spec.secrets.iter().map(secret).collect(),
            log: self.log.clone(),
        };

        let _lock = self.spec.engine.is_snapshot().then(lock_shared_cache);
        let prepared = match self.runtime.prepare(artifact).await {
            Ok(prepared) => prepared,
            Err(PrepareError::Unfit(reason)) => return Err(reason),
            Err(PrepareError::Failed(reason)) => panic!("{reason}"),
        };
        // As a deploy does.
        prepared.start_one().await.map_err(|error| format!("{error}\n{}", self.log.text()))?;
        Ok(JsFunction { prepared, timeout: self.spec.limits.timeout, _project: Arc::clone(&self.project) })
    }
}

pub(crate) struct JsFunction {
    prepared: Arc<dyn Prepared>,
    timeout: Duration,
    _project: Arc<TempDir>,
}

impl JsFunction {
    pub(crate) async fn call(&self, request: http::Request<Body>) -> Result<http::Response<Body>, InvokeError> {
        let target = CallTarget::new(function_name(), VersionNumber(1), Revision(1));
        let deadline = Deadline::after(self.timeout);
        let given = request.headers().get("x-onrush-invocation");
        let id = given.map_or_else(InvocationId::new, |id| id.to_str().unwrap().parse().unwrap());
        let call = Invocation { id, target, deadline, attempt: 1, sharing: None, event: None, request };
        CallLife::new().run(&*self.prepared, call, Box::new(())).await
    }

    pub(crate) async fn get(&self, path: &str) -> Result<http::Response<Body>, InvokeError> {
        self.call(http::Request::get(format!("http://shop.example{path}")).body(Body::empty()).unwrap()).await
    }

    pub(crate) async fn text(&self, path: &str) -> String {
        read_text(self.get(path).await.unwrap()).await
    }
}

pub(crate) async fn read_text(response: http::Response<Body>) -> String {
    String::from_utf8(response.into_body().collect(usize::MAX).await.unwrap().to_vec()).unwrap()
}

fn function_name() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "app".parse().unwrap())
}
