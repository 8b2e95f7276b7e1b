//! One node, assembled from the real components as `onrush-node` does it, with a simulated disk and a fake worker.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
    service::TowerToHyperService,
};
use onrush_async_calls::AttemptHost;
use onrush_catalog::{Catalog, CatalogStore};
use onrush_catalog_raft::{
    BootstrapError, BootstrapOptions, CatalogStorage, Config, Consensus, ConsensusDependencies, DataDir, Handshakes,
    IdentityClaim, JoinContext, NodeIdentity, NodeRegistration, RunError, find_identity, join_service, member_service,
    memory_disk::{self, RefusedWrites, WriteDelay},
    prove_identity,
};
use onrush_clock::{ClockSync, ClusterClock, HelloTimeSource, record_rewinds};
use onrush_invoke::{Invoke, LoadSource};
use onrush_kv_raft::StoredGroups;
use onrush_proto::{
    control::{ControlClient, ControlService},
    group_snapshots::{GroupSnapshotsClient, GroupSnapshotsService},
    peers::PeerChannels,
    stores::StoresService,
    worker::{MULTIPLEX_PATH, RemoteNode, StreamPolicy, WorkerService},
};
use onrush_router::{LocalWorker, PeerClient, Router, RouterDependencies};
use onrush_seams::{Listener, Network, OsEntropy, WallClock as _};
use onrush_types::{ClusterView, NodeAddresses, NodeId, NodeInfo, Roles};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::{
    duplicate_delivery,
    fake_worker::{FakeWorker, SLOTS},
    full_disk::{DiskWasFull, announce_space, fail_once_there_is_space},
    heartbeats,
    machine_disk::MachineDisk,
    node_tasks,
    running_node::RunningNode,
    simulated_calls,
    simulated_cluster::{SimulatedCluster, SimulatedMachine, SkewedClock},
    simulated_network::PEER_PORT,
    simulated_stores::{self, StoresContext},
};

/// More than an operator sends to one node at the same time.
const MAX_WAITING_REQUESTS: usize = 16;

/// Takes a snapshot every few dozen entries. With the defaults, no run would send or install one, or purge the log.
fn consensus_config(machine: &SimulatedMachine) -> Config {
    Config {
        highest_level: *machine.highest_version.lock(),
        snapshot_every: 25,
        keep_behind_snapshot: 10,
        // A run lasts seconds, and dead voters are replaced after minutes by default.
        voter_dead_after: Duration::from_secs(1),
        ..Config::default()
    }
}

/// A simulated message takes milliseconds instead of microseconds. So load probes get more time, and their replies
/// are valid for longer.
fn router_config() -> onrush_router::Config {
    onrush_router::Config {
        probe_timeout: Duration::from_millis(25),
        fresh: Duration::from_millis(10),
        half_life: Duration::from_millis(100),
        ..onrush_router::Config::default()
    }
}

/// What a node's process gets from its machine.
pub(crate) struct NodeResources<'a> {
    pub(crate) name: &'a str,
    pub(crate) dir: &'a Path,
    pub(crate) disk: &'a MachineDisk,
    pub(crate) write_latency: WriteDelay,
    /// Has the settings and the clock.
    pub(crate) machine: &'a SimulatedMachine,
}

impl<'a> NodeResources<'a> {
    fn of(machine: &'a SimulatedMachine) -> Self {
        let SimulatedMachine { name, dir, disk, .. } = machine;
        Self { name, dir, disk, write_latency: machine.write_latency(), machine }
    }
}

/// A process that the cluster has accepted as the node whose identity is on its disk.
pub(crate) struct JoinedNode {
    dir: DataDir,
    identity: NodeIdentity,
    me: NodeRegistration,
    storage: CatalogStorage,
    stored_groups: StoredGroups,
    introduction: Arc<JoinContext>,
    handshakes: Arc<Handshakes>,
    routes: Arc<Mutex<Routes>>,
    network: Arc<dyn Network>,
    clock: Arc<ClusterClock>,
}

/// Whether a process ended because the cluster does not accept it as the node whose identity is on its disk.
pub(crate) fn is_identity_refused(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(BootstrapError::IdentityRefused(_) | BootstrapError::DuplicateNode { .. }))
        || matches!(error.downcast_ref(), Some(RunError::IdentityRefused(_)))
}

/// Finds or forms the cluster, and proves the node's identity to it.
pub(crate) async fn join_cluster(
    resources: &NodeResources<'_>,
    cluster: &Arc<SimulatedCluster>,
) -> anyhow::Result<JoinedNode> {
    let network: Arc<dyn Network> = Arc::new(cluster.network.clone());
    let listener = network.listen(SocketAddr::from((Ipv4Addr::UNSPECIFIED, PEER_PORT))).await?;
    let dir = DataDir::open(resources.dir)?;
    let machine = resources.machine;
    let seeds = machine.seed_nodes.lock().clone();
    let introduction = JoinContext::new(&dir, &seeds, &OsEntropy)?;
    let system_clock = Arc::new(SkewedClock(Arc::clone(&machine.clock_skew_ms)));
    let clock = ClusterClock::new(system_clock, *machine.time_mark.lock());
    introduction.report_time(clock.time_reporter());
    let bootstrap_routes =
        Routes::new(join_service(Arc::clone(&introduction))).add_service(member_service(Arc::clone(&introduction)));
    let routes = Arc::new(Mutex::new(bootstrap_routes));
    tokio::spawn(serve_peers(listener, Arc::clone(&routes), Arc::clone(cluster)));

    let peer = format!("{}:{PEER_PORT}", resources.name);
    let roles = if machine.is_ephemeral.load(Ordering::Relaxed) { Roles::EPHEMERAL } else { Roles::default() };
    let me = NodeRegistration { name: resources.name.parse()?, peer, roles, zone: None };
    let applicant = BootstrapOptions { registration: me.clone(), seeds, voters: 3, trust: None };
    let config = consensus_config(machine);
    let identity = find_identity(&config, &dir, &introduction, &network, applicant).await?;
    let mut storage = open_storage(resources, &config, cluster)?;
    let mut stored_groups = simulated_stores::open_groups(resources)?;
    let positions = stored_groups.positions().await.map_err(anyhow::Error::msg)?;
    let claim = IdentityClaim {
        config: &config,
        identity: &identity,
        registration: &me,
        join_context: &introduction,
        network: &network,
        other_groups: positions.into_iter().collect(),
    };
    let handshakes = prove_identity(claim, &dir, &mut storage).await?;
    Ok(JoinedNode { dir, identity, me, storage, stored_groups, introduction, handshakes, routes, network, clock })
}

/// Runs the node of a machine until it is stopped or a component ends. On a crash, the simulation drops this future.
pub(crate) async fn run_node(index: usize, cluster: Arc<SimulatedCluster>) -> anyhow::Result<()> {
    let disk = cluster.machines[index].disk.clone();
    let refused_before = disk.refused_writes(RefusedWrites::total);
    let result = Box::pin(join_and_serve(index, Arc::clone(&cluster))).await;
    if result.is_ok() || disk.refused_writes(RefusedWrites::total) == refused_before {
        return result;
    }
    cluster.count_event("exits after a full disk");
    // A start on a full disk fails. This stands for the service manager's further attempts.
    fail_once_there_is_space(&disk, result.map_err(|error| error.context(DiskWasFull))).await
}

async fn join_and_serve(index: usize, cluster: Arc<SimulatedCluster>) -> anyhow::Result<()> {
    let machine = &cluster.machines[index];
    let JoinedNode { dir, identity, me, storage, stored_groups, introduction, handshakes, routes, network, clock } =
        join_cluster(&NodeResources::of(machine), &cluster).await?;
    let NodeIdentity { cluster: cluster_id, node: node_id, .. } = identity;
    let config = consensus_config(machine);
    let versions = config.supported_versions();

    let source = HelloTimeSource::new(cluster_id, Arc::clone(&network), machine.seed_nodes.lock().clone());
    let sync = ClockSync::new(onrush_clock::Config::default(), clock.clone(), storage.view.clone(), node_id, source);
    sync.synchronize().await;

    let datagrams = network.datagrams(SocketAddr::from((Ipv4Addr::UNSPECIFIED, PEER_PORT))).await?;
    let own_info = watch::Sender::new(node_info(node_id, &me, dir.next_generation(clock.now_ms())?, &config));
    let (view_sender, view) = watch::channel(Arc::new(ClusterView::empty(node_id)));
    let parts = ConsensusDependencies {
        network: Arc::clone(&network),
        find: Arc::new(address_in_view(view.clone())),
        clock: clock.clone(),
        view: view.clone(),
        registration: me,
        handshakes,
    };
    let consensus = Consensus::start(config, identity, parts, storage).await?;

    let peers = || {
        let find = known_address(view.clone(), consensus.watch());
        PeerChannels::new(cluster_id, Arc::clone(&network), Arc::new(find))
    };
    let stores_context = StoresContext { view: view.clone(), clock: clock.clone(), stored: stored_groups, versions };
    let stores = simulated_stores::build_group_host(&consensus, stores_context, &peers);
    let (queue, workflows) = simulated_calls::build(cluster.settings, &consensus, &stores, &clock)?;
    let worker = FakeWorker::new(index, node_id, &cluster);
    let attempt_host: Arc<dyn Invoke> = AttemptHost::new(Arc::clone(&queue), worker.clone(), view.clone());
    let (requests, received_requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    let node = Arc::new(RunningNode {
        machine: index,
        cluster: Arc::clone(&cluster),
        router: build_router(&consensus, Arc::clone(&attempt_host), worker.load_source(), peers(), view.clone()),
        control: ControlClient::new(peers()),
        snapshots: GroupSnapshotsClient::new(peers()),
        consensus,
        stores,
        queue,
        workflows,
        worker,
        clock,
        view,
        own_info,
        requests,
        terminate: CancellationToken::new(),
    });

    *routes.lock() = all_routes(&node, &introduction, attempt_host);
    introduction.enable_admission(node.consensus.clone(), node.view.clone(), node.clock.clone(), None);
    machine.set_running_node(Some(Arc::clone(&node)));
    tokio::select! {
        result = node_tasks::run(&node, received_requests) => result,
        result = heartbeats::run(&node, datagrams, view_sender) => Ok(result?),
        never = announce_space(&node, &machine.disk) => match never {},
        never = sync.run() => match never {},
        never = record_rewinds(node.clock.clone(), node.consensus.clone()) => match never {},
    }
}

fn all_routes(node: &Arc<RunningNode>, introduction: &Arc<JoinContext>, worker: Arc<dyn Invoke>) -> Routes {
    let cluster = node.consensus.identity().cluster;
    node.consensus
        .add_services(Routes::new(join_service(Arc::clone(introduction))))
        .add_service(member_service(Arc::clone(introduction)))
        .add_service(StoresService::server(node.stores.clone(), cluster, node.id()))
        .add_service(GroupSnapshotsService::server(node.stores.clone(), cluster, node.id()))
        .add_service(ControlService::server(node.clone(), cluster, node.id()))
        .add_service(WorkerService::new(worker, node.worker.load_source(), cluster, node.id()).into_server())
}

fn build_router(
    consensus: &Consensus,
    worker: Arc<dyn Invoke>,
    load: LoadSource,
    peers: PeerChannels,
    view: watch::Receiver<Arc<ClusterView>>,
) -> Arc<Router> {
    let remote = move |id: NodeId| {
        let node = Arc::new(RemoteNode::new(id, peers.clone()));
        PeerClient { invoke: node.clone(), probe: node }
    };
    let parts = RouterDependencies {
        me: consensus.identity().node,
        local: Some(LocalWorker { invoke: worker, load }),
        peers: Arc::new(remote),
        view,
        catalog: consensus.watch(),
        entropy: Arc::new(OsEntropy),
    };
    Router::new(router_config(), parts)
}

fn open_storage(
    resources: &NodeResources<'_>,
    config: &Config,
    cluster: &SimulatedCluster,
) -> anyhow::Result<CatalogStorage> {
    let installs_before = resources.disk.counters().installs;
    let storage = memory_disk::open_delayed(&resources.disk.catalog, &config.storage, resources.write_latency.clone())?;
    let finished_installs = resources.disk.counters().installs - installs_before;
    cluster.coverage().add("snapshot installs finished at start", finished_installs);
    Ok(storage)
}

fn node_info(id: NodeId, me: &NodeRegistration, generation: u64, config: &Config) -> NodeInfo {
    let address = SocketAddr::new(turmoil::lookup(me.name.as_str()), PEER_PORT);
    NodeInfo {
        id,
        name: me.name.clone(),
        addresses: NodeAddresses { gateway: address, api: address, peer: address },
        roles: me.roles,
        slots: SLOTS,
        speed: 100,
        zone: None,
        generation,
        draining: false,
        ready: false,
        alive: true,
        disk_full: false,
        disk_low: false,
        disk_bytes: 1 << 30,
        behind_at: None,
        version: "0".to_owned(),
        levels: config.supported_versions(),
        lacks: Vec::new(),
    }
}

/// Looks addresses up in the cluster view only. Consensus itself falls back to its catalog.
fn address_in_view(view: watch::Receiver<Arc<ClusterView>>) -> impl Fn(NodeId) -> Option<String> {
    move |node| view.borrow().get(node).map(|info| info.addresses.peer.to_string())
}

/// Looks addresses up in the cluster view, then in the catalog.
fn known_address(
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
) -> impl Fn(NodeId) -> Option<String> {
    let in_view = address_in_view(view);
    move |node| in_view(node).or_else(|| catalog.borrow().nodes.get(&node).map(|record| record.peer.clone()))
}

/// Serves gRPC to the node's peers. The routes may be replaced at any time.
async fn serve_peers(listener: Arc<dyn Listener>, routes: Arc<Mutex<Routes>>, cluster: Arc<SimulatedCluster>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let routes = Arc::clone(&routes);
        let cluster = Arc::clone(&cluster);
        connections.spawn(async move {
            let service = TowerToHyperService::new(tower::service_fn(move |mut request: http::Request<_>| {
                if request.uri().path() == MULTIPLEX_PATH {
                    request.extensions_mut().insert(StreamPolicy::unrestricted());
                }
                let routes = routes.lock().clone();
                duplicate_delivery::deliver(Arc::clone(&cluster), routes, request)
            }));
            let builder = auto::Builder::new(TokioExecutor::new()).http2_only();
            // An error needs no handling: the peer reconnects.
            drop(builder.serve_connection(TokioIo::new(stream), service).await);
        });
        while connections.try_join_next().is_some() {}
    }
}
