//! What the parts of the data path offer to each other.

use async_trait::async_trait;
use http::request::Parts;

use crate::{Deadline, Invocation, InvokeError, InvokeFuture, JoinFuture, LoadReport, Reply, SharingOptions};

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
    /// [`is_added_header`](crate::headers::is_added_header) holds.
    fn stored_reply(&self, _sharing: &SharingOptions, _request: &Parts) -> Option<Reply> {
        None
    }

    /// Joins the running execution of an identical request, if there is one. The request may lack the same headers.
    ///
    /// If the future gives no reply, the request goes to [`invoke`](Self::invoke) with its extensions, which say what
    /// it has waited for. So does one whose deadline has passed.
    fn join_execution<'a>(
        &'a self,
        _sharing: &SharingOptions,
        _request: &'a mut Parts,
        _deadline: Deadline,
    ) -> Option<JoinFuture<'a>> {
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

    fn stored_reply(&self, sharing: &SharingOptions, request: &Parts) -> Option<Reply> {
        (**self).stored_reply(sharing, request)
    }

    fn join_execution<'a>(
        &'a self,
        sharing: &SharingOptions,
        request: &'a mut Parts,
        deadline: Deadline,
    ) -> Option<JoinFuture<'a>> {
        (**self).join_execution(sharing, request, deadline)
    }
}
