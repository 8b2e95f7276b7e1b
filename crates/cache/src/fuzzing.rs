//! Entry points for fuzzing, called by `fuzz/`: the caching rules on arbitrary headers. They panic if an invariant is
//! violated.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use onrush_invoke::{CacheOptions, SharingKey};

pub use crate::purge::fuzzing::{check_purge, purge_seeds};
use crate::{
    cache_control::CacheControl,
    conditional::is_not_modified,
    freshness::{ReceivedReply, ReplyLifetime, ReuseDecision},
    vary::{VaryBy, requests_match, variant_key},
};

/// Input: request headers, an empty line, reply headers. Whatever they say, times stay in range and a directive that
/// forbids sharing prevails over all others.
pub fn check_caching(bytes: &[u8]) {
    let end = bytes.windows(2).position(|two| two == b"\n\n").unwrap_or(bytes.len());
    let request = headers(&bytes[..end]);
    let reply = headers(&bytes[end..]);
    let request_control = CacheControl::from_request(&request);
    let cache_control = CacheControl::from_reply(&reply);
    let mut stricter = reply.clone();
    if stricter.try_append(header::CACHE_CONTROL, HeaderValue::from_static("no-store, private, max-age=0")).is_ok() {
        let parsed = CacheControl::from_reply(&stricter);
        assert!(parsed.no_store && parsed.private && parsed.max_age == Some(Duration::ZERO));
    }
    is_not_modified(&Method::GET, &request, StatusCode::OK, &reply);
    if let VaryBy::Headers(names) = VaryBy::from_reply(&reply) {
        let key = |headers| variant_key(SharingKey([7; 32]), &names, headers);
        assert!(
            !requests_match(&names, &request, &reply) || key(&request) == key(&reply),
            "matching requests have the same key"
        );
    }
    let second = Some(Duration::from_secs(1));
    let caching = CacheOptions {
        obey_request: true,
        ttl: second,
        stale_while_revalidate: second,
        stale_if_error: second,
        hit_for_miss: Duration::ZERO,
    };
    let received = ReceivedReply {
        status: StatusCode::OK,
        headers: &reply,
        cache_control: &cache_control,
        now: SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000),
        response_delay: Duration::from_millis(3),
        jitter: bytes.len() as u64,
    };
    let Some(lifetime) = ReplyLifetime::compute(&received, &caching) else { return };
    lifetime.retention(true, Duration::from_secs(60));
    for age in [Duration::ZERO, lifetime.initial_age, Duration::from_secs(u64::from(u32::MAX))] {
        lifetime.ttl(age);
        lifetime.covers_error(age);
        let decision = lifetime.reuse(age, &request_control);
        assert!(decision == ReuseDecision::Validate || !cache_control.no_cache, "`no-cache` demands validation");
    }
}

fn headers(lines: &[u8]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for line in lines.split(|byte| *byte == b'\n') {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let name = HeaderName::from_bytes(&line[..colon]);
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii())) {
            headers.try_append(name, value).ok();
        }
    }
    headers
}

/// Seed inputs: typical headers of clients and functions.
pub fn caching_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "cache-control: no-cache, max-stale=9, min-fresh=1\nif-none-match: W/\"a\", \"b\"\n\n\
         cache-control: public, max-age=60, stale-while-revalidate=9\netag: \"b\"\nvary: accept, accept-language\nage: 7",
        "pragma: no-cache\nif-modified-since: Sun, 06 Nov 1994 08:49:37 GMT\n\nexpires: Mon, 07 Nov 2094 08:49:37 GMT\n\
         date: Sun, 06 Nov 1994 08:49:37 GMT\nlast-modified: Sun, 06 Nov 1994 08:49:37 GMT",
        "\n\ncache-control: private=\"set-cookie, x\", s-maxage=99999999999999999999, no-cache=\"x\"\n\
         age: 99999999999999999999",
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}
