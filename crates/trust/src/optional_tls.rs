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

use onrush_seams::Connection;
use onrush_server::{Accept, TlsFlag};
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
}

impl Accept for OptionalTlsListener {
    type Io = OptionalTlsConnection;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&self) -> io::Result<(Self::Io, SocketAddr)> {
        let (socket, peer) = Accept::accept(&self.inner).await?;
        let connection = OptionalTlsConnection {
            undecided: Some(socket),
            stream: None,
            peer,
            config: Arc::clone(&self.config),
            tls_flag: TlsFlag::default(),
        };
        Ok((connection, peer))
    }

    fn tls_flag(connection: &Self::Io) -> Option<TlsFlag> {
        Some(connection.tls_flag.clone())
    }
}

/// A connection that detects its protocol when it is first read or written, so a silent client delays no other.
pub struct OptionalTlsConnection {
    /// The socket until its first byte arrives. It then moves into `stream`.
    undecided: Option<TcpStream>,
    stream: Option<Connection>,
    peer: SocketAddr,
    config: Arc<ServerConfig>,
    tls_flag: TlsFlag,
}

impl OptionalTlsConnection {
    fn poll_stream(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Connection>>> {
        if let Some(socket) = &self.undecided {
            let mut first = [0_u8];
            ready!(socket.poll_peek(cx, &mut ReadBuf::new(&mut first)))?;
            let socket = self.undecided.take();
            self.stream = socket.map(|socket| self.open_stream(socket, first[0]));
        }
        match &mut self.stream {
            Some(stream) => Poll::Ready(Ok(Pin::new(stream))),
            None => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn open_stream(&self, socket: TcpStream, first_byte: u8) -> Connection {
        if first_byte != HANDSHAKE_RECORD {
            return Box::new(socket);
        }
        self.tls_flag.set();
        Box::new(TlsConnection::new(socket, self.peer, Arc::clone(&self.config)))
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
        match &mut self.get_mut().stream {
            Some(stream) => Pin::new(stream).poll_flush(cx),
            None => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().stream {
            Some(stream) => Pin::new(stream).poll_shutdown(cx),
            None => Poll::Ready(Ok(())),
        }
    }
}
