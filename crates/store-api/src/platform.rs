//! The paths of `$ONRUSH_STATE_URL` that start work: calls of functions, workflows and SQL. Runtimes pass such requests
//! to a [`Platform`], which a higher layer implements.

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

/// The node's [`Platform`]. It depends on the runtimes, so it is set after they are built, and not kept alive by them.
#[derive(Clone, Default)]
pub struct PlatformHandle(Arc<OnceLock<Weak<dyn Platform>>>);

impl PlatformHandle {
    /// Only the first call has an effect.
    pub fn connect(&self, platform: Weak<dyn Platform>) {
        self.0.set(platform).ok();
    }
}

/// One function's access to the [`Platform`].
#[derive(Clone)]
pub struct PlatformAccess {
    handle: PlatformHandle,
    caller: Arc<CallingFunction>,
}

impl PlatformAccess {
    /// The access of one version.
    pub fn new(handle: PlatformHandle, name: FunctionName, spec: Arc<FunctionSpec>) -> Self {
        Self { handle, caller: Arc::new(CallingFunction { name, spec }) }
    }

    /// Whether a path is for the platform, and not for a store.
    pub fn owns_path(path: &str) -> bool {
        let first = path.strip_prefix("/v1/").and_then(|path| path.split('/').next());
        matches!(first, Some("assets" | "functions" | "calls" | "channels" | "workflows" | "runs" | "sql"))
    }

    /// Answers a request that the function sends during `parent`.
    pub async fn answer(&self, parent: ParentCall, request: Request<Body>) -> Response<Body> {
        match self.handle.0.get().and_then(Weak::upgrade) {
            Some(platform) => platform.answer(&self.caller, parent, request).await,
            None => error_response(&StoreError::new(Code::Unavailable, "calls and workflows need a running cluster")),
        }
    }
}
