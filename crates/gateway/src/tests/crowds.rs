//! Filters for crowds: dropped cookies and parameters, redirects, and the waiting room as a guard.

use http::Response;
use http_body_util::Full;
use onrush_invoke::Body;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::harness::{TestGateway, TestResponse, start_gateway};
use crate::Config;

async fn start() -> TestGateway {
    let gateway = start_gateway(Config::default(), async |_| Ok(Response::new(Body::from("called")))).await;
    *gateway.function.stored_keys.lock().unwrap() = Some(Vec::new());
    gateway
}

async fn set_route(gateway: &TestGateway, name: &str, path: &str, filters: Value) {
    gateway.set_route(name, json!({ "path": path, "function": "hello", "filters": filters })).await;
}

async fn send(gateway: &TestGateway, method: &str, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    let request = gateway.request(method, path);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    gateway.send(request.body(Full::default()).unwrap()).await
}

fn cookie_of(response: &TestResponse) -> &str {
    response.header("set-cookie").split(';').next().unwrap()
}

#[tokio::test]
async fn dropped_parts_reach_the_guards_but_neither_the_key_nor_the_function() {
    let gateway = start().await;
    let cache = json!({ "use": "cache", "cookies": "drop", "drop-query": ["utm_*", "fbclid"] });
    set_route(&gateway, "site", "/{*rest}", json!([cache])).await;
    assert_eq!(send(&gateway, "GET", "/a?utm_source=x&b=1", &[("cookie", "_ga=1")]).await.body, "called");
    let call = gateway.take_last_call().parts;
    assert_eq!((call.uri.query(), call.headers.get("cookie")), (Some("b=1"), None));
    assert_eq!(send(&gateway, "GET", "/a?b=1&fbclid=2", &[("cookie", "_ga=2")]).await.body, "stored");
    assert_eq!(send(&gateway, "GET", "/a?b=2", &[]).await.body, "called");
    assert_eq!(send(&gateway, "GET", "/a?b=1", &[("authorization", "Basic eA==")]).await.body, "called");

    send(&gateway, "POST", "/a?fbclid=3", &[("cookie", "session=1")]).await;
    let call = gateway.take_last_call().parts;
    assert!(call.uri.query() == Some("fbclid=3") && call.headers["cookie"] == "session=1");

    let key = format!("sha256:{}", onrush_types::Digest(Sha256::digest("key=1").into()));
    let auth = json!({ "use": "auth", "keys": [key], "header": "cookie" });
    set_route(&gateway, "members", "/members", json!([auth, cache])).await;
    for (cookie, status) in [("key=1", 200), ("key=2", 401), ("key=1", 200)] {
        assert_eq!(send(&gateway, "GET", "/members", &[("cookie", cookie)]).await.status, status);
    }
}

#[tokio::test]
async fn a_redirect_calls_no_function_and_exempts_no_handler() {
    let gateway = start().await;
    let headers = json!({ "use": "headers", "response": { "set": { "x-moved": "yes" } } });
    set_route(&gateway, "site", "/{*rest}", json!([])).await;
    set_route(&gateway, "admin", "/admin/{*rest}", json!([{ "use": "ip-allow", "allow": ["192.0.2.1"] }])).await;
    set_route(&gateway, "old", "/admin/old/{id}", json!([{ "use": "redirect", "to": "/new/{id}" }, headers])).await;

    let moved = gateway.get("/admin/old/7?a=b").await;
    assert_eq!((moved.status.as_u16(), moved.header("location"), moved.header("x-moved")), (308, "/new/7?a=b", "yes"));
    assert_eq!(gateway.get("/admin;a/old/7").await.status, 403);
    assert!(gateway.function.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_waiting_room_guards_its_paths_and_tells_the_function_the_ticket() {
    let gateway = start().await;
    let room = |rate: &str| json!({ "use": "waiting-room", "new-users": rate });
    let cors = json!({ "use": "cors", "origins": ["https://app.test"] });
    set_route(&gateway, "site", "/{*rest}", json!([])).await;
    set_route(&gateway, "shop", "/shop/{*rest}", json!([room("1/h"), cors])).await;
    set_route(&gateway, "styles", "/shop/wait.css", json!([])).await;
    set_route(&gateway, "seats", "/seats", json!([room("1/h"), { "use": "cache" }])).await;

    let first = send(&gateway, "GET", "/shop/", &[("x-onrush-ticket", "forged")]).await;
    assert_eq!((first.status.as_u16(), first.header("cache-control")), (200, "no-store"));
    let id = gateway.take_last_call().parts.headers["x-onrush-ticket"].clone();
    assert_eq!(id.len(), 32);
    let cookies = format!("a=1; {}; b=2", cookie_of(&first));
    let pass = [("cookie", cookies.as_str())];
    assert!(!send(&gateway, "POST", "/SHOP/buy", &pass).await.headers.contains_key("set-cookie"));
    let call = gateway.take_last_call().parts;
    assert!(call.headers["x-onrush-ticket"] == id && call.headers["cookie"] == "a=1; b=2");

    // A shared reply must not depend on the ticket, and only its holders get it.
    assert_eq!(send(&gateway, "GET", "/seats", &[("cookie", cookie_of(&first))]).await.body, "called");
    assert!(!gateway.take_last_call().parts.headers.contains_key("x-onrush-ticket"));
    assert_eq!(send(&gateway, "GET", "/seats", &[("cookie", cookie_of(&first))]).await.body, "stored");
    for (path, status) in [("/seats", 429), ("/SHOP/buy", 429), ("/shop;a/buy", 429), ("/shop/wait.css", 200)] {
        assert_eq!(gateway.get(path).await.status, status, "{path}");
    }

    let java = ("accept", "text/html, image/gif, image/jpeg, */*; q=0.2");
    let json = send(&gateway, "POST", "/shop/buy", &[("origin", "https://app.test"), java]).await;
    assert!(json.json()["code"] == "waiting" && json.json()["wait_s"].as_u64() > Some(3_000), "{}", json.json());
    assert_eq!(json.header("access-control-allow-origin"), "https://app.test");
    let page = send(&gateway, "GET", "/shop/", &[("accept", "text/html"), ("cookie", cookie_of(&json))]).await;
    assert_eq!(["refresh", "retry-after", "cache-control"].map(|name| page.header(name)), ["15", "15", "no-store"]);
    assert!(String::from_utf8_lossy(&page.body).contains("You are number"));

    // A new rate keeps the tickets, and other terms make another room.
    set_route(&gateway, "seats", "/seats", json!([room("2/h")])).await;
    set_route(&gateway, "shop", "/shop/{*rest}", json!([room("2/h")])).await;
    assert!(!send(&gateway, "GET", "/shop/", &pass).await.headers.contains_key("set-cookie"));
    let later = json!([{ "use": "waiting-room", "new-users": "9/s", "opens": "2999-01-01T00:00:00Z" }]);
    set_route(&gateway, "later", "/later", later).await;
    let closed = send(&gateway, "GET", "/later", &pass).await.json();
    assert!(closed["open"] == false && closed["position"].is_null(), "{closed}");
}
