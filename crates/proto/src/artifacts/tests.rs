use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use onrush_seams::{Network, TokioNetwork};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;

use super::*;

const TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A store in memory. It checks the length but not the digest.
#[derive(Default)]
struct FakeArtifactStore {
    artifacts: Mutex<BTreeMap<Digest, Bytes>>,
    /// The error of every request, if set.
    error: Mutex<Option<ArtifactError>>,
    /// The sizes of received chunks.
    chunk_sizes: Mutex<Vec<usize>>,
}

impl FakeArtifactStore {
    fn check_error(&self) -> Result<(), ArtifactError> {
        self.error.lock().clone().map_or(Ok(()), Err)
    }
}

#[async_trait]
impl ArtifactStore for FakeArtifactStore {
    async fn put(&self, mut bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        self.check_error()?;
        let expected = expected.unwrap();
        let mut received = Vec::new();
        while let Some(chunk) = bytes.try_next().await.map_err(|error| ArtifactError::Rejected(error.to_string()))? {
            self.chunk_sizes.lock().push(chunk.len());
            received.extend(chunk);
        }
        if received.len() as u64 != expected.size {
            return Err(ArtifactError::Rejected(format!("{} of {} bytes arrived", received.len(), expected.size)));
        }
        self.artifacts.lock().insert(expected.digest, received.into());
        Ok(expected)
    }

    async fn secure(&self, _: ArtifactRef, _: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        Ok(vec![])
    }

    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        Err(ArtifactError::Missing(artifact.digest))
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        self.check_error()?;
        let bytes = self.artifacts.lock().get(&digest).cloned().ok_or(ArtifactError::Missing(digest))?;
        Ok((ArtifactRef { digest, size: bytes.len() as u64 }, stream::iter([Ok(bytes)]).boxed()))
    }

    async fn local_size(&self, digest: Digest) -> Option<u64> {
        self.artifacts.lock().get(&digest).map(|bytes| bytes.len() as u64)
    }
}

/// Starts node 2, which serves a store. Returns the store, a client for node 1 and the address.
async fn start_server() -> (Arc<FakeArtifactStore>, ArtifactClient, SocketAddr) {
    let store = Arc::new(FakeArtifactStore::default());
    let (client, address) = serve(store.clone(), |service| service).await;
    (store, client, address)
}

/// Serves a store and what `change` adds to the service.
async fn serve(
    store: Arc<dyn ArtifactStore>,
    change: impl FnOnce(ArtifactsService) -> ArtifactsService,
) -> (ArtifactClient, SocketAddr) {
    let cluster = ClusterId::new();
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = change(ArtifactsService::new(store, cluster, NodeId(2)));
    let router = tonic::transport::Server::builder().add_service(service.into_server());
    tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
    (client(cluster, address), address)
}

/// A client for which all nodes have this address, except node 9, which is unknown.
fn client(cluster: ClusterId, address: SocketAddr) -> ArtifactClient {
    let network: Arc<dyn Network> = Arc::new(TokioNetwork);
    let find = move |node| (node != NodeId(9)).then(|| address.to_string());
    ArtifactClient::new(PeerChannels::new(cluster, network, Arc::new(find)))
}

const DIGEST: Digest = Digest([7; 32]);

fn large_artifact() -> Bytes {
    (0..1_000_003_u32).map(|n| (n % 251) as u8).collect()
}

fn byte_stream(bytes: Bytes) -> ByteStream {
    stream::iter([Ok(bytes)]).boxed()
}

fn large_artifact_ref() -> ArtifactRef {
    ArtifactRef { digest: DIGEST, size: 1_000_003 }
}

#[tokio::test]
async fn an_artifact_is_transferred_in_bounded_chunks() {
    let (store, client, _) = start_server().await;
    assert_eq!(client.size_on(NodeId(2), DIGEST).await, Ok(None));
    client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact())).await.unwrap();
    assert!(store.chunk_sizes.lock().iter().all(|size| *size <= CHUNK_LIMIT));
    assert_eq!(client.size_on(NodeId(2), DIGEST).await, Ok(Some(1_000_003)));
    let (artifact, mut bytes) = client.pull(NodeId(2), DIGEST).await.unwrap();
    assert_eq!(artifact, large_artifact_ref());
    let mut received = Vec::new();
    while let Some(chunk) = bytes.try_next().await.unwrap() {
        assert!(chunk.len() <= CHUNK_LIMIT);
        received.extend(chunk);
    }
    assert_eq!(received, large_artifact());
}

#[tokio::test]
async fn objects_are_in_a_store_of_their_own() {
    let [artifacts, objects] = [(); 2].map(|()| Arc::new(FakeArtifactStore::default()));
    let (client, _) = serve(artifacts.clone(), |service| service.with_objects(objects.clone())).await;
    let object_client = client.clone().for_objects();
    object_client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact())).await.unwrap();
    assert!(artifacts.artifacts.lock().is_empty());
    assert_eq!(client.size_on(NodeId(2), DIGEST).await, Ok(None));
    assert_eq!(object_client.size_on(NodeId(2), DIGEST).await, Ok(Some(1_000_003)));
    assert_eq!(client.pull(NodeId(2), DIGEST).await.err(), Some(ArtifactError::Missing(DIGEST)));
    assert_eq!(object_client.pull(NodeId(2), DIGEST).await.unwrap().0, large_artifact_ref());
}

#[tokio::test]
async fn a_node_without_objects_refuses_them() {
    let (store, client, _) = start_server().await;
    let client = client.for_objects();
    assert!(client.size_on(NodeId(2), DIGEST).await.is_err());
    assert!(client.pull(NodeId(2), DIGEST).await.is_err());
    assert!(client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact())).await.is_err());
    assert!(store.artifacts.lock().is_empty());
    // To a build without objects, the messages look like this: neither a digest nor a head.
    let unknown = client.encode_digest(DIGEST);
    assert!(decode_digest(&unknown.digest).is_err() && decode_head(Some(ArtifactChunk { part: None })).is_err());
}

#[tokio::test]
async fn errors_of_the_store_arrive_with_their_kind() {
    let (store, client, _) = start_server().await;
    let why = || "because".to_owned();
    for error in [
        ArtifactError::Rejected(why()),
        ArtifactError::TooLarge(why()),
        ArtifactError::Missing(DIGEST),
        ArtifactError::Unavailable(why()),
        ArtifactError::Internal(why()),
    ] {
        *store.error.lock() = Some(error.clone());
        let pushed = client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact())).await.unwrap_err();
        let pulled = client.pull(NodeId(2), DIGEST).await.err().unwrap();
        for received in [pushed, pulled] {
            assert_eq!(std::mem::discriminant(&received), std::mem::discriminant(&error), "{received}");
            let has_reason = received.to_string().contains("because");
            assert!(has_reason || received == ArtifactError::Missing(DIGEST), "{received}");
        }
    }
}

#[tokio::test]
async fn a_push_with_a_read_error_stores_nothing_and_names_this_node() {
    let (store, client, _) = start_server().await;
    let broken = stream::iter([Ok(large_artifact()), Err(io::Error::other("bad sector"))]).boxed();
    let longer = ArtifactRef { size: 2_000_000, ..large_artifact_ref() };
    let error = client.push(NodeId(2), longer, broken).await.unwrap_err();
    assert!(matches!(&error, ArtifactError::Internal(why) if why.contains("bad sector")), "{error}");
    assert!(store.artifacts.lock().is_empty());
}

#[tokio::test]
async fn requests_for_another_node_or_cluster_are_refused() {
    let (_, member, address) = start_server().await;
    let foreign = client(ClusterId::new(), address);
    for (client, node, word) in [(&foreign, 2, "cluster"), (&member, 3, "is for node 3"), (&member, 9, "address")] {
        let node = NodeId(node);
        for error in [
            client.size_on(node, DIGEST).await.err(),
            client.push(node, large_artifact_ref(), byte_stream(large_artifact())).await.err(),
            client.pull(node, DIGEST).await.err(),
        ] {
            let error = error.unwrap();
            assert!(matches!(&error, ArtifactError::Unavailable(why) if why.contains(word)), "{error}");
        }
    }
}

#[tokio::test]
async fn a_stopped_or_unresponsive_node_is_unavailable_within_the_time_limit() {
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.unwrap();
    let address = listener.local_addr().unwrap();
    let short = Duration::from_millis(50);
    let timeouts = ArtifactTimeouts { response: short, idle: short, push: short };
    let client = client(ClusterId::new(), address).with_timeouts(timeouts);
    let mut listener = Some(listener);
    for is_stopped in [false, true] {
        if is_stopped {
            listener.take();
        }
        let push = client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact()));
        for error in [
            timeout(TEST_TIMEOUT, client.size_on(NodeId(2), DIGEST)).await.unwrap().err(),
            timeout(TEST_TIMEOUT, push).await.unwrap().err(),
            timeout(TEST_TIMEOUT, client.pull(NodeId(2), DIGEST)).await.unwrap().err(),
        ] {
            assert!(matches!(error, Some(ArtifactError::Unavailable(_))), "stopped: {is_stopped}, {error:?}");
        }
    }
}

#[tokio::test]
async fn a_push_without_a_head_is_refused() {
    let (_, client, _) = start_server().await;
    let headless = stream::iter(split_into_chunks(Bytes::from_static(b"hello")));
    let status = client.connect(NodeId(2)).unwrap().push(headless).await.unwrap_err();
    assert_eq!(status_code(&status), Code::BadRequest);
    let short = ArtifactDigest { digest: Bytes::from_static(b"short"), ..ArtifactDigest::default() };
    let status = client.connect(NodeId(2)).unwrap().size(short).await;
    assert_eq!(status_code(&status.unwrap_err()), Code::BadRequest);
}

#[tokio::test]
async fn a_range_is_read_and_one_beyond_the_artifact_is_refused() {
    let (_, client, _) = start_server().await;
    let artifact = large_artifact_ref();
    assert_eq!(client.pull_range(NodeId(2), artifact, 0..1).await, Err(ArtifactError::Missing(DIGEST)));
    client.push(NodeId(2), artifact, byte_stream(large_artifact())).await.unwrap();
    let part = client.pull_range(NodeId(2), artifact, 7..600_000).await.unwrap();
    assert!(part == large_artifact().slice(7..600_000));
    let refused = client.pull_range(NodeId(2), artifact, 7..artifact.size + 1).await;
    assert!(matches!(refused, Err(ArtifactError::Rejected(_))), "{refused:?}");
}

#[tokio::test]
async fn the_largest_inventory_fits_into_a_message() {
    let (_, client, _) = start_server().await;
    client.push(NodeId(2), large_artifact_ref(), byte_stream(large_artifact())).await.unwrap();
    let mut blobs = vec![ArtifactRef { digest: Digest([8; 32]), size: u64::MAX }; InventoryRequest::MAX_BLOBS];
    blobs[1] = large_artifact_ref();
    let inventory = client.inventory_of(NodeId(2), InventoryRequest { blobs, pull_missing: false }).await;
    assert_eq!(inventory.unwrap().is_stored[..3], [false, true, false]);
}
