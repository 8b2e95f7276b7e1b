//! A listener for TLS and plain text on one port. The first byte of a connection decides.
//!
//! With `--insecure`, the command line and the URLs that the API returns use plain text. They cannot know which nodes
//! have a certificate.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use onrush_seams::{Connection, Stream};
use onrush_server::{Accept, TlsFlag};
use onrush_system::TurnQueue;
use rustls::ServerConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
};

use crate::TlsConnection;

/// The content type of a handshake record (RFC 8446, 5.1). No HTTP request begins with this byte.
const HANDSHAKE_RECORD: u8 = 22;

/// A listener whose clients choose between TLS and plain text.
pub struct OptionalTlsListener {
    pub(crate) inner: TcpListener,
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) handshakes: Arc<TurnQueue>,
}

impl Accept for OptionalTlsListener {
    type Io = OptionalTlsConnection;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&self) -> io::Result<(Self::Io, SocketAddr)> {
        let (socket, peer) = Accept::accept(&self.inner).await?;
        let connection = OptionalTlsConnection {
            plain: Some(socket),
            tls: None,
            is_decided: false,
            peer,
            config: Arc::clone(&self.config),
            handshakes: Arc::clone(&self.handshakes),
            tls_flag: TlsFlag::default(),
        };
        Ok((connection, peer))
    }

    fn tls_flag(connection: &Self::Io) -> Option<TlsFlag> {
        Some(connection.tls_flag.clone())
    }

    fn plain_socket(connection: &Self::Io) -> Option<&TcpStream> {
        connection.plain.as_ref().filter(|_| connection.is_decided)
    }
}

/// A connection that detects its protocol when it is first read or written, so a silent client delays no other.
pub struct OptionalTlsConnection {
    /// Moves into `tls` if the first byte starts a handshake.
    plain: Option<TcpStream>,
    tls: Option<Connection>,
    /// Whether the first byte has arrived.
    is_decided: bool,
    peer: SocketAddr,
    config: Arc<ServerConfig>,
    handshakes: Arc<TurnQueue>,
    tls_flag: TlsFlag,
}

impl OptionalTlsConnection {
    fn poll_stream(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Stream>>> {
        if !self.is_decided
            && let Some(socket) = &self.plain
        {
            let mut first = [0_u8];
            ready!(socket.poll_peek(cx, &mut ReadBuf::new(&mut first)))?;
            self.is_decided = true;
            if let Some(socket) = self.plain.take_if(|_| first == [HANDSHAKE_RECORD]) {
                self.tls_flag.set();
                let handshakes = Arc::clone(&self.handshakes);
                self.tls = Some(Box::new(TlsConnection::new(socket, self.peer, Arc::clone(&self.config), handshakes)));
            }
        }
        Poll::Ready(self.current_stream())
    }

    fn current_stream(&mut self) -> io::Result<Pin<&mut dyn Stream>> {
        match (&mut self.plain, &mut self.tls) {
            (Some(socket), _) => Ok(Pin::new(socket)),
            (None, Some(stream)) => Ok(Pin::new(&mut **stream)),
            (None, None) => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl AsyncRead for OptionalTlsConnection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for OptionalTlsConnection {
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
        self.get_mut().current_stream()?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().current_stream()?.poll_shutdown(cx)
    }
}
