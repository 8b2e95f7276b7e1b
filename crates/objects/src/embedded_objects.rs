//! [`EmbeddedObjects`], the implementation of [`ObjectStore`] on the cluster's own disks.

use std::{convert::Infallible, future::pending, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use http_body::Body as _;
use onrush_blobs::{BackingStore, BlobCopies, CopySurvey, LocalArtifactStore, ReadCaching, StoreContent, StoreContext};
use onrush_catalog::{ArtifactError, ArtifactStore, ByteStream};
use onrush_invoke::Body;
use onrush_kv::{Change, Consistency, KeyPage, KeyRange, KeyValueStore, StoreError, exceeded_content_quota};
use onrush_progress::Progress;
use onrush_seams::WallClock;
use onrush_store_api::{NewObject, ObjectInfo, ObjectName, ObjectPage, ObjectStore, Preconditions, UrlKey};
use onrush_trust::Vault;
use onrush_types::{ArtifactRef, Code, StoreName};
use tokio::{sync::Notify, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    Config,
    config::copy_timeout,
    content_body::into_body,
    content_references::ContentReferences,
    metadata::{decode, encode},
    metrics::ObjectMetrics,
    outside::{S3Collector, S3Folder},
    upload::{SMALL_UPLOAD, UploadBody, client_gone, read_body, write_unless_abandoned},
};

/// The purpose of the keys that sign URLs.
const URL_KEYS: &str = "object urls";

/// How often the metrics of this node's copies are updated.
const USAGE_INTERVAL: Duration = Duration::from_secs(10);

/// What the object store needs from the rest of the node.
pub struct ObjectsContext {
    /// The replicated store of the metadata, which nothing else writes to. Its list of stores must include each one
    /// whose first key was acknowledged before: content that no object is found for is deleted.
    pub metadata: Arc<dyn KeyValueStore>,
    /// Whether that store was ever used. Until then, the node does not look for objects: the first request to a
    /// replicated store creates its Raft group.
    pub has_metadata: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The keys that all nodes share, for signed URLs.
    pub vault: Vault,
    /// For the times of objects.
    pub clock: Arc<dyn WallClock>,
    /// For the store of the content. `peers` must ask for objects, not for artifacts.
    pub node: StoreContext,
}

/// The object store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is not valid.
    #[error("invalid setting of the object store: {0}")]
    Config(&'static str),
    /// The directory cannot be used.
    #[error(transparent)]
    Content(#[from] onrush_blobs::Error),
    /// The settings of the S3 service are not valid.
    #[error("[tune.objects.s3]: {0}")]
    Service(String),
}

/// Objects whose names are in the cluster's key-value store, and whose content is on its disks or in an S3 service.
pub struct EmbeddedObjects {
    max_object: u64,
    max_namespace: u64,
    metadata: Arc<dyn KeyValueStore>,
    content: Arc<LocalArtifactStore>,
    /// The S3 service that has all content, if there is one.
    service: Option<S3Collector>,
    vault: Vault,
    clock: Arc<dyn WallClock>,
    metrics: ObjectMetrics,
}

impl EmbeddedObjects {
    /// Opens the store in `dir`, which no other process may use.
    ///
    /// # Errors
    /// A setting is not valid, or the directory cannot be used.
    pub async fn open(config: Config, dir: PathBuf, context: ObjectsContext) -> Result<Arc<Self>, Error> {
        if let Some(message) = config.find_error() {
            return Err(Error::Config(message));
        }
        let ObjectsContext { metadata, has_metadata, vault, clock, node } = context;
        let references = Arc::new(ContentReferences { metadata: Arc::clone(&metadata), has_metadata });
        let folder = config.s3.as_ref().map(|s3| S3Folder::new(s3, node.catalog.clone()));
        let folder = folder.transpose().map_err(Error::Service)?.map(Arc::new);
        let backing = folder.clone().map(|folder| folder as Arc<dyn BackingStore>);
        let settings = config.content_store();
        let content = LocalArtifactStore::open_for(
            StoreContent::Objects,
            references.clone(),
            backing,
            settings,
            dir,
            node.clone(),
        )
        .await?;
        let service = folder.map(|folder| S3Collector {
            folder,
            references,
            node,
            collect_after: config.collect_after,
            progress: Progress::default(),
        });
        Ok(Arc::new(Self {
            max_object: config.max_object.0,
            max_namespace: config.max_namespace.0,
            metadata,
            content,
            service,
            vault,
            clock,
            metrics: ObjectMetrics::new(),
        }))
    }

    /// The store of the content, for requests of other nodes.
    pub fn content(&self) -> Arc<dyn ArtifactStore> {
        self.content.clone()
    }

    /// The progress of the tasks that keep the content on this node.
    pub fn progress(&self) -> onrush_blobs::StoreProgress {
        self.content.progress()
    }

    /// The progress of deleting unused content in the S3 service, if there is one.
    pub fn service_progress(&self) -> Option<Progress> {
        self.service.as_ref().map(|service| service.progress.clone())
    }

    /// The size of the content on this node.
    pub fn stored_bytes(&self) -> u64 {
        self.content.usage().bytes
    }

    /// Whether an S3 service is configured.
    pub const fn is_in_service(&self) -> bool {
        self.service.is_some()
    }

    /// The copies of all objects, by a survey that began less than `max_age` before this call, or after it. Content in
    /// the S3 service needs no copies.
    ///
    /// # Errors
    /// The objects cannot be listed, as without a quorum.
    pub async fn survey_copies(&self, max_age: Duration) -> Result<Arc<CopySurvey>, ArtifactError> {
        self.content.survey_copies(max_age).await
    }

    /// The whole content of an object, without keeping a copy on this node. If the bytes are wrong, the stream ends
    /// with an error before it is complete.
    ///
    /// # Errors
    /// No reachable node has the content.
    pub async fn stream_content(&self, content: ArtifactRef) -> Result<ByteStream, StoreError> {
        self.content.stream(content, 0..content.size, ReadCaching::PassThrough).await.map_err(convert_error)
    }

    /// Repairs missing and damaged copies and deletes unused content, until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let repair = Arc::clone(&self.content).run(stop.clone());
        let usage = stop.run_until_cancelled(self.report_usage());
        let service = stop.run_until_cancelled(async {
            match &self.service {
                Some(service) => service.run().await,
                None => pending().await,
            }
        });
        tokio::join!(repair, usage, service);
    }

    async fn report_usage(&self) -> Infallible {
        loop {
            self.metrics.set_usage(self.content.usage());
            tokio::time::sleep(USAGE_INTERVAL).await;
        }
    }

    /// Refuses an upload early if its namespace has no space for it. That takes two linearizable reads, so it waits
    /// until the upload turns out to be large. The store of the metadata decides about all uploads in the end.
    async fn check_space(&self, name: &ObjectName, announced: u64, large: &Notify) -> Result<(), StoreError> {
        large.notified().await;
        let namespace = &name.store.namespace;
        let (stores, replaced) =
            tokio::try_join!(self.metadata.stores(Some(namespace)), self.head(name, Consistency::Fresh))?;
        let others = stores.iter().fold(0, |sum: u64, store| sum.saturating_add(store.content_bytes));
        let others = others.saturating_sub(replaced.map_or(0, |object| object.size));
        let needed = others.saturating_add(announced.max(SMALL_UPLOAD + 1));
        if needed <= self.max_namespace {
            return Ok(());
        }
        let why = exceeded_content_quota(namespace, needed, self.max_namespace);
        Err(StoreError::new(Code::TooLarge, format!("{why} ([tune.objects] max-namespace)")))
    }

    /// Stores content on a quorum of nodes, or in the S3 service. In the first case, also returns its copies.
    async fn store_content(&self, upload: UploadBody) -> Result<(ArtifactRef, Option<BlobCopies<'_>>), StoreError> {
        let UploadBody { bytes, failure, .. } = upload;
        let stored = if let Some(service) = self.service.as_ref().filter(|service| !service.folder.is_read_only()) {
            if !service.folder.is_writable().await.map_err(convert_error)? {
                let why = "uploads are refused, because the S3 folder belongs to another cluster. Set another `folder` \
                           in [tune.objects.s3], or `take-over` as the node's log says";
                return Err(StoreError::new(Code::Conflict, why));
            }
            self.store_in_service(bytes).await.map(|artifact| (artifact, None))
        } else {
            self.content.put_on_quorum(bytes, copy_timeout).await.map(|copies| (copies.artifact(), Some(copies)))
        };
        stored.map_err(|error| failure.take().unwrap_or_else(|| convert_error(error)))
    }

    /// Also sends content that the service has already: it may be about to delete it.
    async fn store_in_service(&self, bytes: ByteStream) -> Result<ArtifactRef, ArtifactError> {
        let artifact = self.content.put(bytes, None).await?;
        let limit = copy_timeout(artifact.size);
        timeout(limit, self.content.send_to_backing_store(artifact)).await.map_err(|_| {
            ArtifactError::Unavailable(format!("the S3 service did not accept the object within {limit:?}"))
        })??;
        Ok(artifact)
    }

    async fn change_metadata(
        &self,
        name: &ObjectName,
        change: Change,
        conditions: &Preconditions,
    ) -> Result<(), StoreError> {
        let ObjectName { store, key } = name;
        conditions.write(&*self.metadata, store, key, change, |entry| Ok(decode(entry)?.validators())).await.map(drop)
    }
}

#[async_trait]
impl ObjectStore for EmbeddedObjects {
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        conditions: &Preconditions,
    ) -> Result<ObjectInfo, StoreError> {
        let NewObject { content_type, headers, body, max_bytes, expires_ms, abandoned } = object;
        let announced = body.size_hint().lower();
        let limit = max_bytes.map_or(self.max_object, |max_bytes| max_bytes.min(self.max_object));
        let upload = read_body(body, limit)?;
        let large = Arc::clone(&upload.large);
        let (artifact, copies) = tokio::select! {
            biased;
            () = abandoned.cancelled() => return Err(client_gone()),
            Err(error) = self.check_space(name, announced, &large) => return Err(error),
            stored = self.store_content(upload) => stored?,
        };
        let ArtifactRef { digest, size } = artifact;
        let object = ObjectInfo { digest, size, content_type, headers, modified_ms: self.clock.now_ms(), expires_ms };
        // Last, so that the object's name never leads to content that is not there. Of two concurrent uploads the later
        // write wins as a whole.
        let change = Change::SetReference { value: encode(&object), expires_ms, content_bytes: size };
        let write = write_unless_abandoned(&abandoned, self.change_metadata(name, change, conditions));
        if let Some(mut copies) = copies {
            copies.continue_during(write).await?;
            let unconfirmed =
                |error| StoreError::new(Code::OutcomeUnknown, format!("nodes left during the upload: {error}"));
            copies.finish().await.map_err(unconfirmed)?;
        } else {
            write.await?;
        }
        self.metrics.count_upload(size);
        Ok(object)
    }

    async fn head(&self, name: &ObjectName, consistency: Consistency) -> Result<Option<ObjectInfo>, StoreError> {
        let entries = self.metadata.get(&name.store, std::slice::from_ref(&name.key), consistency).await?;
        entries.first().and_then(Option::as_ref).map(decode).transpose()
    }

    async fn read(&self, object: &ObjectInfo, range: Option<Range<u64>>) -> Result<Body, StoreError> {
        let artifact = ArtifactRef { digest: object.digest, size: object.size };
        let range = range.unwrap_or(0..object.size);
        let bytes = range.end.saturating_sub(range.start);
        let failed = |error| StoreError::new(Code::Internal, format!("the object cannot be read: {error}"));
        let chunks = self.content.stream(artifact, range, ReadCaching::KeepCopy).await.map_err(convert_error)?;
        let body = into_body(chunks, bytes).await.map_err(failed)?;
        self.metrics.count_download(bytes);
        Ok(body)
    }

    async fn delete_if(&self, name: &ObjectName, conditions: &Preconditions) -> Result<bool, StoreError> {
        if self.head(name, Consistency::Fresh).await?.is_none() {
            return Ok(false);
        }
        // The content stays until the next repair finds that no object has it.
        self.change_metadata(name, Change::Delete, conditions).await?;
        Ok(true)
    }

    async fn list(
        &self,
        store: &StoreName,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<ObjectPage, StoreError> {
        let KeyPage { entries, has_more } = self.metadata.list(store, range, consistency).await?;
        let objects = entries.into_iter().map(|(key, entry)| Ok((key, decode(&entry)?)));
        Ok(ObjectPage { objects: objects.collect::<Result<_, StoreError>>()?, has_more })
    }

    fn url_keys(&self, store: &StoreName) -> Vec<UrlKey> {
        let keys = self.vault.derive_keys(URL_KEYS, &store.to_string());
        keys.iter().map(|key| UrlKey(*key.expose())).collect()
    }
}

fn convert_error(error: ArtifactError) -> StoreError {
    let message = match &error {
        ArtifactError::Missing(_) => "no reachable node has the content of this object; try again later".to_owned(),
        ArtifactError::Rejected(_)
        | ArtifactError::TooLarge(_)
        | ArtifactError::Unavailable(_)
        | ArtifactError::Internal(_) => error.to_string(),
    };
    StoreError::new(error.code(), message)
}

#[cfg(test)]
mod tests;
