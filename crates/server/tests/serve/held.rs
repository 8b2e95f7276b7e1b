//! Held responses.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use http_body::{Body, Frame};
use onrush_server::HeldResponse;
use tokio::{sync::mpsc, time::timeout};

use super::*;

const LIMIT: Duration = Duration::from_secs(10);

/// A body that the test writes.
struct Feed(mpsc::Receiver<Bytes>);

impl Body for Feed {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// Holds every response, and passes its feed to the test.
struct HoldingServer {
    address: std::net::SocketAddr,
    feeds: mpsc::Receiver<mpsc::Sender<Bytes>>,
}

impl HoldingServer {
    fn start(config: Config) -> Self {
        let bound = Server::bind(config, "127.0.0.1:0".parse().unwrap()).unwrap();
        let address = bound.local_addr();
        let (new_feeds, feeds) = mpsc::channel(4);
        let service = service_fn(move |_: Request<Incoming>| {
            let (feed, body) = mpsc::channel(4);
            new_feeds.try_send(feed).unwrap();
            std::future::ready(Response::builder().extension(HeldResponse).body(Feed(body)))
        });
        tokio::spawn(bound.serve(move |_| service.clone(), CancellationToken::new(), CancellationToken::new()));
        Self { address, feeds }
    }

    async fn hold(&mut self) -> (TcpStream, mpsc::Sender<Bytes>) {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(GET).await.unwrap();
        (stream, timeout(LIMIT, self.feeds.recv()).await.unwrap().unwrap())
    }
}

#[tokio::test]
async fn held_connections_leave_the_slots_to_others_and_end_with_either_side() {
    let mut server = HoldingServer::start(with_max_connections(1));
    let (mut first, first_feed) = server.hold().await;
    let io = TokioIo::new(TcpStream::connect(server.address).await.unwrap());
    let (mut client, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    let mut multiplexed = timeout(LIMIT, client.send_request(get("/"))).await.unwrap().unwrap();
    let multiplexed_feed = server.feeds.recv().await.unwrap();
    let (third, third_feed) = server.hold().await;

    multiplexed_feed.send("event".into()).await.unwrap();
    assert_eq!(multiplexed.frame().await.unwrap().unwrap().into_data().unwrap(), "event");
    drop(third);
    timeout(LIMIT, third_feed.closed()).await.unwrap();

    for piece in ["two ", "", "pieces"] {
        first_feed.try_send(piece.into()).unwrap();
    }
    drop(first_feed);
    let mut text = String::new();
    timeout(LIMIT, first.read_to_string(&mut text)).await.unwrap().unwrap();
    assert!(
        text.contains("transfer-encoding: chunked") && text.ends_with("\r\n\r\na\r\ntwo pieces\r\n0\r\n\r\n"),
        "{text}"
    );
}

#[tokio::test]
async fn a_held_client_that_never_reads_is_closed() {
    let mut server =
        HoldingServer::start(Config { write_stall_timeout: Duration::from_millis(100), ..Config::default() });
    let (_stream, feed) = server.hold().await;
    let chunk = Bytes::from(vec![0; 64 << 10]);
    timeout(LIMIT, async { while feed.send(chunk.clone()).await.is_ok() {} }).await.unwrap();
}

#[tokio::test]
async fn large_frames_are_taken_one_at_a_time() {
    let mut server = HoldingServer::start(Config::default());
    let (mut stream, feed) = server.hold().await;
    for _ in 0..3 {
        feed.try_send(vec![b'x'; 0x10000].into()).unwrap();
    }
    drop(feed);
    let mut text = String::new();
    timeout(LIMIT, stream.read_to_string(&mut text)).await.unwrap().unwrap();
    assert_eq!(text.matches("\r\n10000\r\n").count(), 3);
}
