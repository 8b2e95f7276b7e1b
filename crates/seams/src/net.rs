//! The network: TCP connections, datagrams and name resolution.

use std::{io, net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};

/// The largest TCP segment that fits, with its headers, into the 1,280 bytes that IPv6 guarantees.
const MAX_SEGMENT_BYTES: u32 = 1_220;

/// A connected byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connected byte stream with its type erased.
pub type Connection = Box<dyn Stream>;

/// Accepts connections on one address.
#[async_trait]
pub trait Listener: Send + Sync {
    /// The bound address, with the real port if port 0 was asked for.
    ///
    /// # Errors
    /// Those of the operating system.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// The next connection and its peer's address.
    ///
    /// # Errors
    /// Those of the operating system. Most concern a single connection, so the next call may succeed.
    async fn accept(&self) -> io::Result<(Connection, SocketAddr)>;
}

/// Sends and receives datagrams on one address.
#[async_trait]
pub trait DatagramSocket: Send + Sync {
    /// The bound address.
    ///
    /// # Errors
    /// Those of the operating system.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Sends one datagram.
    ///
    /// # Errors
    /// Those of the operating system.
    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// Receives one datagram.
    ///
    /// # Errors
    /// Those of the operating system.
    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
}

/// Creates sockets.
#[async_trait]
pub trait Network: Send + Sync {
    /// Listens for connections; port 0 picks a free one.
    ///
    /// # Errors
    /// Those of the operating system, such as an address in use.
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>>;

    /// Connects, with Nagle's algorithm off.
    ///
    /// # Errors
    /// Those of the operating system. There is no timeout; the caller sets one.
    async fn connect(&self, address: SocketAddr) -> io::Result<Connection>;

    /// Connects to the node with this id, or to any node if `node` is `None`. A network with node certificates
    /// refuses other nodes; one without ignores the id.
    ///
    /// # Errors
    /// Those of the operating system, or the address belongs to another node.
    async fn connect_to_node(&self, address: SocketAddr, _node: Option<u64>) -> io::Result<Connection> {
        self.connect(address).await
    }

    /// Opens a socket for datagrams.
    ///
    /// # Errors
    /// Those of the operating system.
    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>>;

    /// Resolves `host:port` to all its addresses.
    ///
    /// # Errors
    /// Those of the resolver.
    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>>;
}

/// The network of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct TokioNetwork;

/// Accept queue of a listener. The standard library's 128 is too short for bursts.
const BACKLOG: i32 = 4_096;

struct TcpListener(tokio::net::TcpListener);

#[async_trait]
impl Listener for TcpListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    async fn accept(&self) -> io::Result<(Connection, SocketAddr)> {
        let (stream, peer) = self.0.accept().await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream), peer))
    }
}

struct UdpSocket(tokio::net::UdpSocket);

#[async_trait]
impl DatagramSocket for UdpSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.0.send_to(bytes, to).await
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.recv_from(buffer).await
    }
}

#[async_trait]
impl Network for TokioNetwork {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        let socket = socket2::Socket::new(
            socket2::Domain::for_address(address),
            socket2::Type::STREAM,
            Some(socket2::Protocol::TCP),
        )?;
        // A restarted node can bind its port again while old connections are in TIME_WAIT.
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(Arc::new(TcpListener(tokio::net::TcpListener::from_std(socket.into())?)))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        let stream = socket_for(address)?.connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        Ok(Arc::new(UdpSocket(tokio::net::UdpSocket::bind(address).await?)))
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(tokio::net::lookup_host(name).await?.collect())
    }
}

/// A path that silently drops large packets stalls a connection at its first large message, while gossip and heartbeats
/// report it as healthy. So segments are small, in both directions: the other side learns the limit in the handshake.
fn socket_for(address: SocketAddr) -> io::Result<tokio::net::TcpSocket> {
    let socket = if address.is_ipv4() { tokio::net::TcpSocket::new_v4()? } else { tokio::net::TcpSocket::new_v6()? };
    if !address.ip().to_canonical().is_loopback() {
        // Some sandboxes lack the option, and must still connect.
        let _is_limited = socket2::SockRef::from(&socket).set_tcp_mss(MAX_SEGMENT_BYTES).is_ok();
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_used_port_is_refused_and_port_0_gives_a_free_one() {
        let listener = TokioNetwork.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap();
        assert_ne!(address.port(), 0);
        let taken = TokioNetwork.listen(address).await.err().unwrap();
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_connection_carries_bytes() {
        let listener = TokioNetwork.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (accepted, connected) = tokio::join!(listener.accept(), TokioNetwork.connect(address));
        let (mut server, _) = accepted.unwrap();
        let mut client = connected.unwrap();
        server.write_all(b"hi").await.unwrap();
        let mut buffer = [0; 2];
        client.read_exact(&mut buffer).await.unwrap();
        assert_eq!(&buffer, b"hi");
    }

    #[tokio::test]
    async fn both_ends_of_a_connection_between_machines_send_small_segments() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (meant_for, is_small) in [("192.0.2.1:7071", true), ("127.0.0.1:7071", false)] {
            let socket = socket_for(meant_for.parse().unwrap()).unwrap();
            let client = socket.connect(listener.local_addr().unwrap()).await.unwrap();
            let (server, _) = listener.accept().await.unwrap();
            for end in [client, server] {
                let bytes = socket2::SockRef::from(&end).tcp_mss().unwrap();
                assert_eq!(bytes <= MAX_SEGMENT_BYTES, is_small, "{meant_for}: {bytes}");
            }
        }
    }
}
