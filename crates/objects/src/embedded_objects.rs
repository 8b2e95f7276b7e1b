//! [`EmbeddedObjects`], the implementation of [`ObjectStore`] on the cluster's own disks.

use std::{convert::Infallible, future::pending, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use http_body::Body as _;
use onrush_artifacts::{BlobCopies, BlobReferences, LocalArtifactStore, OpenedRange, StoreContent, StoreContext};
use onrush_catalog::{ArtifactError, ArtifactStore, ByteStream};
use onrush_invoke::Body;
use onrush_kv::{
    Change, Condition, Conflict, Consistency, KeyPage, KeyRange, KeyValueStore, StoreError, Write,
    exceeded_content_quota,
};
use onrush_seams::WallClock;
use onrush_state::{NewObject, ObjectCondition, ObjectInfo, ObjectName, ObjectPage, ObjectStore, UrlKey};
use onrush_trust::Vault;
use onrush_types::{ArtifactRef, Code, StoreName};
use tokio::{
    sync::{Mutex, Notify, mpsc},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{
    Config,
    config::copy_timeout,
    content_references::ContentReferences,
    file_body::{read_file, read_stream},
    metadata::{decode, encode},
    metrics::ObjectMetrics,
    outside::{S3Content, SERVICE, ServiceSync, context_with},
    upload::{SMALL_UPLOAD, UploadBody, read_body},
};

/// The purpose of the keys that sign URLs.
const URL_KEYS: &str = "object urls";

/// New objects that wait for their further copies. When there are more, the next repair makes those.
const COPY_QUEUE: usize = 4_096;

/// How many new objects are copied at the same time.
const CONCURRENT_COPIES: usize = 8;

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
    Content(#[from] onrush_artifacts::Error),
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
    service: Option<ServiceSync>,
    vault: Vault,
    clock: Arc<dyn WallClock>,
    metrics: ObjectMetrics,
    /// New objects that a majority of the voters has, but maybe not yet all nodes that should.
    new_objects: mpsc::Sender<ArtifactRef>,
    /// Taken by [`run`](Self::run).
    copy_queue: Mutex<mpsc::Receiver<ArtifactRef>>,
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
        let references: Arc<dyn BlobReferences> =
            Arc::new(ContentReferences { metadata: Arc::clone(&metadata), has_metadata });
        let settings = config.content_store();
        let s3 = config.s3.as_ref().map(S3Content::new).transpose().map_err(Error::Service)?.map(Arc::new);
        let stored_on = s3.as_ref().map_or_else(|| node.clone(), |s3| context_with(Arc::clone(s3), &node));
        let content =
            LocalArtifactStore::open_for(StoreContent::Objects, Arc::clone(&references), settings, dir, stored_on)
                .await?;
        let service = s3.map(|service| ServiceSync {
            service,
            content: Arc::clone(&content),
            references,
            node,
            clock: Arc::clone(&clock),
            collect_after: config.collect_after,
        });
        let (new_objects, copy_queue) = mpsc::channel(COPY_QUEUE);
        Ok(Arc::new(Self {
            max_object: config.max_object.0,
            max_namespace: config.max_namespace.0,
            metadata,
            content,
            service,
            vault,
            clock,
            metrics: ObjectMetrics::new(),
            new_objects,
            copy_queue: Mutex::new(copy_queue),
        }))
    }

    /// The store of the content, for requests of other nodes.
    pub fn content(&self) -> Arc<dyn ArtifactStore> {
        self.content.clone()
    }

    /// Copies new objects, repairs missing copies and deletes unused content, until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let repair = Arc::clone(&self.content).run(stop.clone());
        let copies = stop.run_until_cancelled(self.copy_new_objects());
        let usage = stop.run_until_cancelled(self.report_usage());
        let service = stop.run_until_cancelled(async {
            match &self.service {
                Some(service) => service.run().await,
                None => pending().await,
            }
        });
        tokio::join!(repair, copies, usage, service);
    }

    /// Copies new objects to all nodes that should hold them. [`put`](ObjectStore::put) waits for a majority only.
    async fn copy_new_objects(&self) {
        let mut queue = self.copy_queue.lock().await;
        let new_objects = stream::poll_fn(|cx| queue.poll_recv(cx));
        new_objects.for_each_concurrent(CONCURRENT_COPIES, |object| self.content.copy_to_holders(object)).await;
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
        Err(StoreError::new(Code::TooLarge, exceeded_content_quota(namespace, needed, self.max_namespace)))
    }

    /// The condition for the metadata of an object.
    async fn convert_condition(&self, name: &ObjectName, condition: ObjectCondition) -> Result<Condition, StoreError> {
        let expected = match condition {
            ObjectCondition::None => return Ok(Condition::None),
            ObjectCondition::Absent => return Ok(Condition::Absent),
            ObjectCondition::Unchanged(digest) => digest,
        };
        let keys = std::slice::from_ref(&name.key);
        let found = self.metadata.get(&name.store, keys, Consistency::Fresh).await?.into_iter().next().flatten();
        let revision = found.as_ref().map(|entry| entry.revision);
        let present = found.as_ref().map(decode).transpose()?.map(|object| object.digest);
        match revision {
            Some(revision) if present == Some(expected) => Ok(Condition::Revision(revision)),
            Some(_) | None => Err(Conflict { key: name.key.clone(), revision }.into()),
        }
    }

    /// Stores content on a majority of the voters, or in the S3 service. In the first case, also returns its copies.
    async fn store_content(&self, upload: UploadBody) -> Result<(ArtifactRef, Option<BlobCopies<'_>>), StoreError> {
        let UploadBody { bytes, failure, .. } = upload;
        let stored = if self.service.is_some() {
            self.store_in_service(bytes).await.map(|artifact| (artifact, None))
        } else {
            self.content.put_on_majority(bytes, copy_timeout).await.map(|copies| (copies.artifact(), Some(copies)))
        };
        stored.map_err(|error| failure.take().unwrap_or_else(|| convert_error(error)))
    }

    /// Also sends content that the service has already: it may be about to delete it.
    async fn store_in_service(&self, bytes: ByteStream) -> Result<ArtifactRef, ArtifactError> {
        let artifact = self.content.put(bytes, None).await?;
        let limit = copy_timeout(artifact.size);
        timeout(limit, self.content.send_copy(artifact, SERVICE)).await.map_err(|_| {
            ArtifactError::Unavailable(format!("the S3 service did not accept the object within {limit:?}"))
        })??;
        Ok(artifact)
    }

    async fn write_metadata(
        &self,
        name: &ObjectName,
        object: &ObjectInfo,
        condition: ObjectCondition,
    ) -> Result<(), StoreError> {
        let change =
            Change::SetReference { value: encode(object), expires_ms: object.expires_ms, content_bytes: object.size };
        let condition = self.convert_condition(name, condition).await?;
        self.metadata.write(&name.store, vec![Write { key: name.key.clone(), condition, change }]).await.map(drop)
    }
}

#[async_trait]
impl ObjectStore for EmbeddedObjects {
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        condition: ObjectCondition,
    ) -> Result<ObjectInfo, StoreError> {
        let NewObject { content_type, body, max_bytes, expires_ms } = object;
        let announced = body.size_hint().lower();
        let limit = max_bytes.map_or(self.max_object, |max_bytes| max_bytes.min(self.max_object));
        let upload = read_body(body, limit)?;
        let large = Arc::clone(&upload.large);
        let (artifact, copies) = tokio::select! {
            biased;
            Err(error) = self.check_space(name, announced, &large) => return Err(error),
            stored = self.store_content(upload) => stored?,
        };
        let ArtifactRef { digest, size } = artifact;
        let object = ObjectInfo { digest, size, content_type, modified_ms: self.clock.now_ms(), expires_ms };
        // Last, so that the object's name never leads to content that is not there. Of two concurrent uploads the later
        // write wins as a whole.
        let write = self.write_metadata(name, &object, condition);
        if let Some(mut copies) = copies {
            copies.continue_during(write).await?;
            if !copies.is_complete() {
                // If the queue is full, the next repair copies the object.
                let _is_queued = self.new_objects.try_send(artifact).is_ok();
            }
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
        let body = match self.content.open_range(artifact, range.clone()).await.map_err(convert_error)? {
            OpenedRange::Stored(path) => read_file(path, range).await.map_err(failed)?,
            OpenedRange::Arriving(content) => read_stream(content, bytes),
        };
        self.metrics.count_download(bytes);
        Ok(body)
    }

    async fn delete(&self, name: &ObjectName) -> Result<bool, StoreError> {
        if self.head(name, Consistency::Fresh).await?.is_none() {
            return Ok(false);
        }
        // The content stays until the next repair finds that no object has it.
        self.metadata.write(&name.store, vec![Write::new(name.key.clone(), Change::Delete)]).await?;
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
