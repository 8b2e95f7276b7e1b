//! The replicated catalog: [`CatalogStore`](onrush_catalog::CatalogStore) over Raft, how a node joins or forms a
//! cluster, and which processes may act as a node.
//!
//! Knows: the catalog as a state machine, the data directory, the rule of the seeds, which nodes should vote. Does not
//! know: openraft and RocksDB (`onrush-raft`), how functions run, how failures are detected, how connections are
//! accepted.
//!
//! The path of a node: [`DataDir::open`] → [`JoinContext`] served by [`join_service`] and [`member_service`] →
//! [`find_identity`] → [`DataDir::open_storage`] → [`prove_identity`] → [`Consensus::start`] →
//! [`Consensus::add_services`] → [`Consensus::run`] until it stops → [`Consensus::shutdown`].
mod admission; // admits nodes to the cluster
mod bootstrap; // how a node gets its identity
mod bootstrap_error; // why a node gets no identity
mod catalog_state; // the catalog as the state machine of a Raft group
mod catalog_store; // writes and linearizable reads
mod config;
mod consensus; // the catalog's Raft group on one node
mod conversion; // a cluster whose version is too old, after a full stop
mod current_catalog; // a node that is behind asks a current one
mod data_dir; // the files of a node
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod handshake; // which process may act as a node
mod identity_proof; // a process that starts asks the members to accept it
mod incarnation; // the starts of this node and of its peers, on disk
mod join_messages; // fields of the messages for joining a cluster
mod join_service; // answers seeds and requests for admission
mod member_service; // answers handshakes
mod node_expiry; // ephemeral nodes leave without an operator
mod node_registration; // what a node tells the cluster about itself
mod peer_network; // other members, as Raft reaches them
#[cfg(feature = "rocksdb")]
mod recovery; // a new cluster from the remains of an old one
mod registration; // a node's own record in the catalog
mod removal_check; // a node without a quorum asks whether it was removed
mod run; // the tasks of the group
mod seeds; // join, form a cluster, or wait (pure)
mod size_limit; // how large the catalog may become
mod version_upgrade; // when the cluster version is raised

#[cfg(feature = "test-util")]
pub use onrush_raft::storage::memory_disk;
pub use onrush_raft::{
    StreamChecks,
    storage::{StorageConfig, StorageOpenError},
};

#[cfg(feature = "rocksdb")]
pub use self::recovery::{RecoveredNode, RecoveryError, StoredCatalog};
pub use self::{
    bootstrap::{BootstrapOptions, find_identity},
    bootstrap_error::BootstrapError,
    catalog_state::CatalogState,
    config::Config,
    consensus::{Consensus, ConsensusDependencies, ConsensusStartError, RunError},
    conversion::{OldMember, refuse_old_members},
    data_dir::{ClusterFormation, DataDir, DataDirError, NodeIdentity},
    handshake::Handshakes,
    identity_proof::{IdentityClaim, prove_identity},
    join_service::{JoinContext, JoinService, join_service},
    member_service::{MemberService, member_service},
    node_registration::NodeRegistration,
    seeds::formation_voters,
};

/// What a node stores of the catalog: the log, the vote and the state.
pub type CatalogStorage = onrush_raft::storage::Storage<CatalogState>;
