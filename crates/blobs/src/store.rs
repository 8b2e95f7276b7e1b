//! [`LocalArtifactStore`], the implementation of [`ArtifactStore`].

use std::{
    collections::BTreeSet,
    ops::Range,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::BoxFuture};
use onrush_catalog::{ArtifactError, ArtifactPeers, ArtifactStore, ByteStream, Catalog, Inventory, InventoryRequest};
use onrush_progress::Progress;
use onrush_system::DiskReserve;
use onrush_types::{ArtifactRef, ClusterView, Digest, NodeId};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use crate::{
    BackingStore, BlobReferences, BlobUsage, Config, Error, StoreContent,
    blob_dir::{BlobDir, BlobLimits, ReadDiskSpace},
    collect::SpacePressure,
    inventory::ConfirmedCopies,
    local_read::{LocalBlob, VerificationTable},
    members::MemberTracker,
    metrics::CopyMetrics,
    placement::Placement,
    pull::{Pulls, pull},
    receive::{ReceivedBlob, access_disk, disk_failed, receive_blob},
    references::FunctionCode,
    repair_queue::RepairQueue,
    secure::{BlobCopies, MAX_STRAGGLERS},
    survey::SurveyCache,
};

/// Waits until this node's catalog has every change that was acknowledged before the call. Fails without a quorum.
pub type RefreshCatalog = Arc<dyn Fn() -> BoxFuture<'static, Result<(), ArtifactError>> + Send + Sync>;

/// What the store needs from the rest of the node.
#[derive(Clone)]
pub struct StoreContext {
    /// This node.
    pub me: NodeId,
    /// The nodes that gossip knows.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The voters after their last complete change.
    pub voters: watch::Receiver<Arc<BTreeSet<NodeId>>>,
    /// The catalog. Its members hold the copies, and its functions refer to artifacts.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Called before copies are moved, deleted or counted.
    pub refresh_catalog: RefreshCatalog,
    /// The stores of other nodes.
    pub peers: Arc<dyn ArtifactPeers>,
    /// Reads the space of the store's disk.
    pub disk_space: ReadDiskSpace,
}

/// The progress of a store's background tasks.
#[derive(Debug, Clone, Default)]
pub struct StoreProgress {
    /// Pulling missing copies, and deleting unused ones.
    pub repair: Progress,
    /// Reading the copies to find damaged ones.
    pub scrub: Progress,
}

/// The store of this node for artifacts or, if it was opened for other content, for objects.
pub struct LocalArtifactStore {
    pub(crate) state: Arc<StoreState>,
}

pub(crate) struct StoreState {
    pub(crate) config: Config,
    pub(crate) content: StoreContent,
    pub(crate) references: Arc<dyn BlobReferences>,
    pub(crate) backing: Option<Arc<dyn BackingStore>>,
    pub(crate) links: StoreContext,
    pub(crate) blobs: Arc<BlobDir>,
    pub(crate) metrics: CopyMetrics,
    pub(crate) pull_slots: Semaphore,
    /// Half of the pull slots, so that a long repair does not delay calls and reads.
    pub(crate) repair_slots: Semaphore,
    upload_slots: Semaphore,
    push_slots: Semaphore,
    pub(crate) straggler_slots: Arc<Semaphore>,
    read_slots: Arc<Semaphore>,
    /// For small blobs that stay in memory until they are copied.
    buffer_slots: Arc<Semaphore>,
    pub(crate) pulls: Pulls,
    members: Mutex<MemberTracker>,
    pub(crate) verifications: VerificationTable,
    /// Starts a repair before its interval has passed.
    pub(crate) repair_request: Notify,
    pub(crate) repair_queue: RepairQueue,
    pub(crate) space_pressure: SpacePressure,
    pub(crate) surveys: SurveyCache,
    pub(crate) confirmed_copies: ConfirmedCopies,
    pub(crate) progress: StoreProgress,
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
    /// The name of a node for messages, or its id if the catalog lacks it.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.links.catalog.borrow().nodes.get(&node).map_or_else(|| node.to_string(), |record| record.name.to_string())
    }

    /// Which nodes should hold which blobs, by what is known now.
    pub(crate) fn placement(&self) -> Placement {
        let mut tracker = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let catalog = Arc::clone(&self.links.catalog.borrow());
        let view = Arc::clone(&self.links.view.borrow());
        let voters = Arc::clone(&self.links.voters.borrow());
        let members = tracker.update(&catalog, &view, &voters, Instant::now());
        Placement::new(members, &catalog, self.content, self.config.copies)
    }

    /// Makes sure that this node has a copy that was verified within `max_age`, by pulling one if necessary.
    pub(crate) async fn ensure_copy(
        self: &Arc<Self>,
        artifact: ArtifactRef,
        max_age: Duration,
    ) -> Result<(), ArtifactError> {
        self.blobs.touch(artifact.digest);
        match self.find_verified(artifact.digest, max_age).await? {
            Some(blob) => self.check_size(artifact, blob.size),
            None => pull(self, artifact).await,
        }
    }

    pub(crate) fn check_size(&self, artifact: ArtifactRef, stored_size: u64) -> Result<(), ArtifactError> {
        if stored_size == artifact.size {
            return Ok(());
        }
        let digest = artifact.digest.short();
        let noun = self.content.noun();
        Err(ArtifactError::Rejected(format!("{noun} {digest} has {stored_size} bytes, not {}", artifact.size)))
    }

    /// Reads the local copy for another node or the backing store.
    pub(crate) async fn read_copy(
        self: &Arc<Self>,
        digest: Digest,
    ) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let permit = self.try_acquire_read()?;
        self.blobs.touch(digest);
        let opened = self.open_local(digest, 0..u64::MAX).await?;
        let LocalBlob { size, bytes } = opened.ok_or(ArtifactError::Missing(digest))?;
        let bytes = bytes.map(move |chunk| {
            // Moved into the closure, so that it lives as long as the stream.
            let _permit = &permit;
            chunk
        });
        Ok((ArtifactRef { digest, size }, bytes.boxed()))
    }

    pub(crate) async fn acquire_push(&self) -> Result<SemaphorePermit<'_>, ArtifactError> {
        let permit = self.push_slots.acquire().await;
        permit.map_err(|_| ArtifactError::Internal("the store is closed".to_owned()))
    }

    fn try_acquire_read(&self) -> Result<OwnedSemaphorePermit, ArtifactError> {
        Arc::clone(&self.read_slots).try_acquire_owned().map_err(|_| {
            let limit = self.config.max_reads;
            let noun = self.content.noun();
            let node = self.name_of(self.links.me);
            ArtifactError::Unavailable(format!("node {node} already sends {limit} {noun}s; try again"))
        })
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
        Self::open_for(StoreContent::Code, references, None, config, dir, links).await
    }

    /// Opens a store for any content. It keeps the blobs that `references` lists.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub async fn open_for(
        content: StoreContent,
        references: Arc<dyn BlobReferences>,
        backing: Option<Arc<dyn BackingStore>>,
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
        let blobs = Arc::new(opened.map_err(|cause| Error::Directory { dir, cause })?);
        let state = StoreState {
            content,
            references,
            backing,
            blobs,
            metrics: CopyMetrics::new(content),
            pull_slots: Semaphore::new(config.max_pulls),
            repair_slots: Semaphore::new(config.max_pulls.div_ceil(2)),
            upload_slots: Semaphore::new(config.max_uploads),
            push_slots: Semaphore::new(config.max_pushes),
            straggler_slots: Arc::new(Semaphore::new(MAX_STRAGGLERS)),
            read_slots: Arc::new(Semaphore::new(config.max_reads)),
            buffer_slots: Arc::new(Semaphore::new(config.max_pushes)),
            pulls: Pulls::default(),
            members: Mutex::new(MemberTracker::new(links.me, config.replace_after)),
            verifications: VerificationTable::default(),
            repair_request: Notify::new(),
            repair_queue: RepairQueue::default(),
            space_pressure: SpacePressure::default(),
            surveys: SurveyCache::default(),
            confirmed_copies: ConfirmedCopies::default(),
            progress: StoreProgress::default(),
            links,
            config,
        };
        Ok(Arc::new(Self { state: Arc::new(state) }))
    }

    /// Repairs, scrubs and deletes copies, until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let state = &self.state;
        let placements = watch::Sender::new(state.placement());
        tokio::select! {
            () = stop.cancelled() => {}
            never = state.watch_members(&placements) => match never {},
            never = state.run_repairs(placements.subscribe()) => match never {},
            never = state.run_repair_queue() => match never {},
            never = state.monitor_copies(placements.subscribe()) => match never {},
            never = state.run_scrubs() => match never {},
        }
    }

    /// Stores bytes on this node and on a quorum of nodes, as [`put`](ArtifactStore::put) and
    /// [`secure`](ArtifactStore::secure) do. `timeout` gives the time limit of the copies for a size.
    ///
    /// # Errors
    /// Those of both.
    pub async fn put_on_quorum(
        &self,
        bytes: ByteStream,
        timeout: fn(u64) -> Duration,
    ) -> Result<BlobCopies<'_>, ArtifactError> {
        let ReceivedBlob { artifact, new_content } = self.receive(bytes, None).await?;
        let content = new_content.and_then(|bytes| self.try_buffer(bytes));
        BlobCopies::create(&self.state, artifact, content, timeout(artifact.size)).await
    }

    /// Sends this node's copy to the backing store, whether that has the blob or not.
    ///
    /// # Errors
    /// This node has no copy, there is no backing store, or it has failed.
    pub async fn send_to_backing_store(&self, artifact: ArtifactRef) -> Result<(), ArtifactError> {
        self.state.send_to_backing_store(artifact).await
    }

    /// The progress of the tasks that [`run`](Self::run) runs.
    pub fn progress(&self) -> StoreProgress {
        self.state.progress.clone()
    }

    /// Number and size of the blobs on this node.
    pub fn usage(&self) -> BlobUsage {
        self.state.blobs.usage()
    }

    async fn receive(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ReceivedBlob, ArtifactError> {
        let state = &self.state;
        let _permit = state.upload_slots.try_acquire().map_err(|_| {
            let limit = state.config.max_uploads;
            let node = state.name_of(state.links.me);
            ArtifactError::Unavailable(format!("node {node} already receives {limit} uploads; try again"))
        })?;
        let progress = watch::Sender::default();
        receive_blob(state, bytes, expected, &progress).await
    }

    /// Keeps content in memory; `None` if too many blobs are there already, so that it is read from the disk again.
    fn try_buffer(&self, bytes: Bytes) -> Option<Bytes> {
        let permit = Arc::clone(&self.state.buffer_slots).try_acquire_owned().ok()?;
        Some(Bytes::from_owner(BufferedContent { bytes, _permit: permit }))
    }
}

#[async_trait]
impl ArtifactStore for LocalArtifactStore {
    async fn put(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        if let Some(wanted) = expected
            && self.local_size(wanted.digest).await == Some(wanted.size)
        {
            return Ok(wanted);
        }
        self.receive(bytes, expected).await.map(|blob| blob.artifact)
    }

    async fn secure(&self, artifact: ArtifactRef, timeout: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        let blobs = Arc::clone(&self.state.blobs);
        if !access_disk(move || blobs.has_file(artifact)).await? {
            // Otherwise an earlier verification would count for a file that has vanished since.
            self.state.find_verified(artifact.digest, Duration::ZERO).await?;
        }
        BlobCopies::create(&self.state, artifact, None, timeout).await.map(BlobCopies::into_nodes)
    }

    async fn find_insecure(&self, artifacts: Vec<ArtifactRef>) -> Vec<ArtifactRef> {
        let mut insecure = Vec::new();
        for batch in artifacts.chunks(InventoryRequest::MAX_BLOBS) {
            insecure.extend(self.state.find_insecure(batch).await);
        }
        insecure
    }

    /// The caller reads the file without checksums, so a small one is verified each time. For a large one a recent
    /// verification counts, because every version on a base image opens the same layers.
    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        let is_large = artifact.size > crate::blob_dir::QUICKLY_HASHED_BYTES;
        if !is_large || self.state.confirm_copy(artifact.digest).await != Some(artifact.size) {
            self.state.ensure_copy(artifact, Duration::ZERO).await?;
        }
        Ok(self.state.blobs.path(artifact.digest))
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        self.state.read_copy(digest).await
    }

    async fn local_size(&self, digest: Digest) -> Option<u64> {
        self.state.confirm_copy(digest).await
    }

    async fn read_range(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let _permit = self.state.read_slots.acquire().await;
        let opened = self.state.open_range(artifact, range).await?;
        let chunks = opened.ok_or(ArtifactError::Missing(artifact.digest))?;
        let chunks: Vec<_> = chunks.try_collect().await.map_err(|error| disk_failed(&error))?;
        Ok(chunks.concat().into())
    }

    async fn fetch_range(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        if let Ok(bytes) = self.read_range(artifact, range.clone()).await {
            return Ok(bytes);
        }
        if let Err(error) = self.open(artifact).await {
            tracing::debug!(%error, digest = %artifact.digest, "no local copy, reading from another node");
        }
        let chunks = self.stream(artifact, range, crate::ReadCaching::PassThrough).await?;
        let chunks = chunks.try_collect::<Vec<_>>().await;
        Ok(chunks.map_err(|error| ArtifactError::Unavailable(error.to_string()))?.concat().into())
    }

    async fn inventory(&self, request: InventoryRequest) -> Result<Inventory, ArtifactError> {
        self.state.take_inventory(request).await
    }
}

#[cfg(test)]
mod tests;
