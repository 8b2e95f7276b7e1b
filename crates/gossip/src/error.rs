//! Errors of gossip.

use std::{io, net::SocketAddr};

/// Why gossip does not run.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// Another process has the port.
    #[error("UDP port {0} is in use: another process gossips there; stop it or choose another peer address")]
    PortInUse(SocketAddr),
    /// The address cannot be bound for another reason.
    #[error("cannot bind UDP {address} for gossip: {cause}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A setting or the node's own metadata is invalid.
    #[error("gossip cannot start: {0}")]
    Invalid(String),
    /// Gossip could not start.
    #[error("gossip could not start: {0}")]
    Start(String),
    /// Gossip stopped by itself. The node must stop too: others consider it dead while it still serves.
    #[error("gossip stopped unexpectedly: {0}; restart the node")]
    Stopped(String),
}
