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
        Self { cache: open(&FunctionCaches::new(), "shop", "app"), headers, requests: AtomicU32::new(0) }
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

async fn put(cache: &FunctionCache, name: &str, pairs: Pairs<'_>, length: usize) {
    let mut response = response(pairs, whole_body(vec![0; length].into()));
    response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
    cache.put(name, &headers(&[("accept-language", "de")]), response).await;
}

fn has(cache: &FunctionCache, name: &str) -> bool {
    cache.get(name, &headers(&[("accept-language", "de")])).is_some()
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
        assert_eq!(origin.cache.node.receiving.available(), NODE_RECEIVING_BYTES);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_response_lasts_as_long_as_its_headers_say() {
    let cache = open(&FunctionCaches::new(), "shop", "app");
    for (pairs, lifetime) in [(MINUTE, SECOND * 60), (&[], DEFAULT_LIFETIME)] {
        put(&cache, "a", pairs, 1).await;
        advance(lifetime - SECOND).await;
        assert_eq!(cache.get("a", &HeaderMap::new()).unwrap().headers()["age"], (lifetime.as_secs() - 1).to_string());
        advance(SECOND).await;
        assert!(!cache.delete("a"));
    }

    for pairs in [("cache-control", "private"), ("set-cookie", "id=1"), ("content-length", "2")] {
        put(&cache, "a", &[], 1).await;
        put(&cache, "a", &[pairs], 1).await;
        assert!(!has(&cache, "a"), "{pairs:?}");
    }
}

#[tokio::test]
async fn a_match_obeys_vary_and_conditions() {
    let cache = open(&FunctionCaches::new(), "shop", "app");
    put(&cache, "a", &[("vary", "accept-language"), ("etag", "\"1\"")], 1).await;
    let status = |pairs: Pairs<'_>| cache.get("a", &headers(pairs)).map(|response| response.status().as_u16());
    assert_eq!(status(&[("accept-language", "en")]), None);
    assert_eq!(status(&[("accept-language", "de"), ("if-none-match", "\"2\"")]), Some(200));
    assert_eq!(status(&[("accept-language", "de"), ("if-none-match", "\"1\"")]), Some(304));
}

#[tokio::test]
async fn versions_share_a_cache_that_ends_with_the_last_of_them() {
    let caches = FunctionCaches::new();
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
    let caches = FunctionCaches::new();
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
    let caches = FunctionCaches::new();
    let cache = open(&caches, "shop", "app");
    let mut unread = Vec::new();
    for number in 0..64 {
        put(&cache, &number.to_string(), &[], MIB).await;
        unread.extend(cache.get(&number.to_string(), &HeaderMap::new()));
    }
    assert!((24..=32).contains(&unread.len()), "{}", unread.len());

    drop(unread);
    put(&cache, "next", &[], MIB).await;
    assert!(has(&cache, "next"));
    drop(cache);
    assert_eq!(caches.bytes.load(Ordering::Relaxed), 0);
}
