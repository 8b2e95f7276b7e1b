//! A process that starts proves that it is its node, before it joins gossip and Raft.

use std::{collections::BTreeMap, sync::Arc};

use onrush_proto::peers::PeerChannels;
use onrush_raft::{GroupId, LogPosition};
use onrush_seams::Network;
use onrush_types::NodeId;
use uuid::Uuid;

use crate::{
    BootstrapError, CatalogStorage, Config, DataDir, Handshakes, JoinContext, NodeIdentity, NodeRegistration,
    handshake::ProcessProof, incarnation::IncarnationStore,
};

/// The identity that a process proves, and what it needs for that.
pub struct IdentityClaim<'a> {
    /// Settings of the catalog.
    pub config: &'a Config,
    /// The identity in the data directory.
    pub identity: &'a NodeIdentity,
    /// How the node is registered.
    pub registration: &'a NodeRegistration,
    /// What the process answers about itself.
    pub join_context: &'a JoinContext,
    /// Connections.
    pub network: &'a Arc<dyn Network>,
    /// How far the logs of the node's Raft groups beside the catalog's are.
    pub other_groups: BTreeMap<GroupId, LogPosition>,
}

/// Asks the members in this node's catalog whether they accept this process as the node. Members that cannot be
/// reached are asked later, by [`Consensus`](crate::Consensus), before it exchanges anything with them.
///
/// # Errors
/// [`BootstrapError`]: the process must exit.
pub async fn prove_identity(
    claim: IdentityClaim<'_>,
    dir: &DataDir,
    storage: &mut CatalogStorage,
) -> Result<Arc<Handshakes>, BootstrapError> {
    let IdentityClaim { config, identity, registration, join_context, network, other_groups: mut positions } = claim;
    positions.insert(GroupId::DEFAULT, storage.position().await.map_err(BootstrapError::Log)?);
    let store = IncarnationStore::open(dir)?;
    let history = store.add_own_start(Uuid::from_bytes(join_context.nonce()))?;
    let own_proof = ProcessProof { node: identity.node, peer: registration.peer.clone(), history, positions };
    let handshakes = Handshakes::new(identity.clone(), own_proof, store, Arc::clone(network), config.seed_timeout);
    join_context.set_handshakes(&handshakes);

    let catalog = storage.view.borrow().clone();
    // Includes this node itself: another process may have its address in the catalog.
    let members: Vec<NodeId> = catalog.nodes.values().filter(|node| node.roles.control).map(|node| node.id).collect();
    let find = move |node: NodeId| catalog.nodes.get(&node).map(|record| record.peer.clone());
    let channels = PeerChannels::new(identity.cluster, Arc::clone(network), Arc::new(find));
    handshakes.announce_process(&channels, members).await?;
    Ok(handshakes)
}
