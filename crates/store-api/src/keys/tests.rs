use std::sync::Arc;

use onrush_kv::fake::FakeKeyValueStore;
use onrush_seams::WallClock;

use super::*;
use crate::{ClusterState, StoreScope, answer, test_client::request};

mod atomic;

struct StoppedClock;

impl WallClock for StoppedClock {
    fn now_ms(&self) -> u64 {
        1_000
    }
}

struct Caller {
    store: Arc<FakeKeyValueStore>,
    access: StateAccess,
}

impl Caller {
    fn new(stores: &[&str]) -> Self {
        let store = Arc::new(FakeKeyValueStore::default());
        let state = ClusterState {
            keys: store.clone(),
            objects: None,
            clock: Arc::new(StoppedClock),
            platform: crate::PlatformHandle::default(),
        };
        let scope = StoreScope::Listed(stores.iter().map(|name| name.parse().unwrap()).collect());
        Self { store, access: StateAccess { state, namespace: "shop".parse().unwrap(), scope } }
    }

    /// Sends `METHOD PATH`, with a header in each line of `fields`.
    async fn send(&self, line: &str, fields: &str, body: &str) -> (u16, String, String) {
        let response = answer(&self.access, request(line, fields, body)).await;
        let tag = response.headers().get(header::ETAG).map_or("", |tag| tag.to_str().unwrap()).to_owned();
        let status = response.status().as_u16();
        let body = response.into_body().collect(1 << 20).await.unwrap();
        (status, tag, String::from_utf8(body.into()).unwrap())
    }
}

#[tokio::test]
async fn a_value_is_stored_read_listed_and_deleted() {
    let caller = Caller::new(&["links"]);
    assert_eq!(caller.send("PUT /v1/keys/links/a/b", "", "https://x.example").await, (204, "\"1\"".into(), "".into()));
    let read = caller.send("GET /keys/links/a%2Fb", "", "").await;
    assert_eq!(read, (200, "\"1\"".into(), "https://x.example".into()));
    let (_, _, keys) = caller.send("GET /keys/links?prefix=a/&limit=5", "", "").await;
    assert_eq!(keys, r#"{"keys":[{"key":"a/b","revision":1,"size":17}],"more":false}"#);
    assert_eq!(caller.send("DELETE /keys/links/a/b", "", "").await.0, 204);
    let (status, _, message) = caller.send("GET /keys/links/a/b", "", "").await;
    assert!(status == 404 && message.contains("not_found") && message.contains("links.shop"), "{message}");
}

#[tokio::test]
async fn many_values_take_one_request_until_a_page_is_full() {
    let caller = Caller::new(&["links"]);
    let large = "x".repeat(600_000);
    for (key, value) in [("a", "1"), ("b%20c", ""), ("x", large.as_str()), ("y", large.as_str())] {
        caller.send(&format!("PUT /keys/links/{key}"), "", value).await;
    }
    let read = async |query: &str| caller.send(&format!("GET /keys/links?{query}"), "", "").await;
    let first = r#"{"key":"a","revision":1,"size":1,"value":"1"}"#;
    let second = r#"{"key":"b c","revision":2,"size":0,"value":""}"#;
    assert_eq!(read("values=true&limit=2").await.2, format!(r#"{{"keys":[{first},{second}],"more":true}}"#));
    let named = read(&format!("consistency=local&key=b+c&{}key=a", "key=none&".repeat(98))).await.2;
    assert_eq!(named, format!(r#"{{"keys":[{second},{first}],"more":false}}"#));

    let page = read("key=x&key=y&key=a").await.2;
    assert!(page.len() < 601_000 && page.ends_with(r#"x"}],"more":true}"#));
    for invalid in ["values=1", "key=", "key=a&prefix=a", &"key=a&".repeat(101)] {
        assert_eq!(read(invalid).await.0, 400, "{invalid}");
    }
}

#[tokio::test]
async fn conditions_are_those_of_http() {
    let caller = Caller::new(&["links"]);
    assert_eq!(caller.send("PUT /keys/links/a", "if-none-match: *", "1").await.0, 204);
    let (status, tag, message) = caller.send("PUT /keys/links/a", "if-none-match: *", "2").await;
    assert_eq!((status, tag.as_str()), (412, "\"1\""), "the present revision is in the reply");
    assert!(message.contains("already exists"), "{message}");
    assert_eq!(caller.send("PUT /keys/links/a", "if-match: \"7\"", "2").await.0, 412);
    assert_eq!(caller.send("PUT /keys/links/a", "if-match: \"1\"", "2").await.0, 204);
    assert_eq!(caller.send("PUT /keys/links/a", "if-match: yesterday", "2").await.0, 400);
}

#[tokio::test]
async fn counters_return_their_value_and_entries_expire() {
    let caller = Caller::new(&["votes"]);
    assert_eq!(caller.send("POST /keys/votes/tea?add=2", "", "").await.2, "2");
    assert_eq!(caller.send("POST /keys/votes/tea?add=-1", "", "").await.2, "1");
    assert_eq!(caller.send("PUT /keys/votes/s?ttl=5s", "", "x").await.0, 204);
    caller.store.set_time(6_000);
    assert_eq!(caller.send("GET /keys/votes/s", "", "").await.0, 404);
}

#[tokio::test]
async fn a_function_uses_only_the_stores_that_it_names() {
    let caller = Caller::new(&["links"]);
    for path in ["/keys/other/a", "/keys/links.blog/a"] {
        let (status, _, message) = caller.send(&format!("GET {path}"), "", "").await;
        assert!(status == 403 && message.contains("`stores`"), "{path}: {message}");
    }
    for (line, expected) in [
        ("GET /keys/Links/a", 400),
        ("GET /keys/links/a?consistancy=local", 400),
        ("POST /keys/links/a", 400),
        ("PATCH /keys/links/a", 405),
        ("PUT /keys/links", 405),
        ("GET /other", 404),
    ] {
        assert_eq!(caller.send(line, "", "").await.0, expected, "{line}");
    }
    let large = "x".repeat(MAX_VALUE_BYTES + 1);
    let (status, _, message) = caller.send("PUT /keys/links/a", "", &large).await;
    assert!(status == 413 && message.contains("objects"), "{message}");
}

#[tokio::test]
async fn a_local_read_needs_no_majority() {
    let caller = Caller::new(&["links"]);
    caller.send("PUT /keys/links/a", "", "1").await;
    caller.store.set_down(true);
    assert_eq!(caller.send("GET /keys/links/a", "", "").await.0, 503);
    assert_eq!(caller.send("GET /keys/links/a?consistency=local", "", "").await.0, 200);
}

#[tokio::test]
async fn a_read_has_conditions_and_ranges() {
    let caller = Caller::new(&["links"]);
    caller.send("PUT /keys/links/a", "", "0123456789").await;
    for (fields, status, body) in [
        ("if-none-match: \"1\"", 304, Some("")),
        ("if-none-match: \"2\"", 200, Some("0123456789")),
        ("if-match: \"2\"", 412, None),
        ("if-match: \"1\"\nrange: bytes=2-3", 206, Some("23")),
        ("if-range: \"2\"\nrange: bytes=2-3", 200, Some("0123456789")),
        ("range: bytes=10-", 416, Some("")),
    ] {
        let (found, tag, text) = caller.send("GET /keys/links/a", fields, "").await;
        assert!(found == status && tag == "\"1\"" && body.is_none_or(|body| body == text), "{fields}: {found} {text}");
    }
    assert_eq!(caller.send("GET /keys/links/b", "if-match: \"1\"", "").await.0, 404);
    assert_eq!(caller.send("GET /keys/links", "if-match: \"1\"", "").await.0, 412);
}

#[tokio::test]
async fn a_refused_write_leaves_the_value() {
    let caller = Caller::new(&["links"]);
    caller.send("PUT /keys/links/a", "", "1").await;
    for (line, fields, status) in [
        ("PUT /keys/links/a", "if-match: W/\"1\"", 412),
        ("PUT /keys/links/a", "if-match: \"01\"", 412),
        ("PUT /keys/links/a", "if-none-match: \"1\"", 412),
        ("PUT /keys/links/a", "if-match: \"1\"\nif-none-match: *", 412),
        ("PUT /keys/links/b", "if-match: *", 412),
        ("POST /keys/links/a?add=1", "if-match: \"7\", \"8\"", 412),
        ("DELETE /keys/links/a", "if-none-match: *", 412),
        ("DELETE /keys/links/a", "if-unmodified-since: Sun, 06 Nov 1994 08:49:37 GMT", 400),
        ("PUT /keys/links/a", "content-range: bytes 1-1/2", 400),
        ("PUT /keys/links/a", "content-encoding: gzip", 400),
        ("PUT /keys/links/a", "content-length: 2", 400),
        ("PUT /keys/links/a", "x-amz-checksum-crc32: AAAAAA==", 400),
    ] {
        assert_eq!(caller.send(line, fields, "2").await.0, status, "{line} {fields}");
        assert_eq!(caller.send("GET /keys/links/a", "", "").await.1, "\"1\"", "{line} {fields}");
    }
    for fields in ["if-match: \"7\", \"1\"", "if-match: 2", "if-match: *", "if-none-match: \"1\""] {
        assert_eq!(caller.send("PUT /keys/links/a", fields, "2").await.0, 204, "{fields}");
    }
}
