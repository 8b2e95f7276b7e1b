//! What a node has before it belongs to a cluster.

use std::sync::Arc;

use onrush_catalog_raft::{DataDir, JoinContext};
use onrush_clock::ClusterClock;
use onrush_gossip::GossipSocket;
use onrush_seams::{Network, WallClock};
use onrush_stats::CallStats;
use onrush_trust::{HostCertificates, PrivateNetwork, Vault};
use onrush_types::Label;

use crate::{
    Settings, gossip_thread::GossipThread, guest_threads::GuestThreads, health::Health, own_addresses::OwnAddresses,
    peer_server::PeerRoutes, store_guard::StoreSpace, telemetry, traces::TraceExporter, watchdog::Watchdog,
};

/// The parts of a node that exist before it belongs to a cluster.
pub(crate) struct NodeBase {
    pub(crate) settings: Settings,
    pub(crate) name: Label,
    pub(crate) dir: DataDir,
    pub(crate) network: Arc<dyn Network>,
    /// None with `--insecure`.
    pub(crate) trust: Option<Arc<PrivateNetwork>>,
    /// Empty until the catalog is open, and without ACME.
    pub(crate) host_certificates: Arc<HostCertificates>,
    /// The cluster's time, as components read it.
    pub(crate) clock: Arc<dyn WallClock>,
    /// The same clock, for steering it and for its deviation.
    pub(crate) cluster_clock: Arc<ClusterClock>,
    pub(crate) metrics: telemetry::RenderMetrics,
    /// The calls that this node takes from clients.
    pub(crate) calls: Arc<CallStats>,
    /// None if no collector is set.
    pub(crate) traces: Option<Arc<TraceExporter>>,
    pub(crate) health: Health,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) store_space: Arc<StoreSpace>,
    pub(crate) gossip_socket: GossipSocket,
    pub(crate) gossip_thread: GossipThread,
    pub(crate) own_addresses: Arc<OwnAddresses>,
    pub(crate) introduction: Arc<JoinContext>,
    pub(crate) peer_routes: PeerRoutes,
    pub(crate) guest_threads: GuestThreads,
}

impl NodeBase {
    /// Encrypts and decrypts secrets. With `--insecure` its key is public.
    pub(crate) fn vault(&self) -> Vault {
        self.trust.as_ref().map_or_else(Vault::insecure, |trust| trust.vault())
    }
}
