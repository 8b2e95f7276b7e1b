//! Lets a call run on one worker while it counts against another worker's share of its function's `concurrency`.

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

/// Lends permits: a worker, or the client of other workers.
#[async_trait]
pub trait LendPermit: Send + Sync {
    /// Waits for a permit, as a call on the lender would.
    ///
    /// # Errors
    /// The lender refuses, or does not answer.
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError>;
}
