//! One node, assembled from the real components as `onrush-node` does it, with a simulated disk and a fake worker.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
    service::TowerToHyperService,
};
use onrush_catalog::{Catalog, CatalogStore};
use onrush_consensus::{
    BootstrapError, BootstrapOptions, CatalogStorage, Config, Consensus, ConsensusDependencies, DataDir, Handshakes,
    IdentityClaim, JoinContext, NodeIdentity, NodeRegistration, RunError, find_identity, join_service, member_service,
    memory_disk::{self, WriteDelay},
    prove_identity,
};
use onrush_proto::{
    peers::PeerChannels,
    stores::StoresService,
    worker::{MULTIPLEX_PATH, RemoteNode, StreamPolicy, WorkerService},
};
use onrush_router::{LocalWorker, PeerClient, Router, RouterParts};
use onrush_seams::{Listener, Network, OsEntropy, WallClock as _};
use onrush_store::StoredGroups;
use onrush_types::{ClusterView, NodeAddresses, NodeId, NodeInfo, Roles};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::{
    clients, duplicate_delivery,
    fake_worker::{FakeWorker, SLOTS},
    heartbeats,
    machine_disk::MachineDisk,
    simulated_calls::{self, CallsContext},
    simulated_cluster::{RunningNode, SimulatedCluster, SkewedClock},
    simulated_network::PEER_PORT,
    simulated_stores::{self, StoresContext},
    store_clients,
};

/// Takes a snapshot every few dozen entries. With the defaults, no run would send or install one, or purge the log.
fn consensus_config() -> Config {
    Config {
        snapshot_every: 25,
        keep_behind_snapshot: 10,
        lag_threshold: 30,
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
    let introduction = JoinContext::new(&dir, &cluster.seed_nodes, &OsEntropy)?;
    let bootstrap_routes =
        Routes::new(join_service(Arc::clone(&introduction))).add_service(member_service(Arc::clone(&introduction)));
    let routes = Arc::new(Mutex::new(bootstrap_routes));
    tokio::spawn(serve_peers(listener, Arc::clone(&routes), Arc::clone(cluster)));

    let peer = format!("{}:{PEER_PORT}", resources.name);
    let me = NodeRegistration { name: resources.name.parse()?, peer, roles: Roles::default() };
    let applicant =
        BootstrapOptions { registration: me.clone(), seeds: cluster.seed_nodes.clone(), voters: 3, trust: None };
    let config = consensus_config();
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
    Ok(JoinedNode { dir, identity, me, storage, stored_groups, introduction, handshakes, routes, network })
}

/// Runs the node of a machine until one of its components ends. On a crash, the simulation drops this future.
pub(crate) async fn run_node(index: usize, cluster: Arc<SimulatedCluster>) -> anyhow::Result<()> {
    let machine = &cluster.machines[index];
    let write_latency = machine.write_latency();
    let resources = NodeResources { name: &machine.name, dir: &machine.dir, disk: &machine.disk, write_latency };
    let joined = join_cluster(&resources, &cluster).await?;
    let JoinedNode { dir, identity, me, storage, stored_groups, introduction, handshakes, routes, network } = joined;
    let cluster_id = identity.cluster;
    let node_id = identity.node;
    let datagrams = network.datagrams(SocketAddr::from((Ipv4Addr::UNSPECIFIED, PEER_PORT))).await?;

    let clock = Arc::new(SkewedClock(Arc::clone(&machine.clock_skew_ms)));
    let own_info = node_info(node_id, &me, dir.next_generation(clock.now_ms())?);
    let (view_sender, view) = watch::channel(Arc::new(ClusterView::empty(node_id)));
    let heartbeats =
        heartbeats::run(Arc::clone(&network), datagrams, own_info, cluster.seed_nodes.clone(), view_sender);
    let parts = ConsensusDependencies {
        network: Arc::clone(&network),
        find: Arc::new(address_in_view(view.clone())),
        clock: clock.clone(),
        view: view.clone(),
        registration: me,
        handshakes,
    };
    let consensus = Consensus::start(consensus_config(), identity, parts, storage).await?;

    let peers = || {
        let find = known_address(view.clone(), consensus.watch());
        PeerChannels::new(cluster_id, Arc::clone(&network), Arc::new(find))
    };
    let stores_context = StoresContext { view: view.clone(), clock: clock.clone(), stored: stored_groups };
    let stores = simulated_stores::build_group_host(&consensus, stores_context, &peers);
    let worker = FakeWorker::new(index, node_id, &cluster);
    let (raft, catalog) = consensus.services();
    let calls = WorkerService::new(worker.clone(), worker.load_source(), cluster_id, node_id).into_server();
    let all_routes = Routes::new(join_service(Arc::clone(&introduction)))
        .add_service(member_service(Arc::clone(&introduction)))
        .add_service(raft)
        .add_service(catalog)
        .add_service(StoresService::server(stores.clone(), cluster_id, node_id))
        .add_service(calls);
    *routes.lock() = all_routes;
    introduction.enable_admission(Arc::clone(&consensus) as Arc<dyn CatalogStore>, clock.clone(), None);

    let router = build_router(&consensus, worker, peers(), view.clone());
    let calls = CallsContext { stores: Arc::clone(&stores), invoke: router.clone(), view, clock };
    machine.set_running_node(Some(RunningNode { consensus: Arc::clone(&consensus), stores: Arc::clone(&stores) }));
    let stop = CancellationToken::new();
    tokio::select! {
        result = Arc::clone(&consensus).run(stop.clone()) => Ok(result?),
        result = Box::pin(Arc::clone(&stores).run(stop.clone())) => Ok(result?),
        result = heartbeats => Ok(result?),
        () = Arc::clone(&router).run(stop.clone()) => anyhow::bail!("the router ended"),
        () = clients::run_clients(index, &cluster, &consensus, &router) => anyhow::bail!("the clients ended"),
        () = store_clients::run_clients(index, &cluster, &stores) => anyhow::bail!("the clients of the stores ended"),
        result = simulated_calls::run(index, &cluster, &consensus, calls) => result,
    }
}

fn build_router(
    consensus: &Consensus,
    worker: Arc<FakeWorker>,
    peers: PeerChannels,
    view: watch::Receiver<Arc<ClusterView>>,
) -> Arc<Router> {
    let remote = move |id: NodeId| {
        let node = Arc::new(RemoteNode::new(id, peers.clone()));
        PeerClient { invoke: node.clone(), probe: node }
    };
    let load = worker.load_source();
    let parts = RouterParts {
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

fn node_info(id: NodeId, me: &NodeRegistration, generation: u64) -> NodeInfo {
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
        ready: true,
        alive: true,
        disk_full: false,
        version: "0".to_owned(),
        levels: onrush_types::ClusterVersionRange::SUPPORTED,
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
