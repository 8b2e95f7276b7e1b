//! The interface of the artifact store: blobs named by their sha256.

use std::{collections::BTreeMap, io, ops::Range, path::PathBuf, pin::Pin, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use onrush_types::{ArtifactRef, Code, Digest, FunctionSpec, NodeId};

/// A stream of an artifact's bytes.
pub type ByteStream = Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>;

/// Maximum size of a range that one node reads from another in one request.
pub const MAX_RANGE_BYTES: u64 = 1 << 20;

/// Why an artifact could not be stored, copied or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArtifactError {
    /// The bytes do not match the announced digest or size, or the stream broke off.
    #[error("{0}")]
    Rejected(String),
    /// The artifact is larger than this cluster accepts.
    #[error("{0}")]
    TooLarge(String),
    /// No reachable node has the artifact.
    #[error("no reachable node has artifact {0}")]
    Missing(Digest),
    /// Too few nodes hold a copy, or a node cannot serve the request now.
    #[error("{0}")]
    Unavailable(String),
    /// The disk failed, or a stored blob is damaged.
    #[error("{0}")]
    Internal(String),
}

impl ArtifactError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Rejected(_) => Code::BadRequest,
            Self::TooLarge(_) => Code::TooLarge,
            Self::Missing(_) | Self::Unavailable(_) => Code::Unavailable,
            Self::Internal(_) => Code::Internal,
        }
    }
}

/// Asks a node which of some blobs it has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InventoryRequest {
    /// At most [`Self::MAX_BLOBS`].
    pub blobs: Vec<ArtifactRef>,
    /// Whether the node should pull the blobs that it lacks, in the background.
    pub pull_missing: bool,
}

impl InventoryRequest {
    /// Maximum number of blobs in a request.
    pub const MAX_BLOBS: usize = 4_096;
}

/// The response to an [`InventoryRequest`]. It has the node's own state, because gossip lags.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    /// For each blob of the request, whether the node has a file of its size.
    pub is_stored: Vec<bool>,
    /// Whether an operator has drained the node.
    pub is_drained: bool,
    /// Whether the node is shutting down.
    pub is_stopping: bool,
}

/// Local copies of what a worker needs beside `spec.artifact`, by digest.
///
/// # Errors
/// As [`ArtifactStore::open`].
pub async fn open_further_artifacts(
    store: &dyn ArtifactStore,
    spec: &FunctionSpec,
) -> Result<BTreeMap<Digest, PathBuf>, ArtifactError> {
    let mut files = BTreeMap::new();
    // One after the other, so that an image leaves concurrent pulls for other functions.
    for artifact in spec.artifacts_without_asset_parts().skip(1).collect::<Vec<_>>() {
        files.insert(artifact.digest, store.open(artifact).await?);
    }
    Ok(files)
}

/// Content-addressed blobs: stored on the node that receives them, replicated to the nodes that should hold them, and
/// pulled by the nodes that need them.
#[async_trait]
pub trait ArtifactStore: Send + Sync {
    /// Stores bytes on this node's disk, synced. `expected` is what the sender announced; if the digest or size
    /// differs, nothing is kept.
    ///
    /// # Errors
    /// [`ArtifactError::Rejected`], [`ArtifactError::TooLarge`] or a failing disk.
    async fn put(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError>;

    /// Replicates an artifact until it has as many synced copies as a majority has voters. Returns the nodes that have
    /// one.
    ///
    /// # Errors
    /// [`ArtifactError::Unavailable`] if the majority is not reached in time.
    async fn secure(&self, artifact: ArtifactRef, timeout: Duration) -> Result<Vec<NodeId>, ArtifactError>;

    /// The artifacts for which no majority of the voters reports a file. Unlike [`Self::secure`] it reads no content,
    /// and does not keep an artifact from being collected.
    async fn find_insecure(&self, artifacts: Vec<ArtifactRef>) -> Vec<ArtifactRef> {
        let mut insecure = Vec::new();
        for artifact in artifacts {
            if self.local_size(artifact.digest).await != Some(artifact.size) {
                insecure.push(artifact);
            }
        }
        insecure
    }

    /// The path of a verified local copy, pulled from a peer if there is none.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if no node has a copy.
    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError>;

    /// Reads a local copy, for peers; never pulls one.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if this node has no copy.
    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError>;

    /// The size of a local copy, if there is one.
    async fn local_size(&self, digest: Digest) -> Option<u64>;

    /// Reads a range of a local copy, for peers. It has at most [`MAX_RANGE_BYTES`] and lies within the artifact.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if this node has no copy.
    async fn read_range(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let (_, chunks) = self.read(artifact.digest).await?;
        let chunks: Vec<_> = chunks.try_collect().await.map_err(|error| ArtifactError::Internal(error.to_string()))?;
        let bounds = usize::try_from(range.start).ok().zip(usize::try_from(range.end).ok());
        let part = bounds.and_then(|(start, end)| chunks.concat().get(start..end).map(Bytes::copy_from_slice));
        part.ok_or_else(|| ArtifactError::Rejected(format!("the artifact has no bytes {range:?}")))
    }

    /// Like [`Self::read_range`], but replaces a copy that is missing or damaged. If this node cannot store one, as
    /// with a full disk, it reads from another node.
    ///
    /// # Errors
    /// No node that can be reached has the artifact.
    async fn fetch_range(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        self.read_range(artifact, range).await
    }

    /// Which of some blobs are on this node.
    ///
    /// # Errors
    /// A failing disk.
    async fn inventory(&self, request: InventoryRequest) -> Result<Inventory, ArtifactError> {
        let mut inventory = Inventory::default();
        for blob in request.blobs {
            inventory.is_stored.push(self.local_size(blob.digest).await == Some(blob.size));
        }
        Ok(inventory)
    }
}

/// The artifact stores of other nodes.
#[async_trait]
pub trait ArtifactPeers: Send + Sync {
    /// The size of a node's copy, if it has one.
    ///
    /// # Errors
    /// [`ArtifactError::Unavailable`] if the node cannot be reached.
    async fn size_on(&self, node: NodeId, digest: Digest) -> Result<Option<u64>, ArtifactError>;

    /// Sends a copy to a node. Returns when it is on that node's disk, synced.
    ///
    /// # Errors
    /// [`ArtifactError::Unavailable`] if the node cannot be reached, or the node's refusal.
    async fn push(&self, node: NodeId, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError>;

    /// Reads a node's copy.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if it has none, [`ArtifactError::Unavailable`] if the node cannot be reached.
    async fn pull(&self, node: NodeId, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError>;

    /// Reads a range of a node's copy, of at most [`MAX_RANGE_BYTES`].
    ///
    /// # Errors
    /// As for [`pull`](Self::pull).
    async fn pull_range(&self, node: NodeId, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError>;

    /// Asks a node which of some blobs it has.
    ///
    /// # Errors
    /// [`ArtifactError::Unavailable`] if the node cannot be reached.
    async fn inventory_of(&self, node: NodeId, request: InventoryRequest) -> Result<Inventory, ArtifactError>;
}
