use std::{
    assert_matches, fs, io,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use bytesize::ByteSize;
use futures::stream;
use onrush_catalog::{Function, FunctionVersion};
use onrush_system::{DiskSpace, Inodes};
use onrush_types::{FunctionName, FunctionSpec, Revision, RuntimeKind, VersionNumber};

use super::*;
use crate::{
    fake::{FakeArtifacts, FakePeers, artifact_of, catalog_of, node_info, stream_of},
    repair::RepairReport,
};

mod arriving; // reads during a pull
mod cluster; // several stores in one process
mod copies; // uploads that are copied at once
mod damage; // reads and scrubs of damaged files, and reads without a copy
mod membership; // copies follow the members
mod objects; // a store for objects
mod repairs; // pulls and deletions

const TIMEOUT: Duration = Duration::from_secs(10);

/// The store of node 1. Nodes 1 to 3 are voters and alive.
struct Fixture {
    dir: tempfile::TempDir,
    store: Arc<LocalArtifactStore>,
    peers: Arc<FakePeers>,
    view: watch::Sender<Arc<ClusterView>>,
    voters: watch::Sender<Arc<BTreeSet<NodeId>>>,
    catalog: watch::Sender<Arc<Catalog>>,
    disk: Arc<Mutex<DiskSpace>>,
    has_quorum: Arc<AtomicBool>,
}

impl Fixture {
    async fn new(config: Config) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let peers = FakePeers::new();
        let view = watch::Sender::new(Arc::new(ClusterView::empty(NodeId(1))));
        let voters = watch::Sender::new(Arc::new([1, 2, 3].map(NodeId).into()));
        let catalog = watch::Sender::new(Arc::new(Catalog::default()));
        let disk = Arc::new(Mutex::new(DiskSpace { free: 1 << 40, total: 1 << 40, inodes: None }));
        let space = Arc::clone(&disk);
        let has_quorum = Arc::new(AtomicBool::new(true));
        let quorum = Arc::clone(&has_quorum);
        let refresh_catalog: RefreshCatalog = Arc::new(move || {
            let outcome = quorum.load(Ordering::Relaxed).then_some(());
            Box::pin(std::future::ready(outcome.ok_or_else(|| ArtifactError::Unavailable("no quorum".to_owned()))))
        });
        let links = StoreContext {
            refresh_catalog,
            me: NodeId(1),
            view: view.subscribe(),
            voters: voters.subscribe(),
            catalog: catalog.subscribe(),
            peers: Arc::clone(&peers) as Arc<dyn ArtifactPeers>,
            disk_space: Arc::new(move || Some(*space.lock().unwrap())),
        };
        let store = LocalArtifactStore::open(config, dir.path().join("blobs"), links).await.unwrap();
        let fixture = Self { dir, store, peers, view, voters, catalog, disk, has_quorum };
        fixture.set_alive(&[1, 2, 3]);
        fixture
    }

    /// Opens the store again, as after a restart of the process.
    async fn reopen(&mut self) {
        let config = self.store.state.config.clone();
        let links = self.store.state.links.clone();
        self.store = LocalArtifactStore::open(config, self.root(), links).await.unwrap();
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("blobs")
    }

    /// Sets the members, which are all alive.
    fn set_alive(&self, ids: &[u64]) {
        self.catalog.send_modify(|catalog| Arc::make_mut(catalog).nodes = catalog_of(ids).nodes);
        let nodes = ids.iter().map(|id| (NodeId(*id), Arc::new(node_info(*id)))).collect();
        self.view.send_replace(Arc::new(ClusterView { me: NodeId(1), nodes }));
    }

    /// Adds a node with a store in memory.
    fn add_peer(&self, id: u64) -> Arc<FakeArtifacts> {
        let store = FakeArtifacts::new(self.dir.path());
        self.peers.add(id, Arc::clone(&store) as Arc<dyn ArtifactStore>);
        store
    }

    fn deploy(&self, artifacts: &[ArtifactRef]) {
        let mut catalog = Catalog { nodes: self.catalog.borrow().nodes.clone(), ..catalog_of(&[]) };
        for (number, artifact) in artifacts.iter().enumerate() {
            let function = function(&format!("f{number}"), *artifact);
            catalog.functions.insert(function.name.clone(), Arc::new(function));
        }
        self.catalog.send_replace(Arc::new(catalog));
    }

    async fn repair(&self) -> RepairReport {
        self.store.state.repair().await.unwrap()
    }

    fn temporary_files(&self) -> usize {
        fs::read_dir(self.root().join("tmp")).unwrap().count()
    }

    async fn put(&self, bytes: &[u8]) -> Result<ArtifactRef, ArtifactError> {
        self.store.put(stream_of(bytes), None).await
    }

    async fn read(&self, digest: Digest) -> Result<Vec<u8>, ArtifactError> {
        let (_, mut bytes) = self.store.read(digest).await?;
        let mut all = Vec::new();
        while let Some(chunk) = bytes.next().await {
            all.extend(chunk.unwrap());
        }
        Ok(all)
    }
}

fn function(name: &str, artifact: ArtifactRef) -> Function {
    let name = FunctionName { namespace: "default".parse().unwrap(), name: name.parse().unwrap() };
    let latest = Arc::new(FunctionVersion {
        function: name,
        number: VersionNumber(1),
        revision: Revision(1),
        created_ms: 0,
        spec: FunctionSpec::new(RuntimeKind::Wasm, artifact),
    });
    Function::new(latest)
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(TIMEOUT, met).await.is_ok(), "timed out waiting until {what}");
}

/// A megabyte of pseudo-random bytes.
fn megabyte() -> Vec<u8> {
    (0..1 << 20_u32).map(|n: u32| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}

fn flip_last_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn a_stored_artifact_is_read_in_chunks_and_survives_a_restart() {
    let mut fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(&megabyte()).await.unwrap();
    assert_eq!(artifact, artifact_of(&megabyte()));
    let (announced, mut bytes) = fixture.store.read(artifact.digest).await.unwrap();
    assert_eq!(announced, artifact);
    while let Some(chunk) = bytes.next().await {
        assert!(chunk.unwrap().len() <= 256 << 10);
    }
    fixture.reopen().await;
    assert_eq!(fixture.read(artifact.digest).await.unwrap(), megabyte());
    let path = fixture.store.open(artifact).await.unwrap();
    assert_eq!(fs::read(path).unwrap(), megabyte());
    assert_eq!(fixture.store.local_size(artifact.digest).await, Some(1 << 20));
}

#[tokio::test]
async fn an_interrupted_or_wrongly_announced_upload_leaves_nothing() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = artifact_of(b"hello");
    let broken = stream::iter([Ok(Bytes::from_static(b"hel")), Err(io::Error::other("gone"))]).boxed();
    let short = ArtifactRef { size: 6, ..artifact };
    let long = ArtifactRef { size: 4, ..artifact };
    for (bytes, expected, word) in [
        (broken, None, "gone"),
        (stream_of(b"hellO"), Some(artifact), "sha256"),
        (stream_of(b"hello"), Some(short), "announced"),
        (stream_of(b"hello"), Some(long), "more than"),
    ] {
        let error = fixture.store.put(bytes, expected).await.unwrap_err();
        assert!(matches!(&error, ArtifactError::Rejected(why) if why.contains(word)), "{error}");
        assert_eq!((fixture.temporary_files(), fixture.store.state.blobs.list().len()), (0, 0));
    }
}

#[tokio::test]
async fn a_cancelled_upload_leaves_nothing() {
    let config = Config { max_uploads: 1, ..Config::default() };
    let fixture = Fixture::new(config).await;
    let endless = stream::iter([Ok(Bytes::from(megabyte()))]).chain(stream::pending()).boxed();
    let store = Arc::clone(&fixture.store);
    let upload = tokio::spawn(async move { store.put(endless, None).await });
    wait_until("the upload has begun", || fixture.temporary_files() == 1).await;
    let refused = fixture.put(b"second").await.unwrap_err();
    assert_matches!(refused, ArtifactError::Unavailable(why) if why.contains("uploads"));
    upload.abort();
    wait_until("its file is deleted", || fixture.temporary_files() == 0).await;
    fixture.put(b"second").await.unwrap();
}

// In real time, because paused time does not advance while the blocking writer thread runs.
#[tokio::test]
async fn an_upload_fails_after_the_idle_timeout() {
    let fixture = Fixture::new(Config { idle: Duration::from_millis(20), ..Config::default() }).await;
    let silent = stream::iter([Ok(Bytes::from_static(b"hel"))]).chain(stream::pending()).boxed();
    let error = fixture.store.put(silent, None).await.unwrap_err();
    assert_matches!(error, ArtifactError::Rejected(why) if why.contains("silent"));
}

#[tokio::test]
async fn an_upload_over_a_size_limit_is_refused_early() {
    let config = Config { max_artifact: ByteSize(10), max_total: ByteSize(15), ..Config::default() };
    let fixture = Fixture::new(config).await;
    let announced = ArtifactRef { size: 11, ..artifact_of(b"") };
    let never: ByteStream = stream::pending().boxed();
    let error = fixture.store.put(never, Some(announced)).await.unwrap_err();
    assert_matches!(error, ArtifactError::TooLarge(_));
    let endless = stream::repeat_with(|| Ok(Bytes::from_static(b"four"))).boxed();
    let error = fixture.store.put(endless, None).await.unwrap_err();
    assert_matches!(error, ArtifactError::TooLarge(_));
    fixture.put(&[1; 10]).await.unwrap();
    let error = fixture.put(&[2; 6]).await.unwrap_err();
    assert_matches!(error, ArtifactError::Unavailable(why) if why.contains("full"));
    // The refused upload has released its space.
    fixture.put(&[3; 5]).await.unwrap();
}

#[tokio::test]
async fn artifacts_leave_the_catalog_its_inodes() {
    let fixture = Fixture::new(Config::default()).await;
    let set_free = |free| fixture.disk.lock().unwrap().inodes = Some(Inodes { free, total: 400 });
    set_free(100);
    let error = fixture.put(b"hello").await.unwrap_err();
    assert!(matches!(&error, ArtifactError::Unavailable(why) if why.contains("inodes")), "{error}");
    set_free(101);
    fixture.put(b"hello").await.unwrap();
}

#[tokio::test]
async fn artifacts_leave_the_catalog_its_reserve_of_the_disk() {
    let fixture = Fixture::new(Config { reserve: ByteSize::mib(100), ..Config::default() }).await;
    let set_free = |mib: u64| fixture.disk.lock().unwrap().free = mib << 20;
    set_free(100);
    let error = fixture.put(b"hello").await.unwrap_err();
    assert!(matches!(&error, ArtifactError::Unavailable(why) if why.contains("artifacts.reserve")), "{error}");
    // An announced artifact is refused before its first byte.
    set_free(101);
    let announced = ArtifactRef { size: 2 << 20, ..artifact_of(b"") };
    let error = fixture.store.put(stream::pending().boxed(), Some(announced)).await.unwrap_err();
    assert_matches!(error, ArtifactError::Unavailable(_));
    fixture.put(b"hello").await.unwrap();
}

#[tokio::test]
async fn concurrent_uploads_of_the_same_artifact_succeed() {
    let fixture = Fixture::new(Config::default()).await;
    let puts = (0..8).map(|_| fixture.store.put(stream_of(b"hello"), Some(artifact_of(b"hello"))));
    for put in futures::future::join_all(puts).await {
        assert_eq!(put.unwrap(), artifact_of(b"hello"));
    }
    assert_eq!(fixture.read(artifact_of(b"hello").digest).await.unwrap(), b"hello");
    assert_eq!((fixture.temporary_files(), fixture.store.state.blobs.list().len()), (0, 1));
}

#[tokio::test]
async fn a_restart_deletes_interrupted_uploads() {
    let mut fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(b"hello").await.unwrap();
    fs::write(fixture.root().join("tmp/7"), b"half").unwrap();
    fs::write(fixture.root().join(&artifact.digest.to_string()[..2]).join("note.txt"), b"not ours").unwrap();
    fixture.reopen().await;
    assert_eq!((fixture.temporary_files(), fixture.store.state.blobs.list().len()), (0, 1));
}

#[tokio::test]
async fn an_artifact_is_secure_on_a_majority_of_the_voters() {
    let fixture = Fixture::new(Config::default()).await;
    let two = fixture.add_peer(2);
    fixture.peers.set_down(3, true);
    let artifact = fixture.put(&megabyte()).await.unwrap();
    let holders = fixture.store.secure(artifact, TIMEOUT).await.unwrap();
    assert_eq!(holders, [NodeId(1), NodeId(2)]);
    assert_eq!(two.local_size(artifact.digest).await, Some(1 << 20));
    // A voter with a copy does not get another one.
    fixture.store.secure(artifact, TIMEOUT).await.unwrap();
    assert_eq!(fixture.peers.pushes(), [NodeId(2)]);
}

#[tokio::test]
async fn only_files_on_a_majority_of_the_voters_count_as_secure() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.set_alive(&[1, 2, 3, 4]);
    let [two, three, learner] = [2, 3, 4].map(|id| fixture.add_peer(id));
    let mut artifacts = Vec::new();
    for (content, peer) in [(b"a", two), (b"b", three), (b"c", learner)] {
        peer.add(content);
        artifacts.push(fixture.put(content).await.unwrap());
    }
    assert_eq!(fixture.store.find_insecure(artifacts.clone()).await, artifacts[2..]);
    fixture.peers.set_down(3, true);
    assert_eq!(fixture.store.find_insecure(artifacts.clone()).await, artifacts[1..]);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_the_error_names_the_missing_voters() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(b"hello").await.unwrap();
    let error = fixture.store.secure(artifact, Duration::from_secs(3)).await.unwrap_err().to_string();
    assert!(error.contains("1 of 3") && error.contains("node node-2 (node 2 is down)"), "{error}");
    // This node is no longer a member, so its copy does not count.
    fixture.set_alive(&[2, 3, 4]);
    fixture.voters.send_replace(Arc::new([2, 3, 4].map(NodeId).into()));
    fixture.add_peer(2);
    let error = fixture.store.secure(artifact, Duration::from_secs(3)).await.unwrap_err().to_string();
    assert!(error.contains("1 of 3") && error.contains("node node-3") && !error.contains("node node-2 "), "{error}");
    fixture.voters.send_replace(Arc::default());
    assert_matches!(fixture.store.secure(artifact, TIMEOUT).await, Err(ArtifactError::Unavailable(_)));
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_comes_back_in_time_completes_the_majority() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.add_peer(2);
    fixture.peers.set_down(2, true);
    let artifact = fixture.put(b"hello").await.unwrap();
    let secured = fixture.store.secure(artifact, Duration::from_secs(30));
    let back = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        fixture.peers.set_down(2, false);
    };
    let (holders, ()) = tokio::join!(secured, back);
    assert_eq!(holders.unwrap(), [NodeId(1), NodeId(2)]);
}

#[tokio::test]
async fn concurrent_opens_share_one_pull() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.add_peer(2).add(&megabyte());
    fixture.add_peer(3).add(&megabyte());
    let opened = futures::future::join_all((0..10).map(|_| fixture.store.open(artifact))).await;
    for path in opened {
        assert_eq!(fs::read(path.unwrap()).unwrap(), megabyte());
    }
    assert_eq!(fixture.peers.pulls().len(), 1);
}

#[tokio::test]
async fn a_pull_tries_the_next_node_if_one_is_down_or_has_no_copy() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.peers.set_down(2, true);
    let artifact = artifact_of(b"hello");
    fixture.add_peer(3);
    assert_eq!(fixture.store.open(artifact).await, Err(ArtifactError::Missing(artifact.digest)));
    fixture.set_alive(&[1, 2, 3, 4]);
    fixture.add_peer(4).add(b"hello");
    fixture.store.open(artifact).await.unwrap();
    assert_eq!(fixture.read(artifact.digest).await.unwrap(), b"hello");
}

#[tokio::test]
async fn a_single_holder_is_found_among_many_nodes() {
    let fixture = Fixture::new(Config { pull_attempts: 1, ..Config::default() }).await;
    fixture.set_alive(&(1..=30).collect::<Vec<_>>());
    let peers: Vec<_> = (2..=30).map(|id| fixture.add_peer(id)).collect();
    for peer in &peers {
        let artifact = peer.add(format!("held by {:p} alone", Arc::as_ptr(peer)).as_bytes());
        fixture.store.open(artifact).await.unwrap();
    }
}

/// Claims to have an artifact, but sends zeros.
struct CorruptPeer(ArtifactRef);

#[async_trait]
impl ArtifactStore for CorruptPeer {
    async fn put(&self, _: ByteStream, _: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        Ok(self.0)
    }

    async fn secure(&self, _: ArtifactRef, _: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        Ok(vec![])
    }

    async fn open(&self, _: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        Ok(PathBuf::new())
    }

    async fn read(&self, _: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        Ok((self.0, stream_of(&vec![0; usize::try_from(self.0.size).unwrap()])))
    }

    async fn local_size(&self, _: Digest) -> Option<u64> {
        Some(self.0.size)
    }
}

#[tokio::test]
async fn pulled_bytes_with_another_digest_are_never_stored() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = artifact_of(b"hello");
    fixture.peers.add(2, Arc::new(CorruptPeer(artifact)));
    fixture.peers.add(3, Arc::new(CorruptPeer(artifact)));
    assert_eq!(fixture.store.open(artifact).await, Err(ArtifactError::Missing(artifact.digest)));
    assert_eq!(fixture.peers.pulls().len(), 2);
    assert_eq!(fixture.store.local_size(artifact.digest).await, None);
}

#[tokio::test]
async fn a_corrupt_blob_is_quarantined_and_pulled_again() {
    let mut fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(&megabyte()).await.unwrap();
    let path = fixture.store.open(artifact).await.unwrap();
    flip_last_bit(&path);
    fixture.reopen().await;
    assert_eq!(fixture.store.open(artifact).await, Err(ArtifactError::Missing(artifact.digest)));
    assert_eq!(fs::read_dir(fixture.root().join("quarantine")).unwrap().count(), 1);
    fixture.add_peer(2).add(&megabyte());
    assert_eq!(fs::read(fixture.store.open(artifact).await.unwrap()).unwrap(), megabyte());
    flip_last_bit(&path);
    fixture.reopen().await;
    // A corrupt blob is not offered to other nodes either.
    assert_eq!(fixture.store.local_size(artifact.digest).await, None);
}

#[tokio::test]
async fn a_new_upload_replaces_a_corrupt_blob() {
    let mut fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(b"hello").await.unwrap();
    flip_last_bit(&fixture.store.open(artifact).await.unwrap());
    fixture.reopen().await;
    assert_eq!(fixture.store.put(stream_of(b"hello"), Some(artifact)).await, Ok(artifact));
    assert_eq!(fixture.read(artifact.digest).await.unwrap(), b"hello");
}

#[tokio::test]
async fn reads_beyond_the_limit_are_refused_until_one_ends() {
    let fixture = Fixture::new(Config { max_reads: 1, ..Config::default() }).await;
    let artifact = fixture.put(b"hello").await.unwrap();
    let first = fixture.store.read(artifact.digest).await.unwrap();
    assert_matches!(fixture.store.read(artifact.digest).await.err(), Some(ArtifactError::Unavailable(_)));
    drop(first);
    assert!(fixture.store.read(artifact.digest).await.is_ok());
}
