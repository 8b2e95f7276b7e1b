//! Purges of caches, between nodes.
//!
//! Knows: how a message reaches another node.
//! Does not know: its content, and when it is sent again.

use std::pin::Pin;

use async_trait::async_trait;
use bytes::Bytes;
use onrush_types::{ClusterId, NodeId};
use tonic::{Request, Response, Status};

use crate::{
    internal::{
        PurgeMessage,
        purges_client::PurgesClient,
        purges_server::{Purges, PurgesServer},
    },
    peers::{PeerChannels, check_identity},
};

type HandlerFuture = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// Answers the messages of other nodes.
pub struct PurgesService {
    handler: Box<dyn Fn(Bytes) -> HandlerFuture + Send + Sync>,
    cluster: ClusterId,
    me: NodeId,
}

impl PurgesService {
    /// The gRPC service. `handler` returns the response to a message, or why there is none.
    pub fn server<Handled>(
        handler: impl Fn(Bytes) -> Handled + Send + Sync + 'static,
        cluster: ClusterId,
        me: NodeId,
    ) -> PurgesServer<Self>
    where
        Handled: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        let handler = Box::new(move |message: Bytes| -> HandlerFuture { Box::pin(handler(message)) });
        PurgesServer::new(Self { handler, cluster, me })
    }
}

#[async_trait]
impl Purges for PurgesService {
    async fn exchange(&self, request: Request<PurgeMessage>) -> Result<Response<PurgeMessage>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let content = (self.handler)(request.into_inner().content).await.map_err(Status::internal)?;
        Ok(Response::new(PurgeMessage { content }))
    }
}

/// Sends a message to one node, and returns its response. The caller limits the time.
///
/// # Errors
/// The node cannot be reached, or has failed to apply the message.
pub async fn exchange_purges(peers: &PeerChannels, to: NodeId, content: Bytes) -> Result<Bytes, Status> {
    let mut client = PurgesClient::new(peers.channel(to)?);
    Ok(client.exchange(PurgeMessage { content }).await?.into_inner().content)
}
