//! Tests of client and server over a TCP connection.

mod multiplex;
mod permits;

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt, future, stream};
use http::{HeaderMap, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use onrush_invoke::{
    Body, BodyError, CallTarget, Deadline, EarlierVersion, Fallback, GuardedBody, Invocation, Invoke, InvokeError,
    LoadProbe, LoadReport, Reached, Reply, WorkerTiming,
};
use onrush_seams::{Connection, DatagramSocket, Listener, Network, TokioNetwork};
use onrush_types::{ClusterId, Code, FunctionName, InvocationId, NodeId, Origin, Revision, VersionNumber};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::{RemoteNode, WorkerService};
use crate::peers::PeerChannels;

const WORKER: NodeId = NodeId(7);

/// A worker that runs each call with a closure.
struct FakeWorker<F>(F);

#[async_trait]
impl<F, R> Invoke for FakeWorker<F>
where
    F: Fn(Invocation) -> R + Send + Sync,
    R: Future<Output = Result<http::Response<Body>, InvokeError>> + Send,
{
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let response = (self.0)(call).await?;
        Ok(Reply { response, node: "here".into(), load: load_report() })
    }
}

fn load_report() -> LoadReport {
    LoadReport {
        compute_us: 40,
        in_flight: 9,
        queued: 4,
        slots: 2,
        expected_wait: Duration::from_micros(1_500),
        busy: 6,
        timing: WorkerTiming { queued_us: 70, instance_us: 800 },
    }
}

fn peers(cluster: ClusterId, address: SocketAddr) -> PeerChannels {
    PeerChannels::new(cluster, Arc::new(TokioNetwork), Arc::new(move |_| Some(address.to_string())))
}

async fn start_server(invoke: Arc<dyn Invoke>, cluster: ClusterId) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = WorkerService::new(invoke, Arc::new(load_report), cluster, WORKER).into_server();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
    address
}

/// Starts a server whose worker runs calls with `run`, and returns a client for it.
async fn start_worker<F, R>(run: F) -> RemoteNode
where
    F: Fn(Invocation) -> R + Send + Sync + 'static,
    R: Future<Output = Result<http::Response<Body>, InvokeError>> + Send + 'static,
{
    let cluster = ClusterId::new();
    let address = start_server(Arc::new(FakeWorker(run)), cluster).await;
    RemoteNode::new(WORKER, peers(cluster, address))
}

fn call(body: Body) -> Invocation {
    Invocation {
        id: InvocationId::new(),
        target: CallTarget {
            function: FunctionName::new("shop".parse().unwrap(), "thumb".parse().unwrap()),
            version: VersionNumber(3),
            revision: Revision(41),
            fallback: Fallback { earlier_version: true, other_node: true },
            lender: Some(NodeId(5)),
        },
        deadline: Deadline::after(Duration::from_secs(20)),
        attempt: 2,
        sharing: None,
        event: Some(Box::new(onrush_invoke::EventCall { arn: "arn:aws:lambda".to_owned() })),
        request: http::Request::post("http://example.com/a/b?c=d").body(body).unwrap(),
    }
}

fn ok(body: Body) -> Result<http::Response<Body>, InvokeError> {
    Ok(http::Response::new(body))
}

fn body_of(frames: Vec<Result<Frame<Bytes>, BodyError>>) -> Body {
    Body::stream(StreamBody::new(stream::iter(frames)))
}

/// A body that does not end. `guard` is dropped with it.
fn endless_body(guard: oneshot::Sender<()>) -> Body {
    let first = stream::iter([Ok::<_, BodyError>(Frame::data(Bytes::from_static(b"first")))]);
    let body = Body::stream(StreamBody::new(first.chain(stream::pending())));
    Body::stream(GuardedBody::new(body, guard))
}

#[tokio::test]
async fn a_worker_reports_its_load_to_members_of_its_cluster() {
    let cluster = ClusterId::new();
    let address = start_server(Arc::new(FakeWorker(|_| async { ok(Body::empty()) })), cluster).await;
    assert_eq!(RemoteNode::new(WORKER, peers(cluster, address)).load().await.unwrap(), load_report());
    let foreign = RemoteNode::new(WORKER, peers(ClusterId::new(), address)).load().await.unwrap_err();
    assert_eq!((foreign.code, foreign.reached), (Code::Internal, Reached::NotSent));
    let unused = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let unreachable = RemoteNode::new(WORKER, peers(cluster, unused)).load().await.unwrap_err();
    assert_eq!((unreachable.code, unreachable.reached), (Code::Unavailable, Reached::NotSent));
}

#[tokio::test]
async fn errors_arrive_with_all_their_fields() {
    let next_error: Arc<Mutex<Option<InvokeError>>> = Arc::default();
    let worker_error = Arc::clone(&next_error);
    let remote = start_worker(move |_| {
        let error = worker_error.lock().clone().unwrap();
        async { Err(error) }
    })
    .await;
    for code in Code::ALL {
        for (origin, reached) in [
            (Origin::Platform, Reached::NotSent),
            (Origin::Platform, Reached::MaybeRan),
            (Origin::Function, Reached::NotSent),
            (Origin::Function, Reached::MaybeRan),
        ] {
            let mut error = InvokeError::refused(code, format!("{code} says: grüß dich\n"));
            (error.origin, error.reached) = (origin, reached);
            if reached == Reached::NotSent {
                error = error.retry_after(Duration::from_millis(2_500)).with_load(load_report());
            }
            *next_error.lock() = Some(error.clone());
            for body in [Body::from("whole"), body_of(vec![Ok(Frame::data(Bytes::from_static(b"streamed")))])] {
                let mut received = remote.invoke(call(body)).await.unwrap_err();
                assert_eq!(received.worker.take().is_some(), reached == Reached::MaybeRan);
                assert_eq!(format!("{received:?}"), format!("{error:?}"));
            }
        }
    }
}

#[tokio::test]
async fn a_call_arrives_as_it_was_sent_and_so_does_its_reply() {
    let (record, mut received) = tokio::sync::mpsc::channel(2);
    let remote = start_worker(move |mut call: Invocation| {
        let record = record.clone();
        async move {
            let body = std::mem::take(call.request.body_mut()).collect(1 << 20).await.unwrap();
            record.send((call, body)).await.unwrap();
            let response = http::Response::builder().status(418).header("x-a", "1").header("x-a", "2");
            let response = response.header("connection", "x-private").header("x-private", "p");
            let mut response = response.body(Body::from("answer")).unwrap();
            response.extensions_mut().insert(EarlierVersion(VersionNumber(2)));
            Ok(response)
        }
    })
    .await;
    for body in [Body::from("whole"), Body::stream(Body::from("whole"))] {
        let mut sent = call(body);
        let headers = sent.request.headers_mut();
        headers.insert(header::TRANSFER_ENCODING, "chunked".parse().unwrap());
        headers.insert(header::CONNECTION, "keep-alive, x-hop".parse().unwrap());
        headers.insert("x-hop", "no".parse().unwrap());
        headers.insert("x-bytes", http::HeaderValue::from_bytes(&[0xff, 0x61]).unwrap());
        let (id, deadline) = (sent.id, sent.deadline);
        let reply = remote.invoke(sent).await.unwrap();
        let (got, body) = received.recv().await.unwrap();
        assert_eq!(body, "whole");
        assert_eq!((got.id, got.attempt), (id, 2));
        assert_eq!((got.target, got.event), (call(Body::empty()).target, call(Body::empty()).event));
        assert_eq!(got.request.method(), http::Method::POST);
        assert_eq!(got.request.uri(), "http://example.com/a/b?c=d");
        assert_eq!(got.request.headers().len(), 1, "hop-by-hop headers are not forwarded: {:?}", got.request.headers());
        assert_eq!(got.request.headers()["x-bytes"].as_bytes(), [0xff, 0x61]);
        let drift = deadline.remaining().abs_diff(got.deadline.remaining());
        assert!(drift < Duration::from_secs(5), "the deadline travels: {drift:?}");

        assert_eq!(reply.response.status(), 418);
        assert_eq!(reply.response.extensions().get(), Some(&EarlierVersion(VersionNumber(2))));
        let values: Vec<_> = reply.response.headers().get_all("x-a").iter().collect();
        assert_eq!(values, ["1", "2"]);
        assert_eq!(reply.response.headers().len(), 2);
        assert_eq!((&*reply.node, reply.load), ("here", load_report()));
        assert_eq!(reply.response.into_body().as_whole().unwrap(), "answer", "a small reply is one message");
    }
}

#[tokio::test]
async fn large_bodies_are_streamed_no_faster_than_they_are_read() {
    const CHUNK: usize = 1 << 20;
    const CHUNKS: usize = 64;
    let remote = start_worker(|call: Invocation| async { ok(call.request.into_body()) }).await;
    let produced = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&produced);
    let source = stream::iter(0..CHUNKS).map(move |index| {
        counter.fetch_add(CHUNK, Ordering::Relaxed);
        Ok::<_, BodyError>(Frame::data(Bytes::from(vec![u8::try_from(index).unwrap(); CHUNK])))
    });
    let reply = remote.invoke(call(Body::stream(StreamBody::new(source)))).await.unwrap();
    let mut body = reply.response.into_body();
    let mut read = 0;
    let mut max_ahead = 0;
    while let Some(frame) = body.frame().await {
        for byte in frame.unwrap().into_data().unwrap() {
            assert_eq!(usize::from(byte), read / CHUNK);
            read += 1;
        }
        for _ in 0..200 {
            tokio::task::yield_now().await;
        }
        max_ahead = max_ahead.max(produced.load(Ordering::Relaxed) - read);
    }
    assert_eq!(read, CHUNK * CHUNKS);
    assert!(max_ahead < 24 * CHUNK, "{max_ahead} bytes were read ahead");
}

#[tokio::test]
async fn trailers_are_forwarded_in_both_directions() {
    let remote = start_worker(|call: Invocation| async { ok(call.request.into_body()) }).await;
    let mut trailers = HeaderMap::new();
    trailers.insert("x-sum", "42".parse().unwrap());
    let body = body_of(vec![Ok(Frame::data(Bytes::from_static(b"data"))), Ok(Frame::trailers(trailers.clone()))]);
    let reply = remote.invoke(call(body)).await.unwrap();
    let collected = BodyExt::collect(reply.response.into_body()).await.unwrap();
    assert_eq!(collected.trailers(), Some(&trailers));
    assert_eq!(collected.to_bytes(), "data");
}

#[tokio::test]
async fn dropping_a_reply_drops_the_workers_body() {
    let (guard, mut dropped) = oneshot::channel::<()>();
    let guard = Mutex::new(Some(guard));
    let remote = start_worker(move |_| {
        let body = endless_body(guard.lock().take().unwrap());
        async { ok(body) }
    })
    .await;
    let mut reply = remote.invoke(call(Body::empty())).await.unwrap();
    let first = reply.response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(first.into_data().unwrap(), "first");
    assert!(dropped.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Empty));
    drop(reply);
    assert!(dropped.await.is_err(), "the guard is dropped, not used");
}

#[tokio::test]
async fn cancelling_a_call_drops_the_workers_future_and_the_requests_body() {
    for streamed in [false, true] {
        let (started, running) = oneshot::channel::<()>();
        let (worker_guard, worker_dropped) = oneshot::channel::<()>();
        let guards = Mutex::new(Some((started, worker_guard)));
        let remote = start_worker(move |call| {
            let (started, worker_guard) = guards.lock().take().unwrap();
            async move {
                let _held = (call, worker_guard);
                started.send(()).unwrap();
                std::future::pending().await
            }
        })
        .await;
        let (body_guard, body_dropped) = oneshot::channel::<()>();
        let body = match streamed {
            true => endless_body(body_guard),
            false => {
                drop(body_guard);
                Body::from("whole")
            }
        };
        let task = tokio::spawn(async move { remote.invoke(call(body)).await.map(drop) });
        running.await.unwrap();
        task.abort();
        assert!(worker_dropped.await.is_err());
        assert!(body_dropped.await.is_err());
    }
}

#[tokio::test]
async fn late_replies_to_thousands_of_cancelled_calls_do_not_break_another_call() {
    const AT_ONCE: usize = 150;
    let (started, mut running) = mpsc::channel(AT_ONCE);
    let remote = start_worker(move |_| {
        let (answer, answered) = oneshot::channel::<()>();
        started.try_send(answer).unwrap();
        answered.map(|_| ok(Body::from("late")))
    })
    .await;
    // Calls with a streamed body have a request of their own, as load probes do.
    let start_call = || remote.invoke(call(body_of(Vec::new())));
    let cancel_calls = async {
        let answer_first = running.recv().await;
        for _ in 0..30 {
            let calls = future::join_all((0..AT_ONCE).map(|_| start_call()));
            let all_running = stream::poll_fn(|cx| running.poll_recv(cx)).take(AT_ONCE).collect::<Vec<_>>();
            // The replies cross the cancellations.
            tokio::select! {
                answers = all_running => drop(answers),
                outcomes = calls => panic!("ended without an answer: {:?}", outcomes[0].as_ref().err()),
            }
        }
        drop(answer_first);
    };
    let first = start_call().map(|outcome| outcome.map(drop).unwrap());
    future::join(first, cancel_calls).await;
}

#[tokio::test]
async fn dropping_a_reply_stops_the_upload_of_the_request() {
    let remote = start_worker(|call: Invocation| async { ok(call.request.into_body()) }).await;
    let (body_guard, body_dropped) = oneshot::channel::<()>();
    let mut reply = remote.invoke(call(endless_body(body_guard))).await.unwrap();
    let first = reply.response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(first.into_data().unwrap(), "first");
    drop(reply);
    let dropped = tokio::time::timeout(Duration::from_secs(5), body_dropped).await;
    assert!(dropped.expect("the request's body is dropped").is_err());
}

#[tokio::test]
async fn the_caller_gets_the_error_of_its_own_body_and_the_worker_never_a_complete_body() {
    let (record, mut received) = tokio::sync::mpsc::channel(1);
    let remote = start_worker(move |call: Invocation| {
        let record = record.clone();
        async move {
            let length = call.request.into_body().collect(1 << 20).await.map(|bytes| bytes.len());
            record.send(length.clone()).await.unwrap();
            length.map(|_| http::Response::new(Body::empty())).map_err(InvokeError::from)
        }
    })
    .await;
    let too_large = BodyError::new(Code::TooLarge, "more than 6 MiB");
    // The worker answers with an error as well. The body's own error must win.
    let body = body_of(vec![Ok(Frame::data(Bytes::from_static(b"part"))), Err(too_large)]);
    let error = remote.invoke(call(body)).await.unwrap_err();
    assert_eq!((error.code, error.message()), (Code::TooLarge, "more than 6 MiB"));
    assert!(!error.may_retry_elsewhere(true));
    // The worker's future may have been dropped before it recorded anything.
    if let Some(Ok(length)) = received.recv().await {
        panic!("an interrupted body looked complete, with {length} bytes");
    }
}

#[tokio::test]
async fn an_error_in_the_middle_of_a_reply_reaches_the_caller() {
    let remote = start_worker(|_| async {
        ok(body_of(vec![
            Ok(Frame::data(Bytes::from(vec![1; 100 << 10]))),
            Err(BodyError::new(Code::FunctionFailed, "trap")),
        ]))
    })
    .await;
    let mut body = remote.invoke(call(Body::empty())).await.unwrap().response.into_body();
    let mut bytes = 0;
    let error = loop {
        match body.frame().await.expect("the body must not look complete") {
            Ok(frame) => bytes += frame.into_data().unwrap().len(),
            Err(error) => break error,
        }
    };
    assert_eq!((bytes, error.code, &*error.message), (100 << 10, Code::FunctionFailed, "trap"));
    assert!(body.frame().await.is_none());
}

#[tokio::test]
async fn only_a_failed_connect_proves_that_the_call_did_not_run() {
    let closed = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = closed.local_addr().unwrap();
    drop(closed);
    let unreachable = RemoteNode::new(WORKER, peers(ClusterId::new(), address));
    for body in [Body::from("x"), Body::stream(Body::from("x"))] {
        let error = unreachable.invoke(call(body)).await.unwrap_err();
        assert_eq!((error.code, error.reached, &error.load), (Code::Unavailable, Reached::NotSent, &None), "{error}");
    }

    let resetting = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = resetting.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (socket, _) = resetting.accept().await.unwrap();
            socket.readable().await.unwrap();
            drop(socket);
        }
    });
    let remote = RemoteNode::new(WORKER, peers(ClusterId::new(), address));
    let error = remote.invoke(call(Body::from("x"))).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::OutcomeUnknown, Reached::MaybeRan), "{error}");
}

/// A network that drops all packets.
struct BlackholeNetwork;

#[async_trait]
impl Network for BlackholeNetwork {
    async fn listen(&self, _: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    async fn connect(&self, _: SocketAddr) -> io::Result<Connection> {
        std::future::pending().await
    }
    async fn datagrams(&self, _: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    async fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec!["192.0.2.1:1".parse().unwrap()])
    }
}

#[tokio::test]
async fn a_connect_timeout_proves_that_the_call_did_not_run() {
    let find = |_| Some("192.0.2.1:1".to_owned());
    let peers = PeerChannels::new(ClusterId::new(), Arc::new(BlackholeNetwork), Arc::new(find));
    let error = RemoteNode::new(WORKER, peers).invoke(call(Body::from("x"))).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent), "{error}");
}

#[tokio::test]
async fn calls_for_another_node_or_cluster_are_refused_before_they_run() {
    let cluster = ClusterId::new();
    let ran = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&ran);
    let worker = FakeWorker(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async { ok(Body::empty()) }
    });
    let address = start_server(Arc::new(worker), cluster).await;
    for (node, cluster) in [(NodeId(8), cluster), (WORKER, ClusterId::new())] {
        let error = RemoteNode::new(node, peers(cluster, address)).invoke(call(Body::from("x"))).await.unwrap_err();
        assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent), "{error}");
    }
    assert_eq!(ran.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_call_to_an_unresponsive_worker_ends_at_its_deadline() {
    let remote = start_worker(|_| std::future::pending()).await;
    let mut late = call(Body::from("x"));
    late.deadline = Deadline::after(Duration::from_millis(50));
    let error = remote.invoke(late).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::MaybeRan), "{error}");
    assert_eq!(error.message(), "the function took longer than its timeout on node 7");
}

#[tokio::test]
async fn a_head_over_the_size_limit_is_refused_before_it_is_sent() {
    let remote = start_worker(|_| async { ok(Body::empty()) }).await;
    let mut call = call(Body::empty());
    for index in 0..300 {
        let name: http::HeaderName = format!("x-{index}").parse().unwrap();
        call.request.headers_mut().insert(name, "v".repeat(1_000).parse().unwrap());
    }
    let error = remote.invoke(call).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::TooLarge, Reached::NotSent));
}
