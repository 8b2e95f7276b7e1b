//! Tests of calls that share a stream.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use onrush_invoke::{Body, BodyError, Deadline, Invocation, Invoke, InvokeError, LoadProbe, Reached, Reply};
use onrush_types::{ClusterId, Code};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tonic::{
    Request, Status,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Server, server::TcpIncoming},
};

use super::{FakeWorker, WORKER, body_of, call, endless_body, load_report, ok, peers};
use crate::worker::{RemoteNode, StreamPolicy, WorkerService};

/// Sends the body of a held call's reply. It is closed when the worker drops the call.
type Responder = oneshot::Sender<Body>;
type CallTask = JoinHandle<Result<Reply, InvokeError>>;

#[derive(Default)]
struct ListenerState {
    /// Streams are answered with `UNIMPLEMENTED`, as by a build that does not know them.
    is_old: AtomicBool,
    is_caller_removed: AtomicBool,
    multiplexed_calls: AtomicUsize,
}

#[derive(Clone)]
struct AddPolicy(StreamPolicy, Arc<ListenerState>);

impl Interceptor for AddPolicy {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if !self.1.is_old.load(Relaxed) {
            request.extensions_mut().insert(self.0.clone());
        }
        Ok(request)
    }
}

/// A worker that echoes bodies, except that it holds calls with the body `hold`, and its caller.
struct Nodes {
    remote: Arc<RemoteNode>,
    listener: Arc<ListenerState>,
    held: mpsc::Receiver<Responder>,
    /// Dropping it drains the server.
    drain: Option<oneshot::Sender<()>>,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
    /// Aborting it breaks the connection.
    proxy: JoinHandle<()>,
}

async fn echo_or_hold(call: Invocation, hold: mpsc::Sender<Responder>) -> Result<http::Response<Body>, InvokeError> {
    let body = call.request.into_body().collect(1 << 20).await.unwrap();
    assert_ne!(body, "panic");
    if body != "hold" {
        return ok(Body::whole(body));
    }
    let (responder, reply) = oneshot::channel();
    assert!(hold.send(responder).await.is_ok());
    ok(reply.await.unwrap())
}

/// Forwards one connection.
async fn run_proxy(listener: TcpListener, target: SocketAddr) {
    let (mut caller, _) = listener.accept().await.unwrap();
    drop(listener);
    let mut worker = TcpStream::connect(target).await.unwrap();
    caller.set_nodelay(true).unwrap();
    worker.set_nodelay(true).unwrap();
    tokio::io::copy_bidirectional(&mut caller, &mut worker).await.ok();
}

impl Nodes {
    async fn start() -> Self {
        let cluster = ClusterId::new();
        let listener = Arc::new(ListenerState::default());
        let (drain, drained) = oneshot::channel::<()>();
        let drained = drained.map(drop).shared();
        let state = Arc::clone(&listener);
        let authorize = move || {
            state.multiplexed_calls.fetch_add(1, Relaxed);
            if state.is_caller_removed.load(Relaxed) { Err(Status::failed_precondition("removed")) } else { Ok(()) }
        };
        let policy = AddPolicy(StreamPolicy::new(authorize, drained.clone()), Arc::clone(&listener));
        let (hold, held) = mpsc::channel(1);
        let worker = Arc::new(FakeWorker(move |call: Invocation| echo_or_hold(call, hold.clone())));
        let service = WorkerService::new(worker, Arc::new(load_report), cluster, WORKER).into_server();
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy_socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let remote = Arc::new(RemoteNode::new(WORKER, peers(cluster, proxy_socket.local_addr().unwrap())));
        let proxy = tokio::spawn(run_proxy(proxy_socket, socket.local_addr().unwrap()));
        let incoming = TcpIncoming::from(socket).with_nodelay(Some(true));
        let router = Server::builder().add_service(InterceptedService::new(service, policy));
        let server = tokio::spawn(router.serve_with_incoming_shutdown(incoming, drained));
        Self { remote, listener, held, drain: Some(drain), server, proxy }
    }

    /// With an open stream that does not expire during the test.
    async fn with_stream() -> Self {
        let nodes = Self::start().await;
        nodes.remote.load().await.unwrap();
        nodes.remote.open_stream(Duration::from_secs(3_600));
        nodes.call_until_multiplexed().await;
        nodes
    }

    fn multiplexed_calls(&self) -> usize {
        self.listener.multiplexed_calls.load(Relaxed)
    }

    async fn call_until_multiplexed(&self) {
        let before = self.multiplexed_calls();
        while self.multiplexed_calls() == before {
            self.echo("ping".to_owned()).await;
        }
    }

    async fn echo(&self, text: String) {
        let reply = self.remote.invoke(call(Body::from(text.clone()))).await.unwrap();
        assert_eq!(reply.load, load_report());
        assert_eq!(reply.response.into_body().as_whole().unwrap(), text);
    }

    async fn hold(&mut self) -> (CallTask, Responder) {
        self.hold_for(Duration::from_secs(20)).await
    }

    /// Starts a call on the stream, and waits until the worker holds it.
    async fn hold_for(&mut self, timeout: Duration) -> (CallTask, Responder) {
        let held = Invocation { deadline: Deadline::after(timeout), ..call(Body::from("hold")) };
        let before = self.multiplexed_calls();
        let remote = Arc::clone(&self.remote);
        let task = tokio::spawn(async move { remote.invoke(held).await });
        let responder = self.held.recv().await.unwrap();
        assert_eq!(self.multiplexed_calls(), before + 1);
        (task, responder)
    }
}

/// Lets the worker reply to a held call, and returns the body that the caller gets.
async fn respond((task, responder): (CallTask, Responder), body: Body) -> Body {
    responder.send(body).unwrap();
    task.await.unwrap().unwrap().response.into_body()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_get_their_own_replies() {
    let nodes = Nodes::with_stream().await;
    join_all((0..200).map(|index| nodes.echo(format!("call {index}")))).await;
    assert_eq!(nodes.multiplexed_calls(), 201);
}

#[tokio::test]
async fn a_large_request_does_not_use_the_stream() {
    let nodes = Nodes::with_stream().await;
    nodes.echo("x".repeat(100 << 10)).await;
    assert_eq!(nodes.multiplexed_calls(), 1);
}

#[tokio::test]
async fn cancelling_a_call_or_dropping_its_reply_reaches_the_worker() {
    let mut nodes = Nodes::with_stream().await;
    let (task, mut responder) = nodes.hold().await;
    task.abort();
    responder.closed().await;

    let (guard, dropped) = oneshot::channel();
    drop(respond(nodes.hold().await, endless_body(guard)).await);
    assert!(dropped.await.is_err());
}

#[tokio::test]
async fn a_call_ends_at_its_deadline_on_both_nodes() {
    let mut nodes = Nodes::with_stream().await;
    let (task, mut responder) = nodes.hold_for(Duration::from_secs(3)).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3)).await;
    tokio::time::resume();
    let error = task.await.unwrap().unwrap_err();
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::MaybeRan), "{error}");
    responder.closed().await;
}

#[tokio::test]
async fn an_unread_reply_is_not_produced_and_delays_no_other_call() {
    const CHUNK: usize = 32 << 10;
    const CHUNKS: usize = 200;
    let mut nodes = Nodes::with_stream().await;
    let produced = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&produced);
    let source = stream::iter(0..CHUNKS).map(move |index| {
        counter.fetch_add(CHUNK, Relaxed);
        Ok::<_, BodyError>(Frame::data(Bytes::from(vec![u8::try_from(index).unwrap(); CHUNK])))
    });
    let large = nodes.hold().await;
    let small = nodes.hold().await;
    let unread = respond(large, Body::stream(StreamBody::new(source))).await;
    assert_eq!(respond(small, Body::from("small")).await.as_whole().unwrap(), "small");
    for _ in 0..20 {
        nodes.echo("ping".to_owned()).await;
    }
    assert_eq!(nodes.multiplexed_calls(), 23);
    assert!(produced.load(Relaxed) <= 1 << 20, "{produced:?} bytes were read ahead");
    let bytes = unread.collect(CHUNK * CHUNKS).await.unwrap();
    assert_eq!(bytes.len(), CHUNK * CHUNKS);
    assert!(bytes.iter().enumerate().all(|(offset, byte)| usize::from(*byte) == offset / CHUNK));
    nodes.echo("ping".to_owned()).await;
    assert_eq!(nodes.multiplexed_calls(), 23, "calls avoid a stream that has carried a large reply");
}

#[tokio::test]
async fn a_streamed_reply_ends_with_its_trailers_or_its_error() {
    let mut nodes = Nodes::with_stream().await;
    let data = || Ok::<_, BodyError>(Frame::data(Bytes::from_static(b"data")));
    let mut trailers = HeaderMap::new();
    trailers.insert("x-sum", "42".parse().unwrap());
    let body = respond(nodes.hold().await, body_of(vec![data(), Ok(Frame::trailers(trailers.clone()))])).await;
    let collected = BodyExt::collect(body).await.unwrap();
    assert_eq!(collected.trailers(), Some(&trailers));
    assert_eq!(collected.to_bytes(), "data");

    let trap = BodyError::new(Code::FunctionFailed, "trap");
    let body = respond(nodes.hold().await, body_of(vec![data(), Err(trap)])).await;
    assert_eq!(body.collect(100).await.unwrap_err().code, Code::FunctionFailed);
}

#[tokio::test]
async fn a_panic_fails_only_its_call() {
    let mut nodes = Nodes::with_stream().await;
    let other = nodes.hold().await;
    let error = nodes.remote.invoke(call(Body::from("panic"))).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::OutcomeUnknown, Reached::MaybeRan), "{error}");
    assert_eq!(respond(other, Body::from("done")).await.as_whole().unwrap(), "done");
}

#[tokio::test]
async fn a_broken_stream_leaves_the_outcome_of_its_calls_unknown() {
    let mut nodes = Nodes::with_stream().await;
    let (guard, dropped) = oneshot::channel();
    let body = respond(nodes.hold().await, endless_body(guard)).await;
    let (task, mut responder) = nodes.hold().await;
    nodes.proxy.abort();
    let error = task.await.unwrap().unwrap_err();
    assert_eq!((error.code, error.reached), (Code::OutcomeUnknown, Reached::MaybeRan), "{error}");
    assert_eq!(body.collect(100).await.unwrap_err().code, Code::OutcomeUnknown);
    responder.closed().await;
    assert!(dropped.await.is_err());
}

#[tokio::test]
async fn no_call_fails_while_a_peer_is_upgraded_and_downgraded() {
    let nodes = Nodes::start().await;
    nodes.listener.is_old.store(true, Relaxed);
    for _ in 0..20 {
        nodes.echo("old".to_owned()).await;
    }
    assert_eq!(nodes.multiplexed_calls(), 0);
    nodes.listener.is_old.store(false, Relaxed);
    nodes.call_until_multiplexed().await;
    nodes.listener.is_old.store(true, Relaxed);
    let mut before = 0;
    while nodes.multiplexed_calls() > before {
        before = nodes.multiplexed_calls();
        join_all((0..20).map(|_| nodes.echo("until the stream expires".to_owned()))).await;
    }
}

#[tokio::test]
async fn calls_of_a_removed_node_are_refused_on_an_open_stream() {
    let nodes = Nodes::with_stream().await;
    nodes.listener.is_caller_removed.store(true, Relaxed);
    let error = nodes.remote.invoke(call(Body::from("x"))).await.unwrap_err();
    assert_eq!((error.code, error.reached, error.message()), (Code::Unavailable, Reached::NotSent, "removed"));
}

#[tokio::test]
async fn a_draining_server_finishes_its_calls_and_ends() {
    const SIZE: usize = 2 << 20;
    let mut idle = Nodes::with_stream().await;
    drop(idle.drain.take());
    idle.server.await.unwrap().unwrap();

    let mut busy = Nodes::with_stream().await;
    let held = busy.hold().await;
    drop(busy.drain.take());
    let body = respond(held, Body::whole(vec![1_u8; SIZE])).await;
    assert_eq!(body.collect(SIZE).await.unwrap().len(), SIZE);
    busy.server.await.unwrap().unwrap();
}
