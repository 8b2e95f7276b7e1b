//! Calls that share replies with the whole cluster go to the node that owns their key.

use std::sync::Arc;

use onrush_catalog::owner_of;
use onrush_invoke::{CallTarget, SharingOptions, SharingScope};
use onrush_types::NodeId;
use tokio::time::Instant;

use super::{Router, choose_node::hash_target};
use crate::node_handle::NodeHandle;

impl Router {
    /// The node for a call, none of `tried`: the owner of its key if it shares replies with the whole cluster,
    /// otherwise the one that the policy chooses.
    pub(super) async fn choose_node_for(
        &self,
        sharing: Option<&SharingOptions>,
        target: &CallTarget,
        tried: &[NodeId],
    ) -> Option<Arc<NodeHandle>> {
        let shared = sharing.filter(|sharing| sharing.scope == SharingScope::Cluster);
        match shared.and_then(|sharing| self.key_owner(sharing, target, tried)) {
            Some(owner) => Some(owner),
            None => self.choose_node(target, tried).await,
        }
    }

    /// The first allowed node in the order of the key. If the owner has refused or is ejected, all gateways choose the
    /// same next one.
    fn key_owner(&self, sharing: &SharingOptions, target: &CallTarget, tried: &[NodeId]) -> Option<Arc<NodeHandle>> {
        let endpoints = self.endpoints();
        let holders = endpoints.holders_of(target, endpoints.cap_of(target));
        let now = self.micros_since_start(Instant::now());
        let avoided = self.find_avoided(&endpoints, target, hash_target(target), now);
        let is_allowed = |node: &NodeHandle| {
            !tried.contains(&node.id)
                && !node.is_ejected()
                && avoided.iter().all(|avoided| avoided.worker != node.id.0)
                && holders.contains(node.id)
        };
        let mut nodes = endpoints.list.iter().map(|endpoint| &endpoint.node);
        let owner = owner_of(&sharing.key.0, nodes.clone().filter(|node| is_allowed(node)).map(|node| node.id))?;
        nodes.find(|node| node.id == owner).cloned()
    }
}
