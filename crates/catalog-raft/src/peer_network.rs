//! The other members of the cluster, as the catalog's Raft group reaches them, and the check of their requests.

use std::sync::Arc;

use async_trait::async_trait;
use onrush_catalog::Catalog;
use onrush_proto::peers::{PeerChannels, check_identity, is_removed_status, never_connected, removed_status};
use onrush_raft::{AppendStreams, PeerChannel, PeerNetwork, StreamChecks, box_channel};
use onrush_types::{ClusterId, Feature, NodeId};
use tokio::sync::watch;
use tonic::{
    Request, Status,
    service::{Interceptor, interceptor::InterceptedService},
};

use crate::Handshakes;

/// Channels to members whose processes have proven their identity.
pub(crate) struct MemberNetwork {
    pub(crate) cluster: ClusterId,
    pub(crate) channels: PeerChannels,
    pub(crate) handshakes: Arc<Handshakes>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    /// `None` for the network that these streams use.
    pub(crate) streams: Option<Arc<AppendStreams>>,
}

#[async_trait]
impl PeerNetwork for MemberNetwork {
    fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        self.channels.channel(peer).map(box_channel)
    }

    async fn authenticated_channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        let session = self.handshakes.session(&self.channels, peer).await?;
        let channel = self.channels.channel(peer)?;
        Ok(box_channel(InterceptedService::new(channel, self.handshakes.request_signer(session))))
    }

    fn append_streams(&self) -> Option<&AppendStreams> {
        self.streams.as_deref().filter(|_| self.catalog.borrow().level().supports(Feature::AppendStreams))
    }

    fn on_failure(&self, peer: NodeId, status: &Status) {
        self.handshakes.record_failure(peer, status);
    }

    fn was_not_processed(&self, status: &Status) -> bool {
        // The identity check refuses with this status, before anything else.
        status.code() == tonic::Code::FailedPrecondition || never_connected(status)
    }

    fn removal_refusal(&self, node: NodeId) -> Option<Status> {
        self.catalog.borrow().was_removed(node).then(|| removed_status(node, self.cluster))
    }

    fn is_removal_refusal(&self, status: &Status) -> bool {
        is_removed_status(status, self.cluster)
    }
}

/// Refuses requests that are for another node or, for Raft's own messages, that come from an unproven process.
#[derive(Clone)]
pub(crate) struct PeerRequestCheck {
    pub(crate) handshakes: Arc<Handshakes>,
    pub(crate) needs_proof: bool,
}

impl Interceptor for PeerRequestCheck {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let identity = self.handshakes.identity();
        check_identity(&request, identity.cluster, identity.node)?;
        if self.needs_proof {
            let check = self.handshakes.check_processes(&request);
            check()?;
            request.extensions_mut().get_or_insert_default::<StreamChecks>().add(check);
        }
        Ok(request)
    }
}
