use std::fs;

use axum::body::{Body, to_bytes};
use http::{Request, Response};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::testing::{Bench, ask, bench, private_bench, token};

/// Sends `METHOD PATH`, with a header in the form `name: value` if it is not empty.
async fn send(bench: &Bench, line: &str, header: &str, body: impl Into<Body>) -> Response<Body> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    if let Some((name, value)) = header.split_once(": ") {
        request = request.header(name, value);
    }
    bench.api.router().unwrap().oneshot(request.body(body.into()).unwrap()).await.unwrap()
}

async fn text(response: Response<Body>) -> String {
    String::from_utf8(to_bytes(response.into_body(), 2 << 20).await.unwrap().to_vec()).unwrap()
}

fn changes(bench: &Bench) -> Vec<Value> {
    let log = fs::read_to_string(bench.folder.path().join("audit/changes.jsonl")).unwrap();
    log.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn a_value_is_stored_read_listed_and_deleted() {
    let bench = bench();
    let chunks = futures::stream::iter(["<b>", "hi</b>"].map(Ok::<_, std::io::Error>));
    let set = send(&bench, "PUT /v1/keys/sessions.shop/a/b%20c", "", Body::from_stream(chunks)).await;
    assert_eq!(set.status(), 204);
    assert_eq!(set.headers()["etag"], "\"1\"");

    let read = send(&bench, "GET /v1/keys/sessions.shop/a/b%20c", "", "").await;
    assert_eq!(read.headers()["content-security-policy"], "sandbox", "a browser must not run it");
    assert_eq!(text(read).await, "<b>hi</b>");
    let head = send(&bench, "HEAD /v1/keys/sessions.shop/a/b%20c", "", "").await;
    assert_eq!(head.headers()["content-length"], "9");
    assert_eq!(text(head).await, "");

    let keys = text(send(&bench, "GET /v1/keys/sessions.shop?prefix=a/", "", "").await).await;
    assert_eq!(keys, r#"{"keys":[{"key":"a/b c","revision":1,"size":9}],"more":false}"#);
    assert_eq!(text(send(&bench, "GET /v1/keys/sessions", "", "").await).await, r#"{"keys":[],"more":false}"#);
    let stores: Value = serde_json::from_str(&text(send(&bench, "GET /v1/stores", "", "").await).await).unwrap();
    assert_eq!(stores, json!([{ "name": "sessions", "namespace": "shop", "keys": 1, "bytes": 64 + 5 + 9 }]));

    assert_eq!(send(&bench, "DELETE /v1/keys/sessions.shop/a/b%20c", "", "").await.status(), 204);
    assert_eq!(send(&bench, "GET /v1/keys/sessions.shop/a/b%20c", "", "").await.status(), 404);
}

#[tokio::test]
async fn writes_of_keys_and_changes_of_the_catalog_have_separate_limits() {
    let bench = bench();
    let _changes = bench.api.changes.try_acquire_many(64).unwrap();
    assert_eq!(send(&bench, "PUT /v1/keys/sessions/a", "", "1").await.status(), 204);
    let _writes = bench.api.store_writes.try_acquire_many(512).unwrap();
    assert_eq!(send(&bench, "PUT /v1/keys/sessions/a", "", "2").await.status(), 503);
}

#[tokio::test]
async fn a_write_is_logged_with_its_outcome_and_without_its_value() {
    let bench = bench();
    assert_eq!(send(&bench, "PUT /v1/keys/sessions/a", "if-none-match: *", "hunter2").await.status(), 204);
    let refused = send(&bench, "PUT /v1/keys/sessions/a", "if-none-match: *", "hunter2").await;
    assert_eq!(refused.status(), 412);
    assert_eq!(refused.headers()["etag"], "\"1\"", "the present revision");
    assert_eq!(text(send(&bench, "POST /v1/keys/sessions/hits?add=2", "", "").await).await, "2");

    let log = changes(&bench);
    let ended = log.iter().filter(|line| line["outcome"] != "begun");
    let ended: Vec<_> = ended.map(|line| json!([line["change"], line["on"], line["outcome"]])).collect();
    let expected = [
        json!(["key set", "default/sessions/a", "done"]),
        json!(["key set", "default/sessions/a", "conflict"]),
        json!(["key add", "default/sessions/hits", "done"]),
    ];
    assert_eq!(ended, expected);
    assert_eq!(log.len(), 6);
    assert!(!format!("{log:?}").contains("hunter2"));
}

#[tokio::test]
async fn a_value_over_the_limit_is_refused_before_the_change_begins() {
    let bench = bench();
    let refused = send(&bench, "PUT /v1/keys/sessions/a", "", "x".repeat((1 << 20) + 1)).await;
    assert_eq!(refused.status(), 413);
    assert!(text(refused).await.contains("objects"));
    assert!(!bench.folder.path().join("audit/changes.jsonl").try_exists().unwrap());
}

#[tokio::test]
async fn a_token_reads_and_writes_only_the_stores_of_its_namespaces() {
    let bench = private_bench();
    let reader = format!("Bearer {}", token(&bench, "reader", &["shop:read+invoke"]).await);
    let writer = format!("Bearer {}", token(&bench, "writer", &["shop:deploy", "blog:deploy"]).await);
    for (line, credentials, expected) in [
        ("PUT /v1/keys/sessions.shop/a", &reader, 403),
        ("PUT /v1/keys/sessions.shop/a", &writer, 204),
        ("PUT /v1/keys/links.blog/a", &writer, 204),
        ("DELETE /v1/keys/sessions/a", &writer, 403),
        ("GET /v1/keys/sessions.shop/a", &reader, 200),
        ("GET /v1/keys/sessions.shop", &reader, 200),
        ("GET /v1/keys/links.blog/a", &reader, 403),
        ("GET /v1/keys/links%2Eblog/a", &reader, 403),
        ("GET /v1/keys/sessions/a", &reader, 403),
    ] {
        let (method, path) = line.split_once(' ').unwrap();
        let (status, body) = ask(&bench, method, path, Some(credentials)).await;
        assert_eq!(status, expected, "{line}: {body}");
    }
    let (_, stores) = ask(&bench, "GET", "/v1/stores", Some(&reader)).await;
    assert!(stores.contains("sessions") && !stores.contains("links"), "{stores}");
    let refused = fs::read_to_string(bench.folder.path().join("audit/refused.jsonl")).unwrap();
    assert!(refused.contains(r#""on":"shop/sessions/a""#) && refused.contains("forbidden"), "{refused}");
}

#[tokio::test]
async fn nothing_is_stored_with_a_wrong_checksum() {
    let bench = bench();
    // The sha256 of "abc".
    let artifact = "PUT /v1/artifacts/ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    for line in ["PUT /v1/keys/files/a", artifact] {
        let refused = send(&bench, line, "content-md5: AAAAAAAAAAAAAAAAAAAAAA==", "abc").await;
        assert_eq!(refused.status(), 400, "{line}");
        assert!(text(refused).await.contains("does not match its content-md5"), "{line}");
    }
    assert_eq!(send(&bench, "GET /v1/keys/files/a", "", "").await.status(), 404);
}

#[tokio::test]
async fn uploads_of_objects_have_a_limit_of_their_own() {
    let bench = bench();
    let _artifacts = bench.api.uploads.try_acquire_many(16).unwrap();
    let _writes = bench.api.store_writes.try_acquire_many(512).unwrap();
    let is_refused = async || text(send(&bench, "PUT /v1/objects/files/a", "", "1").await).await.contains("concurrent");
    assert!(!is_refused().await);
    let _uploads = bench.api.object_uploads.try_acquire_many(512).unwrap();
    assert!(is_refused().await);
}

#[tokio::test]
async fn keys_under_the_name_of_the_internal_object_store_are_ordinary_keys() {
    let bench = bench();
    assert!(send(&bench, "PUT /v1/keys/onrush-calls/a", "", "kept").await.status().is_success());
    assert_eq!(text(send(&bench, "GET /v1/keys/onrush-calls/a", "", "").await).await, "kept");
    assert!(text(send(&bench, "GET /v1/stores", "", "").await).await.contains("onrush-calls"));
    assert_eq!(send(&bench, "GET /v1/objects/onrush-calls", "", "").await.status(), 403);
}

#[tokio::test]
async fn a_write_whose_client_has_gone_is_not_made() {
    let bench = bench();
    let mut write = Box::pin(send(&bench, "PUT /v1/keys/sessions/a", "", "cancelled"));
    while bench.api.tasks.is_empty() {
        assert!(futures::poll!(&mut write).is_pending());
    }
    drop(write);
    bench.api.drained().await;
    assert_eq!(send(&bench, "GET /v1/keys/sessions/a", "", "").await.status(), 404);
}
