//! The stages of a node's life: it opens its data directory and its listeners, finds its cluster, builds its
//! components, serves, and stops. Start reading here.

use std::sync::Arc;

use futures::future::LocalBoxFuture;
use onrush_catalog_raft::{
    BootstrapOptions, DataDir, JoinContext, NodeIdentity, NodeRegistration, RunError, find_identity, join_service,
    member_service,
};
use onrush_seams::{Network, OsEntropy, TokioNetwork};
use onrush_stats::CallStats;
use onrush_types::Label;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tracing::warn;

use crate::{
    ListenAddresses, Settings,
    advertise::{AddressFinder, find_source_address},
    cluster_time::open_clock,
    components::build_components,
    ephemeral::{MembershipExpired, prepare_directory},
    gossip_thread::GossipThread,
    guest_threads::GuestThreads,
    health::Health,
    listeners::{ClientListeners, Listeners},
    name_cache::NameCache,
    node_base::NodeBase,
    node_name::default_name,
    own_addresses::OwnAddresses,
    peer_server::PeerRoutes,
    private_network::open_private_network,
    recovery::refuse_unfinished_restore,
    running_node::RunningNode,
    supervisor::Supervisor,
    telemetry,
    traces::TraceExporter,
};

/// A node with bound listeners and a locked data directory. It does nothing before [`Node::run`].
pub struct Node {
    base: NodeBase,
    listeners: Listeners,
    addresses: ListenAddresses,
}

impl Node {
    /// Locks the data directory and binds all listeners.
    ///
    /// # Errors
    /// The data directory or a port cannot be used; the message says what to do.
    // Boxed, like `run`, so that the future is compiled in this crate and not again in the caller's.
    #[inline(never)]
    pub fn start(settings: Settings) -> LocalBoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(Self::bind(settings))
    }

    async fn bind(settings: Settings) -> anyhow::Result<Self> {
        // Before all components: they register their metrics with the recorder that is installed at that time.
        let metrics = telemetry::install_metrics_recorder();
        let data_dir = settings.data_dir.clone();
        let is_ephemeral = settings.roles.ephemeral;
        let open = move || DataDir::open(&data_dir).and_then(|dir| prepare_directory(&dir, is_ephemeral).map(|()| dir));
        let dir = tokio::task::spawn_blocking(open).await??;
        refuse_unfinished_restore(&dir)?;
        let cluster_clock = open_clock(&dir);
        let trust = open_private_network(&settings, &dir, cluster_clock.clone())?;
        if trust.is_some()
            && let Err(error) = dir.close_to_others()
        {
            // The directory belongs to another user than the node's. That works, and may be intended.
            warn!(%error, "data directory stays open to other users, who can read functions' code and environment");
        }
        let network: Arc<dyn Network> = NameCache::new(match &trust {
            Some(trust) => Arc::clone(trust) as Arc<dyn Network>,
            None => Arc::new(TokioNetwork),
        });
        let gossip_thread = GossipThread::start()?;
        let (listeners, gossip_socket) = Listeners::bind_with_gossip(&settings, &network, &gossip_thread).await?;
        let addresses = listeners.addresses();
        let finder = AddressFinder {
            bound: addresses,
            advertise: settings.advertise.clone(),
            gateway: settings.advertise_gateway,
            seeds: settings.seeds.clone(),
            network: Arc::clone(&network),
            route: find_source_address,
        };
        let own_addresses = OwnAddresses::find(finder).await;
        let name = settings.name.clone().map_or_else(|| default_name(addresses.peer.port()), Ok)?;
        let introduction = JoinContext::new(&dir, &settings.seeds, &OsEntropy)?;
        introduction.report_time(cluster_clock.time_reporter());
        // Other nodes may ask for this one's identity and time from the start.
        let routes =
            Routes::new(join_service(Arc::clone(&introduction))).add_service(member_service(Arc::clone(&introduction)));
        let node = &settings.tune.node;
        let base = NodeBase {
            host_certificates: Arc::default(),
            guest_threads: GuestThreads::start(node.guest_threads, node.guest_niceness)?,
            traces: TraceExporter::new(&settings.tune.traces, &name),
            name,
            dir,
            network,
            clock: cluster_clock.clone(),
            cluster_clock,
            metrics,
            calls: CallStats::new(node.counted_functions),
            health: Health::new(),
            watchdog: Arc::default(),
            store_space: Arc::default(),
            gossip_socket,
            gossip_thread,
            own_addresses,
            introduction,
            peer_routes: PeerRoutes::new(routes, trust.clone()),
            trust,
            settings,
        };
        Ok(Self { base, listeners, addresses })
    }

    /// The addresses that the node listens on.
    pub const fn addresses(&self) -> ListenAddresses {
        self.addresses
    }

    /// The node's name.
    pub const fn name(&self) -> &Label {
        &self.base.name
    }

    /// Resolves when the node serves. Does not borrow the node, so that it can run meanwhile.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + 'static {
        let health = self.base.health.clone();
        async move { health.wait_until_serving().await }
    }

    /// Finds the cluster, serves, and stops in order when `stop` is cancelled.
    ///
    /// # Errors
    /// The cluster refuses this node, one of its tasks failed, or it could not hand over in time; the message says what
    /// to do. An ephemeral node that was removed ends with [`MembershipExpired`].
    #[inline(never)]
    pub fn run(self, stop: CancellationToken) -> LocalBoxFuture<'static, anyhow::Result<()>> {
        Box::pin(self.run_until(stop))
    }

    async fn run_until(self, stop: CancellationToken) -> anyhow::Result<()> {
        let Self { base, listeners, .. } = self;
        let mut supervisor = Supervisor::new(base.settings.tune.node.stop_grace);
        let listeners = listeners.open(&base, &mut supervisor)?;
        let identity = tokio::select! {
            biased;
            identity = find_cluster(&base) => identity,
            ended = supervisor.watch(&stop) => match ended {
                Ok(()) => Err(anyhow::anyhow!("stopped before the node belonged to a cluster")),
                Err(error) => Err(error),
            },
        };
        let identity = match identity {
            Ok(identity) => identity,
            Err(error) => {
                supervisor.stop_all().await;
                return if stop.is_cancelled() { Ok(()) } else { Err(error) };
            }
        };
        let mut node = Box::pin(build_components(base, identity, &mut supervisor)).await?;
        let outcome = serve(&mut node, listeners, &mut supervisor, &stop).await;
        let may_return = node.base.settings.roles.ephemeral;
        let stopped = Box::pin(node.shut_down(&mut supervisor, outcome.is_ok())).await;
        match outcome {
            Err(error) if may_return && matches!(error.downcast_ref(), Some(RunError::Removed(_))) => {
                Err(MembershipExpired.into())
            }
            outcome => outcome.and(stopped),
        }
    }
}

/// Serves until `stop` is cancelled or a task fails.
async fn serve(
    node: &mut RunningNode,
    listeners: ClientListeners,
    supervisor: &mut Supervisor,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let formed = tokio::select! {
        formed = node.wait_until_formed() => formed,
        ended = supervisor.watch(stop) => return ended,
    };
    formed?;
    node.serve_clients(listeners, supervisor)?;
    tokio::select! {
        () = node.report_ready() => {}
        ended = supervisor.watch(stop) => return ended,
    }
    supervisor.watch(stop).await
}

/// Finds the node's identity: on disk, or by joining or forming a cluster.
async fn find_cluster(base: &NodeBase) -> anyhow::Result<NodeIdentity> {
    let settings = &base.settings;
    base.own_addresses.wait_until_reachable(base.dir.identity()?.is_some(), &base.health).await;
    let own_address = base.own_addresses.current().registered_peer;
    // Without seeds, the node is its own only seed and forms a cluster; other nodes then name it as theirs.
    let seeds = if settings.seeds.is_empty() { vec![own_address.clone()] } else { settings.seeds.clone() };
    let zone = settings.zone.clone();
    let registration = NodeRegistration { name: base.name.clone(), peer: own_address, roles: settings.roles, zone };
    let applicant = BootstrapOptions { registration, seeds, voters: settings.voters, trust: base.trust.clone() };
    let search = find_identity(&settings.tune.consensus, &base.dir, &base.introduction, &base.network, applicant);
    tokio::select! {
        identity = search => Ok(identity?),
        never = report_missing_seeds(base) => never,
    }
}

/// Reports through the readiness checks which seeds the node waits for. Never returns.
async fn report_missing_seeds<T>(base: &NodeBase) -> T {
    let mut missing = base.introduction.wait_reason();
    while missing.changed().await.is_ok() {
        base.health.set_starting(format!("looking for the cluster; missing: {}", *missing.borrow_and_update()));
    }
    std::future::pending().await
}
