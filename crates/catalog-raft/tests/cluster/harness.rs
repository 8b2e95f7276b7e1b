//! Real nodes in one process: RocksDB in temporary directories, gRPC over loopback, and a failure detector that the
//! test controls.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use onrush_catalog::{CatalogStore, Command, CommitError, Committed, Proposal};
use onrush_catalog_raft::{
    BootstrapError, BootstrapOptions, Config, Consensus, ConsensusDependencies, DataDir, IdentityClaim, JoinContext,
    NodeIdentity, NodeRegistration, RunError, find_identity, join_service, member_service, prove_identity,
};
use onrush_proto::peers::FindPeer;
use onrush_seams::{Network, OsEntropy, SystemClock, TokioNetwork};
use onrush_types::{ClusterView, NodeAddresses, NodeId, NodeInfo, RequestId, Roles};
use parking_lot::Mutex;
use tokio::{
    net::TcpListener,
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::Service as _;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);

/// Machines, each with a data directory and an address. A node can stop and start again on its machine.
pub(crate) struct TestCluster {
    temp: tempfile::TempDir,
    pub(crate) seeds: Vec<String>,
    /// The settings of nodes that start from now on.
    pub(crate) config: Config,
    listeners: Vec<Option<TcpListener>>,
    addresses: Vec<SocketAddr>,
    alive: watch::Sender<BTreeMap<NodeId, Arc<NodeInfo>>>,
}

/// A running node.
pub(crate) struct TestNode {
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) run: JoinHandle<Result<(), RunError>>,
    stop: CancellationToken,
    server: JoinHandle<()>,
    failure_detector: JoinHandle<()>,
    dir: DataDir,
}

impl TestCluster {
    /// The first `seeds` machines are seeds.
    pub(crate) async fn new(machines: usize, seeds: usize) -> Self {
        let mut listeners = Vec::new();
        for _ in 0..machines {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        // The lowest seed forms the cluster. Sorting makes it the first machine.
        listeners.sort_by_key(|listener| listener.local_addr().unwrap().to_string());
        let addresses: Vec<_> = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
        Self {
            temp: tempfile::tempdir().unwrap(),
            seeds: addresses.iter().take(seeds).map(ToString::to_string).collect(),
            config: Config::default(),
            listeners: listeners.into_iter().map(Some).collect(),
            addresses,
            alive: watch::Sender::default(),
        }
    }

    pub(crate) fn dir(&self, machine: usize) -> PathBuf {
        self.temp.path().join(format!("node-{machine}"))
    }

    /// Copies a data directory to another machine. Its node must not run. RocksDB may still be compacting, so this
    /// waits until its files are closed.
    pub(crate) async fn copy_dir(&self, from: usize, to: usize) {
        let source = self.dir(from).canonicalize().unwrap();
        wait_for("the files to be closed", || async { (!has_open_files(&source)).then_some(()) }).await;
        copy_directory(&source, &self.dir(to));
    }

    /// Deletes a data directory. Until RocksDB has closed, a moment after its node, it may delete files of a later copy.
    pub(crate) async fn wipe(&self, machine: usize) {
        let dir = self.dir(machine).canonicalize().unwrap();
        wait_for("the files to be closed", || async { (!has_open_files(&dir)).then_some(()) }).await;
        std::fs::remove_dir_all(dir).unwrap();
    }

    /// The machine of a node.
    pub(crate) fn machine_of(&self, node: &TestNode) -> usize {
        (0..self.addresses.len()).find(|machine| *node.dir.path() == self.dir(*machine)).unwrap()
    }

    /// Starts several nodes at once, as when a cluster is formed.
    pub(crate) async fn start_all(&mut self, machines: &[usize]) -> Vec<TestNode> {
        let mut starting = Vec::new();
        for machine in machines {
            starting.push(self.prepare(*machine).await);
        }
        let started = futures::future::join_all(starting.into_iter().map(StartingNode::start)).await;
        started.into_iter().map(Result::unwrap).collect()
    }

    pub(crate) async fn start(&mut self, machine: usize) -> Result<TestNode, BootstrapError> {
        self.prepare(machine).await.start().await
    }

    /// Starts a node that reaches the others, but accepts no connections.
    pub(crate) async fn start_unreachable(&mut self, machine: usize) -> TestNode {
        let node = self.prepare(machine).await;
        node.server.abort();
        node.start().await.unwrap()
    }

    async fn prepare(&mut self, machine: usize) -> StartingNode {
        let address = self.addresses[machine];
        let listener = match self.listeners[machine].take() {
            Some(listener) => listener,
            None => wait_for("the old listener to close", || async { TcpListener::bind(address).await.ok() }).await,
        };
        let dir = DataDir::open(&self.dir(machine)).unwrap();
        let join_context = JoinContext::new(&dir, &self.seeds, &OsEntropy).unwrap();
        let routes = Routes::new(join_service(Arc::clone(&join_context)));
        let routes = Arc::new(Mutex::new(routes.add_service(member_service(Arc::clone(&join_context)))));
        let server = tokio::spawn(serve(listener, Arc::clone(&routes)));
        let name = format!("node-{machine}").parse().unwrap();
        let registration = NodeRegistration { name, peer: address.to_string(), roles: Roles::default(), zone: None };
        let options = BootstrapOptions { registration, seeds: self.seeds.clone(), voters: 3, trust: None };
        let config = self.config.clone();
        StartingNode { config, dir, join_context, routes, server, options, alive: self.alive.clone() }
    }

    /// Sets what the failure detector reports.
    pub(crate) fn set_alive(&self, node: NodeId, alive: bool) {
        self.alive.send_modify(|nodes| {
            nodes.entry(node).and_modify(|info| Arc::make_mut(info).alive = alive);
        });
    }

    /// Stops a node as abruptly as possible within one process: its connections break, its tasks end.
    pub(crate) async fn kill(&self, node: TestNode) {
        self.set_alive(node.id(), false);
        node.server.abort();
        node.stop.cancel();
        node.failure_detector.abort();
        let _ended = node.run.await;
        node.consensus.shutdown().await;
    }
}

fn has_open_files(directory: &Path) -> bool {
    let mut descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    descriptors.any(|descriptor| std::fs::read_link(descriptor.path()).is_ok_and(|file| file.starts_with(directory)))
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let source = entry.path();
        let target = to.join(entry.file_name());
        if source.is_dir() {
            copy_directory(&source, &target);
        } else {
            std::fs::copy(source, target).unwrap();
        }
    }
}

struct StartingNode {
    config: Config,
    dir: DataDir,
    join_context: Arc<JoinContext>,
    routes: Arc<Mutex<Routes>>,
    server: JoinHandle<()>,
    options: BootstrapOptions,
    alive: watch::Sender<BTreeMap<NodeId, Arc<NodeInfo>>>,
}

impl StartingNode {
    async fn start(self) -> Result<TestNode, BootstrapError> {
        let network: Arc<dyn Network> = Arc::new(TokioNetwork);
        let config = &self.config;
        let join_context = &self.join_context;
        let registration = self.options.registration.clone();
        let address = registration.peer.parse().unwrap();
        let found = find_identity(config, &self.dir, join_context, &network, self.options);
        let identity = match timeout(TIMEOUT, found).await.expect("an identity in time") {
            Ok(identity) => identity,
            Err(error) => {
                self.server.abort();
                return Err(error);
            }
        };
        let (view_sender, view) = watch::channel(Arc::new(ClusterView::empty(identity.node)));
        let failure_detector = tokio::spawn(publish_views(self.alive.clone(), identity.node, view_sender));
        let mut storage = self.dir.open_storage(config, &identity).await.unwrap();
        let claim = IdentityClaim {
            config,
            identity: &identity,
            registration: &registration,
            join_context,
            network: &network,
            other_groups: BTreeMap::new(),
        };
        let handshakes = match prove_identity(claim, &self.dir, &mut storage).await {
            Ok(handshakes) => handshakes,
            Err(error) => {
                self.server.abort();
                return Err(error);
            }
        };
        let find: Arc<dyn FindPeer> = Arc::new(|_: NodeId| None);
        let clock = Arc::new(SystemClock);
        let dependencies = ConsensusDependencies { network, find, clock, view: view.clone(), registration, handshakes };
        let consensus = Consensus::start(self.config, identity.clone(), dependencies, storage).await.unwrap();
        let routes = consensus.add_services(self.routes.lock().clone());
        *self.routes.lock() = routes;
        let store = Arc::clone(&consensus) as Arc<dyn CatalogStore>;
        self.join_context.enable_admission(store, view, Arc::new(SystemClock), None);
        self.alive.send_modify(|nodes| {
            nodes.insert(identity.node, Arc::new(info(identity.node, address)));
        });
        let stop = CancellationToken::new();
        let run = tokio::spawn(Arc::clone(&consensus).run(stop.clone()));
        Ok(TestNode { consensus, run, stop, server: self.server, failure_detector, dir: self.dir })
    }
}

async fn publish_views(
    alive: watch::Sender<BTreeMap<NodeId, Arc<NodeInfo>>>,
    me: NodeId,
    view: watch::Sender<Arc<ClusterView>>,
) {
    let mut alive = alive.subscribe();
    loop {
        let infos = alive.borrow_and_update().iter().map(|(id, info)| (*id, Arc::clone(info))).collect();
        view.send_replace(Arc::new(ClusterView { me, nodes: infos }));
        if alive.changed().await.is_err() {
            return;
        }
    }
}

fn info(id: NodeId, peer: SocketAddr) -> NodeInfo {
    NodeInfo {
        id,
        name: format!("n{id}").parse().unwrap(),
        addresses: NodeAddresses { gateway: peer, api: peer, peer },
        roles: Roles::default(),
        slots: 1,
        speed: 100,
        zone: None,
        generation: 1,
        draining: false,
        ready: true,
        alive: true,
        disk_full: false,
        disk_low: false,
        disk_bytes: 0,
        behind_at: None,
        version: "0".to_owned(),
        levels: onrush_types::ClusterVersionRange::SUPPORTED,
        lacks: Vec::new(),
    }
}

/// Serves the current routes. All connections end with this task.
async fn serve(listener: TcpListener, routes: Arc<Mutex<Routes>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let routes = Arc::clone(&routes);
        connections.spawn(async move {
            let service = TowerToHyperService::new(tower::service_fn(move |request| {
                let mut routes = routes.lock().clone();
                async move { routes.call(request).await }
            }));
            let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new()).http2_only();
            let _closed = builder.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

impl TestNode {
    pub(crate) fn id(&self) -> NodeId {
        self.consensus.identity().node
    }

    pub(crate) fn identity(&self) -> &NodeIdentity {
        self.consensus.identity()
    }

    pub(crate) async fn commit(&self, command: Command) -> Result<Committed, CommitError> {
        self.consensus.commit(proposal(command), Duration::from_secs(9)).await
    }

    /// A change that no component makes by itself.
    pub(crate) async fn cordon(&self, node: NodeId, cordoned: bool) -> Result<Committed, CommitError> {
        self.commit(Command::SetCordoned { node, cordoned }).await
    }

    /// From this node's own catalog.
    pub(crate) fn is_cordoned(&self, node: NodeId) -> bool {
        self.consensus.watch().borrow().nodes[&node].cordoned
    }

    pub(crate) fn data_dir(&self) -> &DataDir {
        &self.dir
    }

    pub(crate) async fn wait_for_voters(&self, expected: &[u64]) {
        let expected = expected.iter().copied().map(NodeId).collect();
        let mut voters = self.consensus.voters();
        timeout(TIMEOUT, voters.wait_for(|voters| **voters == expected)).await.expect("the expected voters").unwrap();
    }
}

pub(crate) fn proposal(command: Command) -> Proposal {
    Proposal { request: RequestId::new(), at_ms: 1, command }
}

/// Repeats `check` until it returns a value.
pub(crate) async fn wait_for<T, F: Future<Output = Option<T>>>(what: &str, mut check: impl FnMut() -> F) -> T {
    let found = async {
        loop {
            if let Some(found) = check().await {
                return found;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, found).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}
