//! What the components of a node share: its identity, its view of the cluster, and connections to other nodes.

use std::sync::Arc;

use onrush_api::AuditLog;
use onrush_blobs::LocalArtifactStore;
use onrush_catalog::{Catalog, CurrentCatalog};
use onrush_catalog_raft::Consensus;
use onrush_gossip::GossipHandle;
use onrush_progress::Progress;
use onrush_proto::{control::ControlClient, peers::PeerChannels};
use onrush_seams::{Network, WallClock};
use onrush_types::{ClusterId, ClusterView, Label, NodeId};
use tokio::sync::watch;

use crate::{
    address_book::AddressBook,
    certificate_renewal::CertificateRenewer,
    cluster_control::ClusterControl,
    cluster_health::{CopyCounter, HealthCollector},
    components::CallPath,
    function_data::FunctionData,
    key_sync::KeySync,
    local_control::LocalControl,
    node_base::NodeBase,
    token_reset::TokenResets,
};

/// A node's identity and its sources of information about the cluster.
pub(crate) struct NodeContext {
    pub(crate) me: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) name: Label,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) current_catalog: Arc<dyn CurrentCatalog>,
    pub(crate) address_book: Arc<AddressBook>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) clock: Arc<dyn WallClock>,
}

impl NodeContext {
    /// Creates a separate set of connections, so that different kinds of traffic do not delay each other.
    pub(crate) fn connect_peers(&self) -> PeerChannels {
        PeerChannels::new(self.cluster, Arc::clone(&self.network), self.address_book.clone())
    }

    /// The same for calls of functions and stores.
    pub(crate) fn connect_for_calls(&self) -> PeerChannels {
        PeerChannels::for_calls(self.cluster, Arc::clone(&self.network), self.address_book.clone())
    }

    pub(crate) fn build_cluster_control(
        &self,
        local: &Arc<LocalControl>,
        data: &FunctionData,
        artifacts: &Arc<LocalArtifactStore>,
    ) -> ClusterControl {
        let copies = CopyCounter::new(Arc::clone(&data.objects), Arc::clone(artifacts));
        let peers = ControlClient::new(self.connect_peers());
        let health = HealthCollector::new(Arc::clone(local), self.view.clone(), peers.clone(), copies);
        ClusterControl { local: Arc::clone(local), me: self.me, view: self.view.clone(), peers, health }
    }

    /// None with `--insecure`.
    pub(crate) fn build_certificate_renewer(&self, base: &NodeBase) -> Option<CertificateRenewer> {
        Some(CertificateRenewer {
            trust: base.trust.clone()?,
            me: self.me,
            own_addresses: base.own_addresses.subscribe(),
            has_control_role: base.settings.roles.control,
            progress: Progress::default(),
            catalog: self.catalog.clone(),
            peers: ControlClient::new(self.connect_peers()),
            clock: Arc::clone(&self.clock),
        })
    }

    /// None with `--insecure`.
    pub(crate) fn build_token_resets(&self, base: &NodeBase, local: &LocalControl) -> Option<TokenResets> {
        Some(TokenResets {
            dir: base.dir.path().to_owned(),
            node: self.name.clone(),
            trust: base.trust.clone()?,
            store: local.consensus.clone(),
            clock: Arc::clone(&self.clock),
            audit: Arc::clone(&local.audit),
            audit_required: base.settings.tune.api.audit.required,
        })
    }

    pub(crate) fn build_local_control(
        &self,
        base: &NodeBase,
        consensus: &Arc<Consensus>,
        path: &CallPath,
        gossip: &Arc<GossipHandle>,
        audit: &Arc<AuditLog>,
        data: &FunctionData,
    ) -> Arc<LocalControl> {
        let peers = ControlClient::new(self.connect_peers());
        let key_sync = base.trust.clone().map(|trust| KeySync::new(trust, self.me, self.catalog.clone(), peers));
        Arc::new(LocalControl {
            consensus: Arc::clone(consensus),
            worker: Arc::clone(&path.worker),
            router: Arc::clone(&path.router),
            api: std::sync::OnceLock::new(),
            groups: Arc::clone(&data.group_host),
            queue: Arc::clone(&data.calls),
            channels: Arc::clone(&data.channels),
            databases: Arc::clone(&data.databases),
            calls: base.calls.clone(),
            usage: Arc::clone(&data.usage),
            audit: Arc::clone(audit),
            gossip: Arc::clone(gossip),
            health: base.health.clone(),
            watchdog: Arc::clone(&base.watchdog),
            drain_notice: base.settings.tune.node.drain_notice,
            catalog: self.catalog.clone(),
            clock: Arc::clone(&self.clock),
            cluster_clock: Arc::clone(&base.cluster_clock),
            key_sync,
            trust: base.trust.clone(),
        })
    }
}
