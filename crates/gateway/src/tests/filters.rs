//! Routes and their filters.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use http::Response;
use http_body_util::Full;
use onrush_invoke::{Body, Invocation, InvokeError, SharingOptions, SharingScope};
use onrush_types::{Code, FunctionSpec, VersionNumber};
use serde_json::json;
use sha2::Digest as _;

use super::harness::{TestGateway, TestResponse, echo, read_to_close, read_until, spawn, start_gateway};
use crate::Config;

fn idempotent(spec: &mut FunctionSpec) {
    spec.idempotent = true;
}

/// Starts a gateway with the route `/r/{*rest}` to an idempotent function, and with these filters.
async fn start_with_filters<F, R>(filters: serde_json::Value, answer: F) -> TestGateway
where
    F: Fn(Invocation) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Response<Body>, InvokeError>> + Send + 'static,
{
    let config = Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() };
    let gateway = start_gateway(config, answer).await;
    gateway.deploy("twice", idempotent).await;
    gateway.set_route("r", json!({ "path": "/r/{*rest}", "function": "twice", "filters": filters })).await;
    gateway
}

async fn get(gateway: &TestGateway, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    send(gateway, "GET", path, headers, "").await
}

async fn send(
    gateway: &TestGateway,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &'static str,
) -> TestResponse {
    let request =
        headers.iter().fold(gateway.request(method, path), |request, (name, value)| request.header(*name, *value));
    gateway.send(request.body(Full::from(body)).unwrap()).await
}

fn count_calls(gateway: &TestGateway) -> usize {
    gateway.function.calls.lock().unwrap().len()
}

/// The head of the last request that the function received.
fn take_last_head(gateway: &TestGateway) -> http::request::Parts {
    gateway.take_last_call().parts
}

#[tokio::test]
async fn a_route_passes_the_whole_path_and_functions_stay_callable_by_name() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("one", json!({ "path": "/api/{id}", "function": "hello", "methods": ["GET", "POST"] })).await;
    gateway
        .set_route(
            "host",
            json!({ "host": "shop.example", "path": "/api/{id}", "function": "hello", "methods": ["PUT"] }),
        )
        .await;
    assert_eq!(get(&gateway, "/api/7?q=1", &[]).await.status, 200);
    assert_eq!(take_last_head(&gateway).uri.path_and_query().unwrap(), "/api/7?q=1");
    assert_eq!(send(&gateway, "HEAD", "/api/7", &[], "").await.status, 200, "a route for GET accepts HEAD");
    let refused = send(&gateway, "PUT", "/api/7", &[], "").await;
    assert_eq!((refused.status.as_u16(), refused.header("allow")), (405, "GET, HEAD, POST"));
    assert_eq!(refused.header("x-onrush-error-origin"), "platform");
    let hosted = b"PUT /api/7 HTTP/1.1\r\nhost: Shop.Example:80\r\nconnection: close\r\n\r\n";
    assert!(read_to_close(&mut gateway.send_raw(hosted).await).await.starts_with("HTTP/1.1 200"));
    assert_eq!(get(&gateway, "/other", &[]).await.status, 404);
    assert_eq!(get(&gateway, "/function/hello/x", &[]).await.status, 200);
    gateway.remove_route("one").await;
    assert_eq!(get(&gateway, "/api/7", &[]).await.status, 404, "the other route is another host's");
}

#[tokio::test]
async fn a_path_in_another_encoding_cannot_evade_its_route() {
    let gateway = start_gateway(Config::default(), echo).await;
    let closed = json!([{ "use": "ip-allow", "allow": ["192.0.2.1"] }]);
    gateway.set_route("closed", json!({ "path": "/admin/{*rest}", "function": "hello", "filters": closed })).await;
    gateway.set_route("colon", json!({ "path": "/a:b", "function": "hello", "filters": closed })).await;
    gateway.set_route("open", json!({ "path": "/{*rest}", "function": "hello" })).await;
    for (path, status) in [
        ("/public", 200),
        ("/admin/x", 403),
        ("/%61dmin/x", 403),
        ("/public/../admin/x", 400),
        ("/public/%2E%2e/admin/x", 400),
        ("/./admin/x", 400),
        ("//admin/x", 400),
        ("/admin%2Fx", 400),
        ("/public/..%2fadmin/x", 400),
        ("/public//x%2Fy", 200),
        ("/a:b", 403),
        ("/a%3Ab", 403),
    ] {
        let head = format!("GET {path} HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n");
        let answer = read_to_close(&mut gateway.send_raw(head.as_bytes()).await).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {answer}");
    }
}

#[tokio::test]
async fn a_route_with_unknown_filters_is_not_served() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway
        .set_route("newer", json!({ "path": "/newer", "function": "hello", "filters": [{ "use": "shield" }] }))
        .await;
    let closed = get(&gateway, "/newer", &[]).await;
    assert_eq!(closed.status, 503);
    assert!(closed.json()["message"].as_str().unwrap().contains("filters[0].use"));
    assert_eq!(count_calls(&gateway), 0);
}

#[tokio::test]
async fn a_rate_limit_applies_per_client_and_answers_429_with_retry_after() {
    let gateway = start_with_filters(json!([{ "use": "rate-limit", "rate": "2/h", "burst": 2 }]), echo).await;
    let from = |ip: &'static str| [("x-forwarded-for", ip)];
    for status in [200, 200, 429, 429] {
        assert_eq!(get(&gateway, "/r/x", &from("198.51.100.1, 192.0.2.1")).await.status, status);
    }
    let refused = get(&gateway, "/r/x", &from("192.0.2.1")).await;
    let wait: u64 = refused.header("retry-after").parse().unwrap();
    assert!((1_700..=1_800).contains(&wait), "{wait}");
    assert_eq!((refused.json()["code"].as_str(), refused.header("x-onrush-node")), (Some("rate_limited"), "node-1"));
    assert_eq!(get(&gateway, "/r/x", &from("192.0.2.2")).await.status, 200);
    assert_eq!(get(&gateway, "/function/twice", &from("192.0.2.1")).await.status, 200, "calls by name pass no filters");
    gateway.set_route("s", json!({ "path": "/s", "function": "twice" })).await;
    assert_eq!(get(&gateway, "/s", &from("192.0.2.1")).await.status, 200);
    assert_eq!(
        get(&gateway, "/r/x", &from("192.0.2.1")).await.status,
        429,
        "a new route does not reset the limits of others"
    );
}

#[tokio::test]
async fn a_request_without_a_valid_key_is_401_and_the_key_can_be_hidden_from_the_function() {
    let hash = format!("{}", onrush_types::Digest(sha2::Sha256::digest("open sesame").into()));
    let gateway = start_with_filters(json!([{ "use": "auth", "keys": [hash], "forward": false }]), echo).await;
    for headers in [&[][..], &[("x-api-key", "sesame")]] {
        let refused = get(&gateway, "/r/x", headers).await;
        assert_eq!((refused.status.as_u16(), refused.header("www-authenticate")), (401, "ApiKey"));
    }
    assert_eq!(count_calls(&gateway), 0);
    assert_eq!(get(&gateway, "/r/x", &[("x-api-key", "open sesame")]).await.status, 200);
    assert!(!take_last_head(&gateway).headers.contains_key("x-api-key"));
}

#[tokio::test]
async fn a_rate_limit_per_key_counts_only_authenticated_requests() {
    let hash = |key: &str| onrush_types::Digest(sha2::Sha256::digest(key).into()).to_string();
    let filters = json!([
        { "use": "rate-limit", "rate": "1/h", "per": "key" },
        { "use": "auth", "keys": [hash("ann"), hash("bob")] },
    ]);
    let gateway = start_with_filters(filters, echo).await;
    for (key, status) in [("eve", 401), ("eve", 401), ("ann", 200), ("ann", 429), ("bob", 200), ("bob", 429)] {
        assert_eq!(get(&gateway, "/r/x", &[("x-api-key", key)]).await.status, status, "{key}");
    }
}

#[tokio::test]
async fn a_concurrency_permit_is_held_until_the_last_byte_of_the_reply() {
    let gateway = start_with_filters(json!([{ "use": "concurrency-limit", "limit": 1 }]), |_| async {
        let (sender, body) = super::harness::body_channel();
        sender.send(Ok("first".into())).await.unwrap();
        spawn(async move { sender.closed().await });
        Ok(Response::new(Body::stream(body)))
    });
    let gateway = gateway.await;
    let mut first = gateway.send_raw(b"GET /r/x HTTP/1.1\r\nhost: h\r\n\r\n").await;
    read_until(&mut first, "first").await;
    let refused = get(&gateway, "/r/x", &[]).await;
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (503, "1"));
    assert_eq!(refused.json()["code"], "overloaded");
    drop(first);
    let again = async {
        loop {
            let mut next = gateway.send_raw(b"GET /r/x HTTP/1.1\r\nhost: h\r\n\r\n").await;
            if read_until(&mut next, "\r\n\r\n").await.starts_with("HTTP/1.1 200") {
                return;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(10), again).await.expect("the permit is released");
}

#[tokio::test]
async fn a_concurrency_permit_ends_with_the_wait_of_its_client() {
    let filters = json!([{ "use": "concurrency-limit", "limit": 1 }]);
    let gateway = start_with_filters(filters, |call: Invocation| async move {
        if call.request.uri().path() == "/r/slow" {
            std::future::pending::<()>().await;
        }
        Ok(Response::new(Body::empty()))
    });
    let gateway = gateway.await;
    assert_eq!(get(&gateway, "/r/slow", &[("x-onrush-timeout", "1")]).await.status, 504);
    assert_eq!(get(&gateway, "/r/x", &[]).await.status, 200);
}

#[tokio::test]
async fn a_route_can_lower_the_body_limit_and_the_timeout() {
    let filters = json!([{ "use": "body-limit", "size": 3 }, { "use": "timeout", "after": "50ms" }]);
    let gateway = start_with_filters(filters, |call: Invocation| async move {
        if call.request.uri().path() == "/r/slow" {
            std::future::pending::<()>().await;
        }
        Ok(Response::new(call.request.into_body()))
    });
    let gateway = gateway.await;
    assert_eq!(send(&gateway, "POST", "/r/x", &[], "abc").await.status, 200);
    assert_eq!(send(&gateway, "POST", "/r/x", &[], "abcd").await.status, 413);
    assert_eq!(get(&gateway, "/r/slow", &[]).await.status, 504);
}

#[tokio::test]
async fn only_calls_of_idempotent_functions_are_retried() {
    let attempts = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&attempts);
    let filters = json!([{ "use": "retry", "attempts": 3, "backoff": "1ms", "on": ["5xx", "function"] }]);
    let gateway = start_with_filters(filters.clone(), move |call: Invocation| {
        let attempt = counted.fetch_add(1, SeqCst) + 1;
        async move {
            match (call.attempt, call.request.uri().path()) {
                (1, _) => Ok(Response::builder().status(503).body(Body::empty()).unwrap()),
                (_, "/r/full") => Err(InvokeError::refused(Code::Overloaded, "full")),
                (2, _) | (_, "/r/never") => Err(InvokeError::function(Code::FunctionFailed, "trap")),
                _ => Ok(Response::new(Body::from(format!("{attempt}")))),
            }
        }
    });
    let gateway = gateway.await;
    let response = send(&gateway, "POST", "/r/x", &[], "body").await;
    assert_eq!((response.status.as_u16(), &*response.body), (200, &b"3"[..]));
    assert_eq!(get(&gateway, "/r/never", &[]).await.status, 502);
    assert_eq!(attempts.swap(0, SeqCst), 6);
    let refused: serde_json::Value = serde_json::from_slice(&get(&gateway, "/r/full", &[]).await.body).unwrap();
    assert_eq!(refused["outcome"], "unknown", "the first attempt has run: {refused}");
    assert_eq!(attempts.swap(0, SeqCst), 2);
    gateway.set_route("once", json!({ "path": "/once", "function": "hello", "filters": filters })).await;
    assert_eq!(get(&gateway, "/once", &[]).await.status, 503);
    assert_eq!(attempts.load(SeqCst), 1);
}

#[tokio::test]
async fn a_preflight_request_is_answered_without_a_call_and_errors_have_cors_headers() {
    let gateway = start_gateway(Config::default(), echo).await;
    let filters = json!([
        { "use": "cors", "origins": "https://app.example", "headers": ["x-mine"], "credentials": true },
        { "use": "auth", "keys": ["0".repeat(64)] },
    ]);
    let route = json!({ "path": "/r", "methods": ["PUT"], "function": "hello", "filters": filters });
    gateway.set_route("r", route).await;
    let ask = [("origin", "https://app.example"), ("access-control-request-method", "PUT")];
    let response = send(&gateway, "OPTIONS", "/r", &ask, "").await;
    assert_eq!(response.status, 204);
    assert_eq!(response.header("access-control-allow-origin"), "https://app.example");
    assert_eq!(
        (response.header("access-control-allow-methods"), response.header("access-control-allow-headers")),
        ("PUT", "x-mine")
    );
    assert_eq!(
        (response.header("access-control-allow-credentials"), response.header("access-control-max-age")),
        ("true", "600")
    );
    let strange = [("origin", "https://evil.example"), ("access-control-request-method", "PUT")];
    let response = send(&gateway, "OPTIONS", "/r", &strange, "").await;
    assert!(response.status == 204 && !response.headers.contains_key("access-control-allow-origin"));
    assert_eq!(send(&gateway, "OPTIONS", "/r", &[], "").await.status, 405, "it is not a preflight request");
    let refused = send(&gateway, "PUT", "/r", &ask[..1], "").await;
    assert_eq!((refused.status.as_u16(), refused.header("access-control-allow-origin")), (401, "https://app.example"));
    assert_eq!(refused.header("vary"), "origin");
    assert_eq!(count_calls(&gateway), 0);
}

#[tokio::test]
async fn a_preflight_request_is_answered_by_the_route_for_its_method() {
    let gateway = start_gateway(Config::default(), echo).await;
    let cors = json!([{ "use": "cors", "origins": "https://app.example" }]);
    let mine = json!({ "host": "127.0.0.1", "path": "/r", "methods": ["PUT"], "function": "hello", "filters": cors });
    gateway.set_route("mine", mine).await;
    gateway.set_route("rest", json!({ "path": "/{*rest}", "function": "hello" })).await;
    let ask = [("origin", "https://app.example"), ("access-control-request-method", "PUT")];
    let response = send(&gateway, "OPTIONS", "/r", &ask, "").await;
    assert_eq!((response.status.as_u16(), response.header("access-control-allow-methods")), (204, "PUT"));
    assert_eq!(count_calls(&gateway), 0);
    gateway.set_route("own", json!({ "path": "/r", "methods": ["OPTIONS"], "function": "hello" })).await;
    assert_eq!(send(&gateway, "OPTIONS", "/r", &ask, "").await.status, 200, "a route that lists OPTIONS has priority");
}

#[tokio::test]
async fn replies_are_compressed_if_the_client_accepts_it() {
    let text = "many words ".repeat(50_000);
    let sent = text.clone();
    let gateway =
        start_with_filters(json!([{ "use": "compress", "algorithms": ["gzip"] }]), move |call: Invocation| {
            let text = sent.clone();
            async move {
                let response = Response::builder().header("etag", "\"1\"").header("content-type", "text/plain");
                Ok(match call.request.uri().path() {
                    "/r/small" => response.body(Body::from("small")).unwrap(),
                    "/r/same" => response.status(304).body(Body::empty()).unwrap(),
                    "/r/image" => response.header("content-type", "image/png").body(Body::from(text)).unwrap(),
                    "/r/fixed" => response.header("cache-control", "no-transform").body(Body::from(text)).unwrap(),
                    _ => response.header("content-length", text.len()).body(Body::from(text)).unwrap(),
                })
            }
        });
    let gateway = gateway.await;
    let gzip = [("accept-encoding", "br, gzip")];
    let response = get(&gateway, "/r/large", &gzip).await;
    assert_eq!(
        (response.header("content-encoding"), response.header("vary"), response.header("etag")),
        ("gzip", "accept-encoding", "W/\"1\"")
    );
    assert_eq!(get(&gateway, "/r/same", &gzip).await.header("vary"), "accept-encoding");
    assert!(response.body.starts_with(&[0x1f, 0x8b]) && response.body.len() < 10_000, "{}", response.body.len());
    for (path, headers) in
        [("/r/small", &gzip[..]), ("/r/fixed", &gzip), ("/r/large", &[]), ("/r/large", &[("accept-encoding", "br")])]
    {
        let response = get(&gateway, path, headers).await;
        assert!(!response.headers.contains_key("content-encoding"), "{path} {headers:?}");
        assert_eq!(response.header("etag"), "\"1\"");
    }
    assert_eq!(get(&gateway, "/r/large", &[]).await.body, text);
}

#[tokio::test]
async fn headers_and_paths_are_rewritten() {
    let filters = json!([
        { "use": "headers",
          "request": { "remove": ["x-secret"], "set": { "x-tenant": "shop" }, "add": { "x-tag": ["a", "b"] } },
          "response": { "remove": ["server"], "set": { "x-frame-options": "DENY" } } },
        { "use": "rewrite", "to": "/v2/{rest}" },
    ]);
    let gateway = start_with_filters(filters, |_| async {
        Ok(Response::builder().header("server", "guest/1").body(Body::from("x")).unwrap())
    });
    let gateway = gateway.await;
    let response = get(&gateway, "/r/a/b?q", &[("x-secret", "1"), ("x-tenant", "forged")]).await;
    assert_eq!(response.header("x-frame-options"), "DENY");
    assert!(!response.headers.contains_key("server"));
    let parts = take_last_head(&gateway);
    assert_eq!(parts.uri.path_and_query().unwrap(), "/v2/a/b?q");
    assert_eq!((&parts.headers["x-tenant"], parts.headers.contains_key("x-secret")), (&"shop".parse().unwrap(), false));
    assert_eq!(parts.headers.get_all("x-tag").iter().count(), 2);
}

#[tokio::test]
async fn a_canary_gets_its_share_of_the_users_and_requests_with_its_header() {
    let filters = json!([{ "use": "canary", "to": "1", "weight": 30, "by": "header:x-user", "header": "x-canary" }]);
    let gateway = start_with_filters(filters, echo).await;
    gateway.deploy("twice", |spec| spec.limits.memory *= 2).await;
    let version = |headers: Vec<(&'static str, String)>| {
        let gateway = &gateway;
        async move {
            let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
            assert_eq!(get(gateway, "/r/x", &headers).await.status, 200);
            gateway.take_last_call().target.version
        }
    };
    assert_eq!(version(vec![("x-canary", "always".into())]).await, VersionNumber(1));
    assert_eq!(version(vec![("x-canary", "never".into())]).await, VersionNumber(2));
    let mut canaries = 0;
    for user in 0..200 {
        let first = version(vec![("x-user", user.to_string())]).await;
        assert_eq!(version(vec![("x-user", user.to_string())]).await, first, "a user keeps its version");
        canaries += usize::from(first == VersionNumber(1));
    }
    assert!((35..=85).contains(&canaries), "{canaries} of 200");
}

#[tokio::test]
async fn a_canary_version_that_does_not_exist_is_ignored() {
    let gateway = start_with_filters(json!([{ "use": "canary", "to": "99", "weight": 100 }]), echo).await;
    assert_eq!(get(&gateway, "/r/x", &[]).await.status, 200);
}

#[tokio::test]
async fn calls_carry_the_sharing_options_of_their_route() {
    let sharing_options = Arc::<Mutex<Vec<Option<Box<SharingOptions>>>>>::default();
    let recorded = Arc::clone(&sharing_options);
    let filters = json!([
        { "use": "coalesce", "scope": "cluster" },
        { "use": "cache", "ttl": "60s", "vary": ["accept-language"] },
        { "use": "timeout", "after": "2s" },
    ]);
    let gateway = start_with_filters(filters, move |call: Invocation| {
        recorded.lock().unwrap().push(call.sharing);
        async { Ok(Response::new(Body::from("x"))) }
    });
    let gateway = gateway.await;
    let share = |method: &'static str, path: &'static str, headers: &'static [(&str, &str)], body: &'static str| {
        let gateway = &gateway;
        let sharing_options = &sharing_options;
        async move {
            let reply = send(gateway, method, path, headers, body).await;
            let status = reply.headers.get("cache-status").map(|value| value.to_str().unwrap().to_owned());
            (sharing_options.lock().unwrap().pop().unwrap(), status)
        }
    };
    let (plain, status) = share("GET", "/r/x", &[], "").await;
    let plain = plain.unwrap();
    assert_eq!((plain.scope, plain.timeout, status), (SharingScope::Cluster, Some(Duration::from_secs(2)), None));
    assert_eq!(plain.cache.as_ref().unwrap().ttl, Some(Duration::from_secs(60)));
    assert_eq!(plain.coalesce.as_ref().unwrap().waiters, 10_000);
    let same = share("GET", "/r/x", &[("user-agent", "other"), ("x-onrush-timeout", "1s")], "").await.0.unwrap();
    assert_eq!(same, plain, "a client's own timeout does not apply to a shared execution");
    assert_ne!(share("GET", "/r/x", &[("accept-language", "de")], "").await.0.unwrap().key, plain.key);
    for (method, headers, body, why) in [
        ("GET", &[("authorization", "a")][..], "", "onrush; fwd=bypass"),
        ("GET", &[("cookie", "a=b")], "", "onrush; fwd=bypass"),
        ("GET", &[], "body", "onrush; fwd=bypass"),
        ("POST", &[], "", "onrush; fwd=method"),
    ] {
        let (sharing, status) = share(method, "/r/x", headers, body).await;
        assert_eq!((sharing, status.as_deref()), (None, Some(why)), "{method} {headers:?}");
    }
    assert_eq!(share("GET", "/function/twice/r/x", &[], "").await, (None, None));
    gateway.deploy("twice", |spec| spec.limits.memory *= 2).await;
    assert_ne!(
        share("GET", "/r/x", &[], "").await.0.unwrap().key,
        plain.key,
        "replies of another version are not shared"
    );
}

#[tokio::test]
async fn a_limit_with_cluster_scope_is_divided_among_the_gateways() {
    let filters = json!([{ "use": "rate-limit", "rate": "60/h", "burst": 60, "per": "route", "scope": "cluster" }]);
    let gateway = start_with_filters(filters, echo).await;
    gateway.set_gateway_count(3).await;
    let mut passed = 0;
    while passed < 60 && get(&gateway, "/r/x", &[]).await.status == 200 {
        passed += 1;
    }
    assert_eq!(passed, 20);
}
