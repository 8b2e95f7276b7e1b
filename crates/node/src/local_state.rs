//! The stores of a single process without a cluster: `onrush serve`.

use std::{collections::BTreeSet, ops::Range, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_blobs::StoreContext;
use onrush_catalog::{ArtifactError, ArtifactPeers, ByteStream, Catalog, Inventory, InventoryRequest};
use onrush_kv::{MemoryStore, Quota};
use onrush_objects::{EmbeddedObjects, ObjectsContext};
use onrush_seams::{SystemClock, WallClock};
use onrush_store_api::ClusterState;
use onrush_system::DiskSpace;
use onrush_trust::{SharedKeys, Vault};
use onrush_types::{ArtifactRef, ClusterView, Digest, NodeId};
use tokio::sync::watch;

/// Keys in memory and objects in `dir`, which must be empty, with the limits of a cluster. Signed URLs end with the
/// process.
///
/// # Errors
/// The directory cannot be used, or the operating system provides no random numbers.
pub async fn open_local_state(dir: PathBuf) -> anyhow::Result<ClusterState> {
    let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
    let stores = onrush_kv_raft::Config::default();
    let objects = onrush_objects::Config::default();
    let quota = Quota { content_bytes: objects.max_namespace.0, ..stores.quota() };
    let me = NodeId(1);
    let disk = dir.clone();
    let context = ObjectsContext {
        metadata: MemoryStore::new(Arc::clone(&clock), quota),
        has_metadata: Arc::new(|| true),
        vault: Vault::new(SharedKeys::random()?),
        clock: Arc::clone(&clock),
        node: StoreContext {
            me,
            view: watch::Sender::new(Arc::new(ClusterView::empty(me))).subscribe(),
            voters: watch::Sender::new(Arc::new(BTreeSet::from([me]))).subscribe(),
            catalog: watch::Sender::new(Arc::new(Catalog::default())).subscribe(),
            refresh_catalog: Arc::new(|| Box::pin(std::future::ready(Ok(())))),
            peers: Arc::new(NoPeers),
            disk_space: Arc::new(move || DiskSpace::of(&disk)),
        },
    };
    let objects = EmbeddedObjects::open(objects, dir, context).await?;
    Ok(ClusterState {
        keys: MemoryStore::new(Arc::clone(&clock), quota),
        objects: Some(objects),
        clock,
        platform: onrush_store_api::PlatformHandle::default(),
    })
}

/// There are no other nodes.
struct NoPeers;

#[async_trait]
impl ArtifactPeers for NoPeers {
    async fn size_on(&self, _: NodeId, _: Digest) -> Result<Option<u64>, ArtifactError> {
        Ok(None)
    }

    async fn push(&self, _: NodeId, _: ArtifactRef, _: ByteStream) -> Result<(), ArtifactError> {
        Err(ArtifactError::Unavailable("there is no other node".to_owned()))
    }

    async fn pull(&self, _: NodeId, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        Err(ArtifactError::Missing(digest))
    }

    async fn pull_range(&self, _: NodeId, artifact: ArtifactRef, _: Range<u64>) -> Result<Bytes, ArtifactError> {
        Err(ArtifactError::Missing(artifact.digest))
    }

    async fn inventory_of(&self, _: NodeId, _: InventoryRequest) -> Result<Inventory, ArtifactError> {
        Err(ArtifactError::Unavailable("there is no other node".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use onrush_invoke::Body;
    use onrush_kv::Consistency;
    use onrush_store_api::{NewObject, ObjectName};
    use onrush_types::StoreName;

    use super::*;

    #[tokio::test]
    async fn an_object_is_stored_without_a_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let state = open_local_state(dir.path().join("objects")).await.unwrap();
        let objects = state.objects.unwrap();
        let store = StoreName::new("default".parse().unwrap(), "photos".parse().unwrap());
        let name = ObjectName { store, key: "a".parse().unwrap() };
        let object = NewObject::new("text/plain", Body::from("hello"));
        let stored = objects.put(&name, object).await.unwrap();
        assert_eq!(objects.head(&name, Consistency::Fresh).await.unwrap(), Some(stored.clone()));
        assert_eq!(objects.read(&stored, None).await.unwrap().collect(9).await.unwrap(), "hello");
    }
}
