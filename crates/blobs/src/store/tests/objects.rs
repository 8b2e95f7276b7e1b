//! A store for objects: its references come from elsewhere, and it deletes surplus copies.

use super::*;
use crate::fake::FakeReferences;

/// The same node with a store for objects in another directory. All nodes vote, and each blob has one copy more than
/// half of them.
async fn object_store(fixture: &Fixture) -> (Arc<LocalArtifactStore>, Arc<FakeReferences>) {
    // The catalog belongs to a cluster, or nothing would be deleted.
    fixture.deploy(&[]);
    let references = Arc::<FakeReferences>::default();
    let links = fixture.store.state.links.clone();
    let dir = fixture.dir.path().join("objects");
    let config = Config { copies: 1, ..Config::default() };
    let listed = Arc::clone(&references) as Arc<dyn BlobReferences>;
    let store = LocalArtifactStore::open_for(StoreContent::Objects, listed, None, config, dir, links).await.unwrap();
    (store, references)
}

/// A blob on this node that only nodes 2 and 3 should hold.
async fn put_surplus(store: &LocalArtifactStore) -> (Vec<u8>, ArtifactRef) {
    let is_local = |artifact: ArtifactRef| store.state.placement().is_holder(NodeId(1), artifact.digest);
    let bytes = (0..=u8::MAX).map(|byte| vec![byte; 9]).find(|bytes| !is_local(artifact_of(bytes))).unwrap();
    let artifact = store.put(stream_of(&bytes), None).await.unwrap();
    (bytes, artifact)
}

#[tokio::test(start_paused = true)]
async fn a_surplus_copy_is_deleted_once_all_holders_have_theirs() {
    let fixture = Fixture::new(Config::default()).await;
    let (store, references) = object_store(&fixture).await;
    let (bytes, artifact) = put_surplus(&store).await;
    references.set(&[artifact]);
    let others = [fixture.add_peer(2), fixture.add_peer(3)];
    others[0].add(&bytes);
    tokio::time::advance(Duration::from_secs(3_601)).await;
    assert_eq!(store.state.repair().await.unwrap(), RepairReport::default(), "node 3 has no copy yet");
    others[1].add(&bytes);
    assert_eq!(store.state.repair().await.unwrap(), RepairReport { removed: 1, ..RepairReport::default() });
    assert_eq!(store.usage(), BlobUsage { blobs: 0, bytes: 0 });
    // It is pulled again when it is read here.
    assert_eq!(fs::read(store.open(artifact).await.unwrap()).unwrap(), bytes);
}

#[tokio::test(start_paused = true)]
async fn deleted_content_is_collected_within_minutes_when_the_disk_is_full() {
    let fixture = Fixture::new(Config::default()).await;
    let (store, references) = object_store(&fixture).await;
    references.set(&[]);
    store.put(stream_of(b"deleted"), None).await.unwrap();
    tokio::time::advance(Duration::from_secs(61)).await;
    let unnamed_yet = store.put(stream_of(b"uploading"), None).await.unwrap();
    assert_eq!(store.state.repair().await.unwrap().removed, 0);

    fixture.disk.lock().unwrap().free = 0;
    let error = store.put(stream_of(b"refused"), None).await.unwrap_err();
    assert!(error.to_string().contains("returns within minutes"), "{error}");
    assert_eq!(store.state.repair().await.unwrap().removed, 1);
    assert_eq!(store.usage(), BlobUsage { blobs: 1, bytes: unnamed_yet.size });
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_list_of_references_deletes_nothing() {
    let fixture = Fixture::new(Config::default()).await;
    let (store, references) = object_store(&fixture).await;
    let artifact = store.put(stream_of(b"hello"), None).await.unwrap();
    tokio::time::advance(Duration::from_secs(3_601)).await;
    assert!(store.state.repair().await.is_err());
    references.set(&[]);
    assert_eq!(store.state.repair().await.unwrap().removed, 1);
    assert_eq!(store.local_size(artifact.digest).await, None);
}

#[tokio::test]
async fn messages_name_the_settings_of_objects() {
    let fixture = Fixture::new(Config::default()).await;
    let links = fixture.store.state.links.clone();
    let config = Config { max_artifact: ByteSize(4), ..Config::default() };
    let references = Arc::<FakeReferences>::default();
    let dir = fixture.dir.path().join("objects");
    let store =
        LocalArtifactStore::open_for(StoreContent::Objects, references, None, config, dir, links).await.unwrap();
    let error = store.put(stream_of(b"hello"), None).await.unwrap_err();
    assert_eq!(error.to_string(), "an object has at most 4 bytes (objects.max-object)");
}
