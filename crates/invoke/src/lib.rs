//! The invocation of a function: request, deadline, reply and errors, and the trait [`Invoke`].
//!
//! Knows: what a call carries, which headers it passes on, its deadline, how it can fail, and whether a failed call
//! may be retried.
//! Does not know: where a call runs, how it gets there, what runs it.
mod body;
mod boxed_future;
mod deadline;
mod error;
mod event;
#[cfg(feature = "test-util")]
pub mod fake;
pub mod headers; // which headers pass between clients and functions
mod invocation;
mod path;
mod reply;
mod sharing;
mod timing;
mod trace_context;

use async_trait::async_trait;

pub use self::{
    body::{Body, BodyError, GuardedBody},
    boxed_future::{InvokeFuture, box_future},
    deadline::{Deadline, DeadlineExceeded},
    error::{InvokeError, Reached},
    event::{EVENT_ANSWERED, EVENT_FAILED, EVENT_OUTCOME, EventCall},
    invocation::{CallTarget, Fallback, Invocation, UPGRADE},
    path::FunctionPath,
    reply::{EarlierVersion, LoadReport, Reply},
    sharing::{CacheOptions, CoalesceOptions, SharingKey, SharingOptions, SharingScope},
    timing::{CallPhases, SERVER_TIMING, TIMING, WorkerTiming, to_micros_u32},
    trace_context::TraceContext,
};

/// Runs calls. Each part of the data path implements it: the worker on this node, the client of another node, and the
/// router that chooses between them.
///
/// Dropping the future, or the reply's body before its end, cancels the call and releases its resources at once.
#[async_trait]
pub trait Invoke: Send + Sync {
    /// Runs a call. Returns when the reply's status and headers are known; the body is a stream.
    ///
    /// # Errors
    /// [`InvokeError`] tells what failed and whether the function may have run.
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError>;

    /// A fresh reply that a cache has for this request. The request may still lack the headers for which
    /// [`headers::is_added_header`] holds.
    fn stored_reply(&self, _sharing: &SharingOptions, _request: &http::request::Parts) -> Option<Reply> {
        None
    }
}

/// Probes the load of a worker on another node.
#[async_trait]
pub trait LoadProbe: Send + Sync {
    /// The worker's current load.
    ///
    /// # Errors
    /// The node cannot be reached or does not answer.
    async fn load(&self) -> Result<LoadReport, InvokeError>;
}

/// Reads the load of this node's worker.
pub type LoadSource = std::sync::Arc<dyn Fn() -> LoadReport + Send + Sync>;

impl<T: Invoke + ?Sized> Invoke for std::sync::Arc<T> {
    // Written out instead of with `async_trait`: every call passes here, and this way gets no second box for its
    // future.
    fn invoke<'a: 'b, 'b>(&'a self, call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        (**self).invoke(call)
    }

    fn stored_reply(&self, sharing: &SharingOptions, request: &http::request::Parts) -> Option<Reply> {
        (**self).stored_reply(sharing, request)
    }
}
