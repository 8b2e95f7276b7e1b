//! Fakes for unit tests: a store in memory, and peers in the same process.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, ready},
    stream::{self, BoxStream},
};
use onrush_catalog::{
    ArtifactError, ArtifactPeers, ArtifactStore, ByteStream, Catalog, ClusterIdentity, Inventory, InventoryRequest,
    NodeRecord,
};
use onrush_types::{
    ArtifactRef, ClusterId, ClusterVersion, ClusterVersionRange, Digest, Label, NodeAddresses, NodeId, NodeInfo, Roles,
    StorageRole,
};

use crate::{BlobReference, BlobReferences, ReferenceStream, RefreshCatalog, checksums::BlobHasher};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Digest and size of these bytes.
pub fn artifact_of(bytes: &[u8]) -> ArtifactRef {
    let mut hasher = BlobHasher::default();
    hasher.update(bytes);
    hasher.artifact()
}

/// These bytes as a stream of chunks.
pub fn stream_of(bytes: &[u8]) -> ByteStream {
    let chunks: Vec<_> = bytes.chunks(64 << 10).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
    stream::iter(chunks).boxed()
}

#[expect(clippy::expect_used, reason = "the name is valid for every id")]
fn node_name(id: u64) -> Label {
    format!("node-{id}").parse().expect("a valid name")
}

/// What gossip says about a node that serves.
pub fn node_info(id: u64) -> NodeInfo {
    let address = ([127, 0, 0, 1], 1).into();
    NodeInfo {
        id: NodeId(id),
        name: node_name(id),
        addresses: NodeAddresses { gateway: address, api: address, peer: address },
        roles: Roles::default(),
        slots: 1,
        speed: 100,
        zone: None,
        generation: 1,
        draining: false,
        ready: true,
        alive: true,
        disk_full: false,
        disk_low: false,
        disk_bytes: 0,
        behind_at: None,
        version: String::new(),
        levels: ClusterVersionRange::SUPPORTED,
        lacks: Vec::new(),
    }
}

/// The catalog of a new cluster with these storage nodes and up to three voters.
pub fn catalog_of(members: &[u64]) -> Catalog {
    let record = |id| NodeRecord {
        id: NodeId(id),
        name: node_name(id),
        peer: String::new(),
        roles: Roles { storage: StorageRole::Configured, ..Roles::default() },
        cordoned: false,
        zone: None,
    };
    let nodes = members.iter().map(|id| (NodeId(*id), Arc::new(record(*id)))).collect();
    let cluster = ClusterIdentity { id: ClusterId::new(), voters: 3, level: Some(ClusterVersion::NEWEST), held: false };
    Catalog { cluster: Some(cluster), nodes, ..Catalog::default() }
}

/// For a catalog that is never behind.
pub fn always_fresh() -> RefreshCatalog {
    Arc::new(|| ready(Ok(())).boxed())
}

/// References that a test sets. Until then, their list breaks off.
#[derive(Default)]
pub struct FakeReferences(Mutex<Option<Vec<ArtifactRef>>>);

impl FakeReferences {
    /// Replaces the blobs in use.
    pub fn set(&self, blobs: &[ArtifactRef]) {
        *lock(&self.0) = Some(blobs.to_vec());
    }

    /// Adds a blob in use.
    pub fn add(&self, blob: ArtifactRef) {
        lock(&self.0).get_or_insert_default().push(blob);
    }

    /// Makes the list break off.
    pub fn fail(&self) {
        *lock(&self.0) = None;
    }
}

impl BlobReferences for FakeReferences {
    fn list(&self) -> ReferenceStream {
        let Some(blobs) = lock(&self.0).clone() else {
            return stream::iter([Ok(vec![]), Err(ArtifactError::Unavailable("no quorum".to_owned()))]).boxed();
        };
        let references: Vec<_> =
            blobs.into_iter().map(|artifact| BlobReference { artifact, is_newest: false }).collect();
        stream::iter(references).chunks(7).map(Ok).boxed()
    }

    fn find_names(&self, digests: BTreeSet<Digest>) -> BoxFuture<'static, Result<Vec<String>, ArtifactError>> {
        ready(Ok(digests.iter().map(Digest::to_string).collect())).boxed()
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }
}

/// A store in memory. [`ArtifactStore::open`] writes the blob to a file in `dir`.
pub struct FakeArtifacts {
    dir: PathBuf,
    max_bytes: u64,
    blobs: Mutex<BTreeMap<Digest, Bytes>>,
    secured: Mutex<Vec<ArtifactRef>>,
    secure_error: Mutex<Option<ArtifactError>>,
}

impl FakeArtifacts {
    /// An empty store for artifacts of up to 64 MiB.
    pub fn new(dir: impl Into<PathBuf>) -> Arc<Self> {
        Self::with_max(dir, 64 << 20)
    }

    /// An empty store for artifacts of up to `max_bytes`.
    pub fn with_max(dir: impl Into<PathBuf>, max_bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            dir: dir.into(),
            max_bytes,
            blobs: Mutex::default(),
            secured: Mutex::default(),
            secure_error: Mutex::default(),
        })
    }

    /// Makes [`ArtifactStore::secure`] fail with this error, or succeed again with `None`.
    pub fn refuse_to_secure(&self, error: Option<ArtifactError>) {
        *lock(&self.secure_error) = error;
    }

    /// The artifacts that were secured, in order.
    pub fn secured(&self) -> Vec<ArtifactRef> {
        lock(&self.secured).clone()
    }

    /// Adds a blob.
    pub fn add(&self, bytes: &[u8]) -> ArtifactRef {
        let artifact = artifact_of(bytes);
        lock(&self.blobs).insert(artifact.digest, Bytes::copy_from_slice(bytes));
        artifact
    }

    fn get(&self, digest: Digest) -> Result<Bytes, ArtifactError> {
        lock(&self.blobs).get(&digest).cloned().ok_or(ArtifactError::Missing(digest))
    }
}

#[async_trait]
impl ArtifactStore for FakeArtifacts {
    async fn put(&self, mut bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        let mut all = Vec::new();
        while let Some(chunk) = bytes.try_next().await.map_err(|error| ArtifactError::Rejected(error.to_string()))? {
            all.extend(chunk);
            if all.len() as u64 > self.max_bytes {
                return Err(ArtifactError::TooLarge(format!("at most {} bytes", self.max_bytes)));
            }
        }
        let artifact = artifact_of(&all);
        if expected.is_some_and(|expected| expected != artifact) {
            return Err(ArtifactError::Rejected(format!("received {artifact:?}, expected {expected:?}")));
        }
        Ok(self.add(&all))
    }

    async fn secure(&self, artifact: ArtifactRef, _timeout: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        self.get(artifact.digest)?;
        if let Some(error) = lock(&self.secure_error).clone() {
            return Err(error);
        }
        lock(&self.secured).push(artifact);
        Ok(vec![NodeId(1)])
    }

    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        let path = self.dir.join(artifact.digest.to_string());
        let written = tokio::fs::write(&path, self.get(artifact.digest)?).await;
        written.map_err(|error| ArtifactError::Internal(error.to_string()))?;
        Ok(path)
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let bytes = self.get(digest)?;
        Ok((ArtifactRef { digest, size: bytes.len() as u64 }, stream_of(&bytes)))
    }

    async fn local_size(&self, digest: Digest) -> Option<u64> {
        lock(&self.blobs).get(&digest).map(|bytes| bytes.len() as u64)
    }
}

/// The stores of other nodes, without a network.
#[derive(Default)]
pub struct FakePeers {
    stores: Mutex<BTreeMap<NodeId, Arc<dyn ArtifactStore>>>,
    down: Mutex<BTreeSet<NodeId>>,
    range_bytes: Mutex<u64>,
    pulls: Mutex<Vec<NodeId>>,
    pushes: Mutex<Vec<NodeId>>,
    size_requests: Mutex<Vec<NodeId>>,
}

impl FakePeers {
    /// Without any nodes.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Adds or replaces a node's store.
    pub fn add(&self, node: u64, store: Arc<dyn ArtifactStore>) {
        lock(&self.stores).insert(NodeId(node), store);
    }

    /// Makes a node unreachable, or reachable again.
    pub fn set_down(&self, node: u64, down: bool) {
        let mut nodes = lock(&self.down);
        if down {
            nodes.insert(NodeId(node))
        } else {
            nodes.remove(&NodeId(node))
        };
    }

    /// The size of all ranges that were pulled.
    pub fn range_bytes(&self) -> u64 {
        *lock(&self.range_bytes)
    }

    /// The nodes that artifacts were pulled from, in order.
    pub fn pulls(&self) -> Vec<NodeId> {
        lock(&self.pulls).clone()
    }

    /// The nodes that artifacts were pushed to, in order.
    pub fn pushes(&self) -> Vec<NodeId> {
        lock(&self.pushes).clone()
    }

    /// The nodes that were asked for the size of an artifact, in order.
    pub fn size_requests(&self) -> Vec<NodeId> {
        lock(&self.size_requests).clone()
    }

    fn store_of(&self, node: NodeId) -> Result<Arc<dyn ArtifactStore>, ArtifactError> {
        let store = lock(&self.stores).get(&node).cloned();
        let is_up = !lock(&self.down).contains(&node);
        store.filter(|_| is_up).ok_or_else(|| ArtifactError::Unavailable(format!("node {node} is down")))
    }
}

#[async_trait]
impl ArtifactPeers for FakePeers {
    async fn size_on(&self, node: NodeId, digest: Digest) -> Result<Option<u64>, ArtifactError> {
        let store = self.store_of(node)?;
        lock(&self.size_requests).push(node);
        Ok(store.local_size(digest).await)
    }

    async fn push(&self, node: NodeId, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError> {
        let store = self.store_of(node)?;
        lock(&self.pushes).push(node);
        store.put(bytes, Some(artifact)).await.map(drop)
    }

    async fn pull(&self, node: NodeId, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let store = self.store_of(node)?;
        lock(&self.pulls).push(node);
        store.read(digest).await
    }

    async fn pull_range(&self, node: NodeId, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let store = self.store_of(node)?;
        let bytes = store.read_range(artifact, range).await?;
        *lock(&self.range_bytes) += bytes.len() as u64;
        Ok(bytes)
    }

    async fn inventory_of(&self, node: NodeId, request: InventoryRequest) -> Result<Inventory, ArtifactError> {
        let store = self.store_of(node)?;
        store.inventory(request).await
    }
}
