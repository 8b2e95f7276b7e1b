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
        let function = endpoints.catalog.functions.get(&target.function);
        let cap = function.and_then(|function| function.cap_of(function.versions.get(&target.version)));
        let now = self.micros_since_start(Instant::now());
        let avoided = self.find_avoided(&endpoints, target, hash_target(target), now);
        let is_allowed = |index: usize, node: &NodeHandle| {
            !tried.contains(&node.id)
                && !node.is_ejected()
                && avoided.iter().all(|avoided| avoided.worker != node.id.0)
                && cap.is_none_or(|cap| endpoints.has_share(index, &target.function, cap))
        };
        let nodes = endpoints.list.iter().map(|endpoint| &endpoint.node);
        let allowed = nodes.clone().enumerate().filter(|(index, node)| is_allowed(*index, node));
        let owner = owner_of(&sharing.key.0, allowed.map(|(_, node)| node.id))?;
        nodes.clone().find(|node| node.id == owner).cloned()
    }
}
