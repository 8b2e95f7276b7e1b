//! Carries the state of a group of stores to a node without a replica, for a backup.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use onrush_kv::StoreError;
use onrush_types::{ClusterId, Code, NodeId};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    code_status,
    internal::{
        GroupSnapshotChunk, GroupSnapshotRequest,
        group_snapshots_client::GroupSnapshotsClient as GrpcClient,
        group_snapshots_server::{GroupSnapshots, GroupSnapshotsServer},
    },
    peers::{PeerChannels, check_identity},
};

/// How long the client waits for each chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Parts of a backup: snapshots with some entries of one state each.
pub type PartStream = BoxStream<'static, Result<Bytes, StoreError>>;

/// The replicas of this node.
#[async_trait]
pub trait LocalSnapshots: Send + Sync {
    /// The state of a group in parts, with every write that was acknowledged before.
    ///
    /// # Errors
    /// `unavailable` if this node has no replica, or the group has no quorum.
    async fn read_parts(&self, group: u64) -> Result<PartStream, StoreError>;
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
        let GroupSnapshotRequest { group, .. } = request.into_inner();
        let to_status = |error: StoreError| code_status(error.code(), error.to_string());
        // Nodes of release 0.3.0 skip the first chunk.
        let parts = stream::iter([Ok(Bytes::new())]).chain(self.snapshots.read_parts(group).await.map_err(to_status)?);
        let chunks = parts.map_ok(|data| GroupSnapshotChunk { data, is_part: true }).map_err(to_status);
        Ok(Response::new(chunks.boxed()))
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

    /// See [`LocalSnapshots::read_parts`].
    ///
    /// # Errors
    /// `unavailable`, with the node's reason.
    pub async fn read(&self, node: NodeId, group: u64) -> Result<PartStream, StoreError> {
        self.receive(node, group).await.map_err(|status| unavailable(node, &status))
    }

    async fn receive(&self, node: NodeId, group: u64) -> Result<PartStream, Status> {
        let mut client = GrpcClient::new(self.peers.channel(node)?);
        let response = timeout(CHUNK_TIMEOUT, client.read(GroupSnapshotRequest { group, in_parts: true })).await;
        let mut chunks = response.map_err(|_| stalled())??.into_inner();

        // The first chunk is empty.
        next_chunk(&mut chunks).await?;
        let next = async |mut chunks| Ok(next_chunk(&mut chunks).await?.map(|chunk| (chunk.data, chunks)));
        Ok(stream::try_unfold(chunks, next).map_err(move |status| unavailable(node, &status)).boxed())
    }
}

async fn next_chunk(chunks: &mut Streaming<GroupSnapshotChunk>) -> Result<Option<GroupSnapshotChunk>, Status> {
    timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(|_| stalled())?
}

fn stalled() -> Status {
    Status::deadline_exceeded(format!("no response within {CHUNK_TIMEOUT:?}"))
}

fn unavailable(node: NodeId, status: &Status) -> StoreError {
    StoreError::new(Code::Unavailable, format!("node {node}: {}", status.message()))
}
