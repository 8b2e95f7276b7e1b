//! The paths of `$ONRUSH_STATE_URL` that are not for stores: calls of functions, workflows, SQL and caches. Runtimes
//! pass such requests to a [`Platform`], which a higher layer implements.

use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use http::{Request, Response};
use onrush_invoke::{Body, ParentCall};
use onrush_kv::StoreError;
use onrush_types::{Code, FunctionName, FunctionSpec};

use crate::error::error_response;

/// The function that sends a request.
#[derive(Debug)]
pub struct CallingFunction {
    /// Its name.
    pub name: FunctionName,
    /// The version's spec, which lists what it may use.
    pub spec: Arc<FunctionSpec>,
}

/// Serves the requests of functions for calls, workflows, channels and databases.
#[async_trait]
pub trait Platform: Send + Sync {
    /// Answers a request below `/v1`, or refuses it if the caller's spec does not list its target.
    async fn answer(
        self: Arc<Self>,
        caller: &CallingFunction,
        parent: ParentCall,
        request: Request<Body>,
    ) -> Response<Body>;
}

/// Keeps the caches of functions.
pub trait CacheProvider: Send + Sync {
    /// What serves a version's requests below `/v1/cache`. The function's entries last as long as any such value.
    fn open(&self, caller: &CallingFunction) -> Arc<dyn Platform>;
}

/// The node's [`Platform`]. It depends on the runtimes, so it is set after they are built, and not kept alive by them.
#[derive(Clone, Default)]
pub struct PlatformHandle {
    platform: Arc<OnceLock<Weak<dyn Platform>>>,
    caches: Arc<OnceLock<Arc<dyn CacheProvider>>>,
}

impl PlatformHandle {
    /// Only the first call has an effect.
    pub fn connect(&self, platform: Weak<dyn Platform>) {
        self.platform.set(platform).ok();
    }

    /// Gives caches to the versions that are prepared from now on. Only the first call has an effect.
    pub fn connect_caches(&self, caches: Arc<dyn CacheProvider>) {
        self.caches.set(caches).ok();
    }
}

/// One function's access to the [`Platform`].
#[derive(Clone)]
pub struct PlatformAccess {
    handle: PlatformHandle,
    caller: Arc<CallingFunction>,
    caches: Option<Arc<dyn Platform>>,
}

impl PlatformAccess {
    /// The access of one version.
    pub fn new(handle: PlatformHandle, name: FunctionName, spec: Arc<FunctionSpec>) -> Self {
        let caller = Arc::new(CallingFunction { name, spec });
        let caches = handle.caches.get().map(|caches| caches.open(&caller));
        Self { handle, caller, caches }
    }

    /// Whether a path is for the platform, and not for a store.
    pub fn owns_path(path: &str) -> bool {
        matches!(
            first_segment(path),
            Some("assets" | "cache" | "functions" | "calls" | "channels" | "pictures" | "workflows" | "runs" | "sql")
        )
    }

    /// Answers a request that the function sends during `parent`.
    pub async fn answer(&self, parent: ParentCall, request: Request<Body>) -> Response<Body> {
        let platform = match first_segment(request.uri().path()) {
            Some("cache") => self.caches.clone(),
            _ => self.handle.platform.get().and_then(Weak::upgrade),
        };
        match platform {
            Some(platform) => platform.answer(&self.caller, parent, request).await,
            None => error_response(&StoreError::new(Code::Unavailable, "calls and workflows need a running cluster")),
        }
    }
}

fn first_segment(path: &str) -> Option<&str> {
    path.strip_prefix("/v1/")?.split('/').next()
}
