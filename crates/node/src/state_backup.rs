//! The files of a backup, in the order in which they are sent:
//!
//! | file | content |
//! |---|---|
//! | `catalog` | the catalog |
//! | `artifacts/SHA256` | the code of a function |
//! | `keys/NUMBER` | some keys |
//! | `calls/NUMBER` | some rows of asynchronous calls, schedules and workflows |
//! | `objects/SHA256` | the content of an object |
//! | `object-names/NUMBER` | some objects |
//! | `manifest.json` | what the backup has and lacks |
//!
//! A build ignores the files that it does not know, so older builds can restore the rest.

mod content; // code and objects, verified
mod manifest;
mod writer; // sends files in chunks

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::TryStreamExt as _;
use onrush_api::{BackupOptions, BackupSource, BackupStream};
use onrush_catalog::{ArtifactStore, Catalog, CatalogStore};
use onrush_kv::{Consistency, Entry, EntryKey, KeyValueStore as _, StoreError};
use onrush_kv_raft::{GroupHost, ReplicatedStore, StoreGroup, encode_backup_part};
use onrush_objects::{EmbeddedObjects, content_of};
use onrush_proto::{
    catalog::encode_catalog,
    group_snapshots::{GroupSnapshotsClient, PartStream},
    stores::decode_key_space,
};
use onrush_seams::WallClock;
use onrush_store_api::CALL_BODIES_STORE;
use onrush_trust::PrivateNetwork;
use onrush_types::{ArtifactRef, Code, Digest};

pub use self::manifest::{BackupManifest, ObjectCoverage};
use self::{
    content::{ContentError, ContentSource, write_content},
    writer::BackupWriter,
};
use crate::{context::NodeContext, function_data::FunctionData, node_base::NodeBase};

/// The file with the catalog.
pub const CATALOG: &str = "catalog";
/// The file with the [`BackupManifest`].
pub const MANIFEST: &str = "manifest.json";
/// The folder with the code of functions, named by its sha256.
pub const ARTIFACTS: &str = "artifacts/";
/// The folder with the content of objects, named by its sha256.
pub const OBJECTS: &str = "objects/";
pub(crate) const KEYS: &str = "keys/";
pub(crate) const CALLS: &str = "calls/";
pub(crate) const OBJECT_NAMES: &str = "object-names/";

/// Reads the state of a cluster for backups.
pub(crate) struct StateBackup {
    catalog: Arc<dyn CatalogStore>,
    catalog_timeout: Duration,
    host: Arc<GroupHost>,
    peers: GroupSnapshotsClient,
    artifacts: Arc<dyn ArtifactStore>,
    objects: Arc<EmbeddedObjects>,
    trust: Option<Arc<PrivateNetwork>>,
    clock: Arc<dyn WallClock>,
}

/// One state of the catalog and of each group.
struct ClusterSnapshot {
    calls: PartStream,
    keys: PartStream,
    object_names: PartStream,
    catalog: Arc<Catalog>,
}

/// A backup that is being sent.
struct RunningBackup {
    source: Arc<StateBackup>,
    options: BackupOptions,
    writer: BackupWriter,
    manifest: BackupManifest,
    /// The content of objects that was sent.
    sent: BTreeSet<Digest>,
}

impl StateBackup {
    pub(crate) fn new(
        base: &NodeBase,
        context: &NodeContext,
        catalog: Arc<dyn CatalogStore>,
        artifacts: Arc<dyn ArtifactStore>,
        data: &FunctionData,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            catalog_timeout: base.settings.tune.api.fresh_timeout,
            host: Arc::clone(&data.group_host),
            peers: GroupSnapshotsClient::new(context.connect_peers()),
            artifacts,
            objects: Arc::clone(&data.objects),
            trust: base.trust.clone(),
            clock: Arc::clone(&context.clock),
        })
    }

    /// Reads each state before the states that it refers to: a call has its body and its function, and a call that has
    /// finished has its effects on keys and objects.
    async fn take_snapshot(&self) -> Result<ClusterSnapshot, StoreError> {
        // So that this node knows which groups exist.
        self.read_catalog().await?;
        let calls = self.host.backup(StoreGroup::Calls, &self.peers).await?;
        let keys = self.host.backup(StoreGroup::Keys, &self.peers).await?;
        let object_names = self.host.backup(StoreGroup::Objects, &self.peers).await?;
        Ok(ClusterSnapshot { calls, keys, object_names, catalog: self.read_catalog().await? })
    }

    async fn read_catalog(&self) -> Result<Arc<Catalog>, StoreError> {
        let catalog = self.catalog.fresh(self.catalog_timeout).await;
        catalog.map_err(|error| StoreError::new(error.code(), error.to_string()))
    }

    async fn find_object(&self, name: &EntryKey) -> Result<Option<Entry>, StoreError> {
        let names = ReplicatedStore::new(Arc::clone(&self.host), StoreGroup::Objects);
        let found = names.get(&name.store, std::slice::from_ref(&name.key), Consistency::Fresh).await?;
        Ok(found.into_iter().next().flatten())
    }
}

#[async_trait]
impl BackupSource for StateBackup {
    async fn start(self: Arc<Self>, options: BackupOptions) -> Result<BackupStream, StoreError> {
        let snapshot = self.take_snapshot().await?;
        let shared_keys = self.trust.as_ref().and_then(|trust| trust.shared_keys());
        let has_s3 = self.objects.is_in_service();
        let manifest = BackupManifest {
            created_ms: self.clock.now_ms(),
            key_id: shared_keys.map(|keys| keys.current().id().to_string()),
            has_calls: true,
            has_s3,
            coverage: match (options.with_objects.unwrap_or(!has_s3), has_s3) {
                (true, _) => ObjectCoverage::Content,
                (false, true) => ObjectCoverage::Names,
                (false, false) => ObjectCoverage::Nothing,
            },
            ..BackupManifest::default()
        };

        let (writer, chunks) = BackupWriter::new();
        let mut backup = RunningBackup { source: self, options, writer, manifest, sent: BTreeSet::new() };
        // Ends at the next chunk after the client has gone.
        tokio::spawn(async move {
            if let Err(error) = backup.write_files(snapshot).await {
                backup.writer.fail(error).await;
            }
        });
        Ok(chunks)
    }
}

impl RunningBackup {
    async fn write_files(&mut self, snapshot: ClusterSnapshot) -> Result<(), StoreError> {
        self.writer.write(CATALOG, encode_catalog(&snapshot.catalog).into()).await?;
        self.write_code(&snapshot.catalog).await?;
        self.write_parts(KEYS, snapshot.keys).await?;
        self.write_parts(CALLS, snapshot.calls).await?;
        self.write_object_parts(snapshot.object_names).await?;

        let manifest = serde_json::to_vec_pretty(&self.manifest);
        let manifest = manifest.map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
        self.writer.write(MANIFEST, manifest.into()).await
    }

    async fn write_code(&mut self, catalog: &Catalog) -> Result<(), StoreError> {
        let versions = catalog.retained_versions();
        let artifacts = versions.flat_map(|version| version.spec.artifacts().map(move |it| (it.digest, (it, version))));
        for (artifact, version) in artifacts.collect::<BTreeMap<_, _>>().into_values() {
            let source = ContentSource::Code(&*self.source.artifacts);
            match write_content(&self.writer, source, artifact, true).await {
                Ok(()) => {}
                Err(ContentError::Unreadable(error)) => {
                    self.skip(format!("the code of {} version {}", version.function, version.number), &error)?;
                }
                Err(ContentError::Interrupted(error)) => return Err(error),
            }
        }
        Ok(())
    }

    async fn write_parts(&self, folder: &str, mut parts: PartStream) -> Result<(), StoreError> {
        let mut number = 0;
        while let Some(part) = parts.try_next().await? {
            number += 1;
            self.writer.write(&format!("{folder}{number:08}"), part).await?;
        }
        Ok(())
    }

    /// Writes the names of each part after their content.
    async fn write_object_parts(&mut self, mut parts: PartStream) -> Result<(), StoreError> {
        let mut number = 0;
        while let Some(part) = parts.try_next().await? {
            let names = decode_key_space(&part).map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
            let included = self.write_objects(names.read(|reader| reader.entries().collect())?).await?;
            if !included.is_empty() {
                number += 1;
                self.writer.write(&format!("{OBJECT_NAMES}{number:08}"), encode_backup_part(&names, included)).await?;
            }
        }
        Ok(())
    }

    /// Sends the content of objects. Returns the names that the backup includes.
    async fn write_objects(&mut self, names: Vec<(EntryKey, Entry)>) -> Result<Vec<(EntryKey, Entry)>, StoreError> {
        let mut included = Vec::new();
        for (name, entry) in names {
            // The large bodies of calls belong to their rows, and a bucket keeps them only until the calls expire.
            let is_body = name.store.name.as_str() == CALL_BODIES_STORE;
            let coverage = if is_body { ObjectCoverage::Content } else { self.manifest.coverage };
            let entry = match coverage {
                ObjectCoverage::Content => self.write_object(&name, entry).await?,
                ObjectCoverage::Names | ObjectCoverage::Nothing => Some(entry),
            };
            let Some(entry) = entry else { continue };

            self.manifest.objects += u64::from(!is_body);
            if coverage != ObjectCoverage::Nothing {
                included.push((name, entry));
            }
        }
        Ok(included)
    }

    /// Sends the content of an object. Returns its entry, which is a later one if the object was replaced and its
    /// content deleted during the backup. `None` if it was deleted, or is skipped.
    async fn write_object(&mut self, name: &EntryKey, mut entry: Entry) -> Result<Option<Entry>, StoreError> {
        loop {
            let written = match content_of(&entry) {
                Ok(content) => self.write_object_content(content).await,
                Err(error) => Err(ContentError::Unreadable(error)),
            };
            let error = match written {
                Ok(()) => return Ok(Some(entry)),
                Err(ContentError::Unreadable(error)) => error,
                Err(ContentError::Interrupted(error)) => {
                    return Err(StoreError::new(error.code(), format!("{}: {error}", describe_object(name))));
                }
            };
            match self.source.find_object(name).await? {
                None => return Ok(None),
                Some(current) if current.revision != entry.revision => entry = current,
                Some(_) => return self.skip(describe_object(name), &error).map(|()| None),
            }
        }
    }

    async fn write_object_content(&mut self, content: ArtifactRef) -> Result<(), ContentError> {
        if !self.sent.contains(&content.digest) {
            // A bucket has no second copy to fall back to, and each download from it has a price.
            let verifies_first = !self.manifest.has_s3 || self.options.skips_unreadable;
            write_content(&self.writer, ContentSource::Objects(&self.source.objects), content, verifies_first).await?;
            self.sent.insert(content.digest);
        }
        Ok(())
    }

    /// Lists something that cannot be read, if the client allows that.
    fn skip(&mut self, what: String, error: &StoreError) -> Result<(), StoreError> {
        if !self.options.skips_unreadable {
            let why = format!("{what} cannot be read: {error}. To leave it out of the backup, use --skip-unreadable");
            return Err(StoreError::new(error.code(), why));
        }
        self.manifest.unreadable.push(what);
        Ok(())
    }
}

pub(crate) fn describe_object(name: &EntryKey) -> String {
    format!("object {:?} of store {}", name.key, name.store)
}
