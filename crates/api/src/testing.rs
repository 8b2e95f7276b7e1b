//! Fakes of the interfaces that only the API uses, and an API over fakes. For unit tests of this crate and of
//! frontends.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    collections::BTreeMap,
    collections::VecDeque,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, Request, Response, header::AUTHORIZATION};
use onrush_assets::{Assets, AssetsDependencies};
use onrush_async_calls::CallQueue;
use onrush_catalog::{
    ArtifactError, ArtifactStore, AuditQuery, AuditStream, ByteStream, CatalogStore as _, ClusterHealth, ClusterStatus,
    Command, Grant, HealthAge, KeyRotation, LogLineStream, LogQuery, NodeControl, NodeHealth, NodeNotReady, NodeStatus,
    Proposal, Readiness, VersionName, fake::FakeStore,
};
use onrush_channels::{Channels, NoPeers};
use onrush_invoke::{Invocation, Invoke, InvokeError, Reply, fake::FakeInvoke};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_runtime::fake::FakeRuntime;
use onrush_seams::WallClock;
use onrush_stats::fake::FakeReports;
use onrush_store_api::ClusterState;
use onrush_trust::{Fingerprint, Secret, Token, TokenKind, Vault};
use onrush_types::{
    ArtifactRef, ClusterVersion, ClusterVersionRange, Code, CodedError, Digest, FunctionName, FunctionSpec,
    IsolationLayer, KeyId, Label, LogLine, LogStream, NodeId, RequestId, Revision, VersionNumber,
};
use onrush_workflows::Workflows;
use sha2::Digest as _;
use tempfile::TempDir;
use tower::ServiceExt as _;

use crate::{Api, ApiDependencies, AuditLog, Config, frontend::Frontends};

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps artifacts in memory.
#[derive(Default)]
pub struct FakeArtifacts {
    blobs: Mutex<BTreeMap<Digest, Bytes>>,
    /// Makes replication fail.
    pub insecure: AtomicBool,
    /// The artifacts that were replicated.
    pub secured: Mutex<Vec<Digest>>,
}

impl FakeArtifacts {
    /// Adds an artifact with these bytes.
    pub fn add(&self, bytes: &'static [u8]) -> ArtifactRef {
        let digest = Digest(sha2::Sha256::digest(bytes).into());
        locked(&self.blobs).insert(digest, Bytes::from_static(bytes));
        ArtifactRef { digest, size: bytes.len() as u64 }
    }
}

#[async_trait]
impl ArtifactStore for FakeArtifacts {
    async fn put(&self, bytes: ByteStream, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        // Like the real store, which reads nothing of an artifact that it has.
        if let Some(wanted) = expected
            && self.local_size(wanted.digest).await == Some(wanted.size)
        {
            return Ok(wanted);
        }
        let chunks: Result<Vec<Bytes>, _> = bytes.try_collect().await;
        let bytes = chunks.map_err(|error| ArtifactError::Rejected(error.to_string()))?.concat();
        let digest = Digest(sha2::Sha256::digest(&bytes).into());
        let found = ArtifactRef { digest, size: bytes.len() as u64 };
        if expected.is_some_and(|expected| expected != found) {
            return Err(ArtifactError::Rejected("other bytes".to_owned()));
        }
        locked(&self.blobs).insert(digest, bytes.into());
        Ok(found)
    }

    async fn secure(&self, artifact: ArtifactRef, _timeout: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        // Yields once, so that a test can drop the caller during the copy.
        tokio::task::yield_now().await;
        if self.insecure.load(Ordering::SeqCst) {
            return Err(ArtifactError::Unavailable("one copy of the two that are needed".to_owned()));
        }
        locked(&self.secured).push(artifact.digest);
        Ok(vec![NodeId(1)])
    }

    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        let here = locked(&self.blobs).contains_key(&artifact.digest);
        if here { Ok(PathBuf::from("/artifact")) } else { Err(ArtifactError::Missing(artifact.digest)) }
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let bytes = locked(&self.blobs).get(&digest).cloned().ok_or(ArtifactError::Missing(digest))?;
        let artifact = ArtifactRef { digest, size: bytes.len() as u64 };
        Ok((artifact, Box::pin(stream::iter([Ok(bytes)]))))
    }

    async fn local_size(&self, digest: Digest) -> Option<u64> {
        locked(&self.blobs).get(&digest).map(|bytes| bytes.len() as u64)
    }
}

/// A cluster of one node that accepts all operations.
pub struct FakeControl {
    store: Arc<FakeStore>,
    audit: Arc<AuditLog>,
    /// The requests to drain a node, or to end that.
    pub draining: Mutex<Vec<(NodeId, bool)>>,
    /// The health of every node in the next checks. The last one stays.
    pub checks: Mutex<VecDeque<NodeHealth>>,
    /// Nodes that have not applied the latest changes.
    pub behind: Mutex<Vec<NodeId>>,
    /// The revisions for which the API has waited on all nodes.
    pub awaited: Mutex<Vec<Revision>>,
    /// Isolation layers that the node lacks.
    pub lacks: Mutex<Vec<IsolationLayer>>,
}

impl FakeControl {
    fn new(store: &Arc<FakeStore>, audit: &Arc<AuditLog>) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            audit: Arc::clone(audit),
            draining: Mutex::default(),
            checks: Mutex::default(),
            behind: Mutex::default(),
            awaited: Mutex::default(),
            lacks: Mutex::default(),
        })
    }
}

#[async_trait]
impl NodeControl for FakeControl {
    fn status(&self) -> ClusterStatus {
        let catalog = self.store.watch().borrow().clone();
        let node = |record: &Arc<onrush_catalog::NodeRecord>| NodeStatus {
            id: record.id,
            name: record.name.clone(),
            gateway: Some(([127, 0, 0, 1], 8080).into()),
            api: None,
            peer: record.peer.clone(),
            alive: true,
            ready: true,
            voter: true,
            leader: true,
            draining: false,
            cordoned: record.cordoned,
            roles: record.roles,
            zone: None,
            version: "0.1.0".to_owned(),
            levels: Some(ClusterVersionRange::SUPPORTED),
            lacks: locked(&self.lacks).clone(),
        };
        ClusterStatus {
            cluster: catalog.cluster.as_ref().map(|cluster| cluster.id),
            leader: Some(NodeId(1)),
            revision: catalog.revision,
            quorum: true,
            voters: catalog.cluster.as_ref().map_or(0, |cluster| cluster.voters),
            level: catalog.level(),
            level_held: catalog.cluster.as_ref().is_some_and(|cluster| cluster.held),
            next_level: ClusterVersion::NEWEST,
            behind: locked(&self.behind).iter().filter_map(|id| Some(catalog.nodes.get(id)?.name.clone())).collect(),
            answered_by: NodeId(1),
            nodes: catalog.nodes.values().map(node).collect(),
        }
    }

    async fn health(&self, age: HealthAge) -> ClusterHealth {
        let mut checks = locked(&self.checks);
        let is_consumed = age == HealthAge::Fresh && checks.len() > 1;
        let health = if is_consumed { checks.pop_front() } else { checks.front().cloned() }.unwrap_or_default();
        let nodes = self.store.watch().borrow().nodes.keys().map(|id| (*id, health.clone())).collect();
        ClusterHealth { missing_copies: Some(0), lost_copies: Some(0), nodes, ..ClusterHealth::default() }
    }

    async fn set_draining(&self, node: NodeId, draining: bool) -> Result<(), CodedError> {
        locked(&self.draining).push((node, draining));
        Ok(())
    }

    async fn laggards(&self, revision: Revision, _timeout: Duration) -> Vec<NodeId> {
        locked(&self.awaited).push(revision);
        locked(&self.behind).clone()
    }

    async fn await_ready(&self, _version: &VersionName, _: Readiness, _timeout: Duration) -> Vec<NodeNotReady> {
        let why = || "it still prepares the version".to_owned();
        locked(&self.behind).iter().map(|node| NodeNotReady { node: *node, why: why() }).collect()
    }

    async fn start_upcoming(&self, _: FunctionName, _: VersionNumber, _: FunctionSpec) -> Result<(), String> {
        Ok(())
    }

    async fn rotate_keys(&self) -> Result<KeyRotation, CodedError> {
        Ok(KeyRotation { key: KeyId(7), secrets: self.store.watch().borrow().secrets.len() })
    }

    async fn logs(&self, query: LogQuery) -> Result<LogLineStream, CodedError> {
        let line = LogLine {
            at_ms: 7,
            node: "node-1".to_owned(),
            function: query.function,
            version: VersionNumber(1),
            invocation: None,
            stream: LogStream::Stdout,
            text: format!("tail {}", query.tail),
        };
        let lost = CodedError { code: Code::Unavailable, why: "node-2 does not answer".to_owned() };
        let lines = stream::iter([Ok(line), Err(lost)]);
        // A real follower would wait for more lines.
        Ok(if query.follow { lines.chain(stream::pending()).boxed() } else { lines.boxed() })
    }

    async fn audit(&self, query: AuditQuery) -> AuditStream {
        self.audit.read(query)
    }
}

/// Records the headers that functions get, and passes calls on.
pub struct HeaderRecorder {
    next: Arc<FakeInvoke>,
    seen: Mutex<Vec<HeaderMap>>,
}

impl HeaderRecorder {
    /// The headers of the last call.
    pub fn last(&self) -> HeaderMap {
        locked(&self.seen).last().cloned().unwrap_or_default()
    }
}

#[async_trait]
impl Invoke for HeaderRecorder {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        locked(&self.seen).push(call.request.headers().clone());
        self.next.invoke(call).await
    }
}

/// A clock that stands still until it is set.
pub struct FakeClock(pub AtomicU64);

impl WallClock for FakeClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// An API over fakes, and the fakes.
pub struct Bench {
    /// The API under test.
    pub api: Arc<Api>,
    /// Its catalog.
    pub store: Arc<FakeStore>,
    /// Its store of functions' code.
    pub artifacts: Arc<FakeArtifacts>,
    /// Its key-value stores.
    pub keys: Arc<FakeKeyValueStore>,
    /// Its asynchronous calls, which nothing runs.
    pub calls: Arc<CallQueue>,
    /// Its workflows, with which nothing goes on but their calls.
    pub workflows: Arc<Workflows>,
    /// Where both are stored.
    pub call_rows: Arc<FakeKeyValueStore>,
    /// Its cluster.
    pub control: Arc<FakeControl>,
    /// The recent calls of its nodes.
    pub reports: Arc<FakeReports>,
    /// Its runtime for wasm functions.
    pub runtime: Arc<FakeRuntime>,
    /// Executes its calls.
    pub invoke: Arc<FakeInvoke>,
    /// The headers of these calls.
    pub headers: Arc<HeaderRecorder>,
    /// Whether the node is ready.
    pub ready: Arc<AtomicBool>,
    /// Its clock.
    pub clock: Arc<FakeClock>,
    /// The folder that contains the audit log.
    pub folder: TempDir,
}

/// An API that needs no tokens.
pub fn bench() -> Bench {
    bench_with(Config::default())
}

/// The same with these settings.
pub fn bench_with(config: Config) -> Bench {
    Bench::new(config, Frontends::default(), false)
}

/// The API of a private cluster.
pub fn private_bench() -> Bench {
    Bench::new(Config::default(), Frontends::default(), true)
}

impl Bench {
    /// An API with these frontends. Clients of a private cluster need a token.
    pub fn new(config: Config, frontends: Frontends, is_private: bool) -> Self {
        let store = FakeStore::new();
        let artifacts = Arc::new(FakeArtifacts::default());
        let folder = tempfile::tempdir().unwrap();
        let audit = AuditLog::new(&config.audit, folder.path().join("audit"));
        let control = FakeControl::new(&store, &audit);
        let reports = Arc::new(FakeReports::default());
        let runtime = FakeRuntime::new();
        let invoke = FakeInvoke::new();
        let headers = Arc::new(HeaderRecorder { next: Arc::clone(&invoke), seen: Mutex::default() });
        let ready = Arc::new(AtomicBool::new(true));
        let clock = Arc::new(FakeClock(AtomicU64::new(1_000)));
        let keys = Arc::new(FakeKeyValueStore::default());
        let call_rows = Arc::new(FakeKeyValueStore::default());
        let (workflows, calls) = onrush_workflows::fake::workflows(&call_rows, store.watch());
        let platform = onrush_store_api::PlatformHandle::default();
        let state = ClusterState { keys: keys.clone(), objects: None, clock: clock.clone(), platform };
        let parts = ApiDependencies {
            store: Arc::clone(&store) as _,
            artifacts: Arc::clone(&artifacts) as _,
            assets: build_assets(artifacts.clone(), &store, clock.clone()),
            pictures: None,
            state,
            state_backup: Arc::new(FakeBackup),
            control: Arc::clone(&control) as _,
            reports: Arc::clone(&reports) as _,
            runtimes: vec![Arc::clone(&runtime) as _],
            command_peers: None,
            invoke: Arc::clone(&headers) as _,
            calls: Arc::clone(&calls),
            workflows: Arc::clone(&workflows),
            purges: onrush_cache::Purges::new(),
            channels: Channels::new(NodeId(1), Arc::new(NoPeers), 0),
            databases: onrush_sql::testing::single_node("postgres://none@database.invalid"),
            metrics: Arc::new(|| "onrush_up 1\n".to_owned()),
            ready: readiness_check(Arc::clone(&ready)),
            clock: Arc::clone(&clock) as _,
            node: "node-1".parse().unwrap(),
            frontends,
            audit,
            authenticator: Arc::default(),
            vault: Vault::insecure(),
            authority: is_private.then(authority),
        };
        Self {
            api: Api::new(config, parts),
            store,
            artifacts,
            keys,
            calls,
            workflows,
            call_rows,
            control,
            reports,
            runtime,
            invoke,
            headers,
            ready,
            clock,
            folder,
        }
    }
}

fn build_assets(artifacts: Arc<FakeArtifacts>, store: &FakeStore, clock: Arc<FakeClock>) -> Arc<Assets> {
    Assets::new(AssetsDependencies { artifacts, catalog: store.watch(), clock, node: "node-1".into() })
}

fn readiness_check(ready: Arc<AtomicBool>) -> Arc<dyn Fn() -> Result<(), String> + Send + Sync> {
    Arc::new(move || if ready.load(Ordering::SeqCst) { Ok(()) } else { Err("waiting for a leader".to_owned()) })
}

/// The authority of private clusters.
fn authority() -> Fingerprint {
    Fingerprint::of(b"authority")
}

/// Creates a token.
pub async fn token(bench: &Bench, name: &str, rules: &[&str]) -> String {
    let secret = Secret::random().unwrap();
    let grant = Grant::Access(rules.iter().map(|rule| rule.parse().unwrap()).collect());
    let name: Label = name.parse().unwrap();
    let hash = secret.hash();
    commit(bench, Command::AddToken { name: name.clone(), hash, grant, life_ms: 60_000, rate: None }).await;
    Token { kind: TokenKind::Access, name, secret, authority: authority() }.to_text()
}

/// Changes the catalog without a permission check.
pub async fn commit(bench: &Bench, command: Command) {
    let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
    bench.store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
}

/// The status and the body of a response.
pub async fn ask(bench: &Bench, method: &str, path: &str, credentials: Option<&str>) -> (u16, String) {
    let response = answer(bench, method, path, credentials).await;
    let status = response.status().as_u16();
    (status, String::from_utf8(to_bytes(response.into_body(), 1 << 20).await.unwrap().to_vec()).unwrap())
}

/// A response whose body may still be streaming.
pub async fn answer(bench: &Bench, method: &str, path: &str, credentials: Option<&str>) -> Response<Body> {
    let mut request = Request::builder().method(method).uri(path);
    if let Some(credentials) = credentials {
        request = request.header(AUTHORIZATION, credentials);
    }
    bench.api.router().unwrap().oneshot(request.body(Body::from("{}")).unwrap()).await.unwrap()
}

/// A backup that consists of an empty catalog.
struct FakeBackup;

#[async_trait::async_trait]
impl crate::BackupSource for FakeBackup {
    async fn start(self: Arc<Self>, _: crate::BackupOptions) -> Result<crate::BackupStream, onrush_kv::StoreError> {
        Ok(Box::pin(futures::stream::iter([Ok(("catalog".to_owned(), bytes::Bytes::new()))])))
    }
}
