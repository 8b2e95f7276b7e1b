//! Functions by their name, health checks, headers and standalone functions.

use std::sync::{Arc, atomic::Ordering::SeqCst};

use bytes::Bytes;
use http::Response;
use http_body_util::{Either, Full};
use onrush_invoke::{Body, CallTarget, Invocation, Invoke, InvokeError};
use onrush_types::{Code, Limits, Revision, VersionNumber};
use serde_json::json;

use super::harness::{FakeFunction, echo, new_client, read_to_close, read_until, serve, start_gateway};
use crate::{Config, Gateway, StandaloneFunction};

#[tokio::test]
async fn a_function_is_called_by_its_name_and_sees_the_rest_of_the_path() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.deploy("hello", |spec| spec.idempotent = true).await;
    gateway.deploy("hello.shop", |_| {}).await;
    for (path, uri, function, version) in [
        ("/function/hello", "/", "hello.default", 2),
        ("/function/hello/", "/", "hello.default", 2),
        ("/function/hello@1/a/b?c=d", "/a/b?c=d", "hello.default", 1),
        ("/function/hello@latest?c", "/?c", "hello.default", 2),
        ("/function/hello.shop/x", "/x", "hello.shop", 1),
    ] {
        let response = gateway.post(path, "body").await;
        assert_eq!((response.status.as_u16(), &*response.body), (200, &b"body"[..]), "{path}");
        assert_eq!(response.header("x-onrush-node"), "worker-7");
        let call = gateway.take_last_call();
        assert_eq!(call.parts.uri.to_string(), format!("http://{}{uri}", gateway.address), "{path}");
        assert_eq!(call.target.function.to_string(), function, "{path}");
        assert_eq!(call.target.version, VersionNumber(version), "{path}");
    }
}

#[tokio::test]
async fn a_function_learns_the_prefix_that_was_removed_from_its_path() {
    let gateway = start_gateway(Config::default(), echo).await;
    let route =
        |path: &str, rewrite: serde_json::Value| json!({ "path": path, "function": "hello", "filters": [rewrite] });
    let strip = json!({ "use": "rewrite", "prefix": "/api", "to": "/" });
    gateway.set_route("root", route("/api", strip.clone())).await;
    gateway.set_route("api", route("/api/{*rest}", strip)).await;
    gateway.set_route("page", route("/app/{*rest}", json!({ "use": "rewrite", "to": "/" }))).await;
    for (path, inner, prefix) in [
        ("/function/hello/sub", "/sub", Some("/function/hello")),
        ("/api/%61/b", "/a/b", Some("/api")),
        ("/api", "/", Some("/api")),
        ("/app/any/page", "/", None),
    ] {
        assert_eq!(gateway.get(path).await.status, 200, "{path}");
        let parts = gateway.take_last_call().parts;
        assert_eq!(parts.uri.path(), inner, "{path}");
        assert_eq!(parts.headers.get("x-forwarded-prefix").map(|value| value.to_str().unwrap()), prefix, "{path}");
    }
}

#[tokio::test]
async fn cookies_of_http2_clients_arrive_as_one_field() {
    let gateway = start_gateway(Config::default(), echo).await;
    let client = new_client(true);
    let request = gateway.request("GET", "/function/hello").header("cookie", "session=abc").header("cookie", "a=1");
    assert_eq!(client.request(request.body(Either::Left(Full::default())).unwrap()).await.unwrap().status(), 200);
    let headers = gateway.take_last_call().parts.headers;
    assert_eq!(headers.get_all("cookie").iter().collect::<Vec<_>>(), ["session=abc; a=1"]);
}

#[tokio::test]
async fn a_refused_head_has_a_length_and_no_body_in_each_protocol() {
    let gateway = start_gateway(Config::default(), echo).await;
    for is_http2 in [false, true] {
        let request = gateway.request("HEAD", "/function/missing").body(Either::Left(Full::default())).unwrap();
        let (head, body) = new_client(is_http2).request(request).await.unwrap().into_parts();
        assert!(head.status == 404 && head.headers["content-length"] != "0", "{head:?}");
        assert_eq!(http_body_util::BodyExt::collect(body).await.unwrap().to_bytes(), "");
    }
}

#[tokio::test]
async fn a_missing_function_is_404_with_advice_and_an_invalid_name_is_400() {
    let gateway = start_gateway(Config::default(), echo).await;
    for (path, status, code, advice) in [
        ("/function/missing", 404, "not_found", "onrush deploy missing"),
        ("/function/hello.shop", 404, "not_found", "onrush list"),
        ("/function/hello@7", 404, "not_found", "newest one is 1"),
        ("/function/hello@live", 404, "not_found", "no alias live"),
        ("/function/He_llo", 400, "bad_request", "a-z, 0-9"),
        ("/function/", 400, "bad_request", "1 to 63"),
        ("/function/hello@", 400, "bad_request", "1 to 63"),
        ("/", 404, "not_found", "/function/NAME"),
        ("/functions/hello", 404, "not_found", "/function/NAME"),
    ] {
        let response = gateway.post(path, "body").await;
        let body = response.json();
        assert_eq!((response.status.as_u16(), &body["code"]), (status, &code.into()), "{path}");
        assert!(body["message"].as_str().unwrap().contains(advice), "{path}: {body}");
        assert_eq!(body["invocation"], response.header("x-onrush-invocation"));
        assert_eq!((&body["origin"], response.header("x-onrush-error-origin")), (&"platform".into(), "platform"));
        assert_eq!(response.header("x-onrush-node"), "node-1", "this node answered, no worker did");
    }
    assert!(gateway.function.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_refusal_does_not_wait_for_the_body() {
    let gateway = start_gateway(Config::default(), echo).await;
    for target in ["/function/missing", "/nothing"] {
        let head = format!("POST {target} HTTP/1.1\r\nhost: h\r\ncontent-length: 1000000\r\n\r\n");
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    }
}

#[tokio::test]
async fn the_health_checks_answer_for_the_node() {
    let gateway = start_gateway(Config::default(), echo).await;
    assert_eq!(gateway.get("/healthz").await.status, 200);
    assert_eq!(gateway.get("/readyz").await.json()["status"], "ready");
    gateway.health.unready.store(true, SeqCst);
    let unready = gateway.get("/readyz").await;
    assert_eq!((unready.status.as_u16(), &unready.json()["why"]), (503, &"still joining".into()));
    assert_eq!(gateway.get("/healthz").await.status, 200);
    gateway.health.dead.store(true, SeqCst);
    assert_eq!(gateway.get("/healthz").await.json()["why"], "the disk is gone");
}

#[tokio::test]
async fn a_draining_gateway_is_not_ready() {
    let gateway = start_gateway(Config::default(), echo).await;
    // The head is incomplete when the drain starts, so the connection is not idle and is still answered.
    let mut stream = gateway.send_raw(b"GET /readyz HTTP/1.1\r\nhost: h\r\n").await;
    gateway.get("/healthz").await;
    gateway.drain.cancel();
    tokio::io::AsyncWriteExt::write_all(&mut stream, b"\r\n").await.unwrap();
    let answer = read_to_close(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("draining"), "{answer}");
    assert_eq!(gateway.server.await.unwrap().forced, 0);
}

#[tokio::test]
async fn a_function_cannot_set_hop_by_hop_headers_or_those_of_the_platform() {
    let gateway = start_gateway(Config::default(), |_| async {
        let response = Response::builder()
            .status(418)
            .header("connection", "x-private")
            .header("x-private", "1")
            .header("keep-alive", "1")
            .header("proxy-authenticate", "1")
            .header("x-onrush-node", "forged")
            .header("x-onrush-error-origin", "platform")
            .header("set-cookie", "a=1")
            .header("set-cookie", "b=2");
        Ok(response.body(Body::from("tea")).unwrap())
    });
    let gateway = gateway.await;
    let response = gateway.get("/function/hello").await;
    assert_eq!((response.status.as_u16(), &*response.body), (418, &b"tea"[..]));
    let mut names: Vec<_> = response.headers.keys().map(|name| name.as_str().to_owned()).collect();
    names.sort_unstable();
    assert_eq!(names, ["content-length", "date", "set-cookie", "x-onrush-invocation", "x-onrush-node"]);
    assert_eq!(response.header("x-onrush-node"), "worker-7");
    assert_eq!(response.headers.get_all("set-cookie").iter().count(), 2);
    let other = gateway.get("/function/hello").await;
    assert_ne!(response.header("x-onrush-invocation"), other.header("x-onrush-invocation"), "each call has its id");
}

#[tokio::test]
async fn every_method_is_supported_except_connect_and_upgrades() {
    let gateway = start_gateway(Config::default(), echo).await;
    for method in ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH", "TRACE", "PROPFIND"] {
        let request = gateway.request(method, "/function/hello").body(Full::default()).unwrap();
        assert_eq!(gateway.send(request).await.status, 200, "{method}");
        assert_eq!(gateway.take_last_call().parts.method, method);
    }
    let upgrade = b"GET /function/hello HTTP/1.1\r\nhost: h\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";
    let answer = read_until(&mut gateway.send_raw(upgrade).await, "websocket").await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
}

#[tokio::test]
async fn only_a_trusted_proxy_can_set_the_clients_address() {
    for (proxies, expected) in [(vec![], "127.0.0.1"), (vec!["127.0.0.0/8".parse().unwrap()], "203.0.113.9, 127.0.0.1")]
    {
        let gateway = start_gateway(Config { trusted_proxies: proxies, ..Config::default() }, echo).await;
        let request = gateway.request("GET", "/function/hello").header("x-forwarded-for", "203.0.113.9");
        gateway.send(request.body(Full::default()).unwrap()).await;
        assert_eq!(gateway.take_last_call().parts.headers["x-forwarded-for"], expected);
    }
}

#[tokio::test]
async fn a_standalone_function_gets_every_path_and_its_failure_is_500() {
    let config = Config::default();
    let function = FakeFunction::new(|call: Invocation| async move {
        match call.request.uri().path() {
            "/trap" => Err(InvokeError::function(Code::FunctionFailed, "unreachable")),
            path => Ok(Response::new(Body::from(path.to_owned()))),
        }
    });
    let name = onrush_types::FunctionName::new("default".parse().unwrap(), "one".parse().unwrap());
    let standalone = StandaloneFunction {
        invoke: Arc::clone(&function) as Arc<dyn Invoke>,
        target: CallTarget::new(name, VersionNumber(1), Revision(0)),
        limits: Limits::default(),
    };
    let gateway = serve(Gateway::standalone(config.clone(), standalone), config, function);
    for path in ["/", "/function/hello/x", "/healthz", "/a%20b"] {
        assert_eq!(gateway.get(path).await.body, Bytes::from(path), "{path}");
    }
    let trap = gateway.get("/trap").await;
    assert_eq!((trap.status.as_u16(), trap.header("x-onrush-error-origin")), (500, "function"));
}
