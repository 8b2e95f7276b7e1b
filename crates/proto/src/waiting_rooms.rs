//! The reports of waiting rooms, between gateways.
//!
//! Knows: how a report reaches another node.
//! Does not know: its content. The next report replaces it, so nothing is retried.

use async_trait::async_trait;
use bytes::Bytes;
use onrush_types::{ClusterId, NodeId};
use tonic::{Request, Response, Status};

use crate::{
    internal::{
        WaitingRoomReport, WaitingRoomReportReply,
        waiting_rooms_client::WaitingRoomsClient,
        waiting_rooms_server::{WaitingRooms, WaitingRoomsServer},
    },
    peers::{PeerChannels, check_identity},
};

type ReportSink = Box<dyn Fn(NodeId, &[u8]) + Send + Sync>;

/// Receives the reports of other gateways.
pub struct WaitingRoomsService {
    sink: ReportSink,
    cluster: ClusterId,
    me: NodeId,
}

impl WaitingRoomsService {
    /// The gRPC service. `sink` gets each report with its sender.
    pub fn server(
        sink: impl Fn(NodeId, &[u8]) + Send + Sync + 'static,
        cluster: ClusterId,
        me: NodeId,
    ) -> WaitingRoomsServer<Self> {
        WaitingRoomsServer::new(Self { sink: Box::new(sink), cluster, me })
    }
}

#[async_trait]
impl WaitingRooms for WaitingRoomsService {
    async fn report(&self, request: Request<WaitingRoomReport>) -> Result<Response<WaitingRoomReportReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let WaitingRoomReport { node, rooms } = request.into_inner();
        (self.sink)(NodeId(node), &rooms);
        Ok(Response::new(WaitingRoomReportReply {}))
    }
}

/// Sends a report to one gateway. The caller limits the time.
///
/// # Errors
/// The node cannot be reached.
pub async fn send_report(peers: &PeerChannels, from: NodeId, to: NodeId, rooms: Bytes) -> Result<(), Status> {
    let mut client = WaitingRoomsClient::new(peers.channel(to)?);
    client.report(WaitingRoomReport { node: from.0, rooms }).await.map(drop)
}
