//! Objects by their signed URLs.

use std::sync::Arc;

use http::{
    Request, Response,
    header::{ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, CACHE_CONTROL, CONTENT_TYPE, ORIGIN, RANGE},
};
use http_body_util::Full;
use onrush_invoke::Body;
use onrush_kv::fake::FakeKeyValueStore;
use onrush_seams::SystemClock;
use onrush_store_api::{ClusterState, StateAccess, StoreScope, fake::FakeObjectStore};
use onrush_trust::Authenticator;
use serde_json::{Value, json};

use super::harness::{TestGateway, TestResponse, echo, read_to_close, start_gateway, start_private_gateway};
use crate::Config;

/// A URL for `cat.png`, as the API returns it. All fake stores have the same keys.
async fn sign(query: &str) -> String {
    let state = ClusterState {
        keys: Arc::new(FakeKeyValueStore::default()),
        objects: Some(Arc::new(FakeObjectStore::default())),
        clock: Arc::new(SystemClock),
        platform: onrush_store_api::PlatformHandle::default(),
    };
    let access = StateAccess { state, namespace: "shop".parse().unwrap(), scope: StoreScope::All };
    let request = Request::post(format!("/objects/photos/cat.png?{query}")).body(Body::empty()).unwrap();
    let response: Response<Body> = onrush_store_api::answer(&access, request).await;
    let document = response.into_body().collect(usize::MAX).await.unwrap();
    serde_json::from_slice::<Value>(&document).unwrap()["url"].as_str().unwrap().to_owned()
}

async fn put(gateway: &TestGateway, url: &str, body: Vec<u8>) -> TestResponse {
    let request = gateway.request("PUT", url).header(CONTENT_TYPE, "image/png");
    gateway.send(request.body(Full::new(body.into())).unwrap()).await
}

#[tokio::test]
async fn a_signed_url_needs_no_token() {
    let authenticator = Arc::new(Authenticator::new(None));
    let gateway = start_private_gateway(Some(authenticator), Config::default(), echo).await;
    assert_eq!(gateway.get("/function/hello").await.status, 401);
    assert_eq!(put(&gateway, &sign("sign=PUT").await, b"0123456789".to_vec()).await.status, 200);
    let url = sign("sign=GET").await;
    let read = gateway.get(&url).await;
    assert_eq!((read.status.as_u16(), &read.body[..]), (200, &b"0123456789"[..]));
    assert_eq!(read.header("content-type"), "image/png");
    assert!(read.headers[CACHE_CONTROL].to_str().unwrap().starts_with("public, max-age="));
    let part = gateway.request("GET", &url).header(RANGE, "bytes=2-3").body(Full::default()).unwrap();
    let part = gateway.send(part).await;
    assert_eq!((part.status.as_u16(), &part.body[..]), (206, &b"23"[..]));
    let head = gateway.send(gateway.request("HEAD", &url).body(Full::default()).unwrap()).await;
    assert_eq!((head.status.as_u16(), head.header("content-length")), (200, "10"));
    assert!(gateway.function.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn only_pages_of_allowed_origins_can_use_a_signed_url() {
    let origins = vec!["https://www.example.com".to_owned()];
    let config = Config { object_origins: origins.try_into().unwrap(), ..Config::default() };
    let gateway = start_gateway(config, echo).await;
    let url = sign("sign=PUT").await;
    for (origin, allowed) in [("https://www.example.com", true), ("https://other.example", false)] {
        let preflight = gateway.request("OPTIONS", &url).header(ORIGIN, origin);
        let preflight = preflight.header(ACCESS_CONTROL_REQUEST_METHOD, "PUT").body(Full::default()).unwrap();
        let preflight = gateway.send(preflight).await;
        let upload = gateway.request("PUT", &url).header(ORIGIN, origin).body(Full::default()).unwrap();
        let upload = gateway.send(upload).await;
        assert_eq!((preflight.status.as_u16(), upload.status.as_u16()), (204, 200));
        for response in [preflight, upload] {
            assert_eq!(response.headers.contains_key(ACCESS_CONTROL_ALLOW_ORIGIN), allowed, "{origin}");
        }
    }
}

#[tokio::test]
async fn an_altered_url_is_refused_with_the_reason() {
    let gateway = start_gateway(Config::default(), echo).await;
    let url = sign("sign=GET").await;
    for (changed, word) in [
        (url.replace("cat.png", "dog.png"), "altered"),
        (format!("{url}&filename=a.exe"), "altered"),
        // The fake has one key for all stores, but a signature is for one of them.
        (url.replace("photos.shop", "photos.blog"), "altered"),
    ] {
        let refused = gateway.get(&changed).await;
        assert_eq!((refused.status.as_u16(), &refused.json()["code"]), (403, &json!("forbidden")), "{changed}");
        assert!(refused.json()["message"].as_str().unwrap().contains(word), "{changed}");
    }
    assert_eq!(put(&gateway, &url, vec![1]).await.status, 403, "a URL for reading");
    assert_eq!(gateway.get(&format!("{url}&fbclid=1")).await.status, 404, "valid, but without an object");
}

#[tokio::test]
async fn an_upload_over_its_signed_size_is_refused() {
    let gateway = start_gateway(Config { whole_body_bytes: 10, ..Config::default() }, echo).await;
    let url = sign("sign=PUT&max=100").await;
    assert_eq!(put(&gateway, &url, vec![1; 100]).await.status, 200);
    let refused = put(&gateway, &url, vec![1; 101]).await;
    assert_eq!((refused.status.as_u16(), &refused.json()["code"]), (413, &json!("too_large")));
    // Of unknown length, so that the size is known only while the body comes.
    let head = format!("PUT {url} HTTP/1.1\r\nhost: a\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n");
    let body = format!("65\r\n{}\r\n0\r\n\r\n", "x".repeat(0x65));
    let mut connection = gateway.send_raw(format!("{head}{body}").as_bytes()).await;
    let response = read_to_close(&mut connection).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

#[tokio::test]
async fn a_route_below_objects_gets_the_requests_without_a_signature() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("files", json!({ "path": "/objects/{*rest}", "function": "hello" })).await;
    assert_eq!(gateway.post("/objects/photos.shop/cat.png", "a").await.body, "a");
    assert_eq!(gateway.get("/objects/photos.shop/cat.png?until=1").await.status, 200);
    assert_eq!(gateway.get("/objects/photos.shop/cat.png?until=1&sig=a").await.status, 403);
}
