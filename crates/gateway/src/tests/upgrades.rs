//! Requests to upgrade the connection to another protocol.

use std::time::Duration;

use http::Response;
use onrush_invoke::{Body, Invocation, InvokeError, UPGRADE};
use onrush_types::{FunctionSpec, RuntimeKind};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::harness::{TestGateway, read_to_close, read_until, start_gateway};
use crate::Config;

/// Accepts every upgrade, and sends all bytes back. `x-shared` tells whether the reply may be shared.
async fn accept_upgrade(call: Invocation) -> Result<Response<Body>, InvokeError> {
    let is_upgrade = call.request.headers().contains_key(UPGRADE);
    let response = Response::builder().status(if is_upgrade { 101 } else { 200 });
    Ok(response.header("x-shared", call.sharing.is_some().to_string()).body(call.request.into_body()).unwrap())
}

fn http_server(spec: &mut FunctionSpec) {
    spec.runtime = RuntimeKind::Process;
    spec.process.http = true;
}

/// Starts a gateway with the route `/r` to a function that is an HTTP server, and with this filter.
async fn start_with_filter(filter: serde_json::Value) -> TestGateway {
    let gateway = start_gateway(Config::default(), accept_upgrade).await;
    gateway.deploy("site", http_server).await;
    gateway.set_route("r", json!({ "path": "/r", "function": "site", "filters": [filter] })).await;
    gateway
}

#[tokio::test]
async fn a_request_with_a_body_is_not_upgraded() {
    let gateway = start_with_filter(json!({ "use": "timeout", "after": "10s" })).await;
    for (offer, status) in [("websocket", "400"), ("echo", "200"), ("TLS/1.2", "200")] {
        let head = format!(
            "POST /r HTTP/1.1\r\nhost: h\r\nconnection: close, upgrade\r\nupgrade: {offer}\r\ncontent-length: 4\r\n\r\nbody"
        );
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{offer}: {answer}");
        assert!(status == "400" || answer.ends_with("body"), "{offer}: {answer}");
    }
    let calls = gateway.function.calls.lock().unwrap();
    assert!(calls.len() == 2 && calls.iter().all(|call| !call.parts.headers.contains_key(UPGRADE)));
}

#[tokio::test]
async fn an_upgrade_that_concerns_the_connection_itself_is_ignored() {
    let gateway = start_with_filter(json!({ "use": "cache", "ttl": "60s" })).await;
    for offer in ["h2c", "TLS/1.2", "TLS/1.2, HTTP/1.1"] {
        let head = format!("GET /r HTTP/1.1\r\nhost: h\r\nconnection: close, upgrade\r\nupgrade: {offer}\r\n\r\n");
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("x-shared: true"), "{offer}: {answer}");
    }
}

#[tokio::test]
async fn a_websocket_holds_its_permit_while_it_is_open() {
    let gateway = start_with_filter(json!({ "use": "concurrency-limit", "limit": 1 })).await;
    let head = b"GET /r HTTP/1.1\r\nhost: h\r\nconnection: upgrade\r\nupgrade: websocket\r\ncontent-length: 0\r\n\r\n";
    let mut socket = gateway.send_raw(head).await;
    assert!(read_until(&mut socket, "\r\n\r\n").await.starts_with("HTTP/1.1 101"));
    socket.write_all(b"ping").await.unwrap();
    assert_eq!(read_until(&mut socket, "ping").await, "ping");
    assert!(!gateway.function.calls.lock().unwrap()[0].parts.headers.contains_key("content-length"));
    assert_eq!(gateway.get("/r").await.status, 503);
    drop(socket);
    let free = async { while gateway.get("/r").await.status != 200 {} };
    tokio::time::timeout(Duration::from_secs(10), free).await.expect("the permit is released");
    let upgraded = gateway.call_records.wait_for("status", json!(101)).await;
    assert_eq!(upgraded.json["response_bytes"], 4, "the record covers the whole connection");
}

#[tokio::test]
async fn a_websocket_outlives_the_timeout_until_it_is_idle() {
    const TIMEOUT: Duration = Duration::from_millis(500);
    let config = Config { stream_idle_timeout: Duration::from_secs(1), ..Config::default() };
    let gateway = start_gateway(config, accept_upgrade).await;
    let with_timeout = |spec: &mut FunctionSpec| {
        http_server(spec);
        spec.limits.timeout = TIMEOUT;
    };
    gateway.deploy("site", with_timeout).await;
    let head = b"GET /function/site HTTP/1.1\r\nhost: h\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";
    let mut socket = gateway.send_raw(head).await;
    assert!(read_until(&mut socket, "\r\n\r\n").await.starts_with("HTTP/1.1 101"));

    let opened = tokio::time::Instant::now();
    let mut pings = tokio::time::interval(TIMEOUT / 10);
    while pings.tick().await < opened + TIMEOUT * 3 {
        socket.write_all(b"ping").await.unwrap();
        assert_eq!(read_until(&mut socket, "ping").await, "ping");
    }
    assert_eq!(read_to_close(&mut socket).await, "");
}
