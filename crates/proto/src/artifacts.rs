//! Artifacts between nodes: a gRPC server for any [`ArtifactStore`], and a client for the stores of other nodes. The
//! content of objects is in a second store, behind the same service.
//!
//! Knows: how artifacts are split into messages, and how errors are encoded.
//! Does not know: which node should have which artifact, or how they are stored. The receiving store checks digests.
#[cfg(test)]
mod tests;

use std::{
    io,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future::ready, stream, stream::BoxStream};
use onrush_catalog::{
    ArtifactError, ArtifactPeers, ArtifactStore, ByteStream, Inventory, InventoryRequest, MAX_RANGE_BYTES,
};
use onrush_types::{ArtifactRef, ClusterId, Code, Digest, NodeId};
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    FormatError, code_status,
    internal::{
        ArtifactChunk, ArtifactDigest, ArtifactInventory, ArtifactInventoryRequest, ArtifactRange, ArtifactSize,
        Nothing, artifact_chunk::Part, artifacts_client::ArtifactsClient, artifacts_server,
    },
    peers::{PeerChannel, PeerChannels, check_identity},
    status_code,
};

/// Maximum size of a chunk in bytes. Larger ones would delay calls on the same connection.
const CHUNK_LIMIT: usize = 256 << 10;
/// Maximum size of a message in bytes: a chunk and its encoding.
const MESSAGE_LIMIT: usize = CHUNK_LIMIT + 1024;
/// The slowest transfer of an object that is not given up, in bytes per second.
const MIN_OBJECT_RATE: u64 = 4 << 20;

/// Time limits of transfers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArtifactTimeouts {
    /// For a small response, or the start of a stream.
    pub response: Duration,
    /// Between two chunks of a stream.
    pub idle: Duration,
    /// For a whole push, including the write on the other node. Objects get more time by their size.
    pub push: Duration,
}

impl Default for ArtifactTimeouts {
    fn default() -> Self {
        Self { response: Duration::from_secs(3), idle: Duration::from_secs(15), push: Duration::from_secs(60) }
    }
}

/// Serves this node's artifacts and the content of its objects to its peers.
pub struct ArtifactsService {
    artifacts: Arc<dyn ArtifactStore>,
    objects: Option<Arc<dyn ArtifactStore>>,
    cluster: ClusterId,
    me: NodeId,
    timeouts: ArtifactTimeouts,
    is_cache: bool,
}

impl ArtifactsService {
    /// Serves `artifacts` to members of `cluster`.
    pub fn new(artifacts: Arc<dyn ArtifactStore>, cluster: ClusterId, me: NodeId) -> Self {
        Self { artifacts, objects: None, cluster, me, timeouts: ArtifactTimeouts::default(), is_cache: false }
    }

    /// Also serves the content of objects.
    #[must_use]
    pub fn with_objects(self, objects: Arc<dyn ArtifactStore>) -> Self {
        Self { objects: Some(objects), ..self }
    }

    /// Neither accepts nor confirms copies, so that no node relies on them, whichever build it runs.
    #[must_use]
    pub fn only_as_cache(self) -> Self {
        Self { is_cache: true, ..self }
    }

    /// Refuses with a code that senders do not retry.
    fn check_holds_copies(&self) -> Result<(), Status> {
        if self.is_cache {
            return Err(code_status(Code::Internal, "an ephemeral node holds no copies"));
        }
        Ok(())
    }

    fn objects(&self) -> Result<&Arc<dyn ArtifactStore>, Status> {
        self.objects.as_ref().ok_or_else(|| code_status(Code::Unavailable, "this node stores no objects"))
    }

    fn select_store(&self, is_object: bool) -> Result<&Arc<dyn ArtifactStore>, Status> {
        if is_object { self.objects() } else { Ok(&self.artifacts) }
    }

    /// The requested blob, and the store that may have it.
    fn find_store(&self, request: &ArtifactDigest) -> Result<(&Arc<dyn ArtifactStore>, Digest), Status> {
        if request.object.is_empty() {
            return Ok((&self.artifacts, decode_digest(&request.digest)?));
        }
        Ok((self.objects()?, decode_digest(&request.object)?))
    }

    /// The gRPC service, with its message limits.
    pub fn into_server(self) -> artifacts_server::ArtifactsServer<Self> {
        artifacts_server::ArtifactsServer::new(self)
            .max_decoding_message_size(MESSAGE_LIMIT)
            .max_encoding_message_size(MESSAGE_LIMIT)
    }
}

#[async_trait]
impl artifacts_server::Artifacts for ArtifactsService {
    type PullStream = BoxStream<'static, Result<ArtifactChunk, Status>>;
    type PullRangeStream = Self::PullStream;

    async fn size(&self, request: Request<ArtifactDigest>) -> Result<Response<ArtifactSize>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        self.check_holds_copies()?;
        let (store, digest) = self.find_store(request.get_ref())?;
        let size = store.local_size(digest).await;
        Ok(Response::new(ArtifactSize { size }))
    }

    async fn push(&self, request: Request<Streaming<ArtifactChunk>>) -> Result<Response<Nothing>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        self.check_holds_copies()?;
        let mut chunks = request.into_inner();
        let first = timeout(self.timeouts.idle, chunks.message()).await;
        let first =
            first.map_err(|_| code_status(Code::BadRequest, "the artifact's head did not arrive in time"))??;
        let is_object = matches!(&first, Some(ArtifactChunk { part: Some(Part::Object(_)) }));
        let store = self.select_store(is_object)?;
        let artifact = decode_head(first)?;
        let stored = store.put(decode_chunks(chunks, self.timeouts.idle), Some(artifact)).await;
        stored.map_err(|error| error_status(&error))?;
        Ok(Response::new(Nothing {}))
    }

    async fn pull(&self, request: Request<ArtifactDigest>) -> Result<Response<Self::PullStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let (store, digest) = self.find_store(request.get_ref())?;
        let opened = store.read(digest).await;
        let (artifact, bytes) = opened.map_err(|error| error_status(&error))?;
        let head = ArtifactChunk { part: Some(Part::Head(artifact.into())) };
        let data = bytes.flat_map(|bytes| match bytes {
            Ok(bytes) => stream::iter(split_into_chunks(bytes).into_iter().map(Ok).collect::<Vec<_>>()),
            Err(error) => {
                stream::iter(vec![Err(code_status(Code::Internal, format!("the artifact cannot be read: {error}")))])
            }
        });
        Ok(Response::new(stream::iter([Ok(head)]).chain(data).boxed()))
    }

    async fn pull_range(&self, request: Request<ArtifactRange>) -> Result<Response<Self::PullRangeStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let ArtifactRange { artifact, is_object, start, end } = request.into_inner();
        let artifact = artifact.ok_or(FormatError::Field { what: "ArtifactRange", field: "artifact" })?;
        let artifact = ArtifactRef::try_from(artifact)?;
        if start > end || end > artifact.size || end - start > MAX_RANGE_BYTES {
            return Err(FormatError::Field { what: "ArtifactRange", field: "end" }.into());
        }

        let read = self.select_store(is_object)?.read_range(artifact, start..end).await;
        let bytes = read.map_err(|error| error_status(&error))?;
        Ok(Response::new(stream::iter(split_into_chunks(bytes)).map(Ok).boxed()))
    }

    async fn inventory(
        &self,
        request: Request<ArtifactInventoryRequest>,
    ) -> Result<Response<ArtifactInventory>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        self.check_holds_copies()?;
        let ArtifactInventoryRequest { blobs, are_objects, pull_missing } = request.into_inner();
        let blobs = blobs.into_iter().map(ArtifactRef::try_from).collect::<Result<_, _>>()?;
        let inventory = self.select_store(are_objects)?.inventory(InventoryRequest { blobs, pull_missing }).await;
        let Inventory { is_stored, is_drained, is_stopping } = inventory.map_err(|error| error_status(&error))?;
        Ok(Response::new(ArtifactInventory { is_stored, is_drained, is_stopping }))
    }
}

/// The stores of other nodes, over gRPC. Clones are cheap.
#[derive(Clone)]
pub struct ArtifactClient {
    peers: PeerChannels,
    timeouts: ArtifactTimeouts,
    /// Whether it asks for the content of objects.
    is_for_objects: bool,
}

impl ArtifactClient {
    /// A client that uses these channels. It needs its own set, so that bulk data does not delay other requests.
    pub fn new(peers: PeerChannels) -> Self {
        Self { peers, timeouts: ArtifactTimeouts::default(), is_for_objects: false }
    }

    /// A client for the content of objects instead of artifacts.
    #[must_use]
    pub fn for_objects(self) -> Self {
        Self { is_for_objects: true, ..self }
    }

    fn encode_digest(&self, digest: Digest) -> ArtifactDigest {
        let digest = Bytes::copy_from_slice(&digest.0);
        if self.is_for_objects {
            return ArtifactDigest { digest: Bytes::new(), object: digest };
        }
        ArtifactDigest { digest, object: Bytes::new() }
    }

    fn encode_head(&self, artifact: ArtifactRef) -> ArtifactChunk {
        let part = if self.is_for_objects { Part::Object(artifact.into()) } else { Part::Head(artifact.into()) };
        ArtifactChunk { part: Some(part) }
    }

    fn push_timeout(&self, size: u64) -> Duration {
        let by_size = if self.is_for_objects { Duration::from_secs(size / MIN_OBJECT_RATE) } else { Duration::ZERO };
        self.timeouts.push + by_size
    }

    /// Replaces the time limits.
    #[must_use]
    pub fn with_timeouts(self, timeouts: ArtifactTimeouts) -> Self {
        Self { timeouts, ..self }
    }

    fn connect(&self, node: NodeId) -> Result<ArtifactsClient<PeerChannel>, ArtifactError> {
        let channel = self.peers.channel(node);
        let channel = channel.map_err(|status| ArtifactError::Unavailable(status.message().to_owned()))?;
        let client = ArtifactsClient::new(channel);
        Ok(client.max_decoding_message_size(MESSAGE_LIMIT).max_encoding_message_size(MESSAGE_LIMIT))
    }

    fn convert_error(&self, node: NodeId, digest: Digest, status: &Status) -> ArtifactError {
        let why = format!("node {}: {}", self.peers.name_of(node), status.message());
        if status.code() == tonic::Code::FailedPrecondition {
            // Another node listens at this address now. The next attempt looks it up again.
            self.peers.forget(node);
        }
        // A status without an Onrush code comes from the connection, not from the other store.
        if !onrush_wire_error::has_code(status) {
            return ArtifactError::Unavailable(why);
        }
        match status_code(status) {
            Code::NotFound => ArtifactError::Missing(digest),
            Code::TooLarge => ArtifactError::TooLarge(why),
            Code::BadRequest => ArtifactError::Rejected(why),
            Code::Internal => ArtifactError::Internal(why),
            Code::Unauthenticated
            | Code::Forbidden
            | Code::Conflict
            | Code::RateLimited
            | Code::Overloaded
            | Code::DeadlineExceeded
            | Code::Unavailable
            | Code::OutcomeUnknown
            | Code::Behind
            | Code::FunctionFailed => ArtifactError::Unavailable(why),
        }
    }

    fn timeout_error(&self, node: NodeId, limit: Duration) -> ArtifactError {
        ArtifactError::Unavailable(format!("node {} did not answer within {limit:?}", self.peers.name_of(node)))
    }
}

#[async_trait]
impl ArtifactPeers for ArtifactClient {
    async fn size_on(&self, node: NodeId, digest: Digest) -> Result<Option<u64>, ArtifactError> {
        let limit = self.timeouts.response;
        let mut client = self.connect(node)?;
        let mut request = Request::new(self.encode_digest(digest));
        request.set_timeout(limit);
        let response = timeout(limit, client.size(request)).await.map_err(|_| self.timeout_error(node, limit))?;
        Ok(response.map_err(|status| self.convert_error(node, digest, &status))?.into_inner().size)
    }

    async fn push(&self, node: NodeId, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError> {
        let limit = self.push_timeout(artifact.size);
        let mut client = self.connect(node)?;
        let read_error = Arc::new(Mutex::new(None));
        let head = self.encode_head(artifact);
        let data = encode_chunks(bytes, Arc::clone(&read_error));
        let mut request = Request::new(ChunkStream(stream::iter([head]).chain(data).boxed()));
        request.set_timeout(limit);
        let response = timeout(limit, client.push(request)).await;
        let read_error = read_error.lock().take();
        if let Some(why) = read_error {
            return Err(ArtifactError::Internal(format!("this node's copy cannot be read: {why}")));
        }
        let response = response.map_err(|_| self.timeout_error(node, limit))?;
        response.map(drop).map_err(|status| self.convert_error(node, artifact.digest, &status))
    }

    async fn pull(&self, node: NodeId, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let limit = self.timeouts.response;
        let mut client = self.connect(node)?;
        let open = async {
            let mut chunks = client.pull(self.encode_digest(digest)).await?.into_inner();
            let artifact = decode_head(chunks.message().await?)?;
            Ok((artifact, chunks))
        };
        let opened = timeout(limit, open).await.map_err(|_| self.timeout_error(node, limit))?;
        let (artifact, chunks) = opened.map_err(|status: Status| self.convert_error(node, digest, &status))?;
        Ok((artifact, decode_chunks(chunks, self.timeouts.idle)))
    }

    async fn pull_range(&self, node: NodeId, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let limit = self.timeouts.response;
        let mut client = self.connect(node)?;
        let Range { start, end } = range;
        let request = ArtifactRange { artifact: Some(artifact.into()), is_object: self.is_for_objects, start, end };
        let chunks =
            match timeout(limit, client.pull_range(request)).await.map_err(|_| self.timeout_error(node, limit))? {
                Ok(response) => decode_chunks(response.into_inner(), self.timeouts.idle),
                Err(status) => return Err(self.convert_error(node, artifact.digest, &status)),
            };
        let bytes = collect_exactly(chunks, end.saturating_sub(start)).await;
        bytes.map_err(|error| ArtifactError::Unavailable(format!("node {}: {error}", self.peers.name_of(node))))
    }

    async fn inventory_of(&self, node: NodeId, request: InventoryRequest) -> Result<Inventory, ArtifactError> {
        let InventoryRequest { blobs, pull_missing } = request;
        let count = blobs.len();
        // The node looks up a file for each blob.
        let limit = if blobs.is_empty() { self.timeouts.response } else { self.timeouts.idle };
        let blobs = blobs.into_iter().map(Into::into).collect();
        let request = ArtifactInventoryRequest { blobs, are_objects: self.is_for_objects, pull_missing };

        let mut client = self.connect(node)?;
        let response = timeout(limit, client.inventory(request)).await.map_err(|_| self.timeout_error(node, limit))?;
        let ArtifactInventory { is_stored, is_drained, is_stopping } = match response {
            Ok(response) => response.into_inner(),
            Err(status) => return Err(self.convert_error(node, Digest([0; 32]), &status)),
        };
        if is_stored.len() != count {
            let why = format!("node {node} reported {} blobs instead of {count}", is_stored.len());
            return Err(ArtifactError::Unavailable(why));
        }
        Ok(Inventory { is_stored, is_drained, is_stopping })
    }
}

async fn collect_exactly(mut chunks: ByteStream, length: u64) -> io::Result<Bytes> {
    let mut bytes = Vec::with_capacity(usize::try_from(length.min(MAX_RANGE_BYTES)).unwrap_or_default());
    while bytes.len() as u64 <= length
        && let Some(chunk) = chunks.try_next().await?
    {
        bytes.extend_from_slice(&chunk);
    }
    if bytes.len() as u64 != length {
        return Err(io::Error::other(format!("received {} bytes instead of {length}", bytes.len())));
    }
    Ok(bytes.into())
}

/// The data of a stream after its head. A second head is an error. The reader bounds the number of bytes.
fn decode_chunks(chunks: Streaming<ArtifactChunk>, idle: Duration) -> ByteStream {
    stream::try_unfold(chunks, move |mut chunks| async move {
        let chunk = timeout(idle, chunks.message()).await;
        let chunk = chunk
            .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("the sender sent nothing for {idle:?}")))?;
        match chunk.map_err(|status| io::Error::other(status.message().to_owned()))? {
            None => Ok(None),
            Some(ArtifactChunk { part: Some(Part::Data(bytes)) }) => Ok(Some((bytes, chunks))),
            Some(_) => Err(io::Error::new(io::ErrorKind::InvalidData, "a message without data")),
        }
    })
    .boxed()
}

/// The messages of an artifact. A gRPC request stream cannot fail, so after a read error it ends early, which the other
/// store refuses as too short; the error is stored in `read_error`.
fn encode_chunks(bytes: ByteStream, read_error: Arc<Mutex<Option<String>>>) -> BoxStream<'static, ArtifactChunk> {
    let chunks = bytes.map(move |bytes| match bytes {
        Ok(bytes) => Some(split_into_chunks(bytes)),
        Err(error) => {
            *read_error.lock() = Some(error.to_string());
            None
        }
    });
    let until_error = chunks.take_while(|chunks| ready(chunks.is_some()));
    until_error.flat_map(|chunks| stream::iter(chunks.unwrap_or_default())).boxed()
}

/// A named type without a lifetime, because rustc cannot prove that a boxed stream in an async block is `'static`
/// (rust-lang/rust#102211).
struct ChunkStream(BoxStream<'static, ArtifactChunk>);

impl Stream for ChunkStream {
    type Item = ArtifactChunk;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<ArtifactChunk>> {
        self.0.poll_next_unpin(context)
    }
}

fn split_into_chunks(mut bytes: Bytes) -> Vec<ArtifactChunk> {
    let mut chunks = Vec::with_capacity(bytes.len().div_ceil(CHUNK_LIMIT));
    while !bytes.is_empty() {
        let data = bytes.split_to(bytes.len().min(CHUNK_LIMIT));
        chunks.push(ArtifactChunk { part: Some(Part::Data(data)) });
    }
    chunks
}

fn decode_head(first: Option<ArtifactChunk>) -> Result<ArtifactRef, Status> {
    match first.and_then(|chunk| chunk.part) {
        Some(Part::Head(artifact) | Part::Object(artifact)) => Ok(artifact.try_into()?),
        Some(Part::Data(_)) | None => Err(FormatError::Field { what: "ArtifactChunk", field: "head" }.into()),
    }
}

fn decode_digest(bytes: &[u8]) -> Result<Digest, Status> {
    let bytes = bytes.try_into().map_err(|_| FormatError::Field { what: "ArtifactDigest", field: "digest" })?;
    Ok(Digest(bytes))
}

fn error_status(error: &ArtifactError) -> Status {
    let code = match error {
        // `error.code()` is `unavailable`, for clients of the API. Peers ask the next node.
        ArtifactError::Missing(_) => Code::NotFound,
        ArtifactError::Rejected(_)
        | ArtifactError::TooLarge(_)
        | ArtifactError::Unavailable(_)
        | ArtifactError::Internal(_) => error.code(),
    };
    code_status(code, error.to_string())
}
