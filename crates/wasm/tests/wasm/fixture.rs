//! A runtime for tests, and the calls that they make.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, InvokeError};
use onrush_runtime::{Artifact, CallLife, GuestLog, Permit, PrepareError, Prepared, Runtime};
use onrush_system::run_with_deferred;
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, LogStream, Revision, RuntimeKind, VersionNumber,
};
use onrush_wasm::{Config, GuestHandles, WasmRuntime};
use parking_lot::Mutex;

/// The lines of a guest, and whether each belongs to a call.
#[derive(Default)]
pub(crate) struct RecordedLog(Mutex<Vec<(bool, LogStream, String)>>);

impl GuestLog for RecordedLog {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        self.0.lock().push((invocation.is_some(), stream, text.to_owned()));
    }
}

impl RecordedLog {
    pub(crate) fn lines(&self, of: LogStream) -> Vec<String> {
        let lines = self.0.lock();
        lines.iter().filter(|(_, stream, _)| *stream == of).map(|(_, _, text)| text.clone()).collect()
    }

    pub(crate) fn contains(&self, part: &str) -> bool {
        self.0.lock().iter().any(|(_, _, text)| text.contains(part))
    }

    pub(crate) fn all_belong_to_a_call(&self) -> bool {
        self.0.lock().iter().all(|(has_call, _, _)| *has_call)
    }
}

pub(crate) struct WasmFixture {
    pub(crate) runtime: Arc<WasmRuntime>,
    pub(crate) log: Arc<RecordedLog>,
    pub(crate) permits: Arc<()>,
    /// Artifacts that a test creates.
    pub(crate) artifacts: tempfile::TempDir,
    has_shared_cache: bool,
}

/// Compiled code that all tests share, because most of them do not test the compiler.
pub(crate) fn shared_cache() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("wasm-cache")
}

/// A cache belongs to one process, so tests lock the shared one while they use it.
fn lock_shared_cache() -> std::fs::File {
    let file = std::fs::File::create(PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("wasm-cache.lock")).unwrap();
    file.lock().unwrap();
    file
}

/// The path of a prebuilt guest.
pub(crate) fn guest(name: &str) -> PathBuf {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let example = root.join("examples/prebuilt").join(name).with_extension("wasm");
    if example.try_exists().unwrap() {
        example
    } else {
        root.join("tests/guests/prebuilt").join(name).with_extension("wasm")
    }
}

pub(crate) fn digest(path: &Path) -> Digest {
    use sha2::Digest as _;
    Digest(sha2::Sha256::digest(std::fs::read(path).unwrap()).into())
}

impl WasmFixture {
    pub(crate) fn new() -> Self {
        Self::with(Config::default())
    }

    pub(crate) fn with(config: Config) -> Self {
        Self::in_folder(config, shared_cache())
    }

    pub(crate) fn in_folder(config: Config, cache_dir: PathBuf) -> Self {
        Self::on(tokio::runtime::Handle::current().into(), config, cache_dir)
    }

    /// A runtime whose guests compute on these threads. Prewarming is off unless a test asks for it, because most
    /// tests wait until no guest holds memory.
    pub(crate) fn on(guest_handles: GuestHandles, mut config: Config, cache_dir: PathBuf) -> Self {
        if config.instances == 0 {
            config.instances = 300;
        }
        if config.prewarm_within == Config::default().prewarm_within {
            config.prewarm_within = Duration::ZERO;
        }
        let has_shared_cache = cache_dir == shared_cache();
        let _lock = has_shared_cache.then(lock_shared_cache);
        Self {
            runtime: WasmRuntime::new(config, guest_handles, cache_dir).unwrap(),
            log: Arc::default(),
            permits: Arc::new(()),
            artifacts: tempfile::tempdir().unwrap(),
            has_shared_cache,
        }
    }

    pub(crate) fn artifact(&self, name: &str, change: impl FnOnce(&mut FunctionSpec)) -> Artifact {
        let path = guest(name);
        let digest = digest(&path);
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest, size: 1 });
        change(&mut spec);
        Artifact {
            files: Default::default(),
            function: function(name),
            version: VersionNumber(1),
            path,
            digest,
            spec: Arc::new(spec),
            secrets: Vec::new(),
            log: self.log.clone(),
        }
    }

    pub(crate) async fn prepare(&self, name: &str) -> Guest {
        self.prepare_with(name, |_| {}).await
    }

    pub(crate) async fn prepare_with(&self, name: &str, change: impl FnOnce(&mut FunctionSpec)) -> Guest {
        self.prepare_artifact(self.artifact(name, change)).await
    }

    pub(crate) async fn prepare_artifact(&self, artifact: Artifact) -> Guest {
        let prepared = self.try_prepare(artifact).await.unwrap();
        Guest { prepared, permits: self.permits.clone() }
    }

    /// Prepares a component or a module from its text format.
    pub(crate) async fn prepare_wat(&self, name: &str, text: &str, change: impl FnOnce(&mut FunctionSpec)) -> Guest {
        let path = self.artifacts.path().join(name).with_extension("wasm");
        std::fs::write(&path, wat::parse_str(text).unwrap()).unwrap();
        let mut artifact = self.artifact("hello", change);
        artifact.digest = digest(&path);
        artifact.path = path;
        self.prepare_artifact(artifact).await
    }

    pub(crate) async fn try_prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        let _lock = self.has_shared_cache.then(lock_shared_cache);
        self.runtime.prepare(artifact).await
    }

    /// Waits until all permits are returned and no guest holds memory. For fixtures with one guest.
    pub(crate) async fn wait_until_idle(&self) {
        until("all permits and all memory to be released", || {
            // The fixture and its guest hold one reference each.
            Arc::strong_count(&self.permits) == 2 && self.runtime.memory_in_use() == 0
        })
        .await;
    }

    /// The number of calls in flight. `guests` is the number of live [`Guest`]s, which also hold a reference each.
    pub(crate) fn in_flight(&self, guests: usize) -> usize {
        Arc::strong_count(&self.permits) - 1 - guests
    }
}

/// A prepared version.
#[derive(Clone)]
pub(crate) struct Guest {
    pub(crate) prepared: Arc<dyn Prepared>,
    permits: Arc<()>,
}

impl Guest {
    pub(crate) async fn get(&self, path: &str) -> Result<http::Response<Body>, InvokeError> {
        self.send(path, Body::empty(), Duration::from_secs(30)).await
    }

    pub(crate) async fn send(
        &self,
        path: &str,
        body: Body,
        timeout: Duration,
    ) -> Result<http::Response<Body>, InvokeError> {
        let uri = format!("http://shop.example{path}");
        let method = if http_body::Body::is_end_stream(&body) { "GET" } else { "POST" };
        let request = http::Request::builder().method(method).uri(uri).body(body).unwrap();
        self.call(request, timeout).await
    }

    pub(crate) async fn call(
        &self,
        request: http::Request<Body>,
        timeout: Duration,
    ) -> Result<http::Response<Body>, InvokeError> {
        self.call_with_permit(Box::new(self.permits.clone()), request, timeout).await
    }

    pub(crate) async fn call_with_permit(
        &self,
        permit: Box<dyn Permit>,
        request: http::Request<Body>,
        timeout: Duration,
    ) -> Result<http::Response<Body>, InvokeError> {
        // Like a server's connection.
        run_with_deferred(CallLife::new().run(&*self.prepared, invocation(request, timeout), permit)).await
    }

    pub(crate) async fn text(&self, path: &str) -> String {
        let reply = self.get(path).await.unwrap();
        String::from_utf8(read(reply).await.to_vec()).unwrap()
    }
}

pub(crate) fn invocation(request: http::Request<Body>, timeout: Duration) -> Invocation {
    let target = CallTarget::new(function("f"), VersionNumber(1), Revision(1));
    let deadline = Deadline::after(timeout);
    Invocation { id: InvocationId::new(), target, deadline, attempt: 1, sharing: None, event: None, request }
}

pub(crate) async fn read(reply: http::Response<Body>) -> Bytes {
    reply.into_body().collect(1 << 30).await.unwrap()
}

pub(crate) fn function(name: &str) -> FunctionName {
    FunctionName::new("default".parse().unwrap(), name.parse().unwrap())
}

/// Waits for a condition, and fails the test after 20 seconds.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(20), wait).await.is_ok(), "timed out waiting for {what}");
}
