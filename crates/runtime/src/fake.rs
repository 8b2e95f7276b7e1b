//! A runtime without guests, for unit tests of the layers above.

use std::{
    future::poll_fn,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use onrush_invoke::{Body, GuardedBody, Invocation, InvokeError, Reached};
use onrush_types::{Code, RuntimeKind};
use parking_lot::Mutex;

use crate::{Artifact, CallLife, Inspection, Permit, PrepareError, Prepared, Runtime};

/// Serves each call according to its path: `/echo` returns the body, `/compute/MS` holds a compute slot for that time,
/// `/sleep/MS` waits without one, `/fail` traps, any other path returns `hello`.
#[derive(Default)]
pub struct FakeRuntime {
    prepared: AtomicUsize,
    refuses: AtomicBool,
    secrets: Mutex<Vec<Vec<String>>>,
}

impl FakeRuntime {
    /// A runtime that accepts every artifact.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Refuses all artifacts from now on.
    pub fn refuse(&self) {
        self.refuses.store(true, Ordering::SeqCst);
    }

    /// The secrets of each prepared version, as `NAME=VALUE`.
    pub fn secrets(&self) -> Vec<Vec<String>> {
        self.secrets.lock().clone()
    }

    /// The number of prepared versions.
    pub fn prepared(&self) -> usize {
        self.prepared.load(Ordering::SeqCst)
    }
}

#[async_trait]
impl Runtime for FakeRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Wasm
    }

    async fn inspect(&self, _path: PathBuf) -> Result<Inspection, PrepareError> {
        if self.refuses.load(Ordering::SeqCst) {
            return Err(PrepareError::Unfit("not a component".to_owned()));
        }
        Ok(Inspection { world: "fake".to_owned(), exports: Vec::new() })
    }

    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        self.inspect(artifact.path).await?;
        let secrets = artifact.secrets.iter().map(|(name, value)| format!("{name}={}", value.expose())).collect();
        self.secrets.lock().push(secrets);
        self.prepared.fetch_add(1, Ordering::SeqCst);
        Ok(Arc::new(FakePrepared))
    }
}

struct FakePrepared;

#[async_trait]
impl Prepared for FakePrepared {
    async fn call(
        &self,
        call: Invocation,
        mut permit: Box<dyn Permit>,
        _: Arc<CallLife>,
    ) -> Result<http::Response<Body>, InvokeError> {
        let path = call.request.uri().path().to_owned();
        let duration_after = |prefix| path.strip_prefix(prefix)?.parse().ok().map(Duration::from_millis);
        let serve = async {
            poll_fn(|cx| permit.poll_compute(cx)).await?;
            if let Some(duration) = duration_after("/compute/") {
                tokio::time::sleep(duration).await;
            }
            permit.pause();
            if let Some(duration) = duration_after("/sleep/") {
                tokio::time::sleep(duration).await;
            }
            Ok::<(), InvokeError>(())
        };
        let too_long = |_| InvokeError::deadline(Reached::MaybeRan, "the function took too long");
        call.deadline.bound(serve).await.map_err(too_long)??;
        let body = match path.as_str() {
            "/echo" => call.request.into_body(),
            "/fail" => return Err(InvokeError::function(Code::FunctionFailed, "the function trapped")),
            _ => Body::from("hello"),
        };
        Ok(http::Response::new(Body::stream(GuardedBody::new(body, permit))))
    }

    fn capacity(&self) -> usize {
        64
    }
}
