//! [`LocalArtifactStore`], the implementation of [`ArtifactStore`].

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use onrush_catalog::{ArtifactError, ArtifactPeers, ArtifactStore, ByteStream, Catalog};
use onrush_seams::DiskReserve;
use onrush_types::{ArtifactRef, ClusterView, Digest, NodeId};
use tokio::{
    io::AsyncReadExt as _,
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch},
};
use tokio_util::io::ReaderStream;

use crate::{
    BlobReferences, BlobUsage, Config, Error, StoreContent,
    arriving_blob::read_while_pulling,
    blob_dir::{BlobDir, BlobInfo, BlobLimits, ReadDiskSpace},
    placement::Placement,
    pull::{PullTable, pull},
    receive::{ReceivedBlob, StreamLimits, disk_failed, receive_blob},
    references::FunctionCode,
    secure::{BlobCopies, copy_to_majority},
};

/// Blobs of up to this size are pulled before they are read.
const SMALL_BLOB: u64 = 1 << 20;

/// A part of a blob that can be read.
pub enum OpenedRange {
    /// The path of the whole blob on this node.
    Stored(PathBuf),
    /// The bytes of the range, as they arrive from another node.
    Arriving(ByteStream),
}

/// What the store needs from the rest of the node.
#[derive(Clone)]
pub struct StoreContext {
    /// This node.
    pub me: NodeId,
    /// The nodes that gossip knows.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The current voters.
    pub voters: watch::Receiver<Arc<BTreeSet<NodeId>>>,
    /// The catalog. Its functions refer to artifacts, and cordoned nodes get no copies.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The stores of other nodes.
    pub peers: Arc<dyn ArtifactPeers>,
    /// Reads the space of the store's disk.
    pub disk_space: ReadDiskSpace,
}

/// The store of this node for artifacts or, if it was opened for other content, for objects.
pub struct LocalArtifactStore {
    pub(crate) state: Arc<StoreState>,
}

pub(crate) struct StoreState {
    pub(crate) config: Config,
    pub(crate) content: StoreContent,
    pub(crate) references: Arc<dyn BlobReferences>,
    pub(crate) links: StoreContext,
    pub(crate) blobs: Arc<BlobDir>,
    pub(crate) pull_slots: Semaphore,
    upload_slots: Semaphore,
    push_slots: Semaphore,
    read_slots: Arc<Semaphore>,
    /// For small blobs that stay in memory until they are copied.
    buffer_slots: Arc<Semaphore>,
    pull_table: Mutex<PullTable>,
    /// Held while a blob is verified, so that concurrent first uses of a large one read it once.
    verifications: Mutex<BTreeMap<Digest, Weak<tokio::sync::Mutex<()>>>>,
}

/// The content of a blob, which holds its permit until the last copy was sent.
struct BufferedContent {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BufferedContent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl StoreState {
    pub(crate) fn pull_table(&self) -> MutexGuard<'_, PullTable> {
        self.pull_table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stream_limits(&self) -> StreamLimits {
        let Self { config, content, .. } = self;
        StreamLimits { max_bytes: config.max_artifact.0, idle_timeout: config.idle, content: *content }
    }

    fn verification_lock(&self, digest: Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.verifications.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lock) = locks.get(&digest).and_then(Weak::upgrade) {
            return lock;
        }
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::default();
        locks.insert(digest, Arc::downgrade(&lock));
        lock
    }

    /// Finds a blob on this node. Its content is verified at the first use since the process has started.
    async fn find_verified(&self, digest: Digest) -> Result<Option<BlobInfo>, ArtifactError> {
        match self.blobs.touch(digest) {
            Some(blob) if !blob.verified => {
                let lock = self.verification_lock(digest);
                let _verification = lock.lock().await;
                if let Some(verified) = self.blobs.touch(digest).filter(|blob| blob.verified) {
                    return Ok(Some(verified));
                }
                let blobs = Arc::clone(&self.blobs);
                let verified = tokio::task::spawn_blocking(move || blobs.verify(digest)).await;
                let verified =
                    verified.map_err(|error| ArtifactError::Internal(format!("the verification panicked: {error}")))?;
                verified.map_err(|error| disk_failed(&error))
            }
            known => Ok(known),
        }
    }

    /// The path of a blob on this node; `None` if it is not here.
    async fn local_path(&self, artifact: ArtifactRef) -> Result<Option<PathBuf>, ArtifactError> {
        let Some(blob) = self.find_verified(artifact.digest).await? else { return Ok(None) };
        if blob.size != artifact.size {
            let digest = artifact.digest.short();
            let noun = self.content.noun();
            let message = format!("{noun} {digest} has {} bytes, not {}", blob.size, artifact.size);
            return Err(ArtifactError::Rejected(message));
        }
        Ok(Some(self.blobs.path(artifact.digest)))
    }
}

impl LocalArtifactStore {
    /// Opens the store for the code of functions in `dir`, which no other process may use. Deletes files of interrupted
    /// uploads.
    ///
    /// # Errors
    /// A setting is not valid, or the directory cannot be used.
    pub async fn open(config: Config, dir: PathBuf, links: StoreContext) -> Result<Arc<Self>, Error> {
        let references = Arc::new(FunctionCode(links.catalog.clone()));
        Self::open_for(StoreContent::Code, references, config, dir, links).await
    }

    /// Opens a store for any content. It keeps the blobs that `references` lists.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub async fn open_for(
        content: StoreContent,
        references: Arc<dyn BlobReferences>,
        config: Config,
        dir: PathBuf,
        links: StoreContext,
    ) -> Result<Arc<Self>, Error> {
        if let Some(message) = config.find_error() {
            return Err(Error::Config(message));
        }
        let root = dir.clone();
        let limits = BlobLimits {
            max_total: config.max_total.0,
            max_quarantine: config.quarantine,
            reserve: DiskReserve { bytes: config.reserve.0 },
            read_disk_space: Arc::clone(&links.disk_space),
        };
        let opened = tokio::task::spawn_blocking(move || BlobDir::open(root, limits)).await;
        let opened = opened.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let blobs = Arc::new(opened.map_err(|source| Error::Directory { dir, source })?);
        let state = StoreState {
            content,
            references,
            links,
            blobs,
            pull_slots: Semaphore::new(config.max_pulls),
            upload_slots: Semaphore::new(config.max_uploads),
            push_slots: Semaphore::new(config.max_pushes),
            read_slots: Arc::new(Semaphore::new(config.max_reads)),
            buffer_slots: Arc::new(Semaphore::new(config.max_pushes)),
            pull_table: Mutex::default(),
            verifications: Mutex::default(),
            config,
        };
        Ok(Arc::new(Self { state: Arc::new(state) }))
    }

    /// Stores bytes on this node and on a majority of the voters, as [`put`](ArtifactStore::put) and
    /// [`secure`](ArtifactStore::secure) do. `timeout` gives the time limit of the copies for a size.
    ///
    /// # Errors
    /// Those of both.
    pub async fn put_on_majority(
        &self,
        bytes: ByteStream,
        timeout: fn(u64) -> Duration,
    ) -> Result<BlobCopies<'_>, ArtifactError> {
        let ReceivedBlob { artifact, new_content } = self.receive(bytes, None).await?;
        let content = new_content.and_then(|bytes| self.try_buffer(bytes));
        copy_to_majority(self, artifact, content, timeout(artifact.size)).await
    }

    /// Opens a range of a blob, which must lie within its size. A large blob that is not on this node can be read while
    /// it is pulled.
    ///
    /// # Errors
    /// As for [`open`](ArtifactStore::open).
    pub async fn open_range(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<OpenedRange, ArtifactError> {
        if let Some(path) = self.state.local_path(artifact).await? {
            return Ok(OpenedRange::Stored(path));
        }
        if artifact.size <= SMALL_BLOB {
            return ArtifactStore::open(self, artifact).await.map(OpenedRange::Stored);
        }
        read_while_pulling(&self.state, artifact, range).await.map(OpenedRange::Arriving)
    }

    /// Number and size of the blobs on this node.
    pub fn usage(&self) -> BlobUsage {
        self.state.blobs.usage()
    }

    /// Which nodes should hold which blobs, by what is known now.
    pub(crate) fn placement(&self) -> Placement {
        let StoreState { config, content, links, .. } = &*self.state;
        let copies = match content {
            StoreContent::Code => config.copies,
            // The other copies are deleted in time, and a majority of the voters must keep theirs.
            StoreContent::Objects => config.copies.max(self.voters().len() / 2 + 1),
        };
        Placement::new(&links.catalog.borrow(), &links.view.borrow(), copies, config.prefetch)
    }

    pub(crate) fn local_node(&self) -> NodeId {
        self.state.links.me
    }

    pub(crate) fn voters(&self) -> Arc<BTreeSet<NodeId>> {
        Arc::clone(&self.state.links.voters.borrow())
    }

    pub(crate) fn peers(&self) -> &Arc<dyn ArtifactPeers> {
        &self.state.links.peers
    }

    pub(crate) async fn acquire_push(&self) -> Result<SemaphorePermit<'_>, ArtifactError> {
        let permit = self.state.push_slots.acquire().await;
        permit.map_err(|_| ArtifactError::Internal("the store is closed".to_owned()))
    }

    async fn receive(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ReceivedBlob, ArtifactError> {
        let state = &self.state;
        let _permit = state.upload_slots.try_acquire().map_err(|_| {
            let limit = state.config.max_uploads;
            ArtifactError::Unavailable(format!(
                "node {} already receives {limit} uploads; try again",
                self.local_node()
            ))
        })?;
        let progress = watch::Sender::default();
        receive_blob(&state.blobs, bytes, expected, state.stream_limits(), &progress).await
    }

    /// Keeps content in memory; `None` if too many blobs are there already, so that it is read from the disk again.
    fn try_buffer(&self, bytes: Bytes) -> Option<Bytes> {
        let permit = Arc::clone(&self.state.buffer_slots).try_acquire_owned().ok()?;
        Some(Bytes::from_owner(BufferedContent { bytes, _permit: permit }))
    }

    fn try_acquire_read(&self) -> Result<OwnedSemaphorePermit, ArtifactError> {
        Arc::clone(&self.state.read_slots).try_acquire_owned().map_err(|_| {
            let limit = self.state.config.max_reads;
            let noun = self.state.content.noun();
            ArtifactError::Unavailable(format!("node {} already sends {limit} {noun}s; try again", self.local_node()))
        })
    }
}

#[async_trait]
impl ArtifactStore for LocalArtifactStore {
    async fn put(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        let state = &self.state;
        if let Some(wanted) = expected
            && state.find_verified(wanted.digest).await?.is_some_and(|blob| blob.size == wanted.size)
        {
            return Ok(wanted);
        }
        self.receive(bytes, expected).await.map(|blob| blob.artifact)
    }

    async fn secure(&self, artifact: ArtifactRef, timeout: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        copy_to_majority(self, artifact, None, timeout).await.map(BlobCopies::into_holders)
    }

    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        if let Some(path) = self.state.local_path(artifact).await? {
            return Ok(path);
        }
        pull(&self.state, artifact).await?;
        self.state.local_path(artifact).await?.ok_or(ArtifactError::Missing(artifact.digest))
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let permit = self.try_acquire_read()?;
        let blob = self.state.find_verified(digest).await?.ok_or(ArtifactError::Missing(digest))?;
        let file = tokio::fs::File::open(self.state.blobs.path(digest)).await.map_err(|error| disk_failed(&error))?;
        let chunk_size = usize::try_from(self.state.config.chunk.0).unwrap_or(256 << 10);
        let bytes = ReaderStream::with_capacity(file.take(blob.size), chunk_size).map(move |chunk| {
            // Moved into the closure, so that it lives as long as the stream.
            let _permit = &permit;
            chunk
        });
        Ok((ArtifactRef { digest, size: blob.size }, bytes.boxed()))
    }

    async fn local_size(&self, digest: Digest) -> Option<u64> {
        match self.state.find_verified(digest).await {
            Ok(blob) => blob.map(|blob| blob.size),
            Err(error) => {
                tracing::warn!(%digest, %error, "failed to verify a stored artifact");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests;
