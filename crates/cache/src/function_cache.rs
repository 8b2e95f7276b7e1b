//! The responses that a node keeps for each function: those to its outgoing requests, and those that it stores itself.
//!
//! Instances forget everything after a call, so without this store a burst of calls is a burst of identical requests
//! to other services.
mod fetch; // outgoing requests
mod http_api; // `caches` and purges, for code
mod receive; // reads a body into memory, if it fits
mod table; // the entries of one function
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use onrush_invoke::{CacheOptions, CallStart, SharingKey};
use onrush_seams::{SystemClock, WallClock};
use onrush_system::ByteBudget;
use onrush_types::{FunctionName, Label};
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::fetch::whole_body;
use self::{
    receive::receive_body,
    table::{Entry, EntryKey, EntryTable, StoredResponse},
};
use crate::{
    cache_control::CacheControl,
    cacheability::{ReplyHead, record_date},
    conditional::is_not_modified,
    freshness::{ReceivedReply, ReplyLifetime},
    metrics::FunctionCacheMetrics,
    purge::{CacheSubject, EntryName, PurgeWatch, Purges},
};

/// The largest body that is stored.
const RESPONSE_BYTES: u64 = 8 << 20;
/// The entries of one function, with evicted bodies that calls still read; and, once more, its bodies that are being
/// received.
const FUNCTION_BYTES: u64 = 32 << 20;
/// The entries of all functions.
const NODE_BYTES: u64 = 128 << 20;
/// The bodies of all functions that are being received.
const NODE_RECEIVING_BYTES: u64 = 64 << 20;
/// The least that a full node evicts, so that it need not compare all functions for each new entry.
const EVICTION_BYTES: u64 = 1 << 20;

/// The lifetime of a response that a function stores without stating one, as on Workers.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(2 * 3_600);
/// With this value, [`ReplyLifetime::compute`] neither shortens nor extends a lifetime.
const NO_JITTER: u64 = 10;

/// The body of a request or response of a function.
pub type FunctionBody<E> = UnsyncBoxBody<Bytes, E>;

/// The caches of all functions on a node, and their common limits.
pub struct FunctionCaches {
    functions: Mutex<HashMap<FunctionName, Weak<FunctionCache>>>,
    bytes: AtomicU64,
    receiving: Arc<ByteBudget>,
    metrics: FunctionCacheMetrics,
    purges: Arc<Purges>,
}

/// The cache of one function. Its entries are dropped with the last handle.
pub struct FunctionCache {
    node: Arc<FunctionCaches>,
    function: FunctionName,
    entries: Mutex<EntryTable>,
    receiving: Arc<ByteBudget>,
    /// The request that holds one of these locks is sent, and identical ones wait.
    fetch_locks: Mutex<HashMap<EntryKey, Weak<tokio::sync::Mutex<()>>>>,
}

impl FunctionCaches {
    /// Empty caches.
    pub fn new(purges: Arc<Purges>) -> Arc<Self> {
        Arc::new(Self {
            functions: Mutex::default(),
            bytes: AtomicU64::new(0),
            receiving: ByteBudget::named("fetched_replies", NODE_RECEIVING_BYTES),
            metrics: FunctionCacheMetrics::new(),
            purges,
        })
    }

    /// The cache of a function, which its versions share.
    pub fn open(self: &Arc<Self>, function: &FunctionName) -> Arc<FunctionCache> {
        let mut functions = self.functions.lock();
        if let Some(cache) = functions.get(function).and_then(Weak::upgrade) {
            return cache;
        }
        let cache = Arc::new(FunctionCache {
            node: Arc::clone(self),
            function: function.clone(),
            entries: Mutex::default(),
            receiving: ByteBudget::new(FUNCTION_BYTES),
            fetch_locks: Mutex::default(),
        });
        functions.retain(|_, cache| cache.strong_count() > 0);
        functions.insert(function.clone(), Arc::downgrade(&cache));
        cache
    }

    /// Evicts from the largest function of the largest namespace, so that a flood loses only its own entries (P15).
    fn enforce_limit(&self) {
        while self.bytes.load(Ordering::Relaxed) > NODE_BYTES {
            let Some(largest) = self.find_largest() else { return };
            largest.change_entries(|entries| entries.shrink_to(entries.bytes().saturating_sub(EVICTION_BYTES)));
        }
    }

    fn find_largest(&self) -> Option<Arc<FunctionCache>> {
        let caches: Vec<_> = self.functions.lock().values().filter_map(Weak::upgrade).collect();
        let sizes: Vec<_> = caches.iter().map(|cache| (cache, cache.change_entries(|table| table.bytes()))).collect();
        let mut namespaces: HashMap<&Label, u64> = HashMap::new();
        for (cache, bytes) in &sizes {
            *namespaces.entry(&cache.function.namespace).or_default() += bytes;
        }
        let used = sizes.iter().filter(|(cache, _)| !cache.entries.lock().is_empty());
        let (largest, _) = used.max_by_key(|(cache, bytes)| (namespaces[&cache.function.namespace], *bytes))?;
        Some(Arc::clone(largest))
    }
}

impl FunctionCache {
    /// The fresh response that [`Self::put`] has stored under `name`, if it fits the request's headers. It has an
    /// `Age`, and is a `304` if the request's conditions say so.
    fn get(&self, name: &EntryName, request: &HeaderMap) -> Option<Response<Bytes>> {
        let now = Instant::now();
        let stored = self.find_response(&EntryKey::named(name), now).filter(|stored| stored.is_for(request));
        let metrics = &self.node.metrics;
        if stored.is_some() { &metrics.match_hits } else { &metrics.match_misses }.increment(1);

        let mut response = stored?.to_response(now);
        if is_not_modified(&Method::GET, request, response.status(), response.headers()) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response.headers_mut().remove(header::CONTENT_LENGTH);
            response.body_mut().clear();
        }
        Some(response)
    }

    /// Stores a response with a `Content-Length` under `name`, if its headers allow that and it fits. Otherwise it only
    /// removes the earlier response. `request` has the headers that the response varies by. A response is not
    /// stored either if it was purged during its `call`, which may have made it from older data.
    async fn put<E: Send + Unpin + 'static>(
        &self,
        name: &EntryName,
        request: &HeaderMap,
        response: Response<FunctionBody<E>>,
        call: Option<CallStart>,
    ) {
        let key = EntryKey::named(name);
        let (parts, body) = response.into_parts();
        let head = read_head(parts.status, &parts.headers);
        let lifetime = compute_lifetime(&head, Some(DEFAULT_LIFETIME), Duration::ZERO);
        let purges =
            self.watch_purges(CacheSubject::new(&self.function.name).with_entry(name).with_tags(&head.headers));
        if let Some(lifetime) = lifetime
            && !call.is_some_and(|call| purges.was_purged_during(call))
            && self.has_room()
            && let Some(length) = head.content_length()
            && let Ok(body) = receive_body(body, Some(length), [&self.receiving, &self.node.receiving]).await
            // The body of an instance that has trapped ends without an error.
            && body.len() as u64 == length
        {
            self.insert(key, Entry::Response(StoredResponse::new(&head, body, lifetime, request, purges)));
        } else {
            self.remove(name);
        }
    }

    /// Removes a response on all nodes. Returns whether this node had a fresh one.
    async fn delete(&self, name: &EntryName, call: Option<CallStart>) -> bool {
        let was_stored = self.remove(name);
        self.node.purges.purge_entry(&self.function, name, call).await;
        was_stored
    }

    fn watch_purges(&self, subject: CacheSubject) -> PurgeWatch {
        self.node.purges.mark(&self.function.namespace).watch(subject)
    }

    /// Returns whether a fresh response was stored under `name`.
    fn remove(&self, name: &EntryName) -> bool {
        let removed = self.change_entries(|entries| entries.remove(&EntryKey::named(name)));
        removed.is_some_and(|entry| !entry.is_expired(Instant::now()))
    }

    fn find_response(&self, key: &EntryKey, now: Instant) -> Option<Arc<StoredResponse>> {
        match self.change_entries(|entries| entries.get(key, now))? {
            Entry::Response(stored) => Some(stored),
            Entry::HitForMiss { .. } => None,
        }
    }

    /// Whether the evicted bodies that calls still read leave space for another one.
    fn has_room(&self) -> bool {
        self.change_entries(|entries| entries.held_bytes()) + RESPONSE_BYTES < FUNCTION_BYTES
    }

    fn insert(&self, key: EntryKey, entry: Entry) {
        self.change_entries(|entries| {
            entries.insert(key, entry);
            entries.shrink_to(FUNCTION_BYTES);
        });
        self.node.enforce_limit();
    }

    /// Keeps the node's total up to date.
    fn change_entries<T>(&self, change: impl FnOnce(&mut EntryTable) -> T) -> T {
        let mut entries = self.entries.lock();
        let before = entries.bytes();
        entries.release_read_bodies();
        let result = change(&mut entries);
        if entries.bytes() != before {
            let difference = entries.bytes().wrapping_sub(before);
            let total = self.node.bytes.fetch_add(difference, Ordering::Relaxed).wrapping_add(difference);
            #[allow(clippy::cast_precision_loss, reason = "a gauge")]
            self.node.metrics.bytes.set(total as f64);
        }
        result
    }
}

impl Drop for FunctionCache {
    fn drop(&mut self) {
        self.change_entries(std::mem::take);
    }
}

fn read_head(status: StatusCode, headers: &HeaderMap) -> ReplyHead {
    let mut headers = headers.clone();
    record_date(&mut headers, wall_time());
    ReplyHead::new(status, headers)
}

/// `None` unless the response may be shared and is fresh.
fn compute_lifetime(head: &ReplyHead, default: Option<Duration>, response_delay: Duration) -> Option<ReplyLifetime> {
    head.shareable_vary()?;
    let ReplyHead { status, headers, cache_control, .. } = head;
    let received =
        ReceivedReply { status: *status, headers, cache_control, now: wall_time(), response_delay, jitter: NO_JITTER };
    let options = CacheOptions {
        obey_request: true,
        ttl: default,
        stale_while_revalidate: None,
        stale_if_error: None,
        hit_for_miss: Duration::ZERO,
    };
    let lifetime = ReplyLifetime::compute(&received, &options)?;
    lifetime.is_fresh(lifetime.initial_age, &CacheControl::default()).then_some(lifetime)
}

fn wall_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(SystemClock.now_ms())
}

fn hash_fields(fields: &[&str]) -> SharingKey {
    let mut hash = blake3::Hasher::new();
    for part in fields {
        hash.update(part.as_bytes()).update(b"\n");
    }
    SharingKey(hash.finalize().into())
}
