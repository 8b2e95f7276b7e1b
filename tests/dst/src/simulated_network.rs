//! The `Network` interface over turmoil, which can drop and hold packets. Connections can be reset besides.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker, ready},
};

use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, Network};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream, UdpSocket};

/// The port on which every node listens for its peers.
pub(crate) const PEER_PORT: u16 = 7071;

/// The simulated network, as the host of the calling task sees it.
#[derive(Clone, Default)]
pub(crate) struct SimulatedNetwork(Arc<NetworkState>);

/// The traffic and the open connections of all hosts.
#[derive(Default)]
struct NetworkState {
    /// A checksum over all sent bytes, in their order.
    checksum: AtomicU32,
    sent_bytes: AtomicU64,
    connections: Mutex<Vec<OpenConnection>>,
}

struct OpenConnection {
    local: IpAddr,
    peer: IpAddr,
    reset: Weak<ResetFlag>,
}

impl SimulatedNetwork {
    /// A digest of all traffic so far.
    pub(crate) fn traffic_digest(&self) -> String {
        let NetworkState { checksum, sent_bytes, .. } = &*self.0;
        format!("{} bytes, {:08x}", sent_bytes.load(Ordering::Relaxed), checksum.load(Ordering::Relaxed))
    }

    /// Resets all connections between two hosts. Both ends get an error.
    pub(crate) fn reset_connections(&self, one: IpAddr, other: IpAddr) {
        self.0.connections.lock().retain(|connection| {
            let Some(reset) = connection.reset.upgrade() else { return false };
            let ends = (connection.local, connection.peer);
            let is_between = ends == (one, other) || ends == (other, one);
            if is_between {
                reset.set();
            }
            !is_between
        });
    }

    fn track(&self, stream: TcpStream) -> io::Result<Connection> {
        let local = stream.local_addr()?.ip();
        let peer = stream.peer_addr()?.ip();
        let reset = Arc::new(ResetFlag::default());
        self.0.connections.lock().push(OpenConnection { local, peer, reset: Arc::downgrade(&reset) });
        Ok(Box::new(ResettableStream { stream, reset, network: Arc::clone(&self.0) }))
    }
}

impl NetworkState {
    fn record_sent(&self, bytes: &[u8]) {
        let checksum = self.checksum.load(Ordering::Relaxed);
        self.checksum.store(crc_fast::crc32_iscsi(&[&checksum.to_le_bytes(), bytes].concat()), Ordering::Relaxed);
        self.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    }
}

/// Whether a connection was reset, and the reader to wake then.
#[derive(Default)]
struct ResetFlag {
    is_set: AtomicBool,
    reader: Mutex<Option<Waker>>,
}

impl ResetFlag {
    fn set(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        let reader = self.reader.lock().take();
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn check(&self) -> io::Result<()> {
        match self.is_set.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::ConnectionReset.into()),
            false => Ok(()),
        }
    }
}

struct ResettableStream {
    stream: TcpStream,
    reset: Arc<ResetFlag>,
    network: Arc<NetworkState>,
}

impl AsyncRead for ResettableStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.reset.check()?;
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_pending() {
            *self.reset.reader.lock() = Some(cx.waker().clone());
        }
        read
    }
}

impl AsyncWrite for ResettableStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.reset.check()?;
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.network.record_sent(&bytes[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

struct SimulatedListener {
    listener: TcpListener,
    network: SimulatedNetwork,
}

struct SimulatedDatagrams {
    socket: UdpSocket,
    network: SimulatedNetwork,
}

#[async_trait]
impl Listener for SimulatedListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    async fn accept(&self) -> io::Result<(Connection, SocketAddr)> {
        let (stream, peer) = self.listener.accept().await?;
        Ok((self.network.track(stream)?, peer))
    }
}

#[async_trait]
impl DatagramSocket for SimulatedDatagrams {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.network.0.record_sent(bytes);
        self.socket.send_to(bytes, to).await
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.socket.recv_from(buffer).await
    }
}

#[async_trait]
impl Network for SimulatedNetwork {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        let listener = TcpListener::bind(address).await?;
        Ok(Arc::new(SimulatedListener { listener, network: self.clone() }))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        self.track(TcpStream::connect(address).await?)
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        let socket = UdpSocket::bind(address).await?;
        Ok(Arc::new(SimulatedDatagrams { socket, network: self.clone() }))
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let invalid = || {
            let message = format!("invalid address {name:?}: expected HOST:PORT, such as n1:{PEER_PORT}");
            io::Error::new(io::ErrorKind::InvalidInput, message)
        };
        let (host, port) = name.rsplit_once(':').ok_or_else(invalid)?;
        Ok(vec![SocketAddr::new(turmoil::lookup(host), port.parse().map_err(|_| invalid())?)])
    }
}
