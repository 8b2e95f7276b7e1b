//! The interface of the replicated catalog store.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_types::{Code, CodedError};
use tokio::sync::watch;

use crate::{Catalog, Committed, Proposal};

/// Why a write has no outcome, or why a fresh read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// Not in the log: no quorum, no leader, or the node shuts down.
    #[error("{0}")]
    Unavailable(String),
    /// Not in the log: too many writes are waiting.
    #[error("{0}")]
    Overloaded(String),
    /// The write was sent to the log, and whether it took effect is unknown. Repeating it with the same request id is
    /// safe: it takes effect at most once.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// A bug, or a failed disk.
    #[error("{0}")]
    Internal(String),
}

impl CommitError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unavailable(_) => Code::Unavailable,
            Self::Overloaded(_) => Code::Overloaded,
            Self::OutcomeUnknown(_) => Code::OutcomeUnknown,
            Self::Internal(_) => Code::Internal,
        }
    }
}

/// The replicated catalog.
#[async_trait]
pub trait CatalogStore: Send + Sync {
    /// Replicates a proposal. Returns when this node has applied it, so that its own reads include the change.
    ///
    /// # Errors
    /// [`CommitError`] tells whether the write may have taken effect. A violated rule is not an error but
    /// [`Outcome::Refused`](crate::Outcome::Refused).
    async fn commit(&self, proposal: Proposal, timeout: Duration) -> Result<Committed, CommitError>;

    /// Applies the size limits of [`commit`](Self::commit), without proposing anything.
    ///
    /// # Errors
    /// The proposal is too large, or adds to a full catalog.
    async fn check_limits(&self, _proposal: &Proposal) -> Result<(), CodedError> {
        Ok(())
    }

    /// A catalog that contains every write that was acknowledged before the call (a linearizable read).
    ///
    /// # Errors
    /// [`CommitError::Unavailable`] if no quorum confirms it in time.
    async fn fresh(&self, timeout: Duration) -> Result<Arc<Catalog>, CommitError>;

    /// The latest catalog that this node has applied; notifies on every change.
    fn watch(&self) -> watch::Receiver<Arc<Catalog>>;
}
