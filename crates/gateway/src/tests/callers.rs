//! One client never gets what is meant for another.

use std::sync::Arc;

use http::Response;
use http_body_util::Full;
use onrush_catalog::{Command, Grant};
use onrush_invoke::{Body, Invocation, InvokeError, UPGRADE};
use onrush_trust::{Fingerprint, Secret, Token, TokenKind};
use onrush_types::{ClusterVersion, Digest, Label, RuntimeKind};
use serde_json::{Value, json};
use sha2::Digest as _;
use tokio::net::TcpStream;

use super::{
    async_calls::run_calls,
    harness::{
        TestGateway, body_channel, echo, read_to_close, read_until, spawn, start_gateway, start_private_gateway,
    },
};
use crate::Config;

const SOCKET: &str = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                      sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

fn auth(keys: &[&str]) -> Value {
    let hash = |key: &&str| format!("sha256:{}", Digest(sha2::Sha256::digest(key).into()));
    json!({ "use": "auth", "keys": keys.iter().map(hash).collect::<Vec<_>>() })
}

/// `held` hands its clients to the gateway. `server` accepts upgrades, and otherwise sends events without an end.
async fn keep_open(call: Invocation) -> Result<Response<Body>, InvokeError> {
    let response = Response::builder().header("content-type", "text/event-stream");
    if call.target.function.name.as_str() == "held" {
        return Ok(response.header("grip-hold", "stream").header("grip-channel", "live").body(Body::empty()).unwrap());
    }
    if call.request.headers().contains_key(UPGRADE) {
        return Ok(response.status(101).body(call.request.into_body()).unwrap());
    }
    let (sender, body) = body_channel();
    spawn(async move { sender.closed().await });
    Ok(response.body(Body::stream(body)).unwrap())
}

async fn start_with_newest_version(gateway: TestGateway) -> TestGateway {
    gateway.commit(Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    gateway.deploy("held", |spec| spec.channels = vec!["live".to_owned()]).await;
    gateway
        .deploy("server", |spec| {
            spec.runtime = RuntimeKind::Process;
            spec.process.http = true;
            spec.limits.streaming = true;
        })
        .await;
    gateway
}

async fn set_routes(gateway: &TestGateway, filter: Value) {
    for name in ["held", "server"] {
        gateway.set_route(name, json!({ "path": format!("/{name}"), "function": name, "filters": [filter] })).await;
    }
}

async fn connect(gateway: &TestGateway, path: &str, headers: &str) -> (TcpStream, u16) {
    let mut client =
        gateway.send_raw(format!("GET {path} HTTP/1.1\r\nhost: shop.test\r\n{headers}\r\n").as_bytes()).await;
    let head = read_until(&mut client, "\r\n\r\n").await;
    (client, head[9..12].parse().unwrap())
}

/// WebSockets and server-sent events, held by the gateway and by the function.
async fn connect_all(gateway: &TestGateway, prefix: &str, credentials: &str) -> Vec<TcpStream> {
    let mut clients = Vec::new();
    for name in ["held", "server"] {
        for (headers, expected) in [(SOCKET, 101), ("connection: close\r\n", 200)] {
            let (client, status) =
                connect(gateway, &format!("{prefix}/{name}"), &format!("{headers}{credentials}\r\n")).await;
            assert_eq!(status, expected, "{name}");
            clients.push(client);
        }
    }
    clients
}

#[tokio::test]
async fn an_idempotency_key_belongs_to_its_caller() {
    let reply_with_key = |call: Invocation| async move {
        Ok(Response::new(Body::whole(call.request.headers()["x-api-key"].as_bytes().to_vec())))
    };
    let gateway = start_with_newest_version(start_gateway(Config::default(), reply_with_key).await).await;
    let _nodes = run_calls(&gateway);
    for (name, guard) in [("guarded", auth(&["ann", "bob"])), ("open", json!({ "use": "public" }))] {
        let path = format!("/{name}");
        gateway
            .set_route(name, json!({ "path": path, "function": "hello", "filters": [guard, { "use": "async" }] }))
            .await;
        for caller in ["ann", "bob", "ann"] {
            let request = gateway.request("POST", &path).header("x-api-key", caller).header("idempotency-key", name);
            let request = request.header("prefer", "respond-async, wait=30").body(Full::default());
            assert_eq!(gateway.send(request.unwrap()).await.body, caller, "{name}");
        }
    }
    assert_eq!(gateway.function.calls.lock().unwrap().len(), 4);

    // Visitors who share the key of an application.
    for (cookies, status) in [("id=ann; _ga=1", 200), ("id=bob; _ga=1", 409), ("_ga=2; id=ann", 200)] {
        let request = gateway.request("POST", "/open").header("x-api-key", "app").header("idempotency-key", "order");
        let request = request.header("cookie", cookies).header("prefer", "respond-async, wait=30");
        assert_eq!(gateway.send(request.body(Full::default()).unwrap()).await.status, status, "{cookies}");
    }
    assert_eq!(gateway.function.calls.lock().unwrap().len(), 5);
}

#[tokio::test]
async fn a_websocket_with_cookies_needs_its_own_origin_or_a_listed_one() {
    let gateway = start_with_newest_version(start_gateway(Config::default(), keep_open).await).await;
    for (listed, headers, expected) in [
        ("*", "cookie: a=1\r\norigin: https://other.test\r\n", 403),
        ("*", "authorization: Basic YTpi\r\norigin: null\r\n", 403),
        ("*", "cookie: a=1\r\norigin: http://shop.test\r\n", 101),
        ("*", "cookie: a=1\r\n", 101),
        ("*", "origin: https://other.test\r\n", 101),
        ("https://other.test", "cookie: a=1\r\norigin: https://other.test\r\n", 101),
    ] {
        set_routes(&gateway, json!({ "use": "cors", "origins": listed })).await;
        for path in ["/held", "/server"] {
            assert_eq!(connect(&gateway, path, &format!("{SOCKET}{headers}")).await.1, expected, "{path} {headers}");
        }
    }
}

#[tokio::test]
async fn a_connection_ends_when_its_token_is_revoked() {
    let gateway = start_private_gateway(Some(Arc::default()), Config::default(), keep_open).await;
    let gateway = start_with_newest_version(gateway).await;
    let name: Label = "partner".parse().unwrap();
    let secret = Secret::random().unwrap();
    let grant = Grant::Access(vec!["default:invoke".parse().unwrap()]);
    let life_ms = 4_000_000_000_000;
    gateway.commit(Command::AddToken { name: name.clone(), hash: secret.hash(), grant, life_ms, rate: None }).await;
    let token = Token { kind: TokenKind::Access, name: name.clone(), secret, authority: Fingerprint::of(b"authority") };

    let clients = connect_all(&gateway, "/function", &format!("authorization: Bearer {}", token.to_text())).await;
    gateway.commit(Command::RemoveToken { name }).await;
    for mut client in clients {
        read_to_close(&mut client).await;
    }
}

#[tokio::test]
async fn a_connection_ends_when_its_route_no_longer_lists_its_key() {
    let gateway = start_with_newest_version(start_gateway(Config::default(), keep_open).await).await;
    set_routes(&gateway, auth(&["ann", "bob"])).await;
    let of_ann = connect_all(&gateway, "", "x-api-key: ann").await;
    let mut of_bob = connect_all(&gateway, "", "x-api-key: bob").await;
    set_routes(&gateway, auth(&["bob"])).await;
    for mut client in of_ann {
        read_to_close(&mut client).await;
    }
    tokio::io::AsyncWriteExt::write_all(&mut of_bob[2], b"still open").await.unwrap();
    read_until(&mut of_bob[2], "still open").await;
}

#[tokio::test]
async fn ip_allow_refuses_what_an_untrusted_proxy_forwards() {
    let gateway = start_gateway(Config::default(), echo).await;
    let filters = json!([{ "use": "ip-allow", "allow": "127.0.0.0/8" }]);
    gateway.set_route("admin", json!({ "path": "/admin", "function": "hello", "filters": filters })).await;
    assert_eq!(gateway.get("/admin").await.status, 200);
    let forwarded = gateway.request("GET", "/admin").header("x-forwarded-for", "203.0.113.7");
    let refusal = gateway.send(forwarded.body(Full::default()).unwrap()).await;
    assert!(refusal.status == 403 && refusal.json()["message"].as_str().unwrap().contains("trusted-proxies"));
}
