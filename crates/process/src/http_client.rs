//! Requests to a program's HTTP server.
//!
//! A request without a body is written, and its response read, by the task of its call. A task for each connection
//! would add four wake-ups to a call, which cost as much as the rest of the hop.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{Arc, Weak},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, header::UPGRADE};
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::{
    body::Incoming,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;
use onrush_invoke::Body;
use onrush_sandbox::ProgramHandle;
use parking_lot::Mutex;
use tokio::{
    task::coop::unconstrained,
    time::{Instant, sleep_until},
};

use crate::server_connection::ServerConnection;

/// How long an idle connection is kept. Many servers close idle connections after a few seconds, and a request that
/// is sent at that moment fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A body that fits into the buffers of a connection, so that it is written at once.
const SMALL_BODY_BYTES: usize = 64 << 10;

/// Why a request got no response.
pub(crate) enum SendError {
    /// The server has not seen it.
    Connect(io::Error),
    Exchange(hyper::Error),
}

/// What is known about a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerKind {
    Unknown,
    /// It takes absolute URLs, and says so if it closes a connection because of an unread body.
    Engine,
}

struct ClientConnection {
    sender: SendRequest<Body>,
    /// Does the reading and writing. Must not be polled after it has ended.
    driver: http1::Connection<TokioIo<ServerConnection>, Body>,
}

/// The connections between two requests, and since when. The newest is last.
#[derive(Default)]
struct IdleConnections {
    connections: Vec<(Box<ClientConnection>, Instant)>,
    has_sweeper: bool,
}

/// The connections to one server.
pub(crate) struct HttpClient {
    program: Arc<ProgramHandle>,
    pub(crate) kind: ServerKind,
    idle: Arc<Mutex<IdleConnections>>,
}

impl HttpClient {
    pub(crate) fn new(program: Arc<ProgramHandle>, kind: ServerKind) -> Self {
        Self { program, kind, idle: Arc::default() }
    }

    /// Sends a request at most once.
    pub(crate) async fn send(&self, port: u16, request: Request<Body>) -> Result<Response<ResponseBody>, SendError> {
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => Box::pin(self.connect(port)).await?,
        };
        // A server may respond without reading a body, and nothing tells whether it has. The next request on that
        // connection would then wait behind the body, or be taken for its continuation.
        let max_bytes = if self.kind == ServerKind::Engine { SMALL_BODY_BYTES } else { 0 };
        let is_last =
            request.body().whole_len().is_none_or(|bytes| bytes > max_bytes) || request.headers().contains_key(UPGRADE);
        let mut response = pin!(connection.sender.send_request(request));
        let mut connection = if is_last {
            // In a task, because the body must go on while the response is not being read.
            tokio::spawn(connection.driver.with_upgrades());
            None
        } else {
            Some(connection)
        };

        let response = poll_fn(|cx| match drive(&mut connection, cx) {
            Driver::Here => poll_once(&mut response),
            Driver::Elsewhere => response.as_mut().poll(cx),
        });
        let response = response.await.map_err(SendError::Exchange)?;
        Ok(response.map(|incoming| ResponseBody::new(incoming, connection, Arc::downgrade(&self.idle))))
    }

    /// Skips those that the server has closed, or on which it has sent something.
    fn take_idle(&self) -> Option<Box<ClientConnection>> {
        loop {
            let (mut connection, since) = self.idle.lock().connections.pop()?;
            let is_open = since.elapsed() < IDLE_TIMEOUT && poll_once(&mut connection.driver).is_pending();
            if is_open && connection.sender.is_ready() {
                return Some(connection);
            }
        }
    }

    async fn connect(&self, port: u16) -> Result<Box<ClientConnection>, SendError> {
        let stream = self.program.connect(port).await.map_err(SendError::Connect)?;
        stream.set_nodelay(true).map_err(SendError::Connect)?;
        let handshake = http1::handshake(TokioIo::new(ServerConnection::new(stream, self.kind)));
        let (sender, driver) = handshake.await.map_err(SendError::Exchange)?;
        Ok(Box::new(ClientConnection { sender, driver }))
    }
}

/// Where the bytes of an exchange come from.
enum Driver {
    /// Only this task's polls of the connection make progress, so nothing else needs to wake it.
    Here,
    /// The connection has a task of its own, or has ended.
    Elsewhere,
}

/// Reads and writes what is possible. Drops a connection that has ended; its response or body has the error.
fn drive(connection: &mut Option<Box<ClientConnection>>, cx: &mut Context<'_>) -> Driver {
    connection.take_if(|connection| Pin::new(&mut connection.driver).poll(cx).is_ready());
    if connection.is_some() { Driver::Here } else { Driver::Elsewhere }
}

/// Polls without asking for a wake-up. The task's budget does not apply, because it would need one.
fn poll_once<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    pin!(unconstrained(future)).poll(&mut Context::from_waker(Waker::noop()))
}

/// Closes idle connections when their time is over, for as long as there are any. A server with one thread may serve
/// no other connection until then.
async fn sweep(idle: Weak<Mutex<IdleConnections>>) {
    let close_expired = || {
        let idle = idle.upgrade()?;
        let mut idle = idle.lock();
        idle.connections.retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        idle.has_sweeper = !idle.connections.is_empty();
        idle.connections.first().map(|(_, since)| *since + IDLE_TIMEOUT)
    };
    while let Some(next_expiry) = close_expired() {
        sleep_until(next_expiry).await;
    }
}

/// The body of a server's response. Its connection is kept only if it is read to the end.
#[derive(Default)]
pub(crate) struct ResponseBody {
    /// What had arrived together with the head.
    first: Option<Result<Frame<Bytes>, hyper::Error>>,
    /// None for an empty body that the node has made itself.
    rest: Option<Incoming>,
    connection: Option<Box<ClientConnection>>,
    idle: Weak<Mutex<IdleConnections>>,
}

impl ResponseBody {
    fn new(mut rest: Incoming, connection: Option<Box<ClientConnection>>, idle: Weak<Mutex<IdleConnections>>) -> Self {
        let first = if let Poll::Ready(frame) = poll_once(&mut rest.frame()) { frame } else { None };
        let mut body = Self { first, rest: Some(rest), connection, idle };
        if body.has_no_rest() {
            body.keep_connection();
        }
        body
    }

    /// All of the body, if it has arrived together with the head and is not empty.
    pub(crate) fn as_whole(&self) -> Option<Bytes> {
        self.first_data().filter(|_| self.has_no_rest()).cloned()
    }

    fn has_no_rest(&self) -> bool {
        self.rest.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn first_data(&self) -> Option<&Bytes> {
        self.first.as_ref()?.as_ref().ok()?.data_ref()
    }

    fn keep_connection(&mut self) {
        let Some((connection, idle)) = self.connection.take().zip(self.idle.upgrade()) else { return };
        let mut idle = idle.lock();
        idle.connections.push((connection, Instant::now()));
        if !std::mem::replace(&mut idle.has_sweeper, true) {
            tokio::spawn(sweep(self.idle.clone()));
        }
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        drive(&mut self.connection, cx);
        let Some(rest) = &mut self.rest else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(rest).poll_frame(cx));
        if frame.is_none() || self.has_no_rest() {
            self.keep_connection();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.has_no_rest()
    }

    fn size_hint(&self) -> SizeHint {
        let first = self.first_data().map_or(0, |bytes| bytes.len() as u64);
        let rest = self.rest.as_ref().map_or(Some(0), |rest| rest.size_hint().exact());
        rest.map_or_else(SizeHint::default, |rest| SizeHint::with_exact(first + rest))
    }
}
