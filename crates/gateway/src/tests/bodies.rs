//! Buffered and streamed bodies, their limits, and slow clients.

use std::time::Duration;

use bytes::Bytes;
use http::Response;
use http_body_util::{BodyExt, Either, Full};
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_types::FunctionSpec;
use tokio::io::AsyncWriteExt;

use super::harness::{body_channel, echo, new_client, read_to_close, read_until, spawn, start_gateway};
use crate::Config;

/// Answers with the length of the request's body.
async fn answer_length(call: Invocation) -> Result<Response<Body>, InvokeError> {
    let bytes = call.request.into_body().collect(usize::MAX).await?;
    Ok(Response::new(Body::from(bytes.len().to_string())))
}

fn patterned(length: usize) -> Bytes {
    Bytes::from((0..251).collect::<Vec<u8>>().repeat(length.div_ceil(251))).slice(..length)
}

#[tokio::test]
async fn small_bodies_are_buffered_and_large_ones_streamed() {
    let gateway = start_gateway(Config::default(), echo).await;
    for (length, is_buffered) in [(0, true), (1, true), (256 << 10, true), ((256 << 10) + 1, false), (1 << 20, false)] {
        let body = patterned(length);
        let response = gateway.post("/function/hello", body.clone()).await;
        assert!(response.body == body, "{length} bytes come back unchanged");
        assert_eq!(gateway.take_last_call().is_buffered, is_buffered, "{length}");
    }
}

#[tokio::test]
async fn a_body_that_exceeds_the_memory_for_buffering_is_streamed() {
    let config = Config { reading_bytes: bytesize::ByteSize::kib(10), ..Config::default() };
    let gateway = start_gateway(config, echo).await;
    for (length, is_buffered) in [(10 << 10, true), ((10 << 10) + 1, false), (10 << 10, true)] {
        let body = patterned(length);
        assert!(gateway.post("/function/hello", body.clone()).await.body == body, "{length} bytes come back");
        assert_eq!(gateway.take_last_call().is_buffered, is_buffered, "{length}: the memory is released after a call");
    }
}

#[tokio::test]
async fn request_and_reply_are_streamed_at_the_same_time_on_both_protocols() {
    let gateway = start_gateway(Config::default(), echo).await;
    for http2_only in [false, true] {
        let client = new_client(http2_only);
        let (sender, body) = body_channel();
        let request = gateway.request("POST", "/function/hello").body(Either::Right(body)).unwrap();
        // The reply's head arrives long before the end of the request's body.
        sender.send(Ok(patterned(4_096))).await.unwrap();
        let mut reply = client.request(request).await.unwrap().into_body();
        let mut received = reply.frame().await.unwrap().unwrap().into_data().unwrap().to_vec();
        let send = async move {
            for _ in 1..256 {
                sender.send(Ok(patterned(4_096))).await.unwrap();
            }
        };
        let ((), rest) = tokio::join!(send, reply.collect());
        received.extend_from_slice(&rest.unwrap().to_bytes());
        assert!(received == patterned(4_096).repeat(256), "http2: {http2_only}");
    }
}

#[tokio::test]
async fn a_body_over_the_limit_is_413_before_a_byte_is_read() {
    let gateway = start_gateway(Config { body_limit: Some(100), ..Config::default() }, answer_length).await;
    assert_eq!(gateway.post("/function/hello", patterned(100)).await.body, "100");
    let head = b"POST /function/hello HTTP/1.1\r\nhost: h\r\ncontent-length: 101\r\n\r\n";
    let answer = read_to_close(&mut gateway.send_raw(head).await).await;
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("too_large"), "{answer}");
    assert_eq!(gateway.function.calls.lock().unwrap().len(), 1, "the function was not called again");
}

#[tokio::test]
async fn a_client_that_is_still_sending_gets_the_refusal_of_its_body() {
    let gateway = start_gateway(Config { body_limit: Some(100), ..Config::default() }, answer_length).await;
    for _ in 0..20 {
        let mut stream =
            gateway.send_raw(b"POST /function/hello HTTP/1.1\r\nhost: h\r\ncontent-length: 900000\r\n\r\n").await;
        stream.write_all(&patterned(900_000)).await.unwrap();
        let answer = read_until(&mut stream, "too_large").await;
        assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
    }
}

#[tokio::test]
async fn a_body_of_unknown_length_is_413_as_soon_as_it_passes_the_limit() {
    let gateway = start_gateway(Config { body_limit: Some(100), ..Config::default() }, answer_length).await;
    let chunked = b"POST /function/hello HTTP/1.1\r\nhost: h\r\ntransfer-encoding: chunked\r\n\r\n".to_vec();
    let within = [&chunked[..], b"32\r\n", &[b'x'; 50], b"\r\n32\r\n", &[b'x'; 50], b"\r\n0\r\n\r\n"].concat();
    assert!(read_until(&mut gateway.send_raw(&within).await, "100").await.starts_with("HTTP/1.1 200"));
    let over = [&chunked[..], b"32\r\n", &[b'x'; 50], b"\r\n33\r\n", &[b'x'; 51], b"\r\n"].concat();
    let answer = read_to_close(&mut gateway.send_raw(&over).await).await;
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("limit of 100 bytes"), "{answer}");
}

#[tokio::test]
async fn a_body_that_stops_arriving_is_refused() {
    let config = Config { body_idle_timeout: Duration::from_millis(150), ..Config::default() };
    let gateway = start_gateway(config, answer_length).await;
    for length in [100, 1 << 20] {
        let head = format!("POST /function/hello HTTP/1.1\r\nhost: h\r\ncontent-length: {length}\r\n\r\nabc");
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("no byte"), "{answer}");
    }
}

#[tokio::test]
async fn a_streamed_body_that_arrives_too_slowly_is_refused() {
    let timeout = Duration::from_millis(150);
    let config = Config { body_idle_timeout: timeout, body_min_rate: 10_000, ..Config::default() };
    let gateway = start_gateway(config, answer_length).await;
    let head = b"POST /function/hello HTTP/1.1\r\nhost: h\r\ncontent-length: 1000000\r\n\r\n";
    let mut stream = gateway.send_raw(head).await;
    // Sends single bytes within the idle timeout until there is a response.
    while tokio::time::timeout(timeout / 8, stream.readable()).await.is_err() {
        stream.write_all(b"x").await.unwrap();
    }
    let answer = read_to_close(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("slower than 10000 bytes"), "{answer}");
}

#[tokio::test]
async fn a_body_that_arrives_steadily_is_limited_by_the_functions_timeout() {
    let config = Config { body_idle_timeout: Duration::from_secs(30), ..Config::default() };
    let gateway = start_gateway(config, answer_length).await;
    gateway.deploy("short", |spec: &mut FunctionSpec| spec.limits.timeout = Duration::from_millis(150)).await;
    let head = b"POST /function/short HTTP/1.1\r\nhost: h\r\ncontent-length: 100\r\n\r\nabc";
    let answer = read_to_close(&mut gateway.send_raw(head).await).await;
    assert!(answer.starts_with("HTTP/1.1 504") && !answer.contains("unknown"), "the function has not run: {answer}");
}

#[tokio::test]
async fn the_error_of_a_slow_upload_names_the_body_and_not_the_function() {
    let gateway = start_gateway(Config::default(), answer_length).await;
    gateway.deploy("short", |spec: &mut FunctionSpec| spec.limits.timeout = Duration::from_millis(150)).await;
    let head = b"POST /function/short HTTP/1.1\r\nhost: h\r\ncontent-length: 1000000\r\n\r\nabc";
    let answer = read_to_close(&mut gateway.send_raw(head).await).await;
    assert!(answer.starts_with("HTTP/1.1 504") && answer.contains("request's body did not arrive"), "{answer}");
}

#[tokio::test]
async fn a_body_in_an_unknown_transfer_coding_is_501() {
    let gateway = start_gateway(Config::default(), echo).await;
    for (coding, status) in [("xyz, chunked", "501"), ("chunked", "200")] {
        let head = format!(
            "POST /function/hello HTTP/1.1\r\nhost: h\r\nconnection: close\r\ntransfer-encoding: {coding}\r\n\r\n\
             3\r\nabc\r\n0\r\n\r\n"
        );
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{coding}: {answer}");
    }
    assert_eq!(gateway.function.calls.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_100_continue_is_sent_only_if_the_body_is_accepted() {
    let gateway = start_gateway(Config { body_limit: Some(10), ..Config::default() }, answer_length).await;
    let head = |length| {
        format!("POST /function/hello HTTP/1.1\r\nhost: h\r\nexpect: 100-continue\r\ncontent-length: {length}\r\n\r\n")
    };
    let mut accepted = gateway.send_raw(head(3).as_bytes()).await;
    read_until(&mut accepted, "100 Continue\r\n\r\n").await;
    accepted.write_all(b"abc").await.unwrap();
    assert!(read_until(&mut accepted, "\r\n\r\n3").await.starts_with("HTTP/1.1 200"));
    let refused = read_to_close(&mut gateway.send_raw(head(11).as_bytes()).await).await;
    assert!(refused.starts_with("HTTP/1.1 413"), "{refused}");
}

#[tokio::test]
async fn a_reply_that_is_complete_at_once_has_a_length_and_others_are_chunked() {
    let gateway = start_gateway(Config::default(), |call: Invocation| async move {
        let (sender, body) = body_channel();
        let slow = call.request.uri().path() == "/slow";
        sender.send(Ok(Bytes::from("one"))).await.unwrap();
        if slow {
            spawn(async move { sender.closed().await });
        } else {
            drop(sender);
        }
        Ok(Response::new(Body::stream(body)))
    });
    let gateway = gateway.await;
    let complete = gateway.get("/function/hello").await;
    assert_eq!((complete.header("content-length"), &*complete.body), ("3", &b"one"[..]));
    let mut slow = gateway.send_raw(b"GET /function/hello/slow HTTP/1.1\r\nhost: h\r\n\r\n").await;
    let text = read_until(&mut slow, "one").await;
    assert!(
        text.contains("transfer-encoding: chunked"),
        "the first chunk is sent before the reply is complete: {text}"
    );
}

#[tokio::test]
async fn trailers_of_a_reply_reach_the_client() {
    let gateway = start_gateway(Config::default(), |_| async {
        let trailers = http::HeaderMap::from_iter([("x-sum".parse().unwrap(), "7".parse().unwrap())]);
        let frames = [hyper::body::Frame::data(Bytes::from("data")), hyper::body::Frame::trailers(trailers)];
        let (sender, mut receiver) = tokio::sync::mpsc::channel(2);
        for frame in frames {
            sender.send(frame).await.unwrap();
        }
        drop(sender);
        let next = from_fn(move |cx| receiver.poll_recv(cx).map(|frame| frame.map(Ok)));
        Ok(Response::new(Body::stream(next)))
    });
    let gateway = gateway.await;
    let client = new_client(true);
    let request = gateway.request("GET", "/function/hello").body(Either::Left(Full::default())).unwrap();
    let collected = client.request(request).await.unwrap().into_body().collect().await.unwrap();
    assert_eq!(collected.trailers().unwrap()["x-sum"], "7");
    assert_eq!(collected.to_bytes(), "data");
}

type FramePoll = std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, onrush_invoke::BodyError>>>;

/// A body that polls a closure.
struct BodyFromFn<F>(F);

fn from_fn<F: FnMut(&mut std::task::Context<'_>) -> FramePoll + Unpin>(next: F) -> BodyFromFn<F> {
    BodyFromFn(next)
}

impl<F: FnMut(&mut std::task::Context<'_>) -> FramePoll + Unpin> hyper::body::Body for BodyFromFn<F> {
    type Data = Bytes;
    type Error = onrush_invoke::BodyError;

    fn poll_frame(mut self: std::pin::Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> FramePoll {
        (self.0)(cx)
    }
}
