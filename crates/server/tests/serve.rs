//! The server loop over real sockets: timeouts, connection limits, drain and forced end, on both protocols.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::{
    assert_matches,
    convert::Infallible,
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use onrush_server::{BindError, BoundServer, Config, PeerAddress, Server, ServerSummary};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

#[path = "serve/held.rs"]
mod held;

struct TestServer {
    address: std::net::SocketAddr,
    drain: CancellationToken,
    force: CancellationToken,
    /// Number of requests that have started.
    started: Arc<AtomicUsize>,
    /// Number of requests that are neither answered nor dropped.
    held: Arc<AtomicUsize>,
    /// Each permit answers one request of `/wait`.
    release: Arc<Semaphore>,
    task: JoinHandle<ServerSummary>,
}

struct HeldGuard(Arc<AtomicUsize>);

impl Drop for HeldGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// Settings with this limit, which a single client may reach.
fn with_max_connections(max_connections: usize) -> Config {
    let max_connections = NonZeroUsize::new(max_connections).unwrap();
    Config { max_connections, max_connections_per_ip: NonZeroUsize::new(100), ..Config::default() }
}

fn start(config: Config) -> TestServer {
    let bound = Server::bind(config, "127.0.0.1:0".parse().unwrap()).unwrap();
    run(bound)
}

fn run(bound: BoundServer) -> TestServer {
    let address = bound.local_addr();
    let drain = CancellationToken::new();
    let force = CancellationToken::new();
    let started = Arc::<AtomicUsize>::default();
    let held = Arc::<AtomicUsize>::default();
    let release = Arc::new(Semaphore::new(0));
    let state = (Arc::clone(&started), Arc::clone(&held), Arc::clone(&release));
    let service = move |peer: PeerAddress| {
        let state = state.clone();
        service_fn(move |request: Request<Incoming>| {
            let (started, held, release) = state.clone();
            held.fetch_add(1, SeqCst);
            let held = HeldGuard(held);
            started.fetch_add(1, SeqCst);
            async move {
                let _held = held;
                if request.uri().path() == "/wait" {
                    release.acquire().await.unwrap().forget();
                }
                let text = format!("{:?} {}", request.version(), peer.0.ip());
                Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(text))))
            }
        })
    };
    let task = tokio::spawn(bound.serve(service, drain.clone(), force.clone()));
    TestServer { address, drain, force, started, held, release, task }
}

impl TestServer {
    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    async fn wait_until_started(&self, requests: usize) {
        wait_until(|| self.started.load(SeqCst) >= requests).await;
    }
}

async fn wait_until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the condition holds in time");
}

const GET: &[u8] = b"GET / HTTP/1.1\r\nhost: h\r\n\r\n";
const WAIT: &[u8] = b"GET /wait HTTP/1.1\r\nhost: h\r\n\r\n";

async fn send_request(stream: &mut TcpStream, request: &[u8]) -> String {
    stream.write_all(request).await.unwrap();
    read_reply(stream).await
}

async fn read_reply(stream: &mut TcpStream) -> String {
    let mut text = Vec::new();
    while !text.ends_with(b"127.0.0.1") {
        let read = stream.read_buf(&mut text).await.unwrap();
        assert!(read > 0, "the connection ended after {:?}", String::from_utf8_lossy(&text));
    }
    String::from_utf8(text).unwrap()
}

async fn is_closed_by_server(stream: &mut TcpStream) -> bool {
    let mut rest = [0; 64];
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read(&mut rest)).await;
    matches!(read.expect("the server closes in time"), Ok(0) | Err(_))
}

async fn connect_http2(server: &TestServer) -> hyper::client::conn::http2::SendRequest<Full<Bytes>> {
    let io = TokioIo::new(server.connect().await);
    let (client, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    client
}

fn get(path: &str) -> Request<Full<Bytes>> {
    Request::get(format!("http://h{path}")).body(Full::default()).unwrap()
}

#[tokio::test]
async fn both_protocols_are_served_and_the_service_gets_the_peer_address() {
    let server = start(Config::default());
    let mut stream = server.connect().await;
    assert!(send_request(&mut stream, GET).await.ends_with("HTTP/1.1 127.0.0.1"));
    assert!(send_request(&mut stream, GET).await.starts_with("HTTP/1.1 200"), "kept alive");
    let mut client = connect_http2(&server).await;
    let body = client.send_request(get("/")).await.unwrap().into_body();
    assert_eq!(body.collect().await.unwrap().to_bytes(), "HTTP/2.0 127.0.0.1");
}

#[tokio::test]
async fn a_port_in_use_is_named_with_advice() {
    let first = Server::bind(Config::default(), "127.0.0.1:0".parse().unwrap()).unwrap();
    let error = Server::bind(Config::default(), first.local_addr()).err().unwrap();
    assert_matches!(error, BindError::InUse(address) if address == first.local_addr());
    assert!(error.to_string().contains(&first.local_addr().to_string()));
}

#[tokio::test]
async fn an_incomplete_head_times_out_and_an_idle_connection_does_not() {
    let timeout = Duration::from_millis(200);
    let server = start(Config { header_read_timeout: timeout, ..Config::default() });
    let mut idle = server.connect().await;
    send_request(&mut idle, GET).await;
    for incomplete in [&b""[..], b"PRI * HTTP", b"GET / HTTP/1.1\r\nx: "] {
        let mut slow = server.connect().await;
        slow.write_all(incomplete).await.unwrap();
        assert!(is_closed_by_server(&mut slow).await, "{incomplete:?}");
    }
    send_request(&mut idle, GET).await;
    idle.write_all(b"GET").await.unwrap();
    assert!(is_closed_by_server(&mut idle).await, "later heads have the same timeout");
}

#[tokio::test]
async fn idle_connections_of_both_protocols_are_closed() {
    let server = start(Config { keep_alive_idle: Duration::from_millis(200), ..Config::default() });
    let mut stream = server.connect().await;
    send_request(&mut stream, GET).await;
    assert!(is_closed_by_server(&mut stream).await);
    let mut client = connect_http2(&server).await;
    client.send_request(get("/")).await.unwrap();
    wait_until(|| client.is_closed()).await;
}

#[tokio::test]
async fn connections_over_the_limit_wait_until_another_one_is_idle() {
    let server = start(with_max_connections(1));
    let mut first = server.connect().await;
    first.write_all(WAIT).await.unwrap();
    server.wait_until_started(1).await;
    let mut second = server.connect().await;
    let mut third = server.connect().await;
    second.write_all(WAIT).await.unwrap();
    third.write_all(WAIT).await.unwrap();
    // Long enough for several attempts to evict a connection for the pending one.
    tokio::time::timeout(Duration::from_millis(200), server.wait_until_started(2)).await.unwrap_err();
    for (connection, started_after) in [(&mut first, 2), (&mut second, 3), (&mut third, 3)] {
        server.release.add_permits(1);
        assert!(read_reply(connection).await.starts_with("HTTP/1.1 200"));
        // Now it is idle and is evicted for the next one.
        server.wait_until_started(started_after).await;
    }
    server.drain.cancel();
    assert_eq!(server.task.await.unwrap(), ServerSummary { served: 3, refused: 0, evicted: 2, forced: 0 });
}

#[tokio::test]
async fn an_idle_connection_is_evicted_and_one_with_a_request_is_not() {
    let server = start(with_max_connections(2));
    let mut busy = server.connect().await;
    let mut idle = server.connect().await;
    send_request(&mut idle, GET).await;
    busy.write_all(WAIT).await.unwrap();
    server.wait_until_started(2).await;
    let mut new = server.connect().await;
    assert!(send_request(&mut new, GET).await.starts_with("HTTP/1.1 200"));
    assert!(is_closed_by_server(&mut idle).await);
    server.release.add_permits(1);
    assert!(read_reply(&mut busy).await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn connections_over_the_limit_per_client_are_closed() {
    let server = start(Config { max_connections_per_ip: Some(NonZeroUsize::MIN), ..Config::default() });
    let mut first = server.connect().await;
    send_request(&mut first, GET).await;
    assert!(is_closed_by_server(&mut server.connect().await).await);
    send_request(&mut first, GET).await;
    server.drain.cancel();
    assert_eq!(server.task.await.unwrap(), ServerSummary { served: 1, refused: 1, evicted: 0, forced: 0 });
}

#[tokio::test]
async fn a_drain_closes_idle_connections_and_finishes_requests_in_flight() {
    let server = start(Config::default());
    let mut idle = server.connect().await;
    send_request(&mut idle, GET).await;
    let mut busy = server.connect().await;
    busy.write_all(WAIT).await.unwrap();
    let mut client = connect_http2(&server).await;
    let other = tokio::spawn(client.send_request(get("/wait")));
    server.wait_until_started(3).await;
    server.drain.cancel();
    assert!(is_closed_by_server(&mut idle).await);
    assert!(TcpStream::connect(server.address).await.is_err(), "new connections are refused");
    server.release.add_permits(2);
    assert!(read_reply(&mut busy).await.starts_with("HTTP/1.1 200"));
    assert_eq!(other.await.unwrap().unwrap().status(), 200);
    assert_eq!(server.task.await.unwrap(), ServerSummary { served: 3, refused: 0, evicted: 0, forced: 0 });
}

#[tokio::test]
async fn force_ends_requests_in_flight_on_both_protocols() {
    let server = start(Config::default());
    let mut busy = server.connect().await;
    busy.write_all(WAIT).await.unwrap();
    let mut client = connect_http2(&server).await;
    let other = tokio::spawn(client.send_request(get("/wait")));
    server.wait_until_started(2).await;
    server.drain.cancel();
    server.force.cancel();
    assert_eq!(server.task.await.unwrap(), ServerSummary { served: 2, refused: 0, evicted: 0, forced: 2 });
    assert_eq!(server.held.load(SeqCst), 0, "no request outlives its server");
    assert!(is_closed_by_server(&mut busy).await);
    assert!(other.await.unwrap().is_err());
}

#[tokio::test]
async fn a_drain_ends_remaining_requests_after_the_grace_period() {
    let server = start(Config { drain_grace: Duration::from_millis(100), ..Config::default() });
    let mut busy = server.connect().await;
    busy.write_all(WAIT).await.unwrap();
    server.wait_until_started(1).await;
    server.drain.cancel();
    assert_eq!(server.task.await.unwrap().forced, 1);
}

#[tokio::test]
async fn a_request_ends_when_its_client_disconnects() {
    let server = start(Config::default());
    let mut busy = server.connect().await;
    busy.write_all(WAIT).await.unwrap();
    server.wait_until_started(1).await;
    drop(busy);
    wait_until(|| server.held.load(SeqCst) == 0).await;
}

#[tokio::test]
async fn listeners_of_the_network_seam_and_tower_services_are_supported() {
    let listener = onrush_seams::Network::listen(&onrush_seams::TokioNetwork, "127.0.0.1:0".parse().unwrap()).await;
    let server = Server::from_listener(Config::for_peers(), listener.unwrap()).unwrap();
    let mut stream = TcpStream::connect(server.local_addr()).await.unwrap();
    let service = tower::service_fn(|request: Request<onrush_server::IncomingBody>| async move {
        let peer = request.extensions().get::<PeerAddress>().unwrap().0.ip();
        Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(peer.to_string()))))
    });
    let stop = CancellationToken::new();
    let task = tokio::spawn(server.serve(onrush_server::adapt_tower(service), stop.clone(), stop.clone()));
    assert!(send_request(&mut stream, GET).await.ends_with("127.0.0.1"));
    stop.cancel();
    assert_eq!(task.await.unwrap().served, 1);
}

/// A listener that is out of file descriptors for the first few calls.
struct ExhaustedListener {
    inner: tokio::net::TcpListener,
    failures: AtomicUsize,
}

impl onrush_server::Accept for ExhaustedListener {
    type Io = TcpStream;

    fn local_addr(&self) -> std::io::Result<std::net::SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&self) -> std::io::Result<(TcpStream, std::net::SocketAddr)> {
        const EMFILE: i32 = 24;
        let left = self.failures.try_update(SeqCst, SeqCst, |left| left.checked_sub(1));
        if left.is_ok() { Err(std::io::Error::from_raw_os_error(EMFILE)) } else { self.inner.accept().await }
    }
}

#[tokio::test]
async fn the_server_continues_after_it_was_out_of_file_descriptors() {
    let inner = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = Server::from_listener(Config::default(), ExhaustedListener { inner, failures: 3.into() }).unwrap();
    let mut stream = TcpStream::connect(server.local_addr()).await.unwrap();
    let service = |peer: PeerAddress| {
        service_fn(move |_: Request<Incoming>| async move {
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(peer.0.ip().to_string()))))
        })
    };
    let stop = CancellationToken::new();
    tokio::spawn(server.serve(service, stop.clone(), stop.clone()));
    assert!(send_request(&mut stream, GET).await.starts_with("HTTP/1.1 200"));
}
