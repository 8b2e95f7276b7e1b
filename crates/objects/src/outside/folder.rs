//! The folder in the S3 bucket as the backing store of the content.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use onrush_blobs::BackingStore;
use onrush_catalog::{ArtifactError, ByteStream, Catalog};
use onrush_types::{ArtifactRef, Digest};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, watch};

use super::{
    S3Config,
    content::{S3Content, StoredContent},
    owner::FolderOwner,
};

/// How long uploads rely on a check of the folder's owner.
const OWNER_MAX_AGE: Duration = Duration::from_secs(5);

/// Concurrent requests for content that the last list did not have.
const CONCURRENT_LOOKUPS: usize = 16;

pub(crate) struct S3Folder {
    pub(super) service: S3Content,
    owner: FolderOwner,
    /// Whether the cluster is moving its content from the service to the disks.
    is_read_only: bool,
    /// The sizes of the content that the service has reported, so that repairs and surveys rarely ask it.
    known: Mutex<BTreeMap<Digest, u64>>,
    first_list: OnceCell<()>,
}

impl S3Folder {
    /// Reads the credentials. Sends no request yet.
    pub(crate) fn new(config: &S3Config, catalog: watch::Receiver<Arc<Catalog>>) -> Result<Self, String> {
        if config.read_only && config.take_over.is_some() {
            return Err("take-over writes to the folder, which read-only forbids: remove one of them".to_owned());
        }
        Ok(Self {
            service: S3Content::new(config)?,
            owner: FolderOwner::new(catalog, config.take_over.clone()),
            is_read_only: config.read_only,
            known: Mutex::default(),
            first_list: OnceCell::new(),
        })
    }

    pub(crate) const fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Whether this cluster may write and delete, by a check of the owner that is younger than `max_age`.
    pub(super) async fn may_write(&self, max_age: Duration) -> Result<bool, ArtifactError> {
        Ok(!self.is_read_only && self.owner.is_this_cluster(&self.service, max_age).await?)
    }

    /// All content in the folder.
    pub(super) async fn list(&self) -> Result<Vec<StoredContent>, ArtifactError> {
        let stored = self.service.list().await?;
        *self.known.lock() = stored.iter().map(|content| (content.digest, content.size)).collect();
        Ok(stored)
    }

    async fn look_up(&self, artifact: ArtifactRef) -> Result<bool, ArtifactError> {
        let size = self.service.find(artifact.digest).await?.map(|content| content.size);
        match size {
            Some(size) => self.known.lock().insert(artifact.digest, size),
            None => self.known.lock().remove(&artifact.digest),
        };
        Ok(size == Some(artifact.size))
    }

    pub(super) async fn delete(&self, digest: Digest) -> Result<(), ArtifactError> {
        self.known.lock().remove(&digest);
        self.service.delete(digest).await
    }
}

#[async_trait]
impl BackingStore for S3Folder {
    async fn find_missing(&self, mut blobs: Vec<ArtifactRef>) -> Result<Vec<ArtifactRef>, ArtifactError> {
        if self.is_read_only || blobs.is_empty() {
            return Ok(blobs);
        }
        // If the list fails, each blob is looked up.
        self.first_list.get_or_init(async || drop(self.list().await)).await;
        blobs.retain(|blob| self.known.lock().get(&blob.digest) != Some(&blob.size));

        let look_up = |blob| async move { self.look_up(blob).await.map(|is_stored| (!is_stored).then_some(blob)) };
        let lookups = stream::iter(blobs).map(look_up).buffer_unordered(CONCURRENT_LOOKUPS);
        lookups.try_filter_map(|missing| ready(Ok(missing))).try_collect().await
    }

    async fn contains(&self, artifact: ArtifactRef) -> Result<bool, ArtifactError> {
        // Another owner may delete the content, and this node's copy may be from a backup.
        Ok(self.is_writable().await? && self.look_up(artifact).await?)
    }

    async fn is_writable(&self) -> Result<bool, ArtifactError> {
        self.may_write(OWNER_MAX_AGE).await
    }

    async fn upload(&self, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError> {
        if !self.is_writable().await? {
            return Err(ArtifactError::Unavailable("this cluster no longer owns its S3 folder".to_owned()));
        }
        // The next repair then looks it up, and sends it again if a deletion of the same content has overtaken it.
        self.known.lock().remove(&artifact.digest);
        self.service.upload(artifact, bytes).await
    }

    async fn download(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<ByteStream, ArtifactError> {
        let opened = self.service.download(artifact, range).await;
        if matches!(opened, Err(ArtifactError::Missing(_))) {
            self.known.lock().remove(&artifact.digest);
        }
        opened
    }
}
