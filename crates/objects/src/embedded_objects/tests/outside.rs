//! Objects whose content is in an outside S3 service.

use futures::TryStreamExt as _;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::*;
use crate::{
    S3Config,
    outside::{UnusedContent, test_service::TestService},
};

/// A cluster with an S3 service. The test opens its node 1, each time with an empty disk.
struct S3Cluster {
    config: Config,
    metadata: Arc<FakeKeyValueStore>,
    catalog: Catalog,
}

impl S3Cluster {
    fn new(service: &TestService) -> Self {
        let config = Config { s3: Some(service.config.clone()), ..Config::default() };
        Self { config, metadata: Arc::default(), catalog: catalog_of(&[1, 2, 3]) }
    }

    fn s3(&mut self) -> &mut S3Config {
        self.config.s3.as_mut().unwrap()
    }

    async fn open_node(&self) -> Fixture {
        Fixture::open(self.config.clone(), &self.metadata, self.catalog.clone()).await
    }
}

impl Fixture {
    /// One round, after which `collect-after` counts as passed.
    async fn collect(&self, unused: &mut UnusedContent) {
        let S3Collector { folder, references, node, .. } = self.store.service.as_ref().unwrap();
        let collector = S3Collector {
            progress: onrush_progress::Progress::default(),
            folder: folder.clone(),
            references: references.clone(),
            node: node.clone(),
            collect_after: Duration::from_nanos(1),
        };
        collector.collect(unused).await.unwrap();
    }

    async fn run_until(&self, what: &str, is_done: impl Fn() -> bool) {
        let done = async {
            while !is_done() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::select! {
            () = self.store.clone().run(CancellationToken::new()) => unreachable!("it is not stopped"),
            done = timeout(Duration::from_secs(60), done) => assert!(done.is_ok(), "timed out waiting until {what}"),
        }
    }
}

fn key_of(object: &ObjectInfo) -> String {
    let digest = object.digest.to_string();
    format!("onrush/{}/{digest}", &digest[..2])
}

fn content(seed: u8, size: usize) -> Bytes {
    (0..size).map(|index| u8::try_from(index % 251).unwrap() ^ seed).collect()
}

#[tokio::test]
async fn the_store_conforms_with_an_outside_service() {
    let service = TestService::start().await;
    check_object_store(&*S3Cluster::new(&service).open_node().await.store).await;
    assert_eq!(service.refused(), 0);
}

#[tokio::test]
async fn content_in_the_service_needs_no_copies() {
    let service = TestService::start().await;
    service.refuse_conditions();
    let cluster = S3Cluster::new(&service);
    let first = cluster.open_node().await;
    let stored = first.put("a", "hello").await.unwrap();
    assert_eq!(service.keys(), [key_of(&stored), "onrush/cluster".to_owned()]);
    assert!(first.peers.pushes().is_empty(), "no other node gets a copy");
    assert_eq!(*first.store.survey_copies(Duration::ZERO).await.unwrap(), CopySurvey::default());
    assert_eq!(cluster.open_node().await.read("a", Some(1..4)).await, "ell");
}

#[tokio::test]
async fn a_range_fetches_only_that_range_and_a_backup_keeps_no_copy() {
    let service = TestService::start().await;
    let cluster = S3Cluster::new(&service);
    let video = content(0, 2 << 20);
    let ObjectInfo { digest, size, .. } = cluster.open_node().await.put("a", video.clone()).await.unwrap();
    let node = cluster.open_node().await;
    let sent_before = service.sent_bytes();
    assert!(node.read("a", Some(1_500_000..1_501_000)).await == video[1_500_000..1_501_000]);
    assert_eq!(service.sent_bytes() - sent_before, 1_000);

    let chunks = node.store.stream_content(ArtifactRef { digest, size }).await.unwrap();
    assert!(chunks.try_collect::<Vec<_>>().await.unwrap().concat() == video);
    assert_eq!(node.store.content.usage().blobs, 0);
}

#[tokio::test]
async fn damaged_content_in_the_service_is_not_read_to_its_end() {
    let service = TestService::start().await;
    let cluster = S3Cluster::new(&service);
    for size in [100, 1 << 20] {
        let stored = cluster.open_node().await.put("a", content(0, size)).await.unwrap();
        service.edit(|files| drop(files.insert(key_of(&stored), content(1, size))));
        let node = cluster.open_node().await;
        let read = async { node.store.read(&stored, None).await.ok()?.collect(usize::MAX).await.ok() };
        assert!(read.await.is_none(), "{size} bytes");
    }
}

#[tokio::test]
async fn a_full_cache_evicts_only_what_the_service_has() {
    let service = TestService::start().await;
    let mut cluster = S3Cluster::new(&service);
    cluster.config.max_object = ByteSize::kib(400);
    cluster.config.max_total = ByteSize::kib(1_300);
    let node = cluster.open_node().await;
    let only_here = node.put("only here", content(9, 400 << 10)).await.unwrap();
    service.edit(|files| drop(files.remove(&key_of(&only_here))));

    for seed in 0..6 {
        node.put(&seed.to_string(), content(seed, 400 << 10)).await.unwrap();
    }
    for seed in 0..6 {
        assert!(node.read(&seed.to_string(), None).await == content(seed, 400 << 10));
    }
    node.put("small", content(0, 200 << 10)).await.unwrap();
    assert!(node.read("only here", None).await == content(9, 400 << 10));
}

#[tokio::test]
async fn content_that_the_service_lacks_is_a_last_copy_until_it_is_sent() {
    let service = TestService::start().await;
    let node = S3Cluster::new(&service).open_node().await;
    let stored = node.put("a", "hello").await.unwrap();
    service.edit(|files| drop(files.remove(&key_of(&stored))));
    let survey = node.store.survey_copies(Duration::ZERO).await.unwrap();
    assert_eq!(survey.last_copies, [(NodeId(1), 1)].into());
    node.run_until("the service has it again", || service.keys().contains(&key_of(&stored))).await;
}

#[tokio::test]
async fn content_is_deleted_only_if_it_was_unused_and_unchanged_in_two_rounds() {
    let service = TestService::start().await;
    let mut cluster = S3Cluster::new(&service);
    let node = cluster.open_node().await;
    let mut keys = Vec::new();
    for text in ["kept", "deleted", "uploaded again"] {
        keys.push(key_of(&node.put(text, text).await.unwrap()));
    }
    node.store.delete(&name("deleted")).await.unwrap();
    node.store.delete(&name("uploaded again")).await.unwrap();
    // The content of a cluster with a folder inside this one.
    cluster.s3().folder = "onrush/inner".to_owned();
    cluster.metadata = Arc::default();
    let inner = cluster.open_node().await.put("a", "inner").await.unwrap();
    keys.push(key_of(&inner).replace("onrush/", "onrush/inner/"));
    let find_stored = || keys.iter().map(|key| service.keys().contains(key)).collect::<Vec<_>>();

    let mut unused = UnusedContent::default();
    node.collect(&mut unused).await;
    assert_eq!(find_stored(), [true; 4]);
    node.put("uploaded again", "uploaded again").await.unwrap();
    node.store.delete(&name("uploaded again")).await.unwrap();
    node.collect(&mut unused).await;
    assert_eq!(find_stored(), [true, false, true, true]);
    node.collect(&mut unused).await;
    assert_eq!(find_stored(), [true, false, false, true]);
}

#[tokio::test]
async fn a_second_cluster_only_reads_the_folder_until_it_takes_it_over() {
    let service = TestService::start().await;
    let production = S3Cluster::new(&service);
    let original = production.open_node().await;
    let stored = original.put("a", "hello").await.unwrap();
    let keys = service.keys();

    let mut restored = S3Cluster::new(&service);
    restored.s3().take_over = Some("an earlier owner".to_owned());
    let trial = restored.open_node().await;
    assert_eq!(trial.store.read(&stored, None).await.unwrap().collect(9).await.unwrap(), "hello");
    let folder = &trial.store.service.as_ref().unwrap().folder;
    let may_evict = folder.contains(ArtifactRef { digest: stored.digest, size: stored.size }).await;
    assert_eq!(may_evict, Ok(false), "the owner may delete it");
    let error = trial.put("b", "other").await.unwrap_err();
    assert!(error.code() == Code::Conflict && error.to_string().contains("take-over"), "{error}");
    let mut unused = UnusedContent::default();
    for _ in 0..3 {
        trial.collect(&mut unused).await;
    }
    assert_eq!(service.keys(), keys);

    restored.s3().take_over = Some(production.catalog.cluster.as_ref().unwrap().id.to_string());
    let taken_over = restored.open_node().await.put("b", "other").await.unwrap();
    for _ in 0..3 {
        original.collect(&mut unused).await;
    }
    assert!(service.keys().contains(&key_of(&taken_over)));
    assert_eq!(original.put("c", "late").await.unwrap_err().code(), Code::Conflict);
}

#[tokio::test]
async fn with_a_read_only_service_all_content_returns_to_the_disks() {
    let service = TestService::start().await;
    let mut cluster = S3Cluster::new(&service);
    cluster.open_node().await.put("a", "old").await.unwrap();
    let keys = service.keys();

    cluster.s3().read_only = true;
    let node = cluster.open_node().await;
    node.put("b", "new").await.unwrap();
    assert_eq!(node.store.survey_copies(Duration::ZERO).await.unwrap().missing_copies, 1);
    node.run_until("both objects are on this node", || node.store.content.usage().blobs == 2).await;
    assert_eq!(service.keys(), keys);
}

#[tokio::test]
async fn clients_learn_that_the_service_has_failed_but_not_where_it_is() {
    let service = TestService::start().await;
    let cluster = S3Cluster::new(&service);
    let stored = cluster.open_node().await.put("a", "hello").await.unwrap();
    std::fs::write(&service.config.credentials, "aws_access_key_id = wrong\naws_secret_access_key = a").unwrap();
    let node = cluster.open_node().await;
    for error in [node.put("b", "other").await.unwrap_err(), node.store.read(&stored, None).await.unwrap_err()] {
        let text = error.to_string();
        assert_eq!(error.code(), Code::Unavailable, "{text}");
        assert!(text.contains("S3 service") && !text.contains("127.0.0.1") && !text.contains("photos"), "{text}");
    }
}

#[tokio::test]
async fn missing_credentials_are_named() {
    let service = TestService::start().await;
    std::fs::write(&service.config.credentials, "aws_access_key_id = id").unwrap();
    let error = S3Folder::new(&service.config, store_context(FakePeers::new()).catalog).err().unwrap();
    assert!(error.contains("aws_secret_access_key"), "{error}");
}

#[tokio::test]
async fn a_service_is_reached_through_its_proxy() {
    let service = TestService::start().await;
    let mut cluster = S3Cluster::new(&service);
    let endpoint = cluster.s3().endpoint.replace("http://s3.invalid".to_owned()).unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.s3().proxy = Some(format!("http://{}", proxy.local_addr().unwrap()).try_into().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") && client.read_buf(&mut head).await.unwrap() > 0 {}
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut target = TcpStream::connect(endpoint.trim_start_matches("http://")).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut target).await });
        }
    });

    let stored = cluster.open_node().await.put("a", "hello").await.unwrap();
    assert!(service.keys().contains(&key_of(&stored)));
    assert_eq!(cluster.open_node().await.read("a", None).await, "hello");
}
