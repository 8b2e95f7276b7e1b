//! The catalog for work that must not be done from an old one.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use onrush_types::{CodedError, NodeId};
use tokio::sync::watch;

use crate::Catalog;

/// Whether this node is behind in the catalog, and what the current nodes have.
#[async_trait]
pub trait CurrentCatalog: Send + Sync {
    /// Whether other nodes have had a committed change for a few seconds that this node still lacks.
    fn is_behind(&self) -> bool;

    /// The other nodes that are known not to be behind.
    fn current_nodes(&self) -> BTreeSet<NodeId>;

    /// This node's catalog or, while it is behind, the catalog of a current node. Needs no quorum.
    ///
    /// # Errors
    /// `behind` if no current node answers.
    async fn read_current(&self) -> Result<Arc<Catalog>, CodedError>;
}

/// A catalog without other replicas is never behind.
#[async_trait]
impl CurrentCatalog for watch::Receiver<Arc<Catalog>> {
    fn is_behind(&self) -> bool {
        false
    }

    fn current_nodes(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    async fn read_current(&self) -> Result<Arc<Catalog>, CodedError> {
        Ok(Arc::clone(&self.borrow()))
    }
}
