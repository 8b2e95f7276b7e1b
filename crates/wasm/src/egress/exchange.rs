//! Sends one request over an HTTP/1.1 connection, and limits its reply.

use std::{
    error::Error as _,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request, Response, header::CONTENT_LENGTH};
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::{body::Incoming, client::conn::http1};
use tokio::{
    runtime::Handle,
    sync::OwnedSemaphorePermit,
    time::{Instant, Sleep, sleep},
};
use tracing::debug;
use wasmtime_wasi::runtime::{AbortOnDropJoinHandle, spawn};
use wasmtime_wasi_http::{Error as HttpError, WasiBody, io::TokioIo};

use super::{EgressError, config::EgressConfig, connect::EgressStream, pool::ConnectionPool};

/// The smallest buffer that hyper accepts.
const MIN_BUFFER: usize = 8 << 10;

/// An open connection. Dropping it closes it.
pub(super) struct HttpConnection {
    /// Scheme, host and port.
    pub(super) origin: String,
    pub(super) opened_at: Instant,
    /// The runtime that drives the connection.
    pub(super) runtime: Handle,
    sender: http1::SendRequest<WasiBody>,
    _task: AbortOnDropJoinHandle<()>,
}

/// A request that got no response.
pub(super) struct SendFailure {
    pub(super) error: EgressError,
    /// The request, if the connection was lost and sending it again can do no harm.
    pub(super) retry: Option<Box<Request<WasiBody>>>,
}

/// What a request holds until its response is dropped.
pub(super) struct ResponseResources {
    pub(super) connection: HttpConnection,
    /// Gets the connection if the response is read to its end.
    pub(super) pool: Arc<ConnectionPool>,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl HttpConnection {
    pub(super) async fn open(
        origin: String,
        stream: Box<dyn EgressStream>,
        config: &EgressConfig,
    ) -> Result<Self, EgressError> {
        let mut http = http1::Builder::new();
        http.max_buf_size(config.head_bytes.max(MIN_BUFFER));
        let (sender, connection) = http.handshake(TokioIo::new(stream)).await.map_err(|error| http_error(&error))?;
        let task = spawn(async move {
            // The sender and the reader of the reply get the same error.
            connection.await.unwrap_or_else(|error| debug!(%error, "outgoing connection of a function failed"));
        });
        Ok(Self { origin, opened_at: Instant::now(), runtime: Handle::current(), sender, _task: task })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.sender.is_ready()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends the request and waits for the head of the response.
    pub(super) async fn send(&mut self, request: Request<WasiBody>) -> Result<Response<Incoming>, SendFailure> {
        let copy = copy_if_replayable(&request).map(Box::new);
        self.sender.try_send_request(request).await.map_err(|mut failure| {
            let unsent = failure.take_message().map(Box::new);
            let error = http_error(&failure.into_error());
            let is_lost = matches!(error.error, HttpError::ConnectionTerminated);
            SendFailure { error, retry: unsent.or_else(|| copy.filter(|_| is_lost)) }
        })
    }
}

/// A copy of an idempotent request without a body (RFC 9110, section 9.2.2).
fn copy_if_replayable(request: &Request<WasiBody>) -> Option<Request<WasiBody>> {
    // hyper sends no body of unknown length with these methods.
    let is_bodyless_read = matches!(*request.method(), Method::GET | Method::HEAD)
        && !request.headers().contains_key(CONTENT_LENGTH)
        && request.body().size_hint().lower() == 0;
    let is_replayable = is_bodyless_read || request.method().is_idempotent() && request.body().is_end_stream();
    is_replayable.then(|| {
        let mut copy = Request::new(WasiBody::default());
        *copy.method_mut() = request.method().clone();
        *copy.uri_mut() = request.uri().clone();
        *copy.headers_mut() = request.headers().clone();
        copy
    })
}

/// Checks the head of a response, and limits its body. `between_bytes` is the timeout for each part of the body.
pub(super) fn limit_response(
    response: Response<Incoming>,
    config: &EgressConfig,
    between_bytes: Duration,
    resources: ResponseResources,
) -> Result<Response<WasiBody>, EgressError> {
    let (head, incoming) = response.into_parts();
    // hyper's limit only stops it from reading more; a head that arrived at once may be longer.
    let size: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    if size > config.head_bytes {
        let reason =
            format!("the reply's head has more than {} bytes ([tune.wasm.egress] head-bytes)", config.head_bytes);
        return Err(EgressError::new(HttpError::HttpResponseHeaderSectionSize(None), reason));
    }

    let body = LimitedBody {
        incoming,
        remaining_bytes: config.body_bytes,
        max_bytes: config.body_bytes,
        between_bytes,
        timer: None,
        is_complete: false,
        resources: Some(resources),
    };
    Ok(Response::from_parts(head, body.boxed_unsync()))
}

/// Converts an error of hyper to one of `wasi:http`.
fn http_error(error: &hyper::Error) -> EgressError {
    let code = if error.is_parse_too_large() {
        HttpError::HttpResponseHeaderSectionSize(None)
    } else if error.is_incomplete_message() || error.is_closed() || error.is_canceled() || is_io_error(error) {
        HttpError::ConnectionTerminated
    } else {
        HttpError::HttpProtocolError
    };
    EgressError::new(code, error.to_string())
}

fn is_io_error(error: &hyper::Error) -> bool {
    error.source().is_some_and(|source| source.is::<std::io::Error>())
}

/// The body of a reply, with a limit for its size and a timeout for each part.
struct LimitedBody {
    incoming: Incoming,
    remaining_bytes: u64,
    max_bytes: u64,
    between_bytes: Duration,
    /// Set while the guest waits for the next part.
    timer: Option<Pin<Box<Sleep>>>,
    is_complete: bool,
    /// Taken only by `drop`.
    resources: Option<ResponseResources>,
}

impl Drop for LimitedBody {
    fn drop(&mut self) {
        let is_complete = self.is_complete || self.incoming.is_end_stream();
        if let Some(resources) = self.resources.take().filter(|_| is_complete) {
            resources.pool.put(resources.connection);
        }
    }
}

impl HttpBody for LimitedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = &mut *self;
        let Poll::Ready(frame) = Pin::new(&mut this.incoming).poll_frame(cx) else {
            let timer = this.timer.get_or_insert_with(|| Box::pin(sleep(this.between_bytes)));
            ready!(timer.as_mut().poll(cx));
            // Polled again, it returns the same error again.
            timer.as_mut().reset(Instant::now());
            return Poll::Ready(Some(Err(HttpError::ConnectionReadTimeout)));
        };
        this.timer = None;
        this.is_complete = frame.is_none();
        let Some(frame) = frame else { return Poll::Ready(None) };
        let frame = frame.map_err(|error| http_error(&error).error)?;
        let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
        match this.remaining_bytes.checked_sub(bytes) {
            Some(remaining) => {
                this.remaining_bytes = remaining;
                Poll::Ready(Some(Ok(frame)))
            }
            None => Poll::Ready(Some(Err(HttpError::HttpResponseBodySize(Some(this.max_bytes))))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
