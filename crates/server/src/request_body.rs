//! The body of a request.
//!
//! Libraries take two kinds of cancelled HTTP/2 uploads for complete: hyper ends a body without an error after a reset
//! with `NO_ERROR`, and tonic ends a stream of messages after one with `CANCEL`. [`IncomingBody`] fails in both cases.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Version, header::EXPECT};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::runtime::Handle;

use crate::activity::ConnectionActivity;

/// A client can send this much without a reader: it fits into socket buffers and the initial window of HTTP/2.
const BUFFERED_BYTES: u64 = 65_535;

/// Time without a frame after which the rest of a body is no longer discarded.
const DISCARD_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A body ended before its client had completed it. Has no source, in which tonic would find the cancellation.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct IncompleteBody(String);

/// The body of a request. It ends without an error only if the client has sent all of it.
pub struct IncomingBody {
    /// Taken when the body is dropped.
    inner: Option<Incoming>,
    is_http2: bool,
    /// The client sends nothing before the first read.
    awaits_continue: bool,
    /// `None` if there is nothing to discard.
    discard: Option<Box<Discard>>,
}

/// Reads the rest of a body that its service has dropped. Many clients read no response before they have sent all, and
/// would report a reset instead of the reason for a refusal.
#[derive(Clone)]
pub(crate) struct Discard {
    timeout: Duration,
    runtime: Handle,
    activity: Arc<ConnectionActivity>,
}

impl IncomingBody {
    /// For a request that a service sends to itself.
    pub const fn empty() -> Self {
        Self { inner: None, is_http2: false, awaits_continue: false, discard: None }
    }

    /// Replaces the body of a request that [`Server::serve`](crate::Server::serve) has passed to its service.
    /// [`adapt_tower`](crate::adapt_tower) does that for its services.
    pub fn wrap(mut request: Request<Incoming>) -> Request<Self> {
        let discard = request.extensions_mut().remove::<Discard>().map(Box::new);
        let is_http2 = request.version() == Version::HTTP_2;
        let awaits_continue = discard.is_some() && !is_http2 && request.headers().contains_key(EXPECT);
        request.map(|inner| Self { inner: Some(inner), is_http2, awaits_continue, discard })
    }
}

impl Body for IncomingBody {
    type Data = Bytes;
    type Error = IncompleteBody;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, IncompleteBody>>> {
        let this = self.get_mut();
        let Some(inner) = &mut this.inner else { return Poll::Ready(None) };
        this.awaits_continue = false;
        let end = match ready!(Pin::new(&mut *inner).poll_frame(cx)) {
            Some(Ok(frame)) => return Poll::Ready(Some(Ok(frame))),
            Some(Err(error)) => Some(Err(IncompleteBody(error.to_string()))),
            // Only END_STREAM completes a body, and the protocol has compared its length by then.
            None if this.is_http2 && !inner.is_end_stream() => {
                Some(Err(IncompleteBody("the client has cancelled the request".to_owned())))
            }
            None => None,
        };
        this.discard = None;
        Poll::Ready(end)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map(Incoming::size_hint).unwrap_or_default()
    }
}

impl Drop for IncomingBody {
    fn drop(&mut self) {
        if let Some(discard) = self.discard.take().filter(|_| !self.awaits_continue)
            && let Some(rest) = self.inner.take().filter(|rest| !rest.is_end_stream())
        {
            // Ends with the connection at the latest.
            discard.runtime.clone().spawn(discard.run(rest));
        }
    }
}

impl Discard {
    /// Adds the extension to a request whose client may need it.
    pub(crate) fn offer(request: &mut Request<Incoming>, timeout: Duration, activity: &Arc<ConnectionActivity>) {
        let body = request.body();
        let is_large = !body.is_end_stream() && body.size_hint().exact().is_none_or(|length| length > BUFFERED_BYTES);
        if is_large && !timeout.is_zero() {
            request.extensions_mut().insert(Self {
                timeout,
                runtime: Handle::current(),
                activity: Arc::clone(activity),
            });
        }
    }

    async fn run(self, mut rest: Incoming) {
        let read_to_end = async {
            loop {
                let frame = poll_fn(|cx| Pin::new(&mut rest).poll_frame(cx));
                match tokio::time::timeout(DISCARD_IDLE_TIMEOUT, frame).await {
                    Ok(Some(Ok(_))) => {}
                    Ok(None) => return true,
                    Ok(Some(Err(_))) | Err(_) => return false,
                }
            }
        };
        if tokio::time::timeout(self.timeout, read_to_end).await == Ok(true) {
            // The discarded bytes have looked like the head of a further request, and would time out as one.
            self.activity.start_request();
            self.activity.end_request();
        }
    }
}
