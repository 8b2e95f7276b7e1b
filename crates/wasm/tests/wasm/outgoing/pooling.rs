//! Reuse of the connections of outgoing requests.

use std::time::Duration;

use onrush_wasm::EgressConfig;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};

use super::{allow_localhost, prepare_guest};
use crate::fixture::{Guest, WasmFixture};

#[derive(Clone, Copy, Default)]
struct ConnectionCounts {
    accepted: usize,
    closed: usize,
}

/// Keeps its connections open. Only `/drop` closes one that has served a request before, without a response.
struct KeepAliveServer {
    port: u16,
    counts: watch::Receiver<ConnectionCounts>,
}

impl KeepAliveServer {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (sender, counts) = watch::channel(ConnectionCounts::default());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                sender.send_modify(|counts| counts.accepted += 1);
                let sender = sender.clone();
                tokio::spawn(async move {
                    serve(stream).await;
                    sender.send_modify(|counts| counts.closed += 1);
                });
            }
        });
        Self { port, counts }
    }

    async fn fetch(&self, guest: &Guest, path: &str) -> String {
        guest.text(&format!("/fetch?http://localhost:{}{path}", self.port)).await
    }

    fn accepted(&self) -> usize {
        self.counts.borrow().accepted
    }

    async fn wait_until_all_are_closed(&mut self) {
        let closed = self.counts.wait_for(|counts| counts.closed == counts.accepted);
        timeout(Duration::from_secs(30), closed).await.expect("a connection stays open").map(drop).unwrap();
    }
}

async fn serve(mut stream: TcpStream) {
    let mut is_reused = false;
    loop {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let Ok(byte) = stream.read_u8().await else { return };
            head.push(byte);
        }
        if is_reused && head.starts_with(b"GET /drop") {
            return;
        }

        let length = if head.starts_with(b"GET /half") { 10 } else { 5 };
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\nhello");
        stream.write_all(response.as_bytes()).await.unwrap();
        is_reused = true;
    }
}

async fn start(change: impl FnOnce(&mut EgressConfig)) -> (KeepAliveServer, WasmFixture, Guest) {
    let fixture = WasmFixture::with(allow_localhost(|egress| {
        egress.idle_time = Duration::from_secs(60);
        change(egress);
    }));
    let guest = prepare_guest(&fixture, &["http://localhost:*"]).await;
    (KeepAliveServer::start().await, fixture, guest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_one_version_share_connections_and_other_versions_do_not() {
    let (server, fixture, guest) = start(|_| {}).await;
    for _ in 0..20 {
        assert_eq!(server.fetch(&guest, "/").await, "200 5");
    }
    // A call can start before the connection of the previous one is ready again.
    let accepted = server.accepted();
    assert!(accepted <= 5, "{accepted} connections");

    let other = prepare_guest(&fixture, &["http://localhost:*", "http://a.example"]).await;
    assert_eq!(server.fetch(&other, "/").await, "200 5");
    assert_eq!(server.accepted(), accepted + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_is_sent_again_if_the_server_closes_the_idle_connection() {
    let (server, _fixture, guest) = start(|_| {}).await;
    for _ in 0..10 {
        assert_eq!(server.fetch(&guest, "/drop").await, "200 5");
    }
    assert_eq!(server.accepted(), 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_with_an_unfinished_response_is_closed() {
    let (mut server, _fixture, guest) = start(|egress| egress.read_timeout = Duration::from_millis(500)).await;
    assert_ne!(server.fetch(&guest, "/half").await, "200 5");
    server.wait_until_all_are_closed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_are_limited_in_time_and_number() {
    for (idle_millis, idle_connections) in [(50, 512), (0, 512), (60_000, 0)] {
        let (mut server, _fixture, guest) = start(|egress| {
            egress.idle_time = Duration::from_millis(idle_millis);
            egress.idle_connections = idle_connections;
        })
        .await;
        assert_eq!(server.fetch(&guest, "/").await, "200 5");
        server.wait_until_all_are_closed().await;
    }
}
