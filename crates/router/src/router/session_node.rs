//! The node for the first attempt of a call. Calls of a session go to the node that has its process.

use std::{sync::Arc, time::Duration};

use http::HeaderMap;
use onrush_catalog::serves;
use onrush_invoke::{CallTarget, SessionAffinity, SessionRoute, SharingOptions};
use onrush_types::mix_bits;
use tokio::time::{Instant, timeout_at};

use super::{Router, choose_node::hash_target, retry::CallHistory};
use crate::node_handle::NodeHandle;

/// How long gossip may take after a start to show the nodes that are alive.
const DISCOVERY_TIME: Duration = Duration::from_secs(4);

/// The node for the first attempt of a call.
pub(super) struct FirstNode {
    pub(super) node: Arc<NodeHandle>,
    /// Whether the call belongs to a session of this node.
    pub(super) has_session: bool,
}

impl Router {
    /// The node of the call's session if it has one, otherwise the node that suits it best.
    pub(super) async fn choose_first_node(
        &self,
        sharing: Option<&SharingOptions>,
        target: &CallTarget,
        headers: &HeaderMap,
        history: &CallHistory,
    ) -> Option<FirstNode> {
        if self.endpoints().list.is_empty() {
            // Boxed, because it would enlarge the future of all calls.
            Box::pin(self.discover_workers()).await;
        }
        match self.session_node(target, headers) {
            Some(node) => Some(FirstNode { node, has_session: true }),
            None => {
                Some(FirstNode { node: self.choose_next_node(sharing, target, history).await?, has_session: false })
            }
        }
    }

    /// Waits until gossip shows a worker, if this node has started too recently to know that the others are dead.
    async fn discover_workers(&self) {
        let catalog = self.watch.catalog.borrow().clone();
        if self.local.is_none() && catalog.nodes.values().any(|node| node.roles.worker && node.id != self.me) {
            let mut view = self.watch.view.clone();
            let found = view.wait_for(|view| view.nodes.values().any(|node| serves(node, &catalog)));
            drop(timeout_at(self.started_at + DISCOVERY_TIME, found).await);
        }
    }

    /// None if the call has no session, or its node serves no calls any more. Load, failures and ejection do not count,
    /// because another node does not have the session.
    fn session_node(&self, target: &CallTarget, headers: &HeaderMap) -> Option<Arc<NodeHandle>> {
        let endpoints = self.endpoints();
        if endpoints.list.len() < 2 {
            return None;
        }
        let function = endpoints.catalog.functions.get(&target.function)?;
        let version = function.versions.get(&target.version)?;
        let affinity = version.spec.process.affinity.as_ref()?;
        let route = SessionAffinity { affinity, function: &target.function }.route(headers)?;

        let holders = endpoints.holders_of(target, function.cap_of(Some(version)));
        // A new version or secret ends the sessions on all other workers too.
        let outdated = endpoints.find_outdated(target);
        let mut nodes = endpoints.list.iter().map(|endpoint| &endpoint.node).filter(|node| {
            let is_current = outdated.iter().all(|outdated| outdated.worker != node.id.0);
            is_current && (holders.contains(node.id) || endpoints.has_loans())
        });
        match route {
            SessionRoute::Process(route) => nodes.find(|node| node.id == route.node).cloned(),
            SessionRoute::Key(key) => {
                let mut unable = self.versions.avoided(hash_target(target), self.micros_since_start(Instant::now()));
                unable.retain(|avoided| avoided.cannot_run);
                let working = nodes.filter(|node| unable.iter().all(|unable| unable.worker != node.id.0));
                working.max_by_key(|node| (holders.contains(node.id), mix_bits(key ^ mix_bits(node.id.0)))).cloned()
            }
        }
    }
}
