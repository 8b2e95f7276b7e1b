//! The gRPC service of nodes with a replica, and its client.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_kv::StoreError;
use onrush_types::{ClusterId, Code, NodeId};
use onrush_wire_error::{ArrivalClock, PeerClocks};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::{StoreOperation, StoreReply, StoreRequest};
use crate::{
    code_status,
    internal::{self, stores_client::StoresClient as GrpcClient, stores_server},
    peers::{PeerChannels, check_identity, never_connected},
    status_code,
};

/// A list of keys and one value fit into a message.
const MAX_MESSAGE_BYTES: usize = 8 << 20;

/// How much longer than the remote node the caller waits, for the response to arrive.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// The groups of this node.
#[async_trait]
pub trait LocalStores: Send + Sync {
    /// Executes an operation on this node's replica.
    ///
    /// # Errors
    /// [`StoreError`]; `unavailable` if this node has no replica.
    async fn execute(&self, request: StoreRequest) -> Result<StoreReply, StoreError>;
}

/// Serves [`LocalStores`] to peers.
pub struct StoresService {
    stores: Arc<dyn LocalStores>,
    cluster: ClusterId,
    me: NodeId,
    clock: ArrivalClock,
}

impl StoresService {
    /// The gRPC service.
    pub fn server(stores: Arc<dyn LocalStores>, cluster: ClusterId, me: NodeId) -> stores_server::StoresServer<Self> {
        stores_server::StoresServer::new(Self { stores, cluster, me, clock: ArrivalClock::default() })
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[async_trait]
impl stores_server::Stores for StoresService {
    async fn execute(
        &self,
        request: Request<internal::StoreRequest>,
    ) -> Result<Response<internal::StoreReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let execute = |mut request: internal::StoreRequest, transit_ms| async move {
            request.timeout_ms = request.timeout_ms.saturating_sub(transit_ms);
            let reply = self.stores.execute(request.try_into()?).await;
            // Outcomes are replies, so an error is never a conflict.
            let reply = reply.map_err(|error| code_status(error.code(), error.to_string()))?;
            Ok(internal::StoreReply::from(&reply))
        };
        self.clock.serve(request, execute).await
    }
}

/// Calls [`StoresService`] on other nodes.
#[derive(Clone)]
pub struct StoresClient {
    peers: PeerChannels,
    clocks: Arc<PeerClocks>,
}

impl StoresClient {
    /// A client that uses these channels.
    pub fn new(peers: PeerChannels) -> Self {
        Self { peers, clocks: Arc::default() }
    }

    /// See [`LocalStores::execute`].
    ///
    /// # Errors
    /// [`StoreError`]; `unavailable` if the node cannot be reached, `outcome_unknown` if the connection breaks later.
    pub async fn execute(&self, node: NodeId, request: &StoreRequest) -> Result<StoreReply, StoreError> {
        let error = |code, status: &Status| {
            StoreError::new(code, format!("node {}: {}", self.peers.name_of(node), status.message()))
        };
        let failed = |status: Status| error(failure_code(&status), &status);
        let channel = self.peers.channel(node).map_err(|status| error(Code::Unavailable, &status))?;
        let client = GrpcClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let call = |dated: Request<()>| {
            let mut client = client.clone();
            let mut message = dated.map(|()| internal::StoreRequest::from(request));
            message.set_timeout(request.timeout + RESPONSE_GRACE);
            async move { client.execute(message).await }
        };
        let reply = if matches!(request.operation, StoreOperation::Write(_)) {
            self.clocks.send(node, Instant::now() + request.timeout, call).await
        } else {
            call(Request::new(())).await
        };
        let reply = reply.map_err(failed)?.into_inner();
        StoreReply::try_from(reply).map_err(|error| StoreError::new(Code::Internal, error.to_string()))
    }
}

/// The code of a failed request. A connection that breaks has the same gRPC code as a refusal, but proves nothing: the
/// node may have executed the request.
fn failure_code(status: &Status) -> Code {
    // The identity check refuses with this status, before anything else.
    let was_not_processed = status.code() == tonic::Code::FailedPrecondition || never_connected(status);
    match onrush_wire_error::has_code(status) {
        true => status_code(status),
        false if was_not_processed => Code::Unavailable,
        false => Code::OutcomeUnknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_does_not_prove_that_nothing_was_written() {
        assert_eq!(failure_code(&Status::unavailable("transport error")), Code::OutcomeUnknown);
        assert_eq!(failure_code(&code_status(Code::Unavailable, "no majority")), Code::Unavailable);
        assert_eq!(failure_code(&Status::failed_precondition("this is node 2")), Code::Unavailable);
    }
}
