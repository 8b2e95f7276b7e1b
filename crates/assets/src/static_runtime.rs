//! The runtime of functions without code. Their files are served before a call reaches a worker, so only events and
//! asynchronous calls arrive here.

use std::sync::Arc;

use async_trait::async_trait;
use http::Response;
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_runtime::{Artifact, CallLife, Permit, PrepareError, Prepared, Runtime};
use onrush_types::{Code, RuntimeKind};

/// Every version is ready immediately, and refuses its calls.
pub struct StaticRuntime;

#[async_trait]
impl Runtime for StaticRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Static
    }

    async fn prepare(&self, _: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        Ok(Arc::new(Self))
    }
}

#[async_trait]
impl Prepared for StaticRuntime {
    async fn call(
        &self,
        call: Invocation,
        _: Box<dyn Permit>,
        _: Arc<CallLife>,
    ) -> Result<Response<Body>, InvokeError> {
        let why = format!("{} has only static files, and no code that could run: add `source`", call.target.function);
        Err(InvokeError::refused(Code::BadRequest, why))
    }

    fn capacity(&self) -> usize {
        1
    }
}
