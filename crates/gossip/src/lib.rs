//! Gossip membership: each node's metadata and the failure detector's verdict on it, as one [`ClusterView`] behind a
//! `watch` channel.
//!
//! Knows: chitchat (this crate is its only user), the datagram format, how metadata of other nodes is validated.
//! Does not know: the catalog, Raft voters, load. Nothing here is agreed on; all of it is a hint.
//!
//! [`ClusterView`]: onrush_types::ClusterView
mod config;
mod error;
#[cfg(feature = "test-util")]
pub mod fake;
mod frame; // datagram format: cluster id, checksum, payload (pure)
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod gossip_handle; // joins, publishes the view, leaves
mod membership_view; // gossip state -> view (pure)
mod node_metadata; // a node's metadata as keys and values (pure)
mod own_pause; // a paused node does not take the others for dead (pure)
mod pieces; // large frames without IP fragments (pure)
mod positions; // how far the replicas of each node are
mod tcp_fallback; // gossip with nodes that do not answer over UDP
mod transport; // chitchat's sockets over the network seam

pub use self::{
    config::Config,
    error::GossipError,
    gossip_handle::{GossipHandle, GossipSocket},
    node_metadata::{NodeMetadata, check_zone},
    tcp_fallback::GossipPeers,
};
