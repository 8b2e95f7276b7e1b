//! Carries the state of a group of stores to a node without a replica, for a backup.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use onrush_kv::StoreError;
use onrush_types::{ClusterId, Code, NodeId};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::{
    code_status,
    internal::{
        GroupSnapshotChunk, GroupSnapshotRequest,
        group_snapshots_client::GroupSnapshotsClient as GrpcClient,
        group_snapshots_server::{GroupSnapshots, GroupSnapshotsServer},
    },
    peers::{PeerChannels, check_identity},
};

const CHUNK_BYTES: usize = 256 << 10;

/// How long the client waits for each chunk. Before the first one, the other node encodes the whole state.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// The replicas of this node.
#[async_trait]
pub trait LocalSnapshots: Send + Sync {
    /// The encoded state of a group, with every write that was acknowledged before.
    ///
    /// # Errors
    /// `unavailable` if this node has no replica, or the group has no quorum.
    async fn encode_snapshot(&self, group: u64) -> Result<Bytes, StoreError>;
}

/// Serves [`LocalSnapshots`] to peers.
pub struct GroupSnapshotsService {
    snapshots: Arc<dyn LocalSnapshots>,
    cluster: ClusterId,
    me: NodeId,
}

impl GroupSnapshotsService {
    /// The gRPC service.
    pub fn server(snapshots: Arc<dyn LocalSnapshots>, cluster: ClusterId, me: NodeId) -> GroupSnapshotsServer<Self> {
        GroupSnapshotsServer::new(Self { snapshots, cluster, me })
    }
}

#[async_trait]
impl GroupSnapshots for GroupSnapshotsService {
    type ReadStream = BoxStream<'static, Result<GroupSnapshotChunk, Status>>;

    async fn read(&self, request: Request<GroupSnapshotRequest>) -> Result<Response<Self::ReadStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let snapshot = self.snapshots.encode_snapshot(request.into_inner().group).await;
        let snapshot = snapshot.map_err(|error| code_status(error.code(), error.to_string()))?;

        let starts = (0..snapshot.len()).step_by(CHUNK_BYTES);
        let chunks = starts.map(move |start| snapshot.slice(start..snapshot.len().min(start + CHUNK_BYTES)));
        Ok(Response::new(stream::iter(chunks).map(|data| Ok(GroupSnapshotChunk { data })).boxed()))
    }
}

/// Calls [`GroupSnapshotsService`] on other nodes.
#[derive(Clone)]
pub struct GroupSnapshotsClient {
    peers: PeerChannels,
}

impl GroupSnapshotsClient {
    /// A client that uses these channels.
    pub const fn new(peers: PeerChannels) -> Self {
        Self { peers }
    }

    /// See [`LocalSnapshots::encode_snapshot`]. `None` if the node's build does not have this service.
    ///
    /// # Errors
    /// `unavailable`, with the node's reason.
    pub async fn read(&self, node: NodeId, group: u64) -> Result<Option<Vec<u8>>, StoreError> {
        match self.receive(node, group).await {
            Ok(snapshot) => Ok(Some(snapshot)),
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
            Err(status) => Err(StoreError::new(Code::Unavailable, format!("node {node}: {}", status.message()))),
        }
    }

    async fn receive(&self, node: NodeId, group: u64) -> Result<Vec<u8>, Status> {
        let stalled = |_| Status::deadline_exceeded(format!("no response within {CHUNK_TIMEOUT:?}"));
        let mut client = GrpcClient::new(self.peers.channel(node)?);
        let response = timeout(CHUNK_TIMEOUT, client.read(GroupSnapshotRequest { group })).await.map_err(stalled)?;
        let mut chunks = response?.into_inner();

        let mut snapshot = Vec::new();
        while let Some(chunk) = timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(stalled)?? {
            snapshot.extend_from_slice(&chunk.data);
        }
        Ok(snapshot)
    }
}
