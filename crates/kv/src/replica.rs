//! What the leader of a group of stores sees, for work that must be done once in the cluster.

use std::sync::Arc;

use async_trait::async_trait;

use crate::KeySpace;

/// This node's replica of a group of stores.
#[async_trait]
pub trait StoreReplica: Send + Sync + 'static {
    /// The state, while this node leads the group, a majority has confirmed that recently, and its catalog is not
    /// behind. The latest writes may be missing, so what depends on the state must be written on a condition.
    fn leading_state(&self) -> Option<Arc<KeySpace>>;

    /// Waits until the state on this node has another revision than this one, and returns it. Never returns on a node
    /// without a replica.
    async fn wait_for_change(&self, revision: u64) -> u64;

    /// Returns when this node has a replica. Most nodes never get one, and need not poll for their leadership.
    async fn wait_until_hosted(&self) {}
}
