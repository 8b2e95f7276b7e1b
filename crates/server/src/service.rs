//! Reports requests to their connection's [`ConnectionActivity`], and adapts tower services.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use http::{
    HeaderValue, Request, Response, StatusCode, Version,
    header::{CONNECTION, CONTENT_LENGTH},
};
use http_body::{Body, Frame, SizeHint};
use hyper::{body::Incoming, service::Service};
use hyper_util::service::TowerToHyperService;

use crate::{
    HeldResponse, IncomingBody, activity::ConnectionActivity, reply_progress::ReplyChunk, request_body::Discard,
};

/// The address at the other end of a connection. Services behind [`adapt_tower`] find it in the request's extensions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerAddress(pub SocketAddr);

/// A response extension: the request was not authenticated. A connection with only such requests can be evicted like
/// an idle one.
#[derive(Debug, Clone, Copy)]
pub struct Unauthenticated;

/// One request, from its head until the protocol has taken the last byte of its reply. Bytes that the peer has not
/// read by then are tracked by their [`ReplyChunk`]s.
struct RequestGuard {
    activity: Arc<ConnectionActivity>,
    is_answered: bool,
    is_unauthenticated: bool,
    /// The response is held, and hyper sends it.
    is_held: bool,
}

impl RequestGuard {
    fn new(activity: &Arc<ConnectionActivity>) -> Self {
        activity.start_request();
        Self { activity: Arc::clone(activity), is_answered: false, is_unauthenticated: false, is_held: false }
    }

    fn set_unauthenticated(&mut self, is_unauthenticated: bool) {
        self.is_unauthenticated = is_unauthenticated;
        self.activity.record_authentication(!is_unauthenticated);
    }

    /// Takes the body out of a held response that does not need hyper.
    fn monitor<B: Body + Send + 'static>(
        mut self,
        response: Response<B>,
        version: Version,
    ) -> Response<MonitoredBody<B>> {
        if response.extensions().get::<HeldResponse>().is_some() {
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                self.activity.held.set_detached();
            } else if version == Version::HTTP_11 {
                let (mut head, body) = response.into_parts();
                head.headers.remove(CONTENT_LENGTH);
                head.headers.insert(CONNECTION, HeaderValue::from_static("close"));
                self.activity.held.detach(body);
                return Response::from_parts(head, MonitoredBody { inner: None, guard: self });
            } else {
                self.is_held = true;
                self.activity.held.start_attached();
            }
        }
        response.map(|body| MonitoredBody { inner: Some(body), guard: self })
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        if !self.is_answered {
            self.activity.record_cancellation();
        }
        if self.is_unauthenticated {
            self.activity.end_unauthenticated_request();
        }
        if self.is_held {
            self.activity.held.end_attached();
        }
        self.activity.end_request();
    }
}

/// A service that reports its requests.
pub(crate) struct MonitoredService<S> {
    pub(crate) inner: S,
    pub(crate) activity: Arc<ConnectionActivity>,
    pub(crate) discard_timeout: Duration,
}

impl<S, B> Service<Request<Incoming>> for MonitoredService<S>
where
    S: Service<Request<Incoming>, Response = Response<B>>,
    B: Body + Send + 'static,
{
    type Response = Response<MonitoredBody<B>>;
    type Error = S::Error;
    type Future = MonitoredCall<S::Future>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        Discard::offer(&mut request, self.discard_timeout, &self.activity);
        let guard = Some(RequestGuard::new(&self.activity));
        MonitoredCall { version: request.version(), inner: self.inner.call(request), guard }
    }
}

pin_project_lite::pin_project! {
    /// The future of a response.
    pub(crate) struct MonitoredCall<F> {
        #[pin]
        inner: F,
        guard: Option<RequestGuard>,
        version: Version,
    }
}

impl<F, B, E> Future for MonitoredCall<F>
where
    F: Future<Output = Result<Response<B>, E>>,
    B: Body + Send + 'static,
{
    type Output = Result<Response<MonitoredBody<B>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = ready!(this.inner.poll(cx));
        // Only missing if the future is polled after its end, which is against its contract.
        let Some(mut guard) = this.guard.take() else { return Poll::Pending };
        guard.is_answered = result.as_ref().map_or(true, |response| response.body().is_end_stream());
        if result.as_ref().is_ok_and(|response| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
            guard.activity.set_upgraded();
        }
        let has_marker = |response: &Response<B>| response.extensions().get::<Unauthenticated>().is_some();
        guard.set_unauthenticated(result.as_ref().is_ok_and(has_marker));
        Poll::Ready(result.map(|response| guard.monitor(response, *this.version)))
    }
}

pin_project_lite::pin_project! {
    /// The body of a response. Without `inner` it is detached, and never ready.
    pub(crate) struct MonitoredBody<B> {
        #[pin]
        inner: Option<B>,
        guard: RequestGuard,
    }
}

impl<B: Body> Body for MonitoredBody<B> {
    type Data = ReplyChunk<B::Data>;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Self::Data>, B::Error>>> {
        let this = self.project();
        let Some(mut inner) = this.inner.as_pin_mut() else { return Poll::Pending };
        let frame = ready!(inner.as_mut().poll_frame(cx));
        this.guard.is_answered = !matches!(frame, Some(Ok(_))) || inner.is_end_stream();
        let activity = &this.guard.activity;
        let track = |data| ReplyChunk::new(data, Arc::clone(activity));
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(track))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_some_and(B::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map(B::size_hint).unwrap_or_default()
    }
}

/// Adds the peer's address to the extensions of requests, and gives them an [`IncomingBody`].
#[derive(Debug, Clone)]
pub struct WithPeerAddress<S> {
    inner: S,
    peer: PeerAddress,
}

impl<S> tower::Service<Request<Incoming>> for WithPeerAddress<S>
where
    S: tower::Service<Request<IncomingBody>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Incoming>) -> S::Future {
        request.extensions_mut().insert(self.peer);
        self.inner.call(IncomingBody::wrap(request))
    }
}

/// Adapts a tower service, such as an axum router or the routes of tonic, for
/// [`Server::serve`](crate::Server::serve).
pub fn adapt_tower<S: Clone>(service: S) -> impl Fn(PeerAddress) -> TowerToHyperService<WithPeerAddress<S>> {
    move |peer| TowerToHyperService::new(WithPeerAddress { inner: service.clone(), peer })
}
