use std::collections::BTreeSet;

use bytes::Bytes;
use bytesize::ByteSize;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use onrush_blobs::{
    BlobUsage,
    fake::{FakeArtifacts, FakePeers, always_fresh, catalog_of, node_info},
};
use onrush_catalog::Catalog;
use onrush_invoke::BodyError;
use onrush_kv::{Write, fake::FakeKeyValueStore};
use onrush_store_api::{conformance::check_object_store, fake::FakeClock};
use onrush_types::{ClusterView, Digest, NodeId};
use tokio::sync::watch;

use super::*;

mod outside;

/// Node 1 of three nodes that all vote.
struct Fixture {
    store: Arc<EmbeddedObjects>,
    metadata: Arc<FakeKeyValueStore>,
    peers: Arc<FakePeers>,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        Self::with(Config::default()).await
    }

    async fn with(config: Config) -> Self {
        Self::open(config, &Arc::default(), catalog_of(&[1, 2, 3])).await
    }

    async fn open(config: Config, metadata: &Arc<FakeKeyValueStore>, catalog: Catalog) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let peers = FakePeers::new();
        peers.add(2, FakeArtifacts::new(dir.path()));
        peers.add(3, FakeArtifacts::new(dir.path()));
        let metadata = Arc::clone(metadata);
        let context = ObjectsContext {
            metadata: metadata.clone(),
            has_metadata: Arc::new(|| true),
            vault: Vault::insecure(),
            clock: Arc::new(FakeClock::at(7)),
            node: StoreContext {
                catalog: watch::Sender::new(Arc::new(catalog)).subscribe(),
                ..store_context(peers.clone())
            },
        };
        let store = EmbeddedObjects::open(config, dir.path().join("objects"), context).await.unwrap();
        Self { store, metadata, peers, dir }
    }

    async fn put(&self, key: &str, body: impl Into<Body>) -> Result<ObjectInfo, StoreError> {
        self.store.put(&name(key), new_object(body)).await
    }

    async fn find(&self, key: &str) -> Option<ObjectInfo> {
        self.store.head(&name(key), Consistency::Fresh).await.unwrap()
    }

    async fn read(&self, key: &str, range: Option<Range<u64>>) -> Bytes {
        let object = self.find(key).await.unwrap();
        self.store.read(&object, range).await.unwrap().collect(usize::MAX).await.unwrap()
    }
}

fn store_context(peers: Arc<FakePeers>) -> StoreContext {
    let nodes = [1, 2, 3].map(|id| (NodeId(id), Arc::new(node_info(id)))).into_iter().collect();
    let view = ClusterView { me: NodeId(1), nodes };
    let voters: BTreeSet<_> = [1, 2, 3].map(NodeId).into();
    let catalog = catalog_of(&[1, 2, 3]);
    StoreContext {
        me: NodeId(1),
        view: watch::Sender::new(Arc::new(view)).subscribe(),
        voters: watch::Sender::new(Arc::new(voters)).subscribe(),
        catalog: watch::Sender::new(Arc::new(catalog)).subscribe(),
        refresh_catalog: always_fresh(),
        peers,
        disk_space: Arc::new(|| None),
    }
}

fn name(key: &str) -> ObjectName {
    let store = StoreName::new("shop".parse().unwrap(), "photos".parse().unwrap());
    ObjectName { store, key: key.parse().unwrap() }
}

fn new_object(body: impl Into<Body>) -> NewObject {
    NewObject::new("text/plain", body.into())
}

/// A body that does not say how large it is.
fn streamed(chunks: Vec<Result<&'static str, BodyError>>) -> Body {
    let frames = chunks.into_iter().map(|chunk| chunk.map(|text| Frame::data(Bytes::from(text))));
    Body::stream(StreamBody::new(stream::iter(frames)))
}

#[tokio::test]
async fn an_object_is_read_back_as_a_whole_and_in_parts() {
    let fixture = Fixture::new().await;
    let stored = fixture.put("a", "0123456789").await.unwrap();
    assert_eq!((stored.size, stored.modified_ms, stored.content_type.as_str()), (10, 7, "text/plain"));
    assert_eq!(fixture.find("a").await, Some(stored.clone()));
    assert_eq!(fixture.read("a", None).await, "0123456789");
    assert_eq!(fixture.read("a", Some(3..5)).await, "34");
    fixture.put("empty", "").await.unwrap();
    assert_eq!(fixture.read("empty", None).await, "");
    let page = fixture.store.list(&name("a").store, &KeyRange::default(), Consistency::Local).await.unwrap();
    assert_eq!(page.objects.first(), Some(&(name("a").key, stored)));
    assert_eq!((page.objects.len(), page.has_more), (2, false));
}

#[tokio::test]
async fn an_upload_whose_client_leaves_after_the_last_byte_is_not_stored() {
    let fixture = Fixture::new().await;
    let first = fixture.put("a", "first").await.unwrap();
    let abandoned = CancellationToken::new();
    let client = abandoned.clone();
    let mut chunks = [Ok::<_, BodyError>(Frame::data(Bytes::from("cancelled")))].into_iter();
    let frames = std::iter::from_fn(move || {
        let chunk = chunks.next();
        if chunk.is_none() {
            client.cancel();
        }
        chunk
    });
    let object = NewObject { abandoned, ..new_object(Body::stream(StreamBody::new(stream::iter(frames)))) };

    assert_eq!(fixture.store.put(&name("a"), object).await.unwrap_err().code(), Code::BadRequest);
    assert_eq!(fixture.find("a").await, Some(first));
}

#[tokio::test]
async fn the_store_conforms() {
    check_object_store(&*Fixture::new().await.store).await;
}

#[tokio::test]
async fn of_two_concurrent_uploads_one_wins_as_a_whole() {
    let fixture = Fixture::new().await;
    for _ in 0..20 {
        let (long, short) = tokio::join!(fixture.put("a", "long text"), fixture.put("a", "text"));
        let found = fixture.find("a").await.unwrap();
        assert!([long.unwrap(), short.unwrap()].contains(&found));
        let text = if found.size == 4 { "text" } else { "long text" };
        assert_eq!(fixture.read("a", None).await, text);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_without_a_majority_stores_no_object() {
    let fixture = Fixture::new().await;
    fixture.peers.set_down(2, true);
    fixture.put("a", "hello").await.unwrap();
    fixture.peers.set_down(3, true);
    let error = fixture.put("b", "other").await.unwrap_err();
    assert!(error.code() == Code::Unavailable && error.to_string().contains("the object is on 1 of 3"), "{error}");
    assert_eq!(fixture.find("b").await, None);
    assert_eq!(fixture.read("a", None).await, "hello", "reads need no other node");
}

#[tokio::test]
async fn a_survey_counts_missing_copies_and_names_unavailable_objects() {
    let fixture = Fixture::new().await;
    fixture.put("a", "on all nodes").await.unwrap();
    fixture.peers.set_down(3, true);
    let lost = fixture.put("b", "on two nodes").await.unwrap();
    fixture.peers.set_down(3, false);
    let survey = fixture.store.survey_copies(Duration::ZERO).await.unwrap();
    assert_eq!(*survey, CopySurvey { missing_copies: 1, ..CopySurvey::default() });

    fixture.peers.set_down(2, true);
    std::fs::remove_file(onrush_blobs::blob_path(&fixture.dir.path().join("objects"), lost.digest)).unwrap();
    let survey = fixture.store.survey_copies(Duration::ZERO).await.unwrap();
    assert_eq!((survey.missing_copies, survey.unavailable), (2, 1));
    assert_eq!(survey.examples, ["photos.shop/b"]);
}

#[tokio::test]
async fn an_upload_ends_at_its_limit_or_with_the_error_of_its_body() {
    let fixture = Fixture::new().await;
    let known = Body::whole("hello");
    let unknown = streamed(vec![Ok("hel"), Ok("lo")]);
    for body in [known, unknown] {
        let object = NewObject { max_bytes: Some(4), ..new_object(body) };
        assert_eq!(fixture.store.put(&name("a"), object).await.unwrap_err().code(), Code::TooLarge);
    }
    let broken = streamed(vec![Ok("hel"), Err(BodyError::new(Code::DeadlineExceeded, "too slow"))]);
    let error = fixture.put("a", broken).await.unwrap_err();
    assert_eq!(error, StoreError::new(Code::DeadlineExceeded, "too slow"));
    assert_eq!((fixture.find("a").await, fixture.store.content.usage()), (None, BlobUsage { blobs: 0, bytes: 0 }));
}

/// The store of the metadata refuses small uploads; see the tests of `onrush-kv`.
#[tokio::test]
async fn a_full_namespace_refuses_large_uploads_before_they_are_received() {
    let fixture = Fixture::with(Config { max_namespace: ByteSize::mib(3), ..Config::default() }).await;
    let large = Bytes::from(vec![7_u8; 2 << 20]);
    fixture.put("a", large.clone()).await.unwrap();
    let beginning = stream::iter([Ok::<_, BodyError>(Frame::data(large.clone()))]);
    let endless = Body::stream(StreamBody::new(beginning.chain(stream::pending())));
    for body in [Body::from(large.clone()), endless] {
        let error = fixture.put("b", body).await.unwrap_err();
        assert!(error.code() == Code::TooLarge && error.to_string().contains("namespace shop"), "{error}");
    }
    // The object that is replaced does not count.
    fixture.put("a", large).await.unwrap();
}

/// The fake store of the metadata has no quota, so only the early check could refuse.
#[tokio::test]
async fn a_small_upload_of_unknown_size_skips_the_early_check_of_space() {
    let fixture = Fixture::with(Config { max_namespace: ByteSize::b(1), ..Config::default() }).await;
    fixture.put("a", "123456").await.unwrap();
    fixture.put("b", streamed(vec![Ok("12"), Ok("34")])).await.unwrap();
}

#[tokio::test]
async fn an_object_expires_and_a_deleted_one_is_gone() {
    let fixture = Fixture::new().await;
    let object = NewObject { expires_ms: Some(5_000), ..new_object("hello") };
    fixture.store.put(&name("a"), object).await.unwrap();
    fixture.put("b", "hello").await.unwrap();
    assert_eq!(fixture.store.delete(&name("b")).await, Ok(true));
    assert_eq!(fixture.store.delete(&name("b")).await, Ok(false));
    assert_eq!(fixture.read("a", None).await, "hello");
    fixture.metadata.set_time(5_000);
    assert_eq!(fixture.find("a").await, None);
}

#[tokio::test(start_paused = true)]
async fn content_is_deleted_after_its_last_object() {
    let fixture = Fixture::new().await;
    for (key, text) in [("a", "shared"), ("b", "shared"), ("c", "other")] {
        fixture.put(key, text).await.unwrap();
    }
    let stop = CancellationToken::new();
    let running = tokio::spawn(fixture.store.clone().run(stop.clone()));
    for key in ["a", "c"] {
        fixture.store.delete(&name(key)).await.unwrap();
    }
    let wait_for_blobs = async |count| {
        let met = async {
            while fixture.store.content.usage().blobs != count {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
        };
        tokio::time::timeout(Duration::from_hours(5), met).await.expect("the content is deleted in time");
    };
    wait_for_blobs(1).await;
    assert_eq!(fixture.read("b", None).await, "shared");
    fixture.store.delete(&name("b")).await.unwrap();
    wait_for_blobs(0).await;
    stop.cancel();
    running.await.unwrap();
}

#[tokio::test]
async fn missing_content_is_an_error_that_may_pass() {
    let fixture = Fixture::new().await;
    let object = ObjectInfo { digest: Digest([9; 32]), ..fixture.put("a", "hello").await.unwrap() };
    let error = fixture.store.read(&object, None).await.unwrap_err();
    assert!(error.code() == Code::Unavailable && error.to_string().contains("no reachable node"), "{error}");
}

#[tokio::test]
async fn an_invalid_setting_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let context = ObjectsContext {
        metadata: Arc::new(FakeKeyValueStore::default()),
        has_metadata: Arc::new(|| true),
        vault: Vault::insecure(),
        clock: Arc::new(FakeClock::default()),
        node: store_context(FakePeers::new()),
    };
    let config = Config { copies: 0, ..Config::default() };
    let error = EmbeddedObjects::open(config, dir.path().to_owned(), context).await.err().unwrap();
    assert!(error.to_string().contains("copies"), "{error}");
}

#[tokio::test]
async fn each_store_signs_urls_with_a_key_of_its_own() {
    let fixture = Fixture::new().await;
    let other = StoreName::new("blog".parse().unwrap(), "photos".parse().unwrap());
    let keys = fixture.store.url_keys(&name("a").store);
    assert!(keys.len() == 1 && keys != fixture.store.url_keys(&other));
}

#[tokio::test]
async fn an_object_that_cluster_version_7_has_stored_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let content = include_bytes!("../../tests/golden/version-7/small.content");
    std::fs::create_dir(dir.path().join("4c")).unwrap();
    let file = dir.path().join("4c/4c47b3e816fbe7d40cef9f665ba8f0be1ae68b5e8e7ed70f5b6bab7f70528e8f");
    std::fs::write(file, content).unwrap();
    let metadata = Arc::new(FakeKeyValueStore::default());
    let value = Bytes::from_static(include_bytes!("../../tests/golden/version-7/small.name"));
    let change = Change::SetReference { value, expires_ms: None, content_bytes: 6 };
    metadata.write(&name("a").store, vec![Write::new(name("a").key, change)]).await.unwrap();

    let context = ObjectsContext {
        metadata,
        has_metadata: Arc::new(|| true),
        vault: Vault::insecure(),
        clock: Arc::new(FakeClock::default()),
        node: store_context(FakePeers::new()),
    };
    let store = EmbeddedObjects::open(Config::default(), dir.path().to_owned(), context).await.unwrap();
    let object = store.head(&name("a"), Consistency::Fresh).await.unwrap().unwrap();
    assert_eq!(store.read(&object, None).await.unwrap().collect(9).await.unwrap(), content[..]);
}
