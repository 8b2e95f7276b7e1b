//! This node's membership in gossip: it joins, publishes the cluster view, and leaves.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use onrush_seams::{DatagramSocket, Network};
use onrush_system::LogLimit;
use onrush_types::{ClusterId, ClusterView, NodeAddresses, NodeId, NodeInfo, ReplicaPositions, Revision};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};

use crate::{
    Config, GossipError, GossipPeers, NodeMetadata,
    membership_view::{DeadNodes, Incarnation, LocalNode, MembershipView, build_view},
    node_metadata::{encode_metadata, gossip_name},
    own_pause::PauseDetector,
    positions,
    tcp_fallback::TcpFallback,
    transport::{PROTOCOL, SeamTransport},
};

/// Number of peers that get a change directly; the others get it from those.
const DIRECT_PEERS: usize = 16;

/// A node with live peers tries a silent member once in this many rounds, which heals long partitions.
const ROUNDS_BETWEEN_CONTACTS: u32 = 10;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The network that gossip uses.
#[derive(Clone)]
pub struct GossipSocket {
    /// Resolves seeds that are host names.
    pub network: Arc<dyn Network>,
    /// Bound to the peer address.
    pub datagrams: Arc<dyn DatagramSocket>,
}

impl GossipSocket {
    /// Binds the UDP port for gossip, which has the same number as the TCP port for peers.
    ///
    /// # Errors
    /// [`GossipError::PortInUse`] or [`GossipError::Bind`].
    pub async fn bind(network: Arc<dyn Network>, address: SocketAddr) -> Result<Self, GossipError> {
        let datagrams = network.datagrams(address).await.map_err(|cause| match cause.kind() {
            io::ErrorKind::AddrInUse => GossipError::PortInUse(address),
            _ => GossipError::Bind { address, cause },
        })?;
        Ok(Self { network, datagrams })
    }
}

/// This node's membership in gossip. Cheap to clone; gossip ends when the last clone is dropped.
#[derive(Clone)]
pub struct GossipHandle {
    inner: Arc<GossipState>,
}

struct GossipState {
    config: Config,
    id: NodeId,
    seeds: Vec<String>,
    network: Arc<dyn Network>,
    chitchat: ChitchatHandle,
    fallback: Arc<TcpFallback>,
    own: Mutex<NodeInfo>,
    view: watch::Sender<Arc<ClusterView>>,
    /// Returns addresses of members that gossip may not know.
    members: OnceLock<Box<dyn Fn() -> Vec<String> + Send + Sync>>,
    /// The own state changed and is not yet in gossip.
    own_changed: Notify,
    left: AtomicBool,
    invalid_metadata_log: LogLimit,
    duplicate_id_log: LogLimit,
    too_many_nodes_log: LogLimit,
}

impl Drop for GossipState {
    fn drop(&mut self) {
        self.chitchat.abort();
    }
}

impl GossipHandle {
    /// Starts gossip. The view contains the own node at once, as not ready; [`run`](Self::run) keeps it up to date.
    ///
    /// # Errors
    /// [`GossipError::Invalid`] for invalid settings or metadata, [`GossipError::Start`].
    pub async fn join(
        config: Config,
        metadata: NodeMetadata,
        cluster: ClusterId,
        seeds: Vec<String>,
        socket: GossipSocket,
    ) -> Result<Self, GossipError> {
        let problem = config.problem().map(str::to_owned).or_else(|| metadata.problem());
        if let Some(problem) = problem {
            return Err(GossipError::Invalid(problem));
        }
        let own = metadata.to_node_info();
        let transport = SeamTransport::new(cluster, socket.datagrams, config.interval);
        let settings = chitchat_config(&config, &own, cluster, &seeds);
        let chitchat = spawn_chitchat(settings, encode_metadata(&own, false), &transport);
        let chitchat = chitchat.await.map_err(|error| GossipError::Start(format!("{error:#}")))?;
        let id = own.id;
        let nodes = BTreeMap::from([(id, Arc::new(own.clone()))]);
        info!(node = %id, peer = %own.addresses.peer, generation = own.generation, "gossip started");
        let inner = GossipState {
            config,
            id,
            seeds,
            network: socket.network,
            chitchat,
            fallback: Arc::clone(&transport.fallback),
            own: Mutex::new(own),
            view: watch::Sender::new(Arc::new(ClusterView { me: id, nodes })),
            members: OnceLock::new(),
            own_changed: Notify::new(),
            left: AtomicBool::new(false),
            invalid_metadata_log: LogLimit::default(),
            duplicate_id_log: LogLimit::default(),
            too_many_nodes_log: LogLimit::default(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The current view. The receiver wakes only when something in it has changed.
    pub fn view(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.inner.view.subscribe()
    }

    /// Also gossips with members that the catalog knows and gossip does not: `members` returns their addresses. This
    /// way nodes find each other again after all seeds are gone.
    pub fn contact_members(&self, members: impl Fn() -> Vec<String> + Send + Sync + 'static) {
        // A second call is ignored: a node has one catalog.
        let _first = self.inner.members.set(Box::new(members));
    }

    /// Gossips over TCP with nodes that do not answer over UDP.
    pub fn fall_back_to(&self, peers: Arc<dyn GossipPeers>) {
        self.inner.fallback.peers.get_or_init(|| peers);
    }

    /// The response to a frame that another node has sent through its [`GossipPeers`]; empty if there is none.
    pub async fn answer_peer(&self, frame: Vec<u8>) -> Vec<u8> {
        self.inner.fallback.answer(frame).await
    }

    /// Whether other nodes answer this one only over TCP.
    pub fn is_udp_blocked(&self) -> bool {
        self.inner.fallback.is_udp_blocked()
    }

    /// Tells the other nodes whether this one drains, and so accepts no new calls.
    pub fn set_draining(&self, draining: bool) {
        self.inner.update_own(|own| own.draining = draining);
    }

    /// Tells the other nodes whether this one serves calls.
    pub fn set_ready(&self, ready: bool) {
        self.inner.update_own(|own| own.ready = ready);
    }

    /// Tells the other nodes whether this one's disk is full.
    pub fn set_disk_full(&self, disk_full: bool) {
        self.inner.update_own(|own| own.disk_full = disk_full);
    }

    /// Tells the other nodes whether this one's disk has no space for stores to grow.
    pub fn set_disk_low(&self, disk_low: bool) {
        self.inner.update_own(|own| own.disk_low = disk_low);
    }

    /// Announces the size of this node's disk.
    pub fn set_disk_bytes(&self, disk_bytes: u64) {
        self.inner.update_own(|own| own.disk_bytes = disk_bytes);
    }

    /// Tells the other nodes that this one is behind in the catalog, with the revision that it has, or no longer.
    pub fn set_behind_at(&self, revision: Option<Revision>) {
        self.inner.update_own(|own| own.behind_at = revision);
    }

    /// Publishes how far this node's replicas are, and returns the same for the other live nodes. Call it on gossip's
    /// own thread: it takes gossip's lock.
    pub async fn exchange_positions(&self, own: &ReplicaPositions) -> BTreeMap<NodeId, ReplicaPositions> {
        self.inner.chitchat.with_chitchat(|gossip| positions::exchange(gossip, self.inner.id, own)).await
    }

    /// Tells the other nodes that this one has new addresses.
    pub fn set_addresses(&self, addresses: NodeAddresses) {
        self.inner.update_own(|own| own.addresses = addresses);
    }

    /// Keeps the view up to date until `stop`, then leaves.
    ///
    /// # Errors
    /// [`GossipError::Stopped`] if gossip stops by itself; the process must then stop too.
    pub async fn run(self, stop: CancellationToken) -> Result<(), GossipError> {
        let terminated = self.inner.chitchat.termination_watcher();
        tokio::select! {
            () = stop.cancelled() => {
                self.leave().await;
                Ok(())
            }
            terminated = terminated => match terminated {
                Ok(()) if self.inner.left.load(Ordering::SeqCst) => Ok(()),
                Ok(()) => Err(GossipError::Stopped("its task ended".to_owned())),
                Err(error) => Err(GossipError::Stopped(format!("{error:#}"))),
            },
            () = self.inner.maintain_view() => Err(GossipError::Stopped("its task was dropped".to_owned())),
            never = self.inner.contact_named_seeds() => match never {},
            never = self.inner.contact_silent_members() => match never {},
        }
    }

    /// Tells the other nodes that this one leaves, so that their failure detectors need not detect it, and ends
    /// gossip. Takes about two intervals.
    pub async fn leave(&self) {
        if self.inner.left.swap(true, Ordering::SeqCst) {
            return;
        }
        self.inner.write_own_state().await;
        if self.inner.gossip_now() > 0 {
            tokio::time::sleep((self.inner.config.interval * 2).min(Duration::from_secs(2))).await;
        }
        if self.inner.chitchat.initiate_shutdown().is_ok() {
            let terminated = self.inner.chitchat.termination_watcher();
            let terminated = tokio::time::timeout(Duration::from_secs(1), terminated).await;
            debug!(in_time = terminated.is_ok(), "gossip stopped");
        }
    }
}

impl GossipState {
    fn update_own(&self, update: impl FnOnce(&mut NodeInfo)) {
        update(&mut self.own.lock());
        let nodes = self.view.borrow().nodes.clone();
        self.publish_view(nodes);
        self.own_changed.notify_one();
    }

    /// Publishes these nodes together with the own one, if they differ from the current view.
    fn publish_view(&self, mut nodes: BTreeMap<NodeId, Arc<NodeInfo>>) {
        self.view.send_if_modified(|current| {
            let own = self.own.lock().clone();
            let own = current.get(self.id).filter(|old| ***old == own).cloned().unwrap_or_else(|| Arc::new(own));
            nodes.insert(self.id, own);
            if current.nodes == nodes {
                return false;
            }
            *current = Arc::new(ClusterView { me: self.id, nodes: std::mem::take(&mut nodes) });
            true
        });
    }

    async fn write_own_state(&self) {
        let own = self.own.lock().clone();
        let metadata = encode_metadata(&own, self.left.load(Ordering::SeqCst));
        let write = |gossip: &mut Chitchat| {
            let state = gossip.self_node_state();
            // Only values that have changed are sent.
            metadata.iter().for_each(|(key, value)| state.set(key, value));
        };
        self.chitchat.with_chitchat(write).await;
    }

    /// Gossips with some peers now instead of in the next round; returns their number.
    fn gossip_now(&self) -> usize {
        let view = Arc::clone(&self.view.borrow());
        let peers = view.alive().filter(|node| node.id != self.id).take(DIRECT_PEERS);
        let outcomes = peers.map(|node| self.chitchat.gossip(node.addresses.peer));
        let (sent, failed): (Vec<_>, Vec<_>) = outcomes.partition(Result::is_ok);
        if let Some(Err(error)) = failed.first() {
            debug!(%error, "gossip has already stopped");
        }
        sent.len()
    }

    /// Rebuilds the view after each change. Returns when gossip has stopped.
    async fn maintain_view(&self) {
        let mut live_nodes = self.chitchat.with_chitchat(|gossip| gossip.live_nodes_watcher()).await;
        // chitchat updates its live nodes once per interval. Changes of metadata (ready, draining, left) arrive
        // earlier.
        let metadata_changed = Arc::new(Notify::new());
        let subscribe = |gossip: &mut Chitchat| {
            let metadata_changed = Arc::clone(&metadata_changed);
            gossip.subscribe_event("", move |_| metadata_changed.notify_one())
        };
        let _subscription = self.chitchat.with_chitchat(subscribe).await;
        let mut dead = DeadNodes::new(self.config.dead_grace.saturating_sub(self.config.chitchat_grace()));
        let mut pauses = PauseDetector::new(self.config.interval, tokio::time::Instant::now());
        let mut tick = tokio::time::interval(self.config.interval);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = live_nodes.changed() => if changed.is_err() { return },
                () = self.own_changed.notified() => {
                    self.write_own_state().await;
                    self.gossip_now();
                }
                () = metadata_changed.notified() => {}
                _ = tick.tick() => {}
            }
            self.rebuild_view(&mut dead, &mut pauses).await;
        }
    }

    async fn rebuild_view(&self, dead: &mut DeadNodes, pauses: &mut PauseDetector) {
        let previous = Arc::clone(&self.view.borrow());
        let generation = self.own.lock().generation;
        let local = LocalNode { id: self.id, generation, max_peers: self.config.max_nodes.saturating_sub(1) };
        let build = |gossip: &mut Chitchat| {
            let mut found = incarnations(gossip);
            if pauses.is_recovering(tokio::time::Instant::now()) {
                found.iter_mut().for_each(|incarnation| incarnation.alive |= incarnation.is_alive_in(&previous));
            }
            build_view(&local, &previous, found.into_iter())
        };
        let mut view = self.chitchat.with_chitchat(build).await;
        dead.carry_over(&mut view, &previous, &local, tokio::time::Instant::now());
        self.log_problems(&view);
        self.publish_view(view.peers);
    }

    fn log_problems(&self, view: &MembershipView) {
        if let Some((name, reason)) = &view.invalid
            && let Some(suppressed) = self.invalid_metadata_log.admit()
        {
            warn!(node = name, reason, suppressed, "node ignored: its gossip metadata is invalid");
        }
        if view.duplicate_id && self.duplicate_id_log.admit().is_some() {
            error!(
                node = %self.id,
                "another process gossips with this node's id: its data directory was probably copied; stop one of them"
            );
        }
        if view.dropped > 0 && self.too_many_nodes_log.admit().is_some() {
            let max_nodes = self.config.max_nodes;
            warn!(dropped = view.dropped, max_nodes, "more nodes than `[tune.cluster] max-nodes`: some are ignored");
        }
    }

    /// Gossips with the seeds that are host names, which chitchat would resolve outside the network seam.
    async fn contact_named_seeds(&self) -> Infallible {
        let host_names: Vec<_> = self.seeds.iter().filter(|seed| seed.parse::<SocketAddr>().is_err()).collect();
        loop {
            for seed in &host_names {
                if let Err(error) = self.contact(seed).await {
                    warn!(seed, %error, "seed lookup failed, retrying later");
                }
            }
            let pause = if self.is_alone() { self.config.seed_refresh / 10 } else { self.config.seed_refresh };
            tokio::time::sleep(pause).await;
        }
    }

    /// Gossips with the members that are not seen alive, one at a time. Until a node sees another one alive, chitchat
    /// picks its partners among all that it has heard of, and after a burst nearly all of those are gone.
    async fn contact_silent_members(&self) -> Infallible {
        let mut turn: usize = 0;
        loop {
            let members = self.members.get().map(|members| members()).unwrap_or_default();
            if !members.is_empty() {
                let member = &members[turn % members.len()];
                if let Err(error) = self.contact(member).await {
                    debug!(member, %error, "lookup of a member failed");
                }
                turn = turn.wrapping_add(1);
            }
            let rounds = if self.is_alone() { 1 } else { ROUNDS_BETWEEN_CONTACTS };
            tokio::time::sleep(self.config.interval * rounds).await;
        }
    }

    fn is_alone(&self) -> bool {
        self.view.borrow().alive().count() < 2
    }

    async fn contact(&self, name: &str) -> io::Result<()> {
        let addresses = tokio::time::timeout(LOOKUP_TIMEOUT, self.network.resolve(name)).await??;
        let own_address = self.own.lock().addresses.peer;
        for address in addresses.into_iter().filter(|address| *address != own_address).take(DIRECT_PEERS) {
            if let Err(error) = self.chitchat.gossip(address) {
                debug!(%error, "gossip has already stopped");
            }
        }
        Ok(())
    }
}

fn incarnations(gossip: &Chitchat) -> Vec<Incarnation<'_, chitchat::NodeState>> {
    let live_nodes: HashSet<&ChitchatId> = gossip.live_nodes().collect();
    let states = gossip.node_states().iter();
    states
        .map(|(id, metadata)| Incarnation {
            gossip_name: &id.node_id,
            generation: id.generation_id,
            alive: live_nodes.contains(id),
            metadata,
        })
        .collect()
}

fn chitchat_config(config: &Config, own: &NodeInfo, cluster: ClusterId, seeds: &[String]) -> ChitchatConfig {
    let failure_detector_config = FailureDetectorConfig {
        phi_threshold: config.phi,
        sampling_window_size: 1_000,
        max_interval: config.interval * 10,
        initial_interval: config.interval,
        dead_node_grace_period: config.chitchat_grace(),
    };
    ChitchatConfig {
        chitchat_id: ChitchatId::new(gossip_name(own.id), own.generation, own.addresses.peer),
        cluster_id: cluster.to_string(),
        gossip_interval: config.interval,
        listen_addr: own.addresses.peer,
        // `contact_named_seeds` resolves host names, through the network seam.
        seed_nodes: seeds.iter().filter(|seed| seed.parse::<SocketAddr>().is_ok()).cloned().collect(),
        failure_detector_config,
        marked_for_deletion_grace_period: config.dead_grace,
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: PROTOCOL,
    }
}
