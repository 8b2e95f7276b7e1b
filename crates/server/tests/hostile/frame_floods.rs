//! Floods of HTTP/2 frames that cost their sender almost nothing.

use bytes::Bytes;
use http_body_util::Full;
use hyper_util::rt::{TokioExecutor, TokioIo};
use onrush_server::Config;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::{
    http2_frames::{
        CONTINUATION, DATA, END_STREAM, HEADERS, PING, SETTINGS, frame, get, open, read_frame, read_goaway_code,
        request, reset, wait_for_pong,
    },
    test_server::{SHORT_TIMEOUT, TestServer, start, wait_until, with_timeout},
};

const ENHANCE_YOUR_CALM: u8 = 11;

/// The ids of a client's streams.
fn stream_ids() -> impl Iterator<Item = u32> {
    (1..).step_by(2)
}

#[tokio::test]
async fn a_flood_of_requests_that_are_reset_at_once_ends_the_connection() {
    let server = start(Config::default());
    let mut stream = open(&server, 65_535).await;
    let flood: Vec<u8> = stream_ids().take(10_000).flat_map(|id| [request(id, "/wait"), reset(id)].concat()).collect();
    // The connection may be aborted before everything is sent.
    stream.write_all(&flood).await.ok();
    let code = read_goaway_code(&mut stream).await;
    assert!(code.is_none_or(|code| code == ENHANCE_YOUR_CALM), "{code:?}");
    assert!(server.started_requests() < 1_100, "{} of 10,000 requests started", server.started_requests());
    server.wait_until_released().await;
    server.assert_serves_others().await;
}

#[tokio::test]
async fn a_flood_of_requests_that_are_reset_while_they_run_ends_the_connection() {
    let server = start(Config { http2_max_resets: 20, ..Config::default() });
    let mut stream = open(&server, 65_535).await;
    for (before, id) in stream_ids().take(500).enumerate() {
        if stream.write_all(&request(id, "/wait")).await.is_err() || before > 100 {
            break;
        }
        // After the abort, no further request starts.
        let started = wait_until("the request to start", || server.started_requests() > before);
        let started = tokio::time::timeout(SHORT_TIMEOUT, started).await;
        if started.is_err() || stream.write_all(&reset(id)).await.is_err() {
            break;
        }
    }
    assert!((20..=22).contains(&server.started_requests()), "{} requests started", server.started_requests());
    read_goaway_code(&mut stream).await;
    server.wait_until_released().await;
    server.assert_serves_others().await;
}

#[tokio::test]
async fn a_client_that_resets_a_third_of_its_requests_is_served() {
    let server = start(Config { http2_max_resets: 20, ..Config::default() });
    let mut stream = open(&server, 65_535).await;
    for (index, id) in stream_ids().take(300).enumerate() {
        let path = if index % 3 == 0 { "/wait" } else { "/" };
        stream.write_all(&request(id, path)).await.unwrap();
        wait_for_pong(&mut stream).await;
        wait_until("the request to start", || server.started_requests() > index).await;
        if path == "/wait" {
            stream.write_all(&reset(id)).await.unwrap();
        }
    }
    wait_for_pong(&mut stream).await;
}

/// Sends data for 1,100 requests that have been answered, as the uploads of calls do that are refused at once.
async fn send_late_data(server: &TestServer) -> TcpStream {
    let mut stream = open(server, 65_535).await;
    let ids: Vec<u32> = stream_ids().take(1_100).collect();
    for batch in ids.chunks(100) {
        let requests: Vec<u8> = batch.iter().flat_map(|id| request(*id, "/")).collect();
        stream.write_all(&requests).await.unwrap();
        let mut replies = 0;
        while replies < batch.len() {
            replies += usize::from(read_frame(&mut stream).await.unwrap().0 == DATA);
        }
    }
    let late: Vec<u8> = ids.iter().flat_map(|id| frame(DATA, 0, *id, &[0; 1_024])).collect();
    // The connection may be aborted before everything is sent.
    stream.write_all(&late).await.ok();
    stream
}

#[tokio::test]
async fn a_flood_of_late_data_ends_the_connection_of_a_client_but_not_that_of_a_peer() {
    let server = start(Config::default());
    let code = read_goaway_code(&mut send_late_data(&server).await).await;
    assert!(code.is_none_or(|code| code == ENHANCE_YOUR_CALM), "{code:?}");
    let server = start(Config::for_peers());
    wait_for_pong(&mut send_late_data(&server).await).await;
}

#[tokio::test]
async fn a_connection_has_at_most_the_configured_number_of_concurrent_requests() {
    let server = start(Config { http2_max_streams: 8, ..Config::default() });
    let mut stream = open(&server, 65_535).await;
    let flood: Vec<u8> = stream_ids().take(100).flat_map(|id| request(id, "/wait")).collect();
    stream.write_all(&flood).await.unwrap();
    wait_until("eight requests", || server.started_requests() == 8).await;
    wait_for_pong(&mut stream).await;
    assert_eq!(server.started_requests(), 8);
    server.assert_serves_others().await;
}

/// Sends the same bytes until the server ends the connection; returns their number.
async fn send_flood(server: &TestServer, opening: Vec<u8>, flood: &[u8]) -> usize {
    let mut stream = open(server, 65_535).await;
    with_timeout("the end of the connection", async {
        let mut sent = 0;
        if stream.write_all(&opening).await.is_err() {
            return sent;
        }
        while stream.write_all(flood).await.is_ok() {
            sent += flood.len();
        }
        sent
    })
    .await
}

#[tokio::test]
async fn an_endless_request_head_ends_the_connection() {
    let server = start(Config::default());
    // Many small headers, so that no limit of a single frame applies.
    let headers = [0x00, 0x01, b'a', 0x01, b'b'].repeat(3_000);
    let sent =
        send_flood(&server, frame(HEADERS, END_STREAM, 1, &get("/")), &frame(CONTINUATION, 0, 1, &headers)).await;
    // This includes bytes that are in the kernel's buffers when the server closes.
    assert!(sent < 16 << 20, "{sent} bytes of one head were accepted");
    assert_eq!(server.started_requests(), 0);
    server.assert_serves_others().await;
}

#[tokio::test]
async fn pings_and_settings_with_unread_answers_end_the_connection() {
    let server = start(Config { write_stall_timeout: SHORT_TIMEOUT, ..Config::default() });
    for kind in [PING, SETTINGS] {
        let payload: &[u8] = if kind == PING { b"anyone?!" } else { b"" };
        let flood = frame(kind, 0, 0, payload).repeat(1_000);
        let hostile = send_flood(&server, Vec::new(), &flood);
        let others = async {
            for _ in 0..20 {
                server.assert_serves_others().await;
            }
        };
        tokio::join!(hostile, others);
    }
}

#[tokio::test]
async fn a_header_list_that_is_too_large_is_refused() {
    let server = start(Config::default());
    let io = TokioIo::new(server.connect().await);
    let (mut client, connection) =
        hyper::client::conn::http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::get("http://h/").header("x", "y".repeat(20 << 10)).body(Full::default()).unwrap();
    match client.send_request(request).await {
        Ok(response) => assert_eq!(response.status(), 431),
        // The client's library may refuse to send more than the server's settings allow.
        Err(error) => assert!(!error.is_closed(), "{error}"),
    }
    assert_eq!(server.started_requests(), 0);
}
