//! Opens TCP listeners, and the trait for other kinds of them.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use socket2::TcpKeepalive;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};

use crate::{Config, TlsFlag};

/// Number of TCP keep-alive probes without an answer after which the kernel ends a connection.
const KEEPALIVE_PROBES: u32 = 3;

const KEEPALIVE_PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// Why the server cannot listen on an address.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another program listens there.
    #[error("{0} is in use: stop the program that listens there, or choose another address (port 0 picks a free one)")]
    InUse(SocketAddr),
    /// The machine has no such address.
    #[error("{0} is not an address of this machine: use one that it has, or 0.0.0.0 for all of them")]
    NotLocal(SocketAddr),
    /// The port is reserved.
    #[error("not allowed to listen on {0}: use a port from 1024 up, or grant CAP_NET_BIND_SERVICE")]
    NotAllowed(SocketAddr),
    /// Another error of the operating system.
    #[error("cannot listen on {0}: {1}")]
    Failed(SocketAddr, #[source] io::Error),
}

impl BindError {
    fn new(address: SocketAddr, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::AddrInUse => Self::InUse(address),
            io::ErrorKind::AddrNotAvailable => Self::NotLocal(address),
            io::ErrorKind::PermissionDenied => Self::NotAllowed(address),
            _ => Self::Failed(address, error),
        }
    }
}

/// Accepts connections. Implemented for the operating system's TCP, which needs no dynamic dispatch, and for
/// listeners of the network seam.
pub trait Accept: Send + 'static {
    /// The stream of a connection.
    type Io: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// The bound address.
    ///
    /// # Errors
    /// Those of the operating system.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Accepts the next connection, with Nagle's algorithm off. Dropping the future loses no connection.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Io, SocketAddr)>> + Send;

    /// Whether a connection uses TLS. None if the listener does not leave that to its clients.
    fn tls_flag(_connection: &Self::Io) -> Option<TlsFlag> {
        None
    }

    /// The socket of a connection, if writes reach it unchanged and unbuffered.
    fn plain_socket(_connection: &Self::Io) -> Option<&TcpStream> {
        None
    }
}

impl Accept for TcpListener {
    type Io = TcpStream;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, peer) = Self::accept(self).await?;
        if !onrush_system::OpenFiles::below(&stream).allows_ingress() {
            return Err(io::Error::other("the last open files are kept for storage; raise the limit (LimitNOFILE=)"));
        }
        stream.set_nodelay(true)?;
        Ok((stream, peer))
    }

    fn plain_socket(connection: &TcpStream) -> Option<&TcpStream> {
        Some(connection)
    }
}

impl Accept for Arc<dyn onrush_seams::Listener> {
    type Io = onrush_seams::Connection;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        (**self).local_addr()
    }

    async fn accept(&self) -> io::Result<(Self::Io, SocketAddr)> {
        (**self).accept().await
    }
}

/// Listens on `address`; port 0 picks a free one. Connections inherit the options of the listener, so they need no
/// system calls of their own.
pub(crate) fn listen(address: SocketAddr, config: &Config) -> Result<TcpListener, BindError> {
    let bound = || {
        let domain = socket2::Domain::for_address(address);
        let socket = socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
        // A restarted node must get its port back while old connections are in TIME_WAIT.
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        let keepalive = TcpKeepalive::new()
            .with_time(config.tcp_keepalive)
            .with_interval(KEEPALIVE_PROBE_INTERVAL)
            .with_retries(KEEPALIVE_PROBES);
        socket.set_tcp_keepalive(&keepalive)?;
        socket.set_tcp_user_timeout(Some(config.tcp_user_timeout))?;
        socket.set_tcp_notsent_lowat(config.tcp_unsent_bytes)?;
        socket.bind(&address.into())?;
        socket.listen(i32::try_from(config.backlog).unwrap_or(i32::MAX))?;
        TcpListener::from_std(socket.into())
    };
    bound().map_err(|error| BindError::new(address, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a user timeout, the kernel ends a connection at the first unanswered probe after it, whatever the number of
    /// probes (tcp(7); `tcp_keepalive_timer`).
    #[test]
    fn a_silent_connection_survives_two_lost_probes() {
        for config in [Config::default(), Config::for_api(), Config::for_peers()] {
            let third_probe_is_lost = config.tcp_keepalive + KEEPALIVE_PROBE_INTERVAL * KEEPALIVE_PROBES;
            assert!(config.tcp_user_timeout >= third_probe_is_lost, "{config:?}");
        }
    }
}
