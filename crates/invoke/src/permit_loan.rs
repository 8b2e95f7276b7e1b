//! What workers ask of each other, so that together they keep a function's `concurrency`.

use async_trait::async_trait;
use onrush_types::{FunctionName, NodeId};

use crate::{Deadline, InvokeError};

/// Asks a worker for one permit of its share.
#[derive(Debug, Clone)]
pub struct PermitRequest {
    /// The worker that has the share.
    pub lender: NodeId,
    /// The function of the call.
    pub function: FunctionName,
    /// The function's `concurrency`. A lender that is behind may not know it.
    pub cap: u32,
    /// How long the request may wait in the lender's queue.
    pub deadline: Deadline,
    /// Whether the call is asynchronous.
    pub is_background: bool,
}

/// A permit that returns to its lender when it is dropped.
pub type LentPermit = Box<dyn Send>;

/// What one worker has of a function's cap.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HeldPermits {
    /// The permits of its own that it uses, lends or may use.
    pub own: u32,
    /// Those of them that it lends.
    pub lent: u32,
    /// The permits of other workers that it uses.
    pub borrowed: u32,
}

/// Has shares of `concurrency`: a worker, or the client of other workers.
#[async_trait]
pub trait PermitPeer: Send + Sync {
    /// Waits for a permit, as a call on the lender would.
    ///
    /// # Errors
    /// The lender refuses, or does not answer.
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError>;

    /// What `node` has of this cap; it then gives up what is above its share. Nothing if it does not answer, as for a
    /// dead node.
    async fn count_held(&self, node: NodeId, function: &FunctionName, cap: u32) -> HeldPermits;
}
