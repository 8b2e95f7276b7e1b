//! Channels to other members. The user of this crate provides them, so that it decides how nodes are found,
//! authenticated and encrypted.

use async_trait::async_trait;
use bytes::Bytes;
use onrush_types::NodeId;
use tonic::{Status, body::Body};
use tower::{BoxError, Service, ServiceExt as _, util::BoxCloneService};

use crate::AppendStreams;

/// A gRPC channel to one peer.
pub type PeerChannel = BoxCloneService<http::Request<Body>, http::Response<Body>, Status>;

/// The other members, as a group reaches them.
#[async_trait]
pub trait PeerNetwork: Send + Sync + 'static {
    /// A channel to a peer, for proposals and reads. Requested again for each call, since the peer may have moved.
    ///
    /// # Errors
    /// A peer without a known address.
    fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status>;

    /// A channel for Raft's own messages, to a process that is proven to be the peer.
    ///
    /// # Errors
    /// A peer that is unreachable or not accepted.
    async fn authenticated_channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        self.channel(peer)
    }

    /// The streams that all groups share, if all peers know them.
    fn append_streams(&self) -> Option<&AppendStreams> {
        None
    }

    /// A request over an authenticated channel has failed. The peer may have been restarted.
    fn on_failure(&self, _peer: NodeId, _status: &Status) {}

    /// Whether a failed request certainly did not reach the peer's group: it was never sent, or refused for the
    /// identities that it names.
    fn was_not_processed(&self, status: &Status) -> bool {
        status.code() == tonic::Code::FailedPrecondition
    }

    /// The refusal for a node that was removed from the cluster; `None` for members.
    fn removal_refusal(&self, _node: NodeId) -> Option<Status> {
        None
    }

    /// Whether a peer refuses this node because it was removed from the cluster.
    fn is_removal_refusal(&self, _status: &Status) -> bool {
        false
    }
}

/// Boxes a gRPC channel of any type.
pub fn box_channel<T, B>(channel: T) -> PeerChannel
where
    T: Service<http::Request<Body>, Response = http::Response<B>> + Clone + Send + 'static,
    T::Error: Into<BoxError>,
    T::Future: Send + 'static,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let channel = channel.map_response(|response| response.map(Body::new));
    BoxCloneService::new(channel.map_err(|error| Status::from_error(error.into())))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A network without peers.
    pub(crate) struct NoPeers;

    impl PeerNetwork for NoPeers {
        fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
            Err(Status::unavailable(format!("node {peer} has no address")))
        }
    }
}
