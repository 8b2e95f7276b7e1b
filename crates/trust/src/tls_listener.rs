//! Listeners whose connections begin with a TLS handshake.
//!
//! The handshake is performed by the first read, so it runs in the connection's own task and within the server's
//! timeout for a request head. A client that connects and stays silent does not delay others. Handshakes take
//! turns to sign, so that a flood of them does not delay open connections or other listeners.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
};

use onrush_server::Accept;
use onrush_system::TurnQueue;
use onrush_types::NodeId;
use parking_lot::Mutex;
use rustls::{ServerConfig, server::Acceptor};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use webpki::EndEntityCert;

use crate::authority::parse_node_hostname;

/// How many handshakes sign in a row. One takes up to a millisecond.
const HANDSHAKES_PER_CORE: usize = 8;

/// The queue in which the handshakes of one listener wait.
pub(crate) fn handshake_queue() -> Arc<TurnQueue> {
    Arc::new(TurnQueue::new(HANDSHAKES_PER_CORE))
}

/// Returns the present configuration, so that a new certificate needs no restart.
pub(crate) type ConfigSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The nodes at the other ends of a listener's connections, as named in their certificates.
#[derive(Debug, Default)]
pub(crate) struct ConnectedNodes(Mutex<HashMap<SocketAddr, ConnectedNode>>);

#[derive(Debug)]
struct ConnectedNode {
    connection: u64,
    node: NodeId,
}

impl ConnectedNodes {
    pub(crate) fn get(&self, peer: SocketAddr) -> Option<NodeId> {
        self.0.lock().get(&peer).map(|connected| connected.node)
    }
}

/// A listener for TLS connections.
pub struct TlsListener<A> {
    pub(crate) inner: A,
    pub(crate) config: ConfigSource,
    pub(crate) nodes: Arc<ConnectedNodes>,
    pub(crate) next_connection: AtomicU64,
    pub(crate) handshakes: Arc<TurnQueue>,
}

impl<A: Accept + Sync> Accept for TlsListener<A> {
    type Io = TlsConnection<A::Io>;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&self) -> io::Result<(Self::Io, SocketAddr)> {
        let (io, peer) = self.inner.accept().await?;
        let state = TlsState::accept(io, (self.config)(), Arc::clone(&self.handshakes));
        let number = self.next_connection.fetch_add(1, Ordering::Relaxed);
        Ok((TlsConnection { state, peer, number, nodes: Arc::clone(&self.nodes) }, peer))
    }
}

/// A connection that performs its handshake when it is first read or written.
pub struct TlsConnection<T> {
    state: TlsState<T>,
    peer: SocketAddr,
    /// Distinguishes connections from the same port: the next one can begin before this one is dropped.
    number: u64,
    nodes: Arc<ConnectedNodes>,
}

enum TlsState<T> {
    Handshake(Pin<Box<dyn Future<Output = io::Result<TlsStream<T>>> + Send>>),
    Open(Box<TlsStream<T>>),
    Failed,
}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsState<T> {
    fn accept(io: T, config: Arc<ServerConfig>, handshakes: Arc<TurnQueue>) -> Self {
        Self::Handshake(Box::pin(async move {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), io).await?;
            handshakes.take_turn().await;
            hello.into_stream(config).await
        }))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnection<T> {
    /// A connection of a client that is not a node.
    pub(crate) fn new(io: T, peer: SocketAddr, config: Arc<ServerConfig>, handshakes: Arc<TurnQueue>) -> Self {
        Self { state: TlsState::accept(io, config, handshakes), peer, number: 0, nodes: Arc::default() }
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> TlsConnection<T> {
    fn poll_stream(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut TlsStream<T>>>> {
        if let TlsState::Handshake(handshake) = &mut self.state {
            match ready!(Pin::new(handshake).poll(cx)) {
                Ok(stream) => {
                    self.record_node(&stream);
                    self.state = TlsState::Open(Box::new(stream));
                }
                Err(error) => {
                    self.state = TlsState::Failed;
                    return Poll::Ready(Err(error));
                }
            }
        }
        match &mut self.state {
            TlsState::Open(stream) => Poll::Ready(Ok(Pin::new(stream))),
            TlsState::Handshake(_) | TlsState::Failed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    /// Records which node the certificate names, if the peer has one.
    fn record_node(&self, stream: &TlsStream<T>) {
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.and_then(|certificate| EndEntityCert::try_from(certificate).ok());
        let node = certificate.and_then(|certificate| certificate.valid_dns_names().find_map(parse_node_hostname));
        let mut nodes = self.nodes.0.lock();
        // The port may have belonged to a connection of another node.
        nodes.remove(&self.peer);
        if let Some(node) = node {
            nodes.insert(self.peer, ConnectedNode { connection: self.number, node });
        }
    }
}

impl<T> Drop for TlsConnection<T> {
    fn drop(&mut self) {
        let mut nodes = self.nodes.0.lock();
        if nodes.get(&self.peer).is_some_and(|connected| connected.connection == self.number) {
            nodes.remove(&self.peer);
        }
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for TlsConnection<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_read(cx, buffer)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TlsConnection<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().state {
            TlsState::Open(stream) => Pin::new(stream).poll_flush(cx),
            TlsState::Handshake(_) | TlsState::Failed => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().state {
            TlsState::Open(stream) => Pin::new(stream).poll_shutdown(cx),
            TlsState::Handshake(_) | TlsState::Failed => Poll::Ready(Ok(())),
        }
    }
}
