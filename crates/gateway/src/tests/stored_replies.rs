//! Replies that a cache has before a call is prepared.

use http::Response;
use http_body_util::Full;
use onrush_invoke::Body;
use serde_json::json;

use super::harness::{Joined, TestGateway, TestResponse, start_gateway};
use crate::Config;

/// Starts a gateway with a cache, and the route `/r/{tenant}/x` with these filters.
async fn start(config: Config, filters: serde_json::Value) -> TestGateway {
    let gateway = start_gateway(config, async |_| Ok(Response::new(Body::from("called")))).await;
    *gateway.function.stored_keys.lock().unwrap() = Some(Vec::new());
    gateway.set_route("r", json!({ "path": "/r/{tenant}/x", "function": "hello", "filters": filters })).await;
    gateway
}

async fn get(gateway: &TestGateway, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    let request =
        headers.iter().fold(gateway.request("GET", path), |request, (name, value)| request.header(*name, *value));
    gateway.send(request.body(Full::default()).unwrap()).await
}

#[tokio::test]
async fn a_stored_reply_is_served_without_a_call_to_identical_requests_only() {
    let filters = json!([{ "use": "cache", "vary": "accept-language" }, { "use": "rewrite", "to": "/x" }]);
    let gateway = start(Config::default(), filters).await;
    let first = get(&gateway, "/r/a/x", &[]).await;
    assert_eq!(first.body, "called");
    assert_eq!(gateway.take_last_call().parts.headers["x-forwarded-prefix"], "/r/a");
    let hit = get(&gateway, "/r/a/x", &[("x-forwarded-host", "forged.example")]).await;
    assert_eq!(hit.body, "stored");
    assert_eq!(hit.header("x-onrush-node"), "worker-7");
    assert_ne!(hit.header("x-onrush-invocation"), first.header("x-onrush-invocation"));
    for (path, headers) in [
        ("/r/b/x", &[][..]),
        ("/r/a/x?q", &[]),
        ("/r/a/x", &[("host", "other.example")]),
        ("/r/a/x", &[("accept-language", "de")]),
        ("/r/a/x", &[("cookie", "a=b")]),
    ] {
        assert_eq!(get(&gateway, path, headers).await.body, "called", "{path} {headers:?}");
    }
}

#[tokio::test]
async fn a_request_that_joins_an_execution_is_called_only_if_it_gets_no_reply() {
    let gateway = start(Config::default(), json!([{ "use": "coalesce" }])).await;
    assert_eq!(get(&gateway, "/r/a/x", &[("x-join", "reply")]).await.body, "shared");
    assert!(gateway.function.calls.lock().unwrap().is_empty());
    assert_eq!(get(&gateway, "/r/a/x", &[("x-join", "failure")]).await.body, "called");
    assert!(gateway.take_last_call().parts.extensions.get::<Joined>().is_some());
    assert_eq!(get(&gateway, "/r/a/x", &[("x-join", "reply"), ("cookie", "a=b")]).await.body, "called");
}

#[tokio::test]
async fn filters_refuse_a_request_before_it_gets_a_stored_reply() {
    let filters = json!([{ "use": "cache" }, { "use": "rate-limit", "rate": "2/h", "burst": 2 }]);
    let gateway = start(Config::default(), filters).await;
    assert_eq!(get(&gateway, "/r/a/x", &[]).await.body, "called");
    assert_eq!(get(&gateway, "/r/a/x", &[]).await.body, "stored");
    assert_eq!(get(&gateway, "/r/a/x", &[]).await.status, 429);
}

#[tokio::test]
async fn a_key_that_needs_added_headers_is_made_from_the_complete_request() {
    let behind_proxy = Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() };
    for (config, filters) in [
        (behind_proxy, json!([{ "use": "cache" }])),
        (Config::default(), json!([{ "use": "cache", "vary": "x-forwarded-for" }])),
    ] {
        let gateway = start(config, filters).await;
        for _ in 0..2 {
            assert_eq!(get(&gateway, "/r/a/x", &[]).await.body, "called");
        }
    }
}
