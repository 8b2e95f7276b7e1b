//! A node joins the activities of its cluster: it takes the time, proves its identity, gossips, and takes part in Raft,
//! in this order.

use std::sync::Arc;

use onrush_catalog::{Catalog, CatalogStore as _};
use onrush_catalog_raft::{
    CatalogStorage, Consensus, ConsensusDependencies, Handshakes, IdentityClaim, NodeIdentity, NodeRegistration,
    prove_identity, refuse_old_members,
};
use onrush_gossip::{GossipHandle, NodeMetadata};
use onrush_kv_raft::{StoredGroups, open_groups};
use onrush_types::{ClusterView, IsolationLayer, NodeId};
use tokio::sync::watch;
use tracing::info;

use crate::{
    address_book::AddressBook, cluster_time::synchronize_clock, context::NodeContext, data_paths::data_paths,
    node_base::NodeBase, supervisor::Supervisor,
};

/// A node's Raft storage, and the proof that this process is that node.
pub(crate) struct ProvenNode {
    storage: CatalogStorage,
    handshakes: Arc<Handshakes>,
    /// The Raft groups beside the catalog's that this node has on disk.
    pub(crate) stored_groups: StoredGroups,
}

/// Opens the Raft storage and proves to the other members that no other process is this node.
pub(crate) async fn prove_node(
    base: &NodeBase,
    identity: &NodeIdentity,
    supervisor: &mut Supervisor,
) -> anyhow::Result<ProvenNode> {
    info!(node = %identity.node, name = %identity.name, cluster = %identity.cluster, "node belongs to a cluster");
    let NodeBase { settings, network, dir, introduction, .. } = base;
    let config = &settings.tune.consensus;
    let mut storage = dir.open_storage(config, identity).await?;
    let stored_catalog = storage.view.borrow().clone();
    refuse_old_members(&stored_catalog, &settings.seeds, network).await?;
    let mut stored_groups = open_groups(&data_paths(dir).groups, &settings.tune.stores.storage).await?;
    let positions = stored_groups.positions().await.map_err(anyhow::Error::msg)?;
    // Before the first connection that checks a certificate.
    synchronize_clock(base, identity, storage.view.clone(), supervisor).await;
    let claim = IdentityClaim {
        config,
        identity,
        registration: &build_registration(base, identity),
        join_context: introduction,
        network,
        other_groups: positions.into_iter().collect(),
    };
    let handshakes = prove_identity(claim, dir, &mut storage).await?;
    Ok(ProvenNode { storage, handshakes, stored_groups })
}

/// This node's entry in the catalog.
fn build_registration(base: &NodeBase, identity: &NodeIdentity) -> NodeRegistration {
    let peer = base.own_addresses.current().registered_peer;
    NodeRegistration { name: identity.name.clone(), peer, roles: base.settings.roles, zone: base.settings.zone.clone() }
}

/// Announces this node to the others, and learns of them.
pub(crate) async fn join_gossip(
    base: &NodeBase,
    identity: &NodeIdentity,
    lacks: Vec<IsolationLayer>,
) -> anyhow::Result<Arc<GossipHandle>> {
    let settings = &base.settings;
    let slots = std::thread::available_parallelism().map_or(1, usize::from);
    let me = NodeMetadata {
        id: identity.node,
        name: identity.name.clone(),
        addresses: base.own_addresses.current().addresses,
        roles: settings.roles,
        slots: u32::try_from(slots).unwrap_or(u32::MAX),
        speed: 100,
        zone: settings.zone.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        levels: settings.tune.consensus.supported_versions(),
        generation: base.dir.next_generation(base.clock.now_ms())?,
        lacks,
    };
    let config = settings.tune.gossip.clone();
    let gossip = GossipHandle::join(config, me, identity.cluster, settings.seeds.clone(), base.gossip_socket.clone());
    Ok(Arc::new(base.gossip_thread.spawn(gossip).await??))
}

/// Starts Raft, and creates the context of the other components.
pub(crate) async fn join_raft(
    base: &NodeBase,
    identity: NodeIdentity,
    proven: ProvenNode,
    gossip: &GossipHandle,
) -> anyhow::Result<(Arc<Consensus>, NodeContext)> {
    let me = identity.node;
    let cluster = identity.cluster;
    let name = identity.name.clone();
    let view = gossip.view();
    let address_book = AddressBook::new(view.clone());
    let parts = ConsensusDependencies {
        network: Arc::clone(&base.network),
        find: address_book.clone(),
        clock: Arc::clone(&base.clock),
        view: view.clone(),
        registration: build_registration(base, &identity),
        handshakes: proven.handshakes,
    };
    let consensus = Consensus::start(base.settings.tune.consensus.clone(), identity, parts, proven.storage).await?;
    let catalog = consensus.watch();
    gossip.contact_members(find_silent_members(me, view.clone(), catalog.clone()));
    address_book.set_catalog(catalog.clone());
    let network = Arc::clone(&base.network);
    let clock = Arc::clone(&base.clock);
    let current_catalog = consensus.clone();
    Ok((consensus, NodeContext { me, cluster, name, view, catalog, current_catalog, address_book, network, clock }))
}

/// Returns the registered addresses of members that gossip does not see alive.
fn find_silent_members(
    me: NodeId,
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
) -> impl Fn() -> Vec<String> {
    move || {
        let view = view.borrow().clone();
        let catalog = catalog.borrow().clone();
        let is_silent = |id: &NodeId| *id != me && !view.get(*id).is_some_and(|node| node.alive);
        catalog.nodes.values().filter(|node| is_silent(&node.id)).map(|node| node.peer.clone()).collect()
    }
}
