//! One type for all listeners. The compiler copies HTTP/1.1 and HTTP/2 for each pair of a stream type and a service
//! type, so the listeners of a node share one of the first, and its routers one of the second.

use std::{
    any::Any,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_util::sync::CancellationToken;

use crate::{Accept, SendfileCache, Server, ServerSummary, TlsFlag, adapt_tower, sendfile::ClientSpeed};

/// A server that runs until it has drained. A function that is not generic and returns this box has its future compiled
/// in its own crate, at that crate's level of optimisation.
pub type Serving = Pin<Box<dyn Future<Output = ServerSummary> + Send>>;

type Accepting<'l> = Pin<Box<dyn Future<Output = io::Result<(AnyConnection, SocketAddr)>> + Send + 'l>>;

/// A listener of any kind. It costs a dynamic call for each read and write.
pub struct AnyListener {
    inner: Box<dyn DynAccept>,
    pub(crate) sendfile: Option<Arc<SendfileCache>>,
}

/// A connection of an [`AnyListener`].
pub struct AnyConnection {
    stream: Box<dyn AnyStream>,
    tls_flag: Option<TlsFlag>,
    /// [`Accept::plain_socket`] for the type of `stream`.
    plain_socket: fn(&dyn Any) -> Option<&TcpStream>,
    sendfile: Option<Arc<SendfileCache>>,
    speed: ClientSpeed,
}

trait AnyStream: Any + AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: Any + AsyncRead + AsyncWrite + Send + Unpin> AnyStream for T {}

impl AnyListener {
    pub(crate) fn new(listener: impl Accept + Sync) -> Self {
        Self { inner: Box::new(listener), sendfile: None }
    }
}

trait DynAccept: Send + Sync {
    fn address(&self) -> io::Result<SocketAddr>;

    fn accept_any(&self, sendfile: Option<Arc<SendfileCache>>) -> Accepting<'_>;
}

impl<A: Accept + Sync> DynAccept for A {
    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn accept_any(&self, sendfile: Option<Arc<SendfileCache>>) -> Accepting<'_> {
        Box::pin(async move {
            let (stream, peer) = self.accept().await?;
            let connection = AnyConnection {
                tls_flag: A::tls_flag(&stream),
                stream: Box::new(stream),
                plain_socket: |stream| A::plain_socket(stream.downcast_ref()?),
                sendfile,
                speed: ClientSpeed::default(),
            };
            Ok((connection, peer))
        })
    }
}

impl Accept for AnyListener {
    type Io = AnyConnection;

    fn local_addr(&self) -> io::Result<SocketAddr> {
        (*self.inner).address()
    }

    fn accept(&self) -> impl Future<Output = io::Result<(AnyConnection, SocketAddr)>> + Send {
        (*self.inner).accept_any(self.sendfile.clone())
    }

    fn tls_flag(connection: &AnyConnection) -> Option<TlsFlag> {
        connection.tls_flag.clone()
    }
}

impl<A: Accept + Sync> Server<A> {
    /// Hides the type of the listener.
    pub fn into_any(self) -> Server<AnyListener> {
        self.map_listener(AnyListener::new)
    }
}

impl Server<AnyListener> {
    /// Sends the hot buffers of `cache` without a copy, on connections without TLS.
    #[must_use]
    pub fn with_sendfile(self, cache: Arc<SendfileCache>) -> Self {
        self.map_listener(|listener| AnyListener { sendfile: Some(cache), ..listener })
    }

    /// Serves a router until `drain`, then finishes the requests in flight. Each request has its
    /// [`PeerAddress`](crate::PeerAddress) as an extension.
    #[inline(never)]
    pub fn serve_router(self, router: axum::Router, drain: CancellationToken) -> Serving {
        Box::pin(self.serve(adapt_tower(router), drain, CancellationToken::new()))
    }
}

impl AsyncRead for AnyConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for AnyConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if let Some(cache) = &this.sendfile
            && let Some(socket) = (this.plain_socket)(&*this.stream)
            && let Some(written) = cache.poll_write(socket, cx, slices)
        {
            let written = ready!(written)?;
            this.speed.record_write(socket, written)?;
            return Poll::Ready(Ok(written));
        }
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
