//! Uploads that their client cancels, and uploads that their service refuses.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use onrush_server::{Config, IncomingBody, Server, adapt_tower};
use tokio::{io::AsyncWriteExt as _, sync::mpsc};
use tokio_util::sync::CancellationToken;

use crate::{
    http2_frames::{DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, frame, get, open, read_frame, wait_for_pong},
    test_server::{SHORT_TIMEOUT, TestServer, read_to_close, send_request, with_timeout},
};

const NO_ERROR: u32 = 0;
const CANCEL: u32 = 8;

/// A server that passes the bodies of its requests to the test. It never answers them, unless it refuses all.
fn start_receiver(config: Config, refuses: bool) -> (TestServer, mpsc::Receiver<IncomingBody>) {
    let bound = Server::bind(config, "127.0.0.1:0".parse().unwrap()).unwrap();
    let address = bound.local_addr();
    let (sender, bodies) = mpsc::channel(64);
    let service = adapt_tower(tower::service_fn(move |request: Request<IncomingBody>| {
        assert!(sender.try_send(request.into_body()).is_ok() || refuses);
        async move {
            if !refuses {
                std::future::pending::<()>().await;
            }
            let refusal = Response::builder().status(StatusCode::PAYLOAD_TOO_LARGE).body(Empty::<Bytes>::new());
            Ok::<_, Infallible>(refusal.unwrap())
        }
    }));
    let drain = CancellationToken::new();
    let task = tokio::spawn(bound.serve(service, drain.clone(), CancellationToken::new()));
    (TestServer { address, drain, task, started: Arc::default(), held: Arc::default() }, bodies)
}

/// The head of an upload on stream 1, with a `content-length` of one digit or none.
fn upload_head(length: Option<u8>) -> Vec<u8> {
    let length = length.map_or_else(Vec::new, |length| vec![0x0f, 0x0d, 1, b'0' + length]);
    frame(HEADERS, END_HEADERS, 1, &[get("/"), length].concat())
}

#[tokio::test]
async fn an_http2_body_is_complete_only_with_the_end_of_its_stream() {
    let (server, mut bodies) = start_receiver(Config::default(), false);
    let reset = |code: u32| frame(RST_STREAM, 0, 1, &code.to_be_bytes());
    let end = frame(DATA, END_STREAM, 1, b"");
    let trailers = frame(HEADERS, END_HEADERS | END_STREAM, 1, &[0x00, 1, b'a', 1, b'b']);
    for (length, last, is_complete) in [
        (None, end.clone(), true),
        (Some(4), end.clone(), true),
        (None, trailers, true),
        (None, [end.clone(), reset(NO_ERROR)].concat(), true),
        (None, reset(NO_ERROR), false),
        (Some(9), reset(NO_ERROR), false),
        (Some(4), reset(NO_ERROR), false),
        (None, reset(CANCEL), false),
        (Some(9), end, false),
    ] {
        let mut stream = open(&server, 65_535).await;
        stream.write_all(&[upload_head(length), frame(DATA, 0, 1, b"half")].concat()).await.unwrap();
        let body = with_timeout("the request", bodies.recv()).await.unwrap();
        stream.write_all(&last).await.unwrap();
        let received = with_timeout("the body", body.collect()).await;
        assert_eq!(received.is_ok(), is_complete, "{length:?} {last:?}");
        if let Err(error) = received {
            assert!(std::error::Error::source(&error).is_none(), "tonic would take a cancellation for the end");
        }
    }
}

#[tokio::test]
async fn an_http1_body_is_complete_only_with_its_last_byte_or_chunk() {
    let (server, mut bodies) = start_receiver(Config::default(), false);
    for (rest, is_complete) in [
        ("content-length: 4\r\n\r\nhalf", true),
        ("content-length: 9\r\n\r\nhalf", false),
        ("transfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n0\r\n\r\n", true),
        ("transfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n", false),
    ] {
        let mut stream = server.connect().await;
        stream.write_all(format!("PUT / HTTP/1.1\r\nhost: h\r\n{rest}").as_bytes()).await.unwrap();
        let body = with_timeout("the request", bodies.recv()).await.unwrap();
        let open_stream = is_complete.then_some(stream);
        assert_eq!(with_timeout("the body", body.collect()).await.is_ok(), open_stream.is_some(), "{rest}");
    }
}

#[tokio::test]
async fn a_client_that_sends_all_before_it_reads_gets_its_refusal() {
    let (server, _) = start_receiver(Config::default(), true);
    let body = vec![b'x'; 32 << 20];
    let head = format!("PUT / HTTP/1.1\r\nhost: h\r\ncontent-length: {}\r\n\r\n", body.len());
    let response = send_request(&mut server.connect().await, &[head.as_bytes(), &body].concat()).await;
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
}

#[tokio::test]
async fn a_refused_http2_upload_is_not_reset_while_its_client_sends() {
    let (server, _) = start_receiver(Config::default(), true);
    let mut stream = open(&server, 65_535).await;
    stream.write_all(&upload_head(None)).await.unwrap();
    with_timeout("the response", async { while read_frame(&mut stream).await.unwrap().0 != HEADERS {} }).await;
    stream
        .write_all(
            &[frame(DATA, END_STREAM, 1, b"rest"), frame(HEADERS, END_HEADERS | END_STREAM, 3, &get("/"))].concat(),
        )
        .await
        .unwrap();
    loop {
        let (kind, _) = with_timeout("the next response", read_frame(&mut stream)).await.unwrap();
        assert_ne!(kind, RST_STREAM);
        if kind == HEADERS {
            break;
        }
    }
    wait_for_pong(&mut stream).await;
}

#[tokio::test]
async fn a_refused_client_that_waits_for_continue_is_not_asked_for_its_body() {
    let (server, _) = start_receiver(Config::default(), true);
    let mut stream = server.connect().await;
    let head = b"PUT / HTTP/1.1\r\nhost: h\r\nexpect: 100-continue\r\ncontent-length: 9000000\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let response = String::from_utf8(read_to_close(&mut stream).await).unwrap();
    assert!(response.starts_with("HTTP/1.1 413") && !response.contains("100 Continue"), "{response}");
}

#[tokio::test]
async fn an_endless_body_is_discarded_for_a_limited_time() {
    let (server, _) = start_receiver(Config { discard_timeout: SHORT_TIMEOUT, ..Config::default() }, true);
    let mut stream = server.connect().await;
    let started = tokio::time::Instant::now();
    stream.write_all(b"PUT / HTTP/1.1\r\nhost: h\r\ntransfer-encoding: chunked\r\n\r\n").await.unwrap();
    with_timeout("the end", async {
        while stream.write_all(b"4\r\nmore\r\n").await.is_ok() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(started.elapsed() >= SHORT_TIMEOUT);
}
