use std::{
    future::pending,
    sync::atomic::{AtomicU32, Ordering},
};

use futures::{future::join_all, stream};
use http::{HeaderName, HeaderValue, Request};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::time::{advance, sleep, timeout};

use super::{fetch::MAX_WAIT, *};

type Pairs<'a> = &'a [(&'static str, &'a str)];
type TestBody = FunctionBody<&'static str>;

const URL: &str = "https://login.example/keys";
const MINUTE: Pairs<'static> = &[("cache-control", "max-age=60")];
const SECOND: Duration = Duration::from_secs(1);

fn headers(pairs: Pairs<'_>) -> HeaderMap {
    pairs.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
}

fn response(pairs: Pairs<'_>, body: TestBody) -> Response<TestBody> {
    let mut response = Response::new(body);
    *response.headers_mut() = headers(pairs);
    // A date in the future adds nothing to the age, however slowly the test runs.
    response.headers_mut().insert(header::DATE, HeaderValue::from_static("Fri, 01 Jan 2100 00:00:00 GMT"));
    response
}

fn request(method: Method, pairs: Pairs<'_>) -> Request<TestBody> {
    let mut request = Request::builder().method(method).uri(URL).body(TestBody::default()).unwrap();
    *request.headers_mut() = headers(pairs);
    request
}

fn open(caches: &Arc<FunctionCaches>, namespace: &str, name: &str) -> Arc<FunctionCache> {
    caches.open(&FunctionName::new(namespace.parse().unwrap(), name.parse().unwrap()))
}

/// Answers each request after a second, with its number.
struct Origin {
    cache: Arc<FunctionCache>,
    headers: Pairs<'static>,
    requests: AtomicU32,
}

impl Origin {
    fn new(headers: Pairs<'static>) -> Self {
        Self { cache: open(&FunctionCaches::new(Purges::new()), "shop", "app"), headers, requests: AtomicU32::new(0) }
    }

    async fn send(&self, method: Method, pairs: Pairs<'_>) -> u32 {
        let answer = |_| async {
            let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
            sleep(SECOND).await;
            Ok::<_, ()>(response(self.headers, whole_body(number.to_string().into())))
        };
        let body = self.cache.fetch(request(method, pairs), answer).await.unwrap().collect().await.unwrap();
        str::from_utf8(&body.to_bytes()).unwrap().parse().unwrap()
    }

    async fn get(&self, pairs: Pairs<'_>) -> u32 {
        self.send(Method::GET, pairs).await
    }
}

fn named(url: &str) -> EntryName {
    EntryName { cache: None, url: url.to_owned() }
}

async fn put(cache: &FunctionCache, name: &str, pairs: Pairs<'_>, length: usize) {
    let mut response = response(pairs, whole_body(vec![0; length].into()));
    response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
    cache.put(&named(name), &headers(&[("accept-language", "de")]), response, None).await;
}

fn has(cache: &FunctionCache, name: &str) -> bool {
    cache.get(&named(name), &headers(&[("accept-language", "de")])).is_some()
}

#[tokio::test(start_paused = true)]
async fn a_burst_sends_one_request_for_each_lifetime() {
    let origin = Origin::new(MINUTE);
    for (wait, number) in [(0, 1), (59, 1), (1, 2)] {
        advance(SECOND * wait).await;
        assert_eq!(join_all((0..100).map(|_| origin.get(&[]))).await, [number; 100]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_is_not_stored_is_not_shared_and_delays_only_once() {
    for headers in [
        &[][..],
        &[("cache-control", "max-age=0")],
        &[("cache-control", "max-age=60, no-cache")],
        &[("cache-control", "max-age=60, private")],
        &[("cache-control", "max-age=60, no-store")],
        &[("cache-control", "max-age=60"), ("set-cookie", "id=1")],
        &[("cache-control", "max-age=60"), ("vary", "*")],
        &[("cache-control", "max-age=60"), ("age", "60")],
    ] {
        let origin = Origin::new(headers);
        for (numbers, duration) in [([1, 2, 3], SECOND * 2), ([4, 5, 6], SECOND)] {
            let start = Instant::now();
            assert_eq!(join_all((0..3).map(|_| origin.get(&[]))).await, numbers, "{headers:?}");
            assert_eq!(start.elapsed(), duration, "{headers:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_identical_requests_share_a_response() {
    let origin = Origin::new(MINUTE);
    let table: [(Pairs<'_>, u32); 11] = [
        (&[], 1),
        (&[("x-api-key", "a")], 2),
        (&[("x-api-key", "b")], 3),
        (&[("x-api-key", "a")], 2),
        (&[("authorization", "Bearer a")], 4),
        (&[("authorization", "Bearer a")], 5),
        (&[("range", "bytes=0-")], 6),
        (&[("cache-control", "no-cache, no-store")], 7),
        (&[("cache-control", "only-if-cached")], 1),
        (&[("cache-control", "no-cache")], 8),
        (&[], 8),
    ];
    for (headers, number) in table {
        assert_eq!(origin.get(headers).await, number, "{headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_removes_all_responses_of_its_url() {
    let origin = Origin::new(MINUTE);
    assert_eq!([origin.get(&[]).await, origin.get(&[("accept", "a/b")]).await], [1, 2]);
    assert_eq!(origin.send(Method::POST, &[]).await, 3);
    assert_eq!([origin.get(&[]).await, origin.get(&[("accept", "a/b")]).await], [4, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cancelled_or_stalls_does_not_block_the_others() {
    for (patience, delay) in [(SECOND, SECOND), (SECOND * 60, MAX_WAIT)] {
        let origin = Origin::new(MINUTE);
        let stalled = origin.cache.fetch(request(Method::GET, &[]), |_| pending::<Result<_, ()>>());
        let start = Instant::now();
        let waiter = async { (origin.get(&[]).await, start.elapsed()) };
        let (leader, waited) = tokio::join!(biased; timeout(patience, stalled), waiter);
        assert!(leader.is_err());
        assert_eq!(waited, (1, delay + SECOND));
    }
}

#[tokio::test]
async fn a_body_that_is_too_large_or_fails_is_passed_on_and_not_stored() {
    let half = || Ok(Frame::data(Bytes::from(vec![0; RESPONSE_BYTES as usize / 2])));
    for (frames, expected) in [
        (vec![half(), half(), half(), half()], Ok(2 * RESPONSE_BYTES as usize)),
        (vec![half(), Err("cut")], Err("cut")),
    ] {
        let origin = Origin::new(MINUTE);
        let send = |_| async { Ok::<_, ()>(response(MINUTE, StreamBody::new(stream::iter(frames)).boxed_unsync())) };
        let received = origin.cache.fetch(request(Method::GET, &[]), send).await.unwrap();
        assert_eq!(received.collect().await.map(|body| body.to_bytes().len()), expected);

        let cached = request(Method::GET, &[("cache-control", "only-if-cached")]);
        let answer = origin.cache.fetch(cached, |_| async { Err(()) }).await.unwrap();
        assert_eq!(answer.status(), StatusCode::GATEWAY_TIMEOUT);
        assert_eq!(origin.cache.node.receiving.used(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_response_lasts_as_long_as_its_headers_say() {
    let cache = open(&FunctionCaches::new(Purges::new()), "shop", "app");
    for (pairs, lifetime) in [(MINUTE, SECOND * 60), (&[], DEFAULT_LIFETIME)] {
        put(&cache, "a", pairs, 1).await;
        advance(lifetime - SECOND).await;
        assert_eq!(
            cache.get(&named("a"), &HeaderMap::new()).unwrap().headers()["age"],
            (lifetime.as_secs() - 1).to_string()
        );
        advance(SECOND).await;
        assert!(!cache.delete(&named("a"), None).await);
    }

    for pairs in [("cache-control", "private"), ("set-cookie", "id=1"), ("content-length", "2")] {
        put(&cache, "a", &[], 1).await;
        put(&cache, "a", &[pairs], 1).await;
        assert!(!has(&cache, "a"), "{pairs:?}");
    }
}

#[tokio::test]
async fn a_match_obeys_vary_and_conditions() {
    let cache = open(&FunctionCaches::new(Purges::new()), "shop", "app");
    put(&cache, "a", &[("vary", "accept-language"), ("etag", "\"1\"")], 1).await;
    let status = |pairs: Pairs<'_>| cache.get(&named("a"), &headers(pairs)).map(|response| response.status().as_u16());
    assert_eq!(status(&[("accept-language", "en")]), None);
    assert_eq!(status(&[("accept-language", "de"), ("if-none-match", "\"2\"")]), Some(200));
    assert_eq!(status(&[("accept-language", "de"), ("if-none-match", "\"1\"")]), Some(304));
}

#[tokio::test]
async fn versions_share_a_cache_that_ends_with_the_last_of_them() {
    let caches = FunctionCaches::new(Purges::new());
    let first = open(&caches, "shop", "app");
    put(&first, "a", &[], 1).await;
    assert!(has(&open(&caches, "shop", "app"), "a"));
    assert!(!has(&open(&caches, "shop", "other"), "a") && !has(&open(&caches, "other", "app"), "a"));

    drop(first);
    assert_eq!(caches.bytes.load(Ordering::Relaxed), 0);
    assert!(!has(&open(&caches, "shop", "app"), "a"));
}

#[tokio::test]
async fn a_flood_evicts_only_the_least_recently_used_entries_of_its_own_namespace() {
    const MIB: usize = 1 << 20;
    let caches = FunctionCaches::new(Purges::new());
    let quiet = open(&caches, "quiet", "app");
    for number in 0..40 {
        put(&quiet, &number.to_string(), &[], MIB).await;
        assert!(has(&quiet, "0"));
    }
    assert!(!has(&quiet, "1"));
    let quiet_bytes = quiet.entries.lock().bytes();
    assert!((FUNCTION_BYTES - 2 * MIB as u64..=FUNCTION_BYTES).contains(&quiet_bytes));

    // Each of these functions is smaller than the quiet one.
    let flood: Vec<_> = (0..20).map(|number| open(&caches, "flood", &format!("app-{number}"))).collect();
    for cache in &flood {
        put(cache, "a", &[], 8 * MIB).await;
        assert!(caches.bytes.load(Ordering::Relaxed) <= NODE_BYTES);
    }
    assert_eq!(quiet.entries.lock().bytes(), quiet_bytes);
    assert_eq!(flood.iter().filter(|cache| has(cache, "a")).count(), 12);
}

#[tokio::test(start_paused = true)]
async fn bodies_that_calls_still_read_count_after_their_eviction() {
    const MIB: usize = 1 << 20;
    let caches = FunctionCaches::new(Purges::new());
    let cache = open(&caches, "shop", "app");
    let mut unread = Vec::new();
    for number in 0..64 {
        put(&cache, &number.to_string(), &[], MIB).await;
        unread.extend(cache.get(&named(&number.to_string()), &HeaderMap::new()));
    }
    assert!((24..=32).contains(&unread.len()), "{}", unread.len());

    drop(unread);
    put(&cache, "next", &[], MIB).await;
    assert!(has(&cache, "next"));
    drop(cache);
    assert_eq!(caches.bytes.load(Ordering::Relaxed), 0);
}

/// Sends a request below `/v1/cache`, and returns the status and the body.
async fn ask(cache: &FunctionCache, line: &str, body: &'static str, call: Option<CallStart>) -> (u16, String) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(format!("/v1/cache{path}")).header("cache-tag", "a, b");
    let request = request.header("content-length", body.len()).header("user-agent", "curl");
    let response = cache.answer::<&str>(request.body(whole_body(body.into())).unwrap(), call).await;
    assert!(!response.headers().contains_key("user-agent"));
    let status = response.status().as_u16();
    (status, String::from_utf8(response.collect().await.unwrap().to_bytes().into()).unwrap())
}

#[tokio::test]
async fn a_purge_drops_what_the_functions_of_its_namespace_have_stored_or_fetched() {
    for selection in [
        r#"{"urls": ["https://login.example/keys"]}"#,
        r#"{"prefixes": ["https://login.example/"]}"#,
        r#"{"tags": ["b"]}"#,
        r#"{"functions": ["app"]}"#,
    ] {
        let origin = Origin::new(&[("cache-control", "max-age=60"), ("cache-tag", "b")]);
        let caches = &origin.cache.node;
        let entry = format!("?url={URL}&name=other");
        let fetch =
            || origin.cache.fetch(request(Method::GET, &[("cache-control", "only-if-cached")]), |_| async { Err(()) });
        let answer = |_| async { Ok::<_, ()>(response(origin.headers, TestBody::default())) };
        origin.cache.fetch(request(Method::GET, &[]), answer).await.unwrap();
        assert_eq!(ask(&origin.cache, &format!("PUT {entry}"), "kept", None).await.0, 204);

        assert_eq!(ask(&open(caches, "foreign", "app"), "POST /purge", selection, None).await.0, 200);
        assert_eq!(ask(&origin.cache, &format!("GET {entry}"), "", None).await, (200, "kept".to_owned()));
        assert_eq!(fetch().await.unwrap().status(), 200);

        assert_eq!(ask(&open(caches, "shop", "admin"), "POST /purge", selection, None).await.0, 200);
        assert_eq!(ask(&origin.cache, &format!("GET {entry}"), "", None).await.0, 504, "{selection}");
        assert_eq!(fetch().await.unwrap().status(), 504, "{selection}");
    }
}

#[tokio::test]
async fn a_delete_leaves_the_other_caches_of_functions_and_reaches_routes_only_from_the_default_one() {
    let caches = FunctionCaches::new(Purges::new());
    let [own, other] = ["app", "other"].map(|name| open(&caches, "shop", name));
    let route = own.watch_purges(CacheSubject::new(&other.function.name).with_url(URL));
    let entries = [(&own, "&name=n"), (&own, ""), (&other, "")];
    for (cache, name) in entries {
        ask(cache, &format!("PUT ?url={URL}{name}"), "kept", None).await;
    }
    for (deleted, expected, reaches_routes) in [("&name=n", [504, 200, 200], false), ("", [504, 504, 200], true)] {
        assert_eq!(ask(&own, &format!("DELETE ?url={URL}{deleted}"), "", None).await.0, 204);
        for ((cache, name), status) in entries.into_iter().zip(expected) {
            assert_eq!(ask(cache, &format!("GET ?url={URL}{name}"), "", None).await.0, status);
        }
        assert_eq!(route.is_purged(), reaches_routes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_running_during_a_purge_stores_only_after_its_own() {
    let cache = open(&FunctionCaches::new(Purges::new()), "shop", "app");
    let start_call = async || {
        advance(SECOND).await;
        Instant::now()
    };
    let early = start_call().await;
    let purging = start_call().await;
    ask(&cache, "POST /purge", r#"{"tags": ["a"]}"#, Some(CallStart::Exact(purging))).await;
    let late = start_call().await;

    for (call, status) in [
        (CallStart::Exact(early), 504),
        (CallStart::Exact(purging), 200),
        (CallStart::Earliest(purging), 504),
        (CallStart::Exact(late), 200),
    ] {
        ask(&cache, "PUT ?url=/a", "value", Some(call)).await;
        assert_eq!(ask(&cache, "GET ?url=/a", "", None).await.0, status, "{call:?}");
    }
}

#[tokio::test]
async fn invalid_requests_are_refused_with_their_reason() {
    let cache = open(&FunctionCaches::new(Purges::new()), "shop", "app");
    for (line, body, reason) in [
        ("GET /purge", "", "expected POST cache/purge"),
        ("GET ?name=a", "", "expected cache?url=URL"),
        ("GET ?url=/a&ttl=1", "", "unknown parameter"),
        ("POST /purge", r#"{"purgeEverything": true}"#, "unknown field"),
    ] {
        let (status, document) = ask(&cache, line, body, None).await;
        assert!(status == 400 && document.contains(reason), "{line}: {document}");
    }
}
