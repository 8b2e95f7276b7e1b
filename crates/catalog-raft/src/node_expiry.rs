//! Ephemeral nodes leave without an operator: by themselves when they stop, and by the leader when they are silent.

use std::{collections::BTreeMap, convert::Infallible, sync::atomic::Ordering, time::Duration};

use onrush_catalog::{Catalog, Command};
use onrush_raft::Leadership;
use onrush_types::{ClusterView, NodeId, RequestId};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::Consensus;

/// An ephemeral node that is silent for this long is removed, or after `voter-dead-after` if that is shorter.
const EXPIRE_AFTER: Duration = Duration::from_secs(60);

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Time limit for the removal of a stopping node. Without it, the node expires.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Since when each ephemeral node has been silent, as observed by this leader.
#[derive(Default)]
struct SilentNodes(BTreeMap<NodeId, Instant>);

impl SilentNodes {
    /// Returns the commands that remove the nodes which have been silent for `limit`.
    fn update(&mut self, catalog: &Catalog, view: &ClusterView, limit: Duration, now: Instant) -> Vec<Command> {
        let before = std::mem::take(&mut self.0);
        let mut expired = Vec::new();
        for node in catalog.nodes.values().filter(|node| node.roles.ephemeral && !view.is_alive(node.id)) {
            let since = before.get(&node.id).copied().unwrap_or(now);
            self.0.insert(node.id, since);
            if now.duration_since(since) >= limit {
                expired.push(Command::ExpireNode { node: node.id });
            }
        }
        expired
    }
}

impl Consensus {
    /// Removes silent ephemeral nodes while this node leads, and forgets the processes of former members.
    pub(crate) async fn expire_nodes(&self) -> Infallible {
        let limit = EXPIRE_AFTER.min(self.config.voter_dead_after);
        let mut silent = SilentNodes::default();
        loop {
            sleep(CHECK_INTERVAL).await;
            let catalog = self.catalog.borrow().clone();
            self.handshakes.forget_peers(|node| catalog.was_removed(node) && !self.is_voter(node));
            if self.group.leadership() != Leadership::Leader {
                // The next leader observes for itself: what this node saw before it was cut off proves nothing.
                silent = SilentNodes::default();
                continue;
            }

            let view = self.view.borrow().clone();
            let expired = silent.update(&catalog, &view, limit, Instant::now());
            if expired.is_empty() {
                continue;
            }
            let commands = expired.into_iter().take(self.config.batch);
            let proposals: Vec<_> = commands.map(|command| self.proposal(RequestId::new(), command)).collect();
            let nodes = proposals.len();
            match self.group.propose_as_leader(proposals, Instant::now() + self.config.longest_wait).await {
                Ok(_) => info!(nodes, "silent ephemeral nodes removed"),
                Err(failure) => debug!(error = %failure.error, "silent ephemeral nodes not removed yet"),
            }
        }
    }

    /// Removes this node from the cluster, if it is ephemeral. [`run`](Self::run) must still be running.
    pub async fn leave_if_ephemeral(&self) {
        let record = self.catalog.borrow().nodes.get(&self.identity.node).cloned();
        let Some(record) = record.filter(|record| record.roles.ephemeral) else { return };
        self.is_leaving.store(true, Ordering::Relaxed);

        let proposal = self.proposal(RequestId::new(), Command::ExpireNode { node: record.id });
        let left = self.group.propose(vec![proposal], Instant::now() + LEAVE_TIMEOUT).await;
        if left.is_ok() || self.catalog.borrow().was_removed(record.id) {
            info!("left the cluster");
        } else {
            warn!("leaving is not confirmed; the cluster removes this node after a minute of silence");
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_catalog::Proposal;
    use onrush_types::{ClusterId, Roles};

    use super::*;

    #[test]
    fn only_ephemeral_nodes_expire_after_their_silence() {
        let peer = "127.0.0.1:7071".to_owned();
        let name = "first".parse().unwrap();
        let roles = Roles::default();
        let mut commands =
            vec![Command::FormCluster { cluster: ClusterId::new(), voters: 1, name, peer: peer.clone(), roles }];
        for (name, roles) in [("plain", Roles::EPHEMERAL.basic()), ("burst", Roles::EPHEMERAL)] {
            commands.push(Command::AllocateNode {
                name: name.parse().unwrap(),
                peer: peer.clone(),
                roles,
                token: None,
            });
        }
        let mut catalog = Catalog::default();
        for command in commands {
            catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
        }

        let start = Instant::now();
        let mut silent = SilentNodes::default();
        let mut expired_at = |seconds| {
            silent.update(&catalog, &ClusterView::empty(NodeId(1)), EXPIRE_AFTER, start + Duration::from_secs(seconds))
        };
        assert_eq!((expired_at(0), expired_at(59)), (vec![], vec![]));
        assert_eq!(expired_at(60), [Command::ExpireNode { node: NodeId(3) }]);
    }
}
