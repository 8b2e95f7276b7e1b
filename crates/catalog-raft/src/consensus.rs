//! The catalog's Raft group on one node.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, atomic::AtomicBool},
};

use bytesize::ByteSize;
use onrush_catalog::Catalog;
use onrush_proto::{
    internal::catalog_copies_server::CatalogCopiesServer,
    peers::{FindPeer, PeerChannels},
};
use onrush_raft::{
    AppendStreams, GroupId, GroupMember, GroupRegistry, PeerNetwork, RaftGroup, RollbackDetector, StartError,
    storage::StorageOpenError,
};
use onrush_seams::{Network, WallClock};
use onrush_types::{ClusterId, ClusterView, NodeId, ReplicaReport};
use tokio::sync::{Mutex, watch};
use tokio_util::task::TaskTracker;
use tonic::service::{Routes, interceptor::InterceptedService};

use crate::{
    CatalogStorage, Config, DataDir, DataDirError, Handshakes, NodeIdentity, NodeRegistration, OldMember,
    catalog_state::CatalogState,
    current_catalog::{CatalogCopyService, PeerCatalog},
    peer_network::{MemberNetwork, PeerRequestCheck},
};

/// The largest message of any Raft group. They share their services.
const LARGEST_GROUP_MESSAGE: ByteSize = ByteSize::mib(4);

/// What [`Consensus`] needs from other components.
pub struct ConsensusDependencies {
    /// Connections.
    pub network: Arc<dyn Network>,
    /// Finds the addresses of peers, from a source that is more current than the catalog. The catalog is the fallback.
    pub find: Arc<dyn FindPeer>,
    /// The time that proposals carry.
    pub clock: Arc<dyn WallClock>,
    /// Which nodes are alive.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// This node.
    pub registration: NodeRegistration,
    /// The proof that this process is the node, from [`prove_identity`](crate::prove_identity).
    pub handshakes: Arc<Handshakes>,
}

/// Why the catalog cannot be started on this node.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusStartError {
    /// Invalid settings.
    #[error("consensus settings: {}", .0.join("; "))]
    Config(Vec<String>),
    /// The data directory cannot be used.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// The Raft storage cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageOpenError),
    /// The Raft log belongs to another cluster than the identity in the same directory.
    #[error(
        "the data directory says cluster {identity}, the log in it belongs to {log}: files of two nodes were mixed; \
         restore the directory as a whole"
    )]
    ForeignLog {
        /// The identity's cluster.
        identity: ClusterId,
        /// The log's cluster.
        log: ClusterId,
    },
    /// This node does not support the cluster version.
    #[error("{0}")]
    UnsupportedVersion(String),
    /// Raft did not start.
    #[error(transparent)]
    Raft(#[from] StartError),
    /// The thread that opens the storage has panicked, or this build has no database.
    #[error("the storage could not be opened: {0}")]
    Internal(String),
}

/// Why a node can no longer take part. Final: the process should report it and exit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    /// The disk failed, or a bug. A restart in place does not repair a disk.
    #[error("the catalog has stopped on this node: {0}. Check the disk before the node is started again")]
    Stopped(String),
    /// An operator has removed this node.
    #[error(
        "node {0} was removed from the cluster, and its id is never used again. To return as a new node, start with \
         an empty data directory"
    )]
    Removed(NodeId),
    /// Other members do not accept this process as the node.
    #[error("{0}")]
    IdentityRefused(String),
    /// The cluster refuses this node's registration.
    #[error("the cluster refuses this node's registration: {0}")]
    RegistrationRefused(String),
    /// This node does not support the new cluster version.
    #[error("{0}")]
    UnsupportedVersion(String),
    /// A member runs a build that is too old.
    #[error(transparent)]
    OldMember(#[from] OldMember),
    /// [`Consensus::run`] was called twice.
    #[error("the catalog's tasks are running already")]
    AlreadyRunning,
}

/// The replicated catalog on one node.
pub struct Consensus {
    pub(crate) config: Config,
    pub(crate) identity: NodeIdentity,
    pub(crate) registration: watch::Sender<NodeRegistration>,
    pub(crate) group: Arc<RaftGroup<CatalogState>>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) handshakes: Arc<Handshakes>,
    pub(crate) tasks: TaskTracker,
    /// This node has asked for its own removal, so that is not an error.
    pub(crate) is_leaving: AtomicBool,
    pub(crate) peer_catalog: Mutex<PeerCatalog>,
    /// Connections of their own, so that a large copy of the catalog delays no heartbeat.
    pub(crate) copy_channels: PeerChannels,
    groups: Arc<GroupRegistry>,
    streams: Arc<AppendStreams>,
}

impl Consensus {
    /// Starts Raft on the current runtime, which must not be the one that runs functions.
    ///
    /// # Errors
    /// [`ConsensusStartError`]; each says what to do.
    pub async fn start(
        config: Config,
        identity: NodeIdentity,
        dependencies: ConsensusDependencies,
        storage: CatalogStorage,
    ) -> Result<Arc<Self>, ConsensusStartError> {
        let problems = config.problems();
        if !problems.is_empty() {
            return Err(ConsensusStartError::Config(problems));
        }
        let catalog = storage.view.clone();
        check_catalog(&catalog.borrow(), &config, &identity)?;
        let ConsensusDependencies { network, find, clock, view, registration, handshakes } = dependencies;
        let find_peer: Arc<dyn FindPeer> = Arc::new(find_with_catalog(find, catalog.clone()));
        let copy_channels = PeerChannels::new(identity.cluster, Arc::clone(&network), Arc::clone(&find_peer));
        let connect = |streams| {
            let channels = PeerChannels::new(identity.cluster, Arc::clone(&network), Arc::clone(&find_peer));
            let handshakes = Arc::clone(&handshakes);
            Arc::new(MemberNetwork {
                cluster: identity.cluster,
                channels,
                handshakes,
                catalog: catalog.clone(),
                streams,
            })
        };
        let streams = AppendStreams::new(connect(None));
        let members = connect(Some(Arc::clone(&streams)));
        let member = GroupMember { group: GroupId::DEFAULT, node: identity.node };
        let group = RaftGroup::start(member, config.group_config(), storage, members).await?;
        handshakes.add_rollback_detector(GroupId::DEFAULT, group.rollback_detector());
        if identity.formation.is_some() {
            group.initialize().await?;
        }
        let groups = Arc::new(GroupRegistry::default());
        groups.add(&group);
        let tasks = TaskTracker::new();
        let registration = watch::Sender::new(registration);
        Ok(Arc::new(Self {
            config,
            identity,
            registration,
            group,
            catalog,
            clock,
            view,
            network,
            groups,
            handshakes,
            tasks,
            is_leaving: AtomicBool::new(false),
            peer_catalog: Mutex::default(),
            copy_channels,
            streams,
        }))
    }

    /// Stops Raft and all tasks. Afterwards the data directory can be closed.
    pub async fn shutdown(&self) {
        self.group.shutdown().await;
        self.handshakes.shutdown().await;
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The node's identity.
    pub fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    /// Registers this node with another address of its peer listener from now on.
    pub fn set_peer_address(&self, peer: String) {
        self.registration.send_if_modified(|registration| {
            let is_changed = registration.peer != peer;
            if is_changed {
                registration.peer = peer;
            }
            is_changed
        });
    }

    /// The Raft groups of this node, which share [its services](Self::add_services).
    pub fn groups(&self) -> &Arc<GroupRegistry> {
        &self.groups
    }

    /// Channels to the other members for another Raft group, over connections of its own.
    pub fn member_network(&self, channels: PeerChannels) -> Arc<dyn PeerNetwork> {
        let cluster = self.identity.cluster;
        let handshakes = Arc::clone(&self.handshakes);
        Arc::new(MemberNetwork {
            cluster,
            channels,
            handshakes,
            catalog: self.catalog.clone(),
            streams: Some(Arc::clone(&self.streams)),
        })
    }

    /// From now on, peers whose disk lacks acknowledged entries of this group are refused.
    pub fn add_rollback_detector(&self, group: GroupId, detector: RollbackDetector) {
        self.handshakes.add_rollback_detector(group, detector);
    }

    /// Adds what this node answers to other members. Must be served with [`join_service`](crate::join_service).
    pub fn add_services(&self, routes: Routes) -> Routes {
        let largest_message = self.config.largest_message.max(LARGEST_GROUP_MESSAGE);
        let max_message_bytes = usize::try_from(largest_message.0).unwrap_or(usize::MAX);
        let (raft, catalog) = self.groups.services(max_message_bytes);
        let check = |needs_proof| PeerRequestCheck { handshakes: Arc::clone(&self.handshakes), needs_proof };
        let copies = CatalogCopiesServer::new(CatalogCopyService(Arc::clone(&self.group)));
        routes
            .add_service(InterceptedService::new(copies, check(false)))
            .add_service(InterceptedService::new(raft, check(true)))
            .add_service(InterceptedService::new(catalog, check(false)))
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.group.leader()
    }

    /// Whether writes can succeed: this node is the confirmed leader, or had recent contact to one.
    pub fn has_quorum(&self) -> bool {
        self.group.has_quorum()
    }

    /// The current term, which increases with each election.
    pub fn term(&self) -> u64 {
        self.group.term()
    }

    /// The index of the last log entry that this node has applied.
    pub fn applied_index(&self) -> u64 {
        self.group.applied_index()
    }

    /// The size of the catalog's latest snapshot; 0 before the first.
    pub fn snapshot_bytes(&self) -> u64 {
        self.group.snapshot_size().bytes
    }

    /// The current voters; during a membership change, those that are in both sets. Notifies on every change.
    pub fn voters(&self) -> watch::Receiver<Arc<BTreeSet<NodeId>>> {
        self.group.voters()
    }

    /// The voters after the last complete change, which the other groups follow. Notifies on every change.
    pub fn settled_voters(&self) -> watch::Receiver<Arc<BTreeSet<NodeId>>> {
        self.group.settled_voters()
    }

    /// What this node's replica of the catalog knows about its group.
    pub fn report(&self) -> ReplicaReport {
        self.group.report()
    }

    /// See [`RaftGroup::sample_progress`].
    pub fn sample_progress(&self) -> Option<onrush_raft::ReplicaProgress> {
        self.group.sample_progress()
    }

    /// Whether a node's vote counts, even if only until a membership change is complete.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.group.is_voter(node)
    }

    /// The vote on this node's disk: the term, the candidate, and whether it won. Votes never decrease. `None` before
    /// the first one.
    #[cfg(any(test, feature = "test-util"))]
    pub fn vote(&self) -> Option<(u64, NodeId, bool)> {
        let vote = self.group.vote()?;
        Some((vote.leader_id.term, NodeId(vote.leader_id.node_id), vote.committed))
    }

    /// The term of the last entry in this node's log.
    #[cfg(any(test, feature = "test-util"))]
    pub fn last_log_term(&self) -> Option<u64> {
        self.group.last_log_term()
    }

    /// The index of the last applied log entry, and the catalog after it.
    #[cfg(any(test, feature = "test-util"))]
    pub fn applied(&self) -> (u64, Arc<Catalog>) {
        (self.group.applied_index(), self.catalog.borrow().clone())
    }

    /// Stops this node from starting elections by its own timer.
    #[cfg(any(test, feature = "test-util"))]
    pub fn stop_campaigning(&self) {
        self.group.stop_campaigning();
    }
}

/// Checks that the log belongs to this node, and that the node supports its version.
fn check_catalog(catalog: &Catalog, config: &Config, identity: &NodeIdentity) -> Result<(), ConsensusStartError> {
    let Some(cluster) = &catalog.cluster else { return Ok(()) };
    if cluster.id != identity.cluster {
        return Err(ConsensusStartError::ForeignLog { identity: identity.cluster, log: cluster.id });
    }
    match config.find_version_problem(catalog) {
        Some(problem) => Err(ConsensusStartError::UnsupportedVersion(problem)),
        None => Ok(()),
    }
}

fn find_with_catalog(find: Arc<dyn FindPeer>, catalog: watch::Receiver<Arc<Catalog>>) -> impl FindPeer {
    move |node: NodeId| find.find(node).or_else(|| catalog.borrow().nodes.get(&node).map(|record| record.peer.clone()))
}

impl DataDir {
    /// Opens the log and the catalog. The directory must stay open until [`Consensus::shutdown`] has returned.
    ///
    /// # Errors
    /// [`ConsensusStartError`]; each says what to do.
    pub async fn open_storage(
        &self,
        config: &Config,
        identity: &NodeIdentity,
    ) -> Result<CatalogStorage, ConsensusStartError> {
        let storage = open_storage(&self.raft_dir(identity.node)?, config).await?;
        self.mark_raft_started()?;
        Ok(storage)
    }
}

#[cfg(feature = "rocksdb")]
async fn open_storage(path: &Path, config: &Config) -> Result<CatalogStorage, ConsensusStartError> {
    let path = path.to_owned();
    let config = config.storage.clone();
    let opened = tokio::task::spawn_blocking(move || onrush_raft::storage::open(&path, &config)).await;
    Ok(opened.map_err(|error| ConsensusStartError::Internal(error.to_string()))??)
}

#[cfg(not(feature = "rocksdb"))]
async fn open_storage(_path: &Path, _config: &Config) -> Result<CatalogStorage, ConsensusStartError> {
    Err(ConsensusStartError::Internal("this onrush was built without its database (feature `rocksdb`)".to_owned()))
}
