//! Carries gossip over gRPC between nodes whose datagrams do not arrive.

use std::{io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use onrush_catalog::Catalog;
use onrush_gossip::{GossipHandle, GossipPeers};
use onrush_proto::{
    internal::{
        GossipFrame,
        gossip_client::GossipClient,
        gossip_server::{Gossip, GossipServer},
    },
    peers::{PeerChannels, check_identity},
};
use onrush_seams::Network;
use onrush_types::{ClusterId, ClusterView, NodeId};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::context::NodeContext;

/// Lets this node's gossip fall back to TCP, and returns the service with which other nodes do.
pub(crate) fn connect_tcp_gossip(gossip: &GossipHandle, context: &NodeContext) -> GossipServer<GossipService> {
    gossip.fall_back_to(Arc::new(TcpPeers {
        peers: context.connect_peers(),
        view: context.view.clone(),
        catalog: context.catalog.clone(),
        network: Arc::clone(&context.network),
    }));
    GossipServer::new(GossipService { gossip: gossip.clone(), cluster: context.cluster, me: context.me })
}

pub(crate) struct GossipService {
    gossip: GossipHandle,
    cluster: ClusterId,
    me: NodeId,
}

#[async_trait]
impl Gossip for GossipService {
    async fn exchange(&self, request: Request<GossipFrame>) -> Result<Response<GossipFrame>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let content = self.gossip.answer_peer(request.into_inner().content.into()).await;
        Ok(Response::new(GossipFrame { content: content.into() }))
    }
}

struct TcpPeers {
    peers: PeerChannels,
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
    network: Arc<dyn Network>,
}

#[async_trait]
impl GossipPeers for TcpPeers {
    async fn exchange(&self, to: SocketAddr, frame: Vec<u8>) -> io::Result<Vec<u8>> {
        let node = self.find_member(to).await.ok_or_else(|| io::Error::other("no member has this address"))?;
        let mut client = GossipClient::new(self.peers.channel(node).map_err(io::Error::other)?);
        let response = client.exchange(GossipFrame { content: frame.into() }).await.map_err(io::Error::other)?;
        Ok(response.into_inner().content.into())
    }
}

impl TcpPeers {
    /// Gossip knows addresses, but a connection is to a node, whose certificate it checks.
    async fn find_member(&self, address: SocketAddr) -> Option<NodeId> {
        let view = self.view.borrow().clone();
        let catalog = self.catalog.borrow().clone();
        let known = view.nodes.values().filter(|node| node.addresses.peer == address && !catalog.was_removed(node.id));
        if let Some(node) = known.max_by_key(|node| (node.alive, node.id)) {
            return Some(node.id);
        }
        // There may be hundreds of ephemeral nodes, and they contact the lasting ones by themselves.
        let unheard = catalog.nodes.values().filter(|node| !node.roles.ephemeral && view.get(node.id).is_none());
        for node in unheard.collect::<Vec<_>>() {
            if self.network.resolve(&node.peer).await.is_ok_and(|addresses| addresses.contains(&address)) {
                return Some(node.id);
            }
        }
        None
    }
}
