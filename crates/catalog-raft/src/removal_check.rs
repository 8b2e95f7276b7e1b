//! A node without a quorum asks other members whether it was removed.
//!
//! Raft cannot always tell it: a removed node gets no more entries, and it reaches a leader only through the voters in
//! its own log. That log may be empty, or name only nodes that have left too.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use onrush_proto::{
    internal::{HelloRequest, join_client::JoinClient},
    peers::dial,
};
use onrush_types::NodeId;
use tokio::time::{sleep, timeout};

use crate::{Consensus, join_messages::write_cluster};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds the requests of a large cluster that has lost its quorum.
const PEERS_PER_CHECK: usize = 3;

impl Consensus {
    /// Returns when the catalog of another member lists this node as removed.
    pub(crate) async fn wait_until_listed_as_removed(&self) {
        let mut asked = 0_usize;
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.has_quorum() {
                continue;
            }

            let peers = self.known_peers();
            let first = asked.checked_rem(peers.len()).unwrap_or(0);
            let chosen = peers.iter().cycle().skip(first).take(PEERS_PER_CHECK.min(peers.len()));
            let replies = join_all(chosen.map(|(peer, address)| self.is_listed_as_removed_by(*peer, address))).await;
            if replies.contains(&true) {
                return;
            }
            asked = asked.wrapping_add(PEERS_PER_CHECK);
        }
    }

    /// The nodes that gossip shows as alive, or else the members in this node's catalog.
    fn known_peers(&self) -> BTreeMap<NodeId, String> {
        let view = self.view.borrow();
        let mut peers: BTreeMap<_, _> = view.alive().map(|node| (node.id, node.addresses.peer.to_string())).collect();
        peers.remove(&self.identity.node);
        if peers.is_empty() {
            peers.extend(self.catalog.borrow().nodes.values().map(|node| (node.id, node.peer.clone())));
            peers.remove(&self.identity.node);
        }
        peers
    }

    async fn is_listed_as_removed_by(&self, peer: NodeId, address: &str) -> bool {
        let limit = self.config.seed_timeout;
        let Ok(channel) = dial(&self.network, address, Some(peer), limit) else { return false };
        let request = HelloRequest { node: self.identity.node.0, ..HelloRequest::default() };
        let Ok(Ok(reply)) = timeout(limit, JoinClient::new(channel).hello(request)).await else { return false };

        let reply = reply.into_inner();
        reply.sender_removed && reply.cluster == write_cluster(self.identity.cluster)
    }
}
