//! A reply in the cache, and the state of its background refresh.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use onrush_invoke::{Body, LoadReport, Reply};
use tokio::time::Instant;

use crate::{
    byte_range::wants_range,
    cache_status::CacheStatus,
    cacheability::ReplyHead,
    cached_buffer::CachedBuffer,
    conditional::is_conditional,
    freshness::ReplyLifetime,
    shared_reply::{ReplyContent, RequestHead, SharedReply, adapt_response, new_response},
    validity::Validity,
};

pub(crate) struct CachedReply {
    pub(crate) head: Arc<ReplyHead>,
    body: Arc<CachedBuffer>,
    pub(crate) lifetime: ReplyLifetime,
    validity: Validity,
    node: Arc<str>,
    received_at: Instant,
    /// The headers with `Age` and `Cache-Status` already in place, so that a hit never has to grow the map.
    hit_headers: HeaderMap,
    is_refreshing: AtomicBool,
    /// No refresh starts before this time after a failed one, in milliseconds since `received_at`.
    retry_at_ms: AtomicU64,
    /// Set while a compressed form is made, and for good if the reply has none.
    is_compressing: AtomicBool,
    /// Part of the keys of its compressed forms.
    pub(crate) id: u64,
}

/// Approximate memory of an entry besides its bytes: the struct and its place in the map.
const ENTRY_OVERHEAD: usize = 1_024;
/// Approximate memory of a header besides its bytes.
const HEADER_OVERHEAD: usize = 160;

impl CachedReply {
    pub(crate) fn new(
        head: &ReplyHead,
        body: Arc<CachedBuffer>,
        node: Arc<str>,
        lifetime: ReplyLifetime,
        validity: Validity,
        id: u64,
    ) -> Self {
        let head = Arc::new(head.to_compact());
        let mut hit_headers = head.headers.clone();
        hit_headers.insert(header::AGE, HeaderValue::from_static("0"));
        if !hit_headers.contains_key(header::CACHE_STATUS) {
            hit_headers.insert(header::CACHE_STATUS, HeaderValue::from_static(""));
        }
        Self {
            head,
            body,
            lifetime,
            validity,
            node,
            received_at: Instant::now(),
            hit_headers,
            is_refreshing: AtomicBool::new(false),
            retry_at_ms: AtomicU64::new(0),
            is_compressing: AtomicBool::new(false),
            id,
        }
    }

    /// The same reply with another encoding.
    pub(crate) fn with_content(&self, head: &ReplyHead, body: Arc<CachedBuffer>) -> Self {
        let form = Self::new(head, body, Arc::clone(&self.node), self.lifetime, self.validity.clone(), self.id);
        Self { received_at: self.received_at, ..form }
    }

    /// Claims the making of a compressed form, and returns the response to compress. `None` while another call does
    /// it.
    pub(crate) fn try_begin_compression(&self) -> Option<Response<Body>> {
        if self.is_compressing.load(Ordering::Relaxed) {
            return None;
        }
        let is_first = !self.is_compressing.swap(true, Ordering::Relaxed);
        is_first.then(|| new_response(self.head.status, self.head.headers.clone(), self.body.to_body()))
    }

    pub(crate) fn end_compression(&self) {
        self.is_compressing.store(false, Ordering::Relaxed);
    }

    /// Bytes of memory that the entry takes.
    pub(crate) fn weight(&self) -> u32 {
        // Both header maps count: they share the bytes of values, but not the rest.
        let headers = self.head.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD);
        u32::try_from(ENTRY_OVERHEAD + self.validity.size() + self.body.size() + headers.sum::<usize>())
            .unwrap_or(u32::MAX)
    }

    pub(crate) fn age(&self, now: Instant) -> Duration {
        self.lifetime.initial_age + now.saturating_duration_since(self.received_at)
    }

    /// The reply to a call that the cache answers.
    pub(crate) fn to_hit(&self, method: &Method, request: &HeaderMap, now: Instant, load: LoadReport) -> Reply {
        let age = self.age(now);
        let cache_status = CacheStatus { ttl: Some(self.lifetime.ttl(age)), ..CacheStatus::default() };
        let is_plain_get = *method == Method::GET && !is_conditional(request) && !wants_range(method, request);
        let mut headers = self.hit_headers.clone();
        headers.insert(header::AGE, HeaderValue::from(age.as_secs()));
        let body = self.body.to_body();
        let response = if is_plain_get {
            let earlier = self.head.headers.get_all(header::CACHE_STATUS);
            headers.insert(header::CACHE_STATUS, cache_status.to_value(earlier));
            new_response(self.head.status, headers, body)
        } else {
            if !self.head.headers.contains_key(header::CACHE_STATUS) {
                headers.remove(header::CACHE_STATUS);
            }
            let response = new_response(self.head.status, headers, body);
            adapt_response(method, request, response, cache_status)
        };
        Reply { response, node: self.node.clone(), load }
    }

    /// The reply to all calls that share an execution which did not produce a newer reply. `forward_status` is what
    /// the function answered.
    pub(crate) fn to_shared(
        &self,
        request: Arc<RequestHead>,
        now: Instant,
        forward_status: StatusCode,
        stored: bool,
    ) -> SharedReply {
        let age = self.age(now);
        let ttl = Some(self.lifetime.ttl(age));
        SharedReply {
            head: Arc::clone(&self.head),
            content: ReplyContent::Stored(Arc::clone(&self.body)),
            node: self.node.clone(),
            request,
            age: Some(age),
            cache_status: CacheStatus { forward_status: Some(forward_status), ttl, stored, ..CacheStatus::default() },
            validity: self.validity.clone(),
            is_reusable: self.lifetime.is_reusable() || self.lifetime.covers_error(age),
        }
    }

    /// The same body after a successful validation.
    pub(crate) fn freshened(
        &self,
        head: &ReplyHead,
        node: Arc<str>,
        lifetime: ReplyLifetime,
        validity: Validity,
        id: u64,
    ) -> Self {
        Self::new(head, Arc::clone(&self.body), node, lifetime, validity, id)
    }

    /// Whether a write or a purge has made the reply invalid.
    pub(crate) fn is_outdated(&self) -> bool {
        self.validity.is_outdated()
    }

    /// Claims the refresh of this reply. Returns `false` while another call does it, or shortly after one has failed.
    pub(crate) fn try_begin_refresh(&self, now: Instant) -> bool {
        !self.is_refresh_paused(now) && !self.is_refreshing.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn end_refresh(&self) {
        self.is_refreshing.store(false, Ordering::Relaxed);
    }

    pub(crate) fn pause_refresh(&self, now: Instant, pause: Duration) {
        let until = now.saturating_duration_since(self.received_at) + pause;
        self.retry_at_ms.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Whether the last attempt to get a newer reply has just failed.
    pub(crate) fn is_refresh_paused(&self, now: Instant) -> bool {
        let retry_at_ms = self.retry_at_ms.load(Ordering::Relaxed);
        retry_at_ms > 0 && now.saturating_duration_since(self.received_at).as_millis() < u128::from(retry_at_ms)
    }
}
