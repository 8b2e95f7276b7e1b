//! Why a node gets no identity, or cannot prove it.

use onrush_trust::TrustError;
use onrush_types::{ClusterId, Code, NodeId};

use crate::{DataDirError, seeds::SeedConflict};

/// Why a node has no identity. Final: the process should report it and exit.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// The list of seeds is empty.
    #[error("no seeds: give at least one --seed HOST:PORT, the same list to every node (a single node names itself)")]
    NoSeeds,
    /// A seed is not an address.
    #[error("--seed {seed}: {why}")]
    InvalidSeed {
        /// The seed as configured.
        seed: String,
        /// What is wrong with it.
        why: String,
    },
    /// The seeds belong to different clusters.
    #[error(transparent)]
    SeedConflict(#[from] SeedConflict),
    /// An ephemeral node would have to form the cluster.
    #[error("--ephemeral: such a node cannot form a cluster; give it only nodes with the role control as --seed")]
    EphemeralFounder,
    /// The seeds belong to another cluster than the one that this node has asked to join.
    #[error(
        "this data directory belongs to cluster {own}, but seed {seed} to {other}. Start the node with the seeds of \
         its own cluster, or with an empty data directory to join the other one"
    )]
    ForeignCluster {
        /// The cluster in the data directory.
        own: ClusterId,
        /// The seed's cluster.
        other: ClusterId,
        /// The seed.
        seed: String,
    },
    /// A seed was recovered or restored from this node's cluster.
    #[error(
        "seed {seed} has replaced this node's cluster {own} by {other}, in a recovery or a restore. Start the node \
         with an empty data directory to join that, or without this seed to continue the old cluster"
    )]
    Replaced {
        /// The cluster in the data directory.
        own: ClusterId,
        /// The seed's cluster.
        other: ClusterId,
        /// The seed.
        seed: String,
    },
    /// Another process has this node's identity.
    #[error(
        "another process runs as node {node} already, at {seed}: this data directory is a copy of that node's. Start \
         this node with an empty data directory and a --name of its own, or stop the other process for good first"
    )]
    DuplicateNode {
        /// The node.
        node: NodeId,
        /// The address of the other process.
        seed: String,
    },
    /// The data directory is empty, but this node has belonged to a cluster.
    #[error(
        "this node's data directory is empty, but members of a cluster expect node {0} at its address. Is the volume \
         with the directory mounted? If it is lost, run `onrush node remove {0}` on another node, and start this one \
         with the others as seeds: it joins as a new node. Only then can it form a cluster of its own here"
    )]
    DataDirLost(NodeId),
    /// The Raft log cannot be read.
    #[error("the log cannot be read: {0}")]
    Log(String),
    /// Other members do not accept this process as the node in its data directory.
    #[error("{0}")]
    IdentityRefused(String),
    /// The cluster is private, and this node has no join token.
    #[error(
        "cluster {0} admits nodes only with a token: start this node with --join-token. The data directory of the \
         node that formed the cluster has one in the file join-token, and `onrush token create --join` makes more"
    )]
    NoToken(ClusterId),
    /// Keys cannot be stored, or do not match.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The cluster refuses this node.
    #[error("cluster {cluster} does not admit this node: {why}")]
    Refused {
        /// The cluster.
        cluster: ClusterId,
        /// The error code.
        code: Code,
        /// The reason, with instructions.
        why: String,
    },
}
