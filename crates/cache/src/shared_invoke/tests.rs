//! Whole calls, in front of a scripted function on paused time.

use std::{
    pin::Pin,
    sync::atomic::{AtomicUsize, Ordering},
    task::{Context, Poll},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Response, header};
use http_body::Frame;
use http_body_util::BodyExt as _;
use onrush_invoke::{BodyError, CacheOptions, CallTarget, CoalesceOptions, SharingKey};
use onrush_types::{FunctionName, Revision, VersionNumber};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, JoinSet},
    time::sleep,
};

use super::*;
use crate::Purges;

mod caching;
mod cluster;
mod coalescing;
mod compressed_forms;
mod early_joins;
mod memory;
mod misses;
mod purges;
mod ranges;
mod streaming;

/// Answers a call, given its number (from 1).
type Handler = Box<
    dyn Fn(usize, Invocation) -> Pin<Box<dyn Future<Output = Result<Response<Body>, InvokeError>> + Send>>
        + Send
        + Sync,
>;

type Headers = &'static [(&'static str, &'static str)];

/// A scripted function that counts its calls.
struct FakeFunction {
    handler: Handler,
    calls: AtomicUsize,
    running: Arc<AtomicUsize>,
}

struct RunningGuard(Arc<AtomicUsize>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl FakeFunction {
    fn new<H, F>(handler: H) -> Arc<Self>
    where
        H: Fn(usize, Invocation) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Response<Body>, InvokeError>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |index, call| Box::pin(handler(index, call)));
        Arc::new(Self { handler, calls: AtomicUsize::new(0), running: Arc::default() })
    }

    /// Answers after 100 ms with these headers and the number of the call.
    fn slow(headers: Headers) -> Arc<Self> {
        Self::new(move |index, _| async move {
            sleep(Duration::from_millis(100)).await;
            Ok(response(200, headers, &format!("reply {index}")))
        })
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }
}

#[async_trait]
impl Invoke for FakeFunction {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let index = self.calls.fetch_add(1, Ordering::SeqCst) + 1;
        self.running.fetch_add(1, Ordering::SeqCst);
        let guard = RunningGuard(Arc::clone(&self.running));
        let response = (self.handler)(index, call).await?;
        let response = response.map(|body| match body.as_whole() {
            Some(_) => body,
            None => Body::stream(onrush_invoke::GuardedBody::new(body, guard)),
        });
        Ok(Reply { response, node: "n-1".into(), load: LoadReport::default() })
    }
}

fn response(status: u16, headers: &[(&'static str, &str)], body: &str) -> Response<Body> {
    let mut response = Response::new(Body::whole(body.to_owned()));
    *response.status_mut() = StatusCode::from_u16(status).unwrap();
    for (name, value) in headers {
        response.headers_mut().append(HeaderName::from_static(name), HeaderValue::from_str(value).unwrap());
    }
    response
}

/// A wall clock that advances with tokio's paused time.
struct TokioWallClock(Instant);

impl WallClock for TokioWallClock {
    fn now_ms(&self) -> u64 {
        1_700_000_000_000 + u64::try_from(self.0.elapsed().as_millis()).unwrap()
    }
}

/// Entropy that leaves stated lifetimes as they are.
struct NoJitter;

impl Entropy for NoJitter {
    fn next_u64(&self) -> u64 {
        10
    }
}

fn parts() -> CacheDependencies {
    CacheDependencies { purges: Purges::new(), compress: compressed_forms::compress, log: Arc::new(|_, _| {}) }
}

fn shared_with(config: Config, inner: &Arc<FakeFunction>, scope: SharingScope) -> Arc<CachingInvoke> {
    let load = || LoadReport { in_flight: 7, ..LoadReport::default() };
    let clock = Arc::new(TokioWallClock(Instant::now()));
    CachingInvoke::with_seams(config, parts(), inner.clone(), scope, Box::new(load), clock, Arc::new(NoJitter))
}

fn shared(inner: &Arc<FakeFunction>) -> Arc<CachingInvoke> {
    shared_with(Config::default(), inner, SharingScope::Gateway)
}

fn coalesce() -> CoalesceOptions {
    CoalesceOptions { waiters: 10_000, share_errors: false, lock_age: Duration::from_secs(5) }
}

fn caching() -> CacheOptions {
    CacheOptions {
        obey_request: false,
        ttl: None,
        stale_while_revalidate: None,
        stale_if_error: None,
        hit_for_miss: Duration::from_secs(10),
    }
}

fn both() -> SharingOptions {
    SharingOptions {
        key: SharingKey([1; 32]),
        scope: SharingScope::Gateway,
        coalesce: Some(coalesce()),
        cache: Some(caching()),
        largest: 1 << 20,
        timeout: Some(Duration::from_secs(20)),
        client_path: None,
        is_for_any_host: false,
        compression: None,
    }
}

fn coalesced() -> SharingOptions {
    SharingOptions { cache: None, ..both() }
}

fn cached() -> SharingOptions {
    SharingOptions { coalesce: None, ..both() }
}

fn call(sharing: &SharingOptions, headers: &[(&'static str, &str)]) -> Invocation {
    let mut request = http::Request::new(Body::empty());
    *request.uri_mut() = "http://example.com/x".parse().unwrap();
    for (name, value) in headers {
        request.headers_mut().append(HeaderName::from_static(name), HeaderValue::from_str(value).unwrap());
    }
    let function = FunctionName::new("default".parse().unwrap(), "f".parse().unwrap());
    Invocation {
        id: InvocationId::new(),
        target: CallTarget::new(function, VersionNumber(1), Revision(1)),
        deadline: Deadline::after(Duration::from_secs(10)),
        attempt: 1,
        sharing: Some(Box::new(sharing.clone())),
        event: None,
        request,
    }
}

/// Status, `Cache-Status` and body.
async fn read(reply: Reply) -> (u16, String, String) {
    let (parts, body) = reply.response.into_parts();
    let cache_status = parts.headers.get(header::CACHE_STATUS).map_or("", |value| value.to_str().unwrap()).to_owned();
    let body = body.collect(1 << 20).await.unwrap();
    (parts.status.as_u16(), cache_status, String::from_utf8(body.to_vec()).unwrap())
}

async fn fetch(
    shared: &CachingInvoke,
    sharing: &SharingOptions,
    headers: &[(&'static str, &str)],
) -> (u16, String, String) {
    read(shared.invoke(call(sharing, headers)).await.unwrap()).await
}

type Outcomes = Vec<Result<(u16, String, String), InvokeError>>;

/// Sends `count` identical calls at once.
async fn fetch_many(shared: &Arc<CachingInvoke>, sharing: &SharingOptions, count: usize) -> Outcomes {
    let mut calls = JoinSet::new();
    for _ in 0..count {
        let shared = Arc::clone(shared);
        let call = call(sharing, &[]);
        calls.spawn(async move {
            let reply = shared.invoke(call).await?;
            Ok(read(reply).await)
        });
    }
    calls.join_all().await
}

fn spawn_call(shared: &Arc<CachingInvoke>, call: Invocation) -> JoinHandle<Result<Reply, InvokeError>> {
    let shared = Arc::clone(shared);
    tokio::spawn(async move { shared.invoke(call).await })
}

/// Lets all tasks run until they wait for time to pass.
async fn settle() {
    for _ in 0..50 {
        tokio::task::yield_now().await;
    }
}

/// A body that a test sends chunk by chunk.
struct ChannelBody {
    chunks: mpsc::Receiver<Result<Bytes, BodyError>>,
    length: Option<u64>,
}

impl http_body::Body for ChannelBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.chunks.poll_recv(cx).map(|chunk| chunk.map(|chunk| chunk.map(Frame::data)))
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.length.map_or_else(http_body::SizeHint::default, http_body::SizeHint::with_exact)
    }
}
