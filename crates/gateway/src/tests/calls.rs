//! Deadlines, errors, cancellation and drain.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use http::Response;
use http_body_util::{BodyExt, Either, Full};
use hyper_util::client::legacy::connect::HttpInfo;
use onrush_invoke::{Body, BodyError, Invocation, InvokeError, Reached};
use onrush_types::{Code, FunctionSpec};
use tokio::time::Instant;

use super::harness::{
    RunningCall, TestGateway, body_channel, echo, new_client, read_to_close, read_until, spawn, start_gateway,
    wait_until,
};
use crate::Config;

async fn never_answer(_: Invocation) -> Result<Response<Body>, InvokeError> {
    std::future::pending().await
}

fn with_timeout(millis: u64) -> impl Fn(&mut FunctionSpec) {
    move |spec| spec.limits.timeout = Duration::from_millis(millis)
}

#[tokio::test]
async fn a_call_that_exceeds_its_timeout_is_504_with_an_unknown_outcome() {
    let gateway = start_gateway(Config::default(), never_answer).await;
    gateway.deploy("slow", with_timeout(150)).await;
    let started = Instant::now();
    let response = gateway.get("/function/slow").await;
    assert_eq!(response.status, 504);
    assert!(started.elapsed() >= Duration::from_millis(150) && started.elapsed() < Duration::from_secs(5));
    let body = response.json();
    assert_eq!((&body["code"], &body["outcome"]), (&"deadline_exceeded".into(), &"unknown".into()));
    gateway.wait_until_running(0).await;
}

#[tokio::test]
async fn a_client_can_ask_how_long_the_phases_took() {
    let gateway = start_gateway(Config::default(), echo).await;
    for path in ["/function/hello", "/function/missing"] {
        let request = gateway.request("GET", path).header("x-onrush-timing", "1");
        let response = gateway.send(request.body(Full::default()).unwrap()).await;
        let timing = response.header("server-timing");
        let names: Vec<_> = timing.split(", ").map(|phase| phase.split(';').next().unwrap()).collect();
        assert_eq!(names, ["filters", "received", "sent", "queued", "instance", "first-byte"], "{timing}");
        assert!(!gateway.get(path).await.headers.contains_key("server-timing"));
    }
}

#[tokio::test]
async fn a_function_continues_the_trace_of_its_caller() {
    let gateway = start_gateway(Config::default(), echo).await;
    let trace = "0af7651916cd43dd8448eb211c80319c";
    let request = gateway.request("GET", "/function/hello");
    let request = request.header("traceparent", format!("00-{trace}-b7ad6b7169203331-01"));
    gateway.send(request.body(Full::default()).unwrap()).await;
    let seen = gateway.take_last_call().parts.headers["traceparent"].to_str().unwrap().to_owned();
    assert!(seen.starts_with(&format!("00-{trace}-")) && seen.ends_with("-01"), "{seen}");
    assert!(!seen.contains("b7ad6b7169203331"), "the function's parent is the span of its instance");
}

#[tokio::test]
async fn a_call_by_name_continues_a_chain_and_a_route_does_not() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("r", serde_json::json!({ "path": "/r", "function": "hello" })).await;
    let call = async |path: &str, depth: &str| {
        let request = gateway.request("GET", path).header("x-onrush-depth", depth);
        gateway.send(request.body(Full::default()).unwrap()).await.status
    };
    assert_eq!(call("/function/hello", "15").await, 200);
    assert_eq!(gateway.take_last_call().parts.headers["x-onrush-depth"], "16");
    assert_eq!(call("/function/hello", "16").await, 400);
    assert_eq!(call("/r", "16").await, 200);
    assert!(!gateway.take_last_call().parts.headers.contains_key("x-onrush-depth"));
}

#[tokio::test]
async fn the_error_of_a_slow_call_names_the_limit_and_where_it_is_set() {
    let gateway = start_gateway(Config::default(), |call: Invocation| async move {
        if call.request.uri().path() == "/elsewhere" {
            return Err(InvokeError::deadline(Reached::MaybeRan, "too slow on node 2"));
        }
        never_answer(call).await
    });
    let gateway = gateway.await;
    gateway.deploy("slow", with_timeout(150)).await;
    let filter = serde_json::json!([{ "use": "timeout", "after": "30ms" }]);
    gateway.set_route("r", serde_json::json!({ "path": "/r", "function": "slow", "filters": filter })).await;
    let own = "the function took longer than its timeout: the limit is";
    let of_client = "the function did not answer in time, and the call may still finish: the limit is";
    for (path, client_timeout, message) in [
        ("/function/slow", None, format!("{own} 150ms (`onrush deploy --timeout`)")),
        ("/function/slow", Some("20"), format!("{of_client} 20ms (`x-onrush-timeout`)")),
        ("/r", None, format!("{own} 30ms (filter `timeout` of the route)")),
        (
            "/function/slow/elsewhere",
            None,
            "too slow on node 2: the limit is 150ms (`onrush deploy --timeout`)".to_owned(),
        ),
    ] {
        let request = gateway.request("GET", path);
        let request =
            client_timeout.into_iter().fold(request, |request, time| request.header("x-onrush-timeout", time));
        let response = gateway.send(request.body(Full::default()).unwrap()).await;
        assert_eq!((response.status.as_u16(), &response.json()["message"]), (504, &message.into()), "{path}");
    }
}

#[tokio::test]
async fn a_client_cannot_change_the_deadline_of_its_call() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.deploy("slow", with_timeout(5_000)).await;
    for header in ["250", "1s", "1h"] {
        let request = gateway.request("GET", "/function/slow").header("x-onrush-timeout", header);
        assert_eq!(gateway.send(request.body(Full::default()).unwrap()).await.status, 200);
        let call = gateway.take_last_call();
        assert!((1_001..=5_000).contains(&call.remaining.as_millis()), "{header}: {:?}", call.remaining);
        assert!(!call.parts.headers.contains_key("x-onrush-timeout"));
    }
    let request = gateway.request("GET", "/function/slow").header("x-onrush-timeout", "later");
    assert_eq!(gateway.send(request.body(Full::default()).unwrap()).await.status, 400);
}

#[tokio::test]
async fn errors_of_calls_become_responses() {
    let gateway = start_gateway(Config::default(), |call: Invocation| async move {
        Err(match call.request.uri().path() {
            "/full" => InvokeError::refused(Code::Overloaded, "full").retry_after(Duration::from_millis(1_500)),
            "/limit" => InvokeError::refused(Code::RateLimited, "slow down"),
            "/trap" => InvokeError::function(Code::FunctionFailed, "trap"),
            "/lost" => InvokeError::interrupted(Code::OutcomeUnknown, "the worker is gone"),
            _ => InvokeError::interrupted(Code::Internal, "a bug"),
        })
    });
    let gateway = gateway.await;
    for (path, status, origin, outcome, retry_after) in [
        ("full", 503, "platform", None, Some("2")),
        ("limit", 429, "platform", None, Some("1")),
        ("trap", 502, "function", None, None),
        ("lost", 502, "platform", Some("unknown"), None),
        ("else", 500, "platform", Some("unknown"), None),
    ] {
        let response = gateway.get(&format!("/function/hello/{path}")).await;
        assert_eq!((response.status.as_u16(), response.header("x-onrush-error-origin")), (status, origin), "{path}");
        assert_eq!(response.json().get("outcome").and_then(|text| text.as_str()), outcome, "{path}");
        assert_eq!(response.headers.get("retry-after").map(|value| value.to_str().unwrap()), retry_after, "{path}");
    }
}

#[tokio::test]
async fn an_invalid_reply_head_counts_as_a_failure_of_the_function() {
    let gateway = start_gateway(Config::default(), |call: Invocation| async move {
        Ok(match call.request.uri().path() {
            "/early" => Response::builder().status(103).body(Body::empty()).unwrap(),
            "/long" => Response::builder().header("content-length", "9").body(Body::from("short")).unwrap(),
            _ => Response::builder().header("content-length", "9").body(Body::empty()).unwrap(),
        })
    });
    let gateway = gateway.await;
    for path in ["early", "long"] {
        let response = gateway.get(&format!("/function/hello/{path}")).await;
        assert_eq!((response.status.as_u16(), response.header("x-onrush-error-origin")), (502, "function"), "{path}");
    }
    let head = gateway.request("HEAD", "/function/hello/size").body(Full::default()).unwrap();
    assert_eq!(gateway.send(head).await.header("content-length"), "9", "a reply to HEAD has a length without a body");
}

#[tokio::test]
async fn a_call_is_cancelled_when_its_client_disconnects() {
    let gateway = start_gateway(Config::default(), never_answer).await;
    let stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    gateway.wait_until_running(1).await;
    drop(stream);
    gateway.wait_until_running(0).await;
}

#[tokio::test]
async fn a_call_is_cancelled_when_its_client_disconnects_during_the_reply() {
    let (gateway, held) = start_streaming_gateway(Config::default()).await;
    let mut stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    read_until(&mut stream, "first").await;
    assert_eq!(held.load(SeqCst), 1);
    drop(stream);
    wait_until(|| held.load(SeqCst) == 0).await;
}

/// Starts a gateway whose replies are `first` and never end. Also returns the number of replies in memory.
async fn start_streaming_gateway(config: Config) -> (TestGateway, Arc<AtomicUsize>) {
    let held = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&held);
    let answer = move |_| {
        let running = RunningCall::new(&counted);
        async move {
            let (sender, mut body) = body_channel();
            sender.send(Ok(Bytes::from("first"))).await.unwrap();
            // The body owns the guard, because the reply outlives this future.
            body.guard = Some(running);
            spawn(async move { sender.closed().await });
            Ok(Response::new(Body::stream(body)))
        }
    };
    (start_gateway(config, answer).await, held)
}

#[tokio::test]
async fn a_timeout_during_the_reply_makes_it_visibly_incomplete() {
    let (gateway, held) = start_streaming_gateway(Config::default()).await;
    gateway.deploy("short", with_timeout(150)).await;
    let mut stream = gateway.send_raw(b"GET /function/short HTTP/1.1\r\nhost: h\r\n\r\n").await;
    let text = read_to_close(&mut stream).await;
    assert!(text.contains("first") && !text.contains("\r\n0\r\n"), "there is no final chunk: {text}");
    wait_until(|| held.load(SeqCst) == 0).await;

    let client = new_client(true);
    let get = |path| client.request(gateway.request("GET", path).body(Either::Left(Full::default())).unwrap());
    let local_address = |reply: &Response<_>| reply.extensions().get::<HttpInfo>().unwrap().local_addr();
    let reply = get("/function/short").await.unwrap();
    let connection = local_address(&reply);
    assert_eq!(reply.status(), 200);
    assert!(reply.into_body().collect().await.is_err(), "the stream is reset");
    assert_eq!(local_address(&get("/healthz").await.unwrap()), connection, "the connection stays open");
}

#[tokio::test]
async fn a_streaming_function_has_an_idle_limit_instead_of_its_timeout_after_the_head() {
    let config = Config { stream_idle_timeout: Duration::from_millis(600), ..Config::default() };
    let (gateway, held) = start_streaming_gateway(config).await;
    let streaming = |spec: &mut FunctionSpec| {
        spec.limits.timeout = Duration::from_millis(100);
        spec.limits.streaming = true;
    };
    gateway.deploy("events", streaming).await;
    let started = Instant::now();
    read_to_close(&mut gateway.send_raw(b"GET /function/events HTTP/1.1\r\nhost: h\r\n\r\n").await).await;
    assert!(started.elapsed() >= Duration::from_millis(600), "it runs longer than the function's timeout");
    assert_eq!(held.load(SeqCst), 0);
}

#[tokio::test]
async fn a_call_ends_at_its_timeout_even_if_its_client_does_not_read() {
    let held = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&held);
    let flood = move |_| {
        let running = RunningCall::new(&counted);
        async move {
            let (sender, mut body) = body_channel();
            body.guard = Some(running);
            spawn(async move { while sender.send(Ok(Bytes::from(vec![0; 64 << 10]))).await.is_ok() {} });
            Ok(Response::new(Body::stream(body)))
        }
    };
    let gateway = start_gateway(Config::default(), flood).await;
    gateway.deploy("flood", with_timeout(200)).await;
    // The sockets fill up, and then the reply's body is no longer polled.
    let _unread = gateway.send_raw(b"GET /function/flood HTTP/1.1\r\nhost: h\r\n\r\n").await;
    wait_until(|| held.load(SeqCst) == 1).await;
    wait_until(|| held.load(SeqCst) == 0).await;
}

#[tokio::test]
async fn an_error_after_the_head_breaks_the_connection() {
    let gateway = start_gateway(Config::default(), |call: Invocation| async move {
        let (sender, body) = body_channel();
        let early = call.request.uri().path() == "/early";
        let broken = Err(BodyError::new(Code::FunctionFailed, "trap in the body"));
        if early {
            sender.send(broken).await.unwrap();
        } else {
            spawn(async move {
                sender.send(Ok(Bytes::from("first"))).await.unwrap();
                sender.send(broken).await.unwrap();
            });
        }
        Ok(Response::new(Body::stream(body)))
    });
    let gateway = gateway.await;
    let early = gateway.get("/function/hello/early").await;
    assert_eq!((early.status.as_u16(), early.header("x-onrush-error-origin")), (502, "function"));
    let mut late = gateway.send_raw(b"GET /function/hello/late HTTP/1.1\r\nhost: h\r\n\r\n").await;
    let text = read_to_close(&mut late).await;
    assert!(text.contains("first") && !text.contains("\r\n0\r\n"), "{text}");
}

#[tokio::test]
async fn a_drain_finishes_running_calls() {
    let go = Arc::new(tokio::sync::Notify::new());
    let waiting = Arc::clone(&go);
    let gateway = start_gateway(Config::default(), move |_| {
        let go = Arc::clone(&waiting);
        async move {
            go.notified().await;
            Ok(Response::new(Body::from("done")))
        }
    });
    let gateway = gateway.await;
    let mut stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    gateway.wait_until_running(1).await;
    gateway.drain.cancel();
    go.notify_one();
    assert!(read_to_close(&mut stream).await.ends_with("done"));
    assert_eq!(gateway.server.await.unwrap().forced, 0);
}

#[tokio::test]
async fn a_forced_end_cancels_running_calls() {
    let gateway = start_gateway(Config::default(), never_answer).await;
    let _stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    gateway.wait_until_running(1).await;
    gateway.force.cancel();
    assert_eq!(gateway.server.await.unwrap().forced, 1);
    assert_eq!(gateway.function.running.load(SeqCst), 0);
}
