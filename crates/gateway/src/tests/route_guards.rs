//! Filters of a route also apply to other spellings of its path, and keep their counters.

use http_body_util::Full;
use serde_json::{Value, json};
use sha2::Digest as _;

use super::harness::{TestGateway, TestResponse, echo, start_gateway};
use crate::Config;

fn auth(keys: &[&str]) -> Value {
    let hash = |key: &&str| onrush_types::Digest(sha2::Sha256::digest(key).into()).to_string();
    json!({ "use": "auth", "keys": keys.iter().map(hash).collect::<Vec<_>>(), "forward": false })
}

async fn set_route(gateway: &TestGateway, name: &str, path: &str, filters: Value) {
    gateway.set_route(name, json!({ "path": path, "function": "hello", "filters": filters })).await;
}

async fn get(gateway: &TestGateway, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    let request =
        headers.iter().fold(gateway.request("GET", path), |request, (name, value)| request.header(*name, *value));
    gateway.send(request.body(Full::default()).unwrap()).await
}

#[tokio::test]
async fn another_spelling_needs_the_key_and_its_reply_is_not_shared() {
    let gateway = start_gateway(Config::default(), echo).await;
    *gateway.function.stored_keys.lock().unwrap() = Some(Vec::new());
    let headers = json!({ "use": "headers", "request": { "set": { "x-role": "admin" } },
                          "response": { "set": { "cache-control": "no-store" } } });
    set_route(&gateway, "all", "/{*rest}", json!([{ "use": "cache" }])).await;
    set_route(&gateway, "admin", "/admin/{*rest}", json!([auth(&["key"]), headers])).await;
    for path in ["/admin", "/Admin/x", "/admin;a/x", "/admin"] {
        let response = get(&gateway, path, &[("x-api-key", "key"), ("x_role", "root")]).await;
        assert_eq!((response.status.as_u16(), response.header("cache-control")), (200, "no-store"), "{path}");
        let parts = gateway.take_last_call().parts;
        assert_eq!((parts.uri.path(), parts.headers["x-role"].to_str().unwrap()), (path, "admin"));
        assert!(!parts.headers.contains_key("x-api-key") && !parts.headers.contains_key("x_role"));

        let refused = gateway.get(path).await;
        assert_eq!((refused.status.as_u16(), refused.header("www-authenticate")), (401, "ApiKey"), "{path}");
        assert!(refused.json()["message"].as_str().unwrap().contains("the route admin.default also covers"));
    }
    gateway.get("/page").await;
    assert_eq!(gateway.get("/page").await.body, "stored");
}

#[tokio::test]
async fn another_spelling_counts_against_the_limits_of_the_route() {
    let gateway = start_gateway(Config::default(), echo).await;
    set_route(&gateway, "all", "/{*rest}", json!([])).await;
    let limits = json!([{ "use": "rate-limit", "rate": "3/h" }, { "use": "body-limit", "size": 3 }]);
    set_route(&gateway, "login", "/login", limits).await;
    for (path, body, status) in [
        ("/login", "a", 200),
        ("/login/", "a", 200),
        ("/LOGIN", "long", 413),
        ("/Login/", "a", 429),
        ("/x", "long", 200),
    ] {
        assert_eq!(gateway.post(path, body).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_route_passes_its_headers_only_to_requests_for_its_own_path() {
    let gateway = start_gateway(Config::default(), echo).await;
    let headers = json!({ "use": "headers", "request": { "set": { "x-secret": "1" } } });
    gateway.deploy("other", |_| {}).await;
    set_route(&gateway, "all", "/{*rest}", json!([])).await;
    set_route(&gateway, "de", "/de", json!([headers, { "use": "rewrite", "to": "/" }])).await;
    let guarded =
        json!({ "path": "/x", "methods": ["PUT"], "function": "other", "filters": [auth(&["key"]), headers] });
    gateway.set_route("other", guarded).await;
    assert_eq!(gateway.get("/x").await.status, 401);
    for path in ["/", "/x"] {
        assert_eq!(get(&gateway, path, &[("x-api-key", "key")]).await.status, 200);
        assert!(!gateway.take_last_call().parts.headers.contains_key("x-secret"), "{path}");
    }
}

#[tokio::test]
async fn callers_keep_their_usage_when_keys_and_other_filters_change() {
    let gateway = start_gateway(Config::default(), echo).await;
    let limit = json!({ "use": "rate-limit", "rate": "1/h", "per": "key" });
    set_route(&gateway, "r", "/r", json!([limit, auth(&["ann"])])).await;
    assert_eq!(get(&gateway, "/r", &[("x-api-key", "ann")]).await.status, 200);
    set_route(&gateway, "r", "/r", json!([{ "use": "compress" }, auth(&["bob", "ann"]), limit])).await;
    assert_eq!(get(&gateway, "/r", &[("x-api-key", "ann")]).await.status, 429);
    assert_eq!(get(&gateway, "/r", &[("x-api-key", "bob")]).await.status, 200);
}

#[tokio::test]
async fn calls_in_flight_count_against_a_changed_concurrency_limit() {
    let gateway = start_gateway(Config::default(), |_| std::future::pending()).await;
    set_route(&gateway, "r", "/r", json!([{ "use": "concurrency-limit", "limit": 2 }])).await;
    let _running = gateway.send_raw(b"GET /r HTTP/1.1\r\nhost: h\r\n\r\n").await;
    gateway.wait_until_running(1).await;
    set_route(&gateway, "r", "/r", json!([{ "use": "concurrency-limit", "limit": 1 }])).await;
    assert_eq!(get(&gateway, "/r", &[("x-onrush-timeout", "1s")]).await.status, 503);
}

#[tokio::test]
async fn a_gateway_can_refuse_calls_by_name_of_functions_with_routes() {
    let gateway = start_gateway(Config { routes_only: true, ..Config::default() }, echo).await;
    gateway.deploy("other", |_| {}).await;
    set_route(&gateway, "r", "/r", json!([])).await;
    for (path, status) in [
        ("/function/hello/r", 403),
        ("/r", 200),
        ("/function/hello.default@1", 403),
        ("/async-function/hello", 403),
        ("/function/other", 200),
    ] {
        assert_eq!(gateway.post(path, "").await.status, status, "{path}");
    }
    gateway.remove_route("r").await;
    assert_eq!(gateway.get("/function/hello").await.status, 200);
}
