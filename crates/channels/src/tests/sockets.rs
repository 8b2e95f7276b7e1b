//! WebSockets.

use futures::{FutureExt as _, future::BoxFuture};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex},
    task::JoinHandle,
};

use super::*;
use crate::websocket::{MessageHandler, SocketEvent, WebSocket};

/// Echoes after a second, and records what it got.
#[derive(Clone, Default)]
struct Echo(Arc<Mutex<Vec<SocketEvent>>>);

impl MessageHandler for Echo {
    fn handle(&self, event: SocketEvent) -> BoxFuture<'static, Result<Vec<SocketEvent>, String>> {
        self.0.lock().push(event.clone());
        let outcome = if event == SocketEvent::Text("fail".into()) { Err(String::new()) } else { Ok(vec![event]) };
        sleep(SECOND).map(|()| outcome).boxed()
    }
}

struct Client(DuplexStream, JoinHandle<()>);

impl Client {
    fn connect(subscriber: Subscriber, has_envelopes: bool, handler: Option<&Echo>) -> Self {
        let (client, server) = duplex(16);
        let handler = handler.map(|echo| Box::new(echo.clone()) as _);
        Self(client, tokio::spawn(WebSocket::new(subscriber, has_envelopes, handler).serve(server, Vec::new())))
    }

    async fn send(&mut self, first_byte: u8, payload: &[u8]) {
        self.0.write_all(&client_frame(first_byte, payload)).await.unwrap();
    }

    async fn read(&mut self) -> (u8, Vec<u8>) {
        let [first_byte, length] = self.0.read_u16().await.unwrap().to_be_bytes();
        let mut payload = vec![0; length.into()];
        self.0.read_exact(&mut payload).await.unwrap();
        (first_byte, payload)
    }

    async fn read_json(&mut self) -> Value {
        serde_json::from_slice(&self.read().await.1).unwrap()
    }

    async fn close_code(&mut self) -> u16 {
        let (first_byte, payload) = self.read().await;
        assert_eq!(first_byte, 0x88);
        u16::from_be_bytes([payload[0], payload[1]])
    }
}

#[tokio::test(start_paused = true)]
async fn messages_become_calls_in_order_while_events_continue() {
    let cluster = TestCluster::new();
    let echo = Echo::default();
    let mut client = Client::connect(subscribe(&cluster.others[0], None), false, Some(&echo));
    client.send(0x81, b"a").await;
    client.send(0x82, b"\xff").await;
    publish(&cluster.owner, "event").await;
    assert_eq!(client.read().await, (0x81, b"event".to_vec()));
    assert_eq!(echo.0.lock().len(), 1, "one call at a time");
    assert_eq!([client.read().await, client.read().await], [(0x81, b"a".to_vec()), (0x82, b"\xff".to_vec())]);

    client.send(0x89, b"ping").await;
    assert_eq!(client.read().await, (0x8a, b"ping".to_vec()));
    client.send(0x88, b"\x03\xe8").await;
    assert_eq!(client.close_code().await, 1000);
    client.1.await.unwrap();
    assert_eq!(echo.0.lock().last(), Some(&SocketEvent::Close(b"\x03\xe8"[..].into())));
    assert!(cluster.others[0].held_connections().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_not_handled_closes_the_connection() {
    let cluster = TestCluster::new();
    let echo = Echo::default();
    for (handler, code) in [(None, 1003), (Some(&echo), 1011)] {
        let mut client = Client::connect(subscribe(&cluster.owner, None), false, handler);
        client.send(0x81, b"fail").await;
        assert_eq!(client.close_code().await, code);
        client.1.await.unwrap();
    }
    assert_eq!(echo.0.lock().last(), Some(&SocketEvent::Disconnect));
}

#[tokio::test(start_paused = true)]
async fn a_gap_closes_a_plain_socket_and_is_an_event_in_envelopes() {
    let cluster = TestCluster::new();
    let [mut plain, mut enveloped] =
        [false, true].map(|has_envelopes| Client::connect(subscribe(&cluster.others[0], None), has_envelopes, None));
    assert_eq!(enveloped.read_json().await["event"], "open");
    let id = publish(&cluster.owner, "1").await;
    assert_eq!(enveloped.read_json().await, json!({ "event": "message", "id": id, "data": "1" }));
    assert_eq!(plain.read().await.1, b"1");

    cluster.kill_owner();
    cluster.exclude_owner();
    assert_eq!(enveloped.read_json().await["event"], "reset");
    assert_eq!(plain.close_code().await, 1012);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_stays_incomplete_closes_the_connection() {
    let cluster = TestCluster::new();
    let mut client = Client::connect(subscribe(&cluster.owner, None), false, Some(&Echo::default()));
    client.send(0x01, b"start").await;
    let (first_byte, payload) = loop {
        let frame = client.read().await;
        if frame.0 != 0x89 {
            break frame;
        }
    };
    assert_eq!((first_byte, &payload[..2]), (0x88, &1008_u16.to_be_bytes()[..]));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_closed() {
    let cluster = TestCluster::new();
    let client = Client::connect(subscribe(&cluster.owner, None), false, None);
    publish(&cluster.owner, "more than the sixteen bytes of the pipe").await;
    timeout(40 * SECOND, client.1).await.unwrap().unwrap();
    assert!(cluster.owner.held_connections().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_holds_only_one_large_event() {
    let cluster = TestCluster::new();
    let mut client = Client::connect(subscribe(&cluster.owner, None), false, None);
    let large = "x".repeat(40_000);
    for _ in 0..3 {
        cluster.owner.publish(&channel("live/score"), event(EventKind::Message, &large)).await.unwrap();
    }
    sleep(SECOND).await;

    // It replaces the events that the connection has not taken.
    cluster.owner.publish(&channel("live/score"), event(EventKind::Latest, "latest")).await.unwrap();
    sleep(SECOND).await;
    client.0.read_exact(&mut vec![0; 4 + large.len()]).await.unwrap();
    assert_eq!(client.read().await, (0x81, b"latest".to_vec()));
}
