//! Requests of clients without a token: health, the description of the API and the dashboard's files. Their duration
//! and number are limited.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    body::{Body, HttpBody},
    response::Response,
};
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use onrush_types::Code;
use tokio::{sync::oneshot, time::timeout};

use crate::ApiError;

/// Maximum duration of a response. Longer than a health check takes; health watchers reconnect.
pub(crate) const MAX_DURATION: Duration = Duration::from_secs(60);

/// Maximum number at once on a node. One more ends the oldest instead of being refused, so that watchers cannot make a
/// health check fail.
pub(crate) const MAX_CONCURRENT: usize = 256;

/// Completes when a response has to end.
type Cancelled = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The running requests, the oldest first. Dropping a sender ends its request.
#[derive(Default)]
pub(crate) struct AnonymousRequests(Mutex<VecDeque<oneshot::Sender<()>>>);

impl AnonymousRequests {
    /// Runs a request until it completes, its time is over, or newer ones replace it.
    pub(crate) async fn run(&self, request: impl Future<Output = Response>) -> Result<Response, ApiError> {
        let mut cancelled = self.register();
        tokio::select! {
            biased;
            () = &mut cancelled => Err(timed_out()),
            response = request => {
                Ok(response.map(|inner| Body::new(CancellableBody { inner, cancelled: Some(cancelled) })))
            }
        }
    }

    fn register(&self) -> Cancelled {
        let (running, replaced) = oneshot::channel();
        let mut requests = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        requests.retain(|request| !request.is_closed());
        if requests.len() >= MAX_CONCURRENT {
            requests.pop_front();
        }
        requests.push_back(running);
        Box::pin(async move { drop(timeout(MAX_DURATION, replaced).await) })
    }
}

fn timed_out() -> ApiError {
    let why = format!(
        "a request without a token lasts {MAX_DURATION:?} at most, and less while there are many others; send it again"
    );
    ApiError::new(Code::DeadlineExceeded, why)
}

/// A body that ends when its request is cancelled.
struct CancellableBody {
    inner: Body,
    cancelled: Option<Cancelled>,
}

impl HttpBody for CancellableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        let Some(cancelled) = &mut this.cancelled else { return Poll::Ready(None) };
        // Polled first, because the inner body of a busy watcher is always ready.
        if cancelled.as_mut().poll(cx).is_pending() {
            return Pin::new(&mut this.inner).poll_frame(cx);
        }
        this.cancelled = None;
        // Only health watchers get here, which are gRPC streams. All other responses are in memory and complete by
        // now.
        let mut trailers = HeaderMap::new();
        drop(tonic::Status::from(timed_out()).add_header(&mut trailers));
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
