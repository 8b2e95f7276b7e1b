//! One connection to PostgreSQL: its messages, and how it ends.

mod authentication; // passwords and SCRAM
mod connector; // TCP, TLS and the start of a session
mod exchange; // one request and the reset of its session

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Buf as _, BytesMut};
use postgres_protocol::message::{
    backend::{Header, Message},
    frontend,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, timeout},
};

pub(crate) use self::{
    connector::{Backend, Connector},
    exchange::Exchange,
};
use crate::MAX_BYTES;

const BUFFER_BYTES: usize = 16 << 10;

/// How long a closed connection counts against the limit if the server does not confirm its end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

const PING_TIMEOUT: Duration = Duration::from_secs(2);

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Sends and receives concurrently: a server stops reading a long pipeline while its results are not read.
struct MessageStream {
    socket: Box<dyn Socket>,
    incoming: BytesMut,
    /// Sent during [`Self::receive`].
    outgoing: BytesMut,
    needs_flush: bool,
}

impl MessageStream {
    fn new(socket: Box<dyn Socket>) -> Self {
        Self { socket, incoming: BytesMut::new(), outgoing: BytesMut::new(), needs_flush: false }
    }

    /// Fails with [`io::ErrorKind::FileTooLarge`] before it buffers a message above the limit.
    async fn receive(&mut self) -> io::Result<Message> {
        poll_fn(|cx| self.poll_receive(cx)).await
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Message>> {
        if let Poll::Ready(Err(_)) = self.poll_send(cx) {
            // The server may have said why it closed the connection. Reading finds that, and then fails too.
            self.outgoing.clear();
        }
        loop {
            if let Some(header) = Header::parse(&self.incoming)? {
                if header.len().unsigned_abs() as usize > MAX_BYTES {
                    return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
                }
                if let Some(message) = Message::parse(&mut self.incoming)? {
                    return Poll::Ready(Ok(message));
                }
            }
            if ready!(self.poll_fill(cx))? == 0 {
                return Poll::Ready(Err(io::Error::other("the server closed the connection")));
            }
        }
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.incoming.reserve(BUFFER_BYTES / 4);
        pin!(self.socket.read_buf(&mut self.incoming)).poll(cx)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.outgoing))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.outgoing.advance(written),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Frees what a large request or result has allocated.
    fn shrink_buffers(&mut self) {
        for buffer in [&mut self.incoming, &mut self.outgoing] {
            if buffer.is_empty() && buffer.try_reclaim(4 * BUFFER_BYTES) {
                *buffer = BytesMut::with_capacity(BUFFER_BYTES);
            }
        }
    }

    /// Returns when the server has closed its side, which it does when its process exits.
    async fn shut_down(&mut self) {
        let (mut reader, mut writer) = tokio::io::split(&mut self.socket);
        let mut sink = tokio::io::sink();
        let (_shut_down, _drained) = tokio::join!(writer.shutdown(), tokio::io::copy(&mut reader, &mut sink));
    }
}

/// An authenticated session.
pub(crate) struct Connection {
    stream: MessageStream,
    pub(crate) backend: Arc<Backend>,
    /// Through a pooler, each request may get another session. These statements reset it first.
    pooler_reset: &'static [&'static str],
    /// The server may still be running a request.
    is_running: bool,
    pub(crate) opened_at: Instant,
    /// When the server last answered.
    pub(crate) used_at: Instant,
}

impl Connection {
    /// Whether nothing has arrived since the last request. An idle session gets a message only when it is ended.
    pub(crate) fn is_quiet(&mut self) -> bool {
        self.stream.incoming.is_empty() && self.stream.poll_fill(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Whether the server answers. A firewall or a failover can end a connection without a packet.
    pub(crate) async fn ping(&mut self) -> bool {
        frontend::sync(&mut self.stream.outgoing);
        let answer = async {
            while let Ok(message) = self.stream.receive().await {
                match message {
                    Message::ReadyForQuery(_) => return true,
                    Message::ParameterStatus(_) => {}
                    _ => break,
                }
            }
            false
        };
        let is_alive = timeout(PING_TIMEOUT, answer).await.unwrap_or(false);
        self.used_at = Instant::now();
        is_alive
    }

    /// Ends the session, and waits until its process is gone, so that its successor does not exceed the limit.
    pub(crate) async fn close(mut self) {
        let closed = async {
            if self.is_running {
                // First, because a pooler forgets the key of a client that has left.
                self.backend.cancel().await;
                tokio::select! {
                    () = self.stream.shut_down() => {}
                    () = self.backend.cancel_repeatedly() => {}
                }
            } else {
                frontend::terminate(&mut self.stream.outgoing);
                poll_fn(|cx| self.stream.poll_send(cx)).await.ok();
                self.stream.shut_down().await;
            }
        };
        timeout(CLOSE_TIMEOUT, Box::pin(closed)).await.ok();
    }
}
