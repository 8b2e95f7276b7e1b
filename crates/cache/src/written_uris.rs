//! Requests that change a resource, such as PUT, make earlier replies for its URI invalid (RFC 9111, 4.4).
//!
//! The keys of replies are hashes of more than the URI, so the replies for a URI cannot be found. Instead, all replies
//! and executions for a URI share a counter of its writes, and are outdated when it has changed.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use http::{HeaderName, HeaderValue, Request, uri::PathAndQuery};
use onrush_invoke::SharingKey;

/// What the gateway has removed from the beginning of the path. Another route may not remove it.
pub(crate) const REMOVED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// The URIs with stored replies or running executions.
#[derive(Default)]
pub(crate) struct WrittenUris {
    states: Arc<UriStates>,
    /// Whether there has been any. Before that, writes cost nothing.
    is_used: AtomicBool,
}

type UriStates = Mutex<HashMap<SharingKey, Weak<UriState>>>;

/// Dropped with the last reply for its URI.
struct UriState {
    key: SharingKey,
    writes: AtomicU64,
    states: Arc<UriStates>,
}

/// A URI at the time of a request.
#[derive(Clone)]
pub(crate) struct UriVersion {
    state: Arc<UriState>,
    writes: u64,
}

/// The URI that a write changes when it succeeds.
pub(crate) struct WriteTarget(SharingKey);

impl WrittenUris {
    /// The current version of a request's URI.
    pub(crate) fn observe<B>(&self, request: &Request<B>) -> UriVersion {
        self.is_used.store(true, Ordering::Relaxed);
        let key = uri_key(request);
        let mut states = lock(&self.states);
        let state = states.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let state = Arc::new(UriState { key, writes: AtomicU64::new(0), states: Arc::clone(&self.states) });
            states.insert(key, Arc::downgrade(&state));
            state
        });
        let writes = state.writes.load(Ordering::Acquire);
        UriVersion { state, writes }
    }

    /// What a request changes, if its method is not safe and there can be replies to make invalid.
    pub(crate) fn write_target<B>(&self, request: &Request<B>) -> Option<WriteTarget> {
        let is_write = !request.method().is_safe() && self.is_used.load(Ordering::Relaxed);
        is_write.then(|| WriteTarget(uri_key(request)))
    }

    /// Makes all replies for a URI invalid that were requested before now.
    pub(crate) fn record_write(&self, WriteTarget(key): &WriteTarget) {
        // In a statement of its own, because dropping a state locks the table.
        let state = lock(&self.states).get(key).and_then(Weak::upgrade);
        if let Some(state) = state {
            state.writes.fetch_add(1, Ordering::Release);
        }
    }
}

impl UriVersion {
    /// Whether the resource has been changed since.
    pub(crate) fn is_outdated(&self) -> bool {
        self.state.writes.load(Ordering::Acquire) != self.writes
    }
}

impl Drop for UriState {
    fn drop(&mut self) {
        let mut states = lock(&self.states);
        // A new state may have taken the place of this one.
        if states.get(&self.key).is_some_and(|state| state.strong_count() == 0) {
            states.remove(&self.key);
        }
    }
}

fn lock(states: &UriStates) -> MutexGuard<'_, HashMap<SharingKey, Weak<UriState>>> {
    states.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A hash of the URI that the client has requested.
fn uri_key<B>(request: &Request<B>) -> SharingKey {
    let host = request.uri().authority().map(|host| host.as_str().to_ascii_lowercase()).unwrap_or_default();
    let prefix = request.headers().get(REMOVED_PREFIX).map_or(&[][..], HeaderValue::as_bytes);
    let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
    let mut hash = blake3::Hasher::new();
    for part in [host.as_bytes(), prefix, path.as_bytes()] {
        hash.update(part);
    }
    SharingKey(hash.finalize().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, uri: &str) -> Request<()> {
        Request::builder().method(method).uri(uri).body(()).unwrap()
    }

    #[test]
    fn a_write_outdates_what_was_requested_before_for_the_same_uri() {
        let uris = WrittenUris::default();
        let get = request("GET", "http://Shop.example/a?b");
        let put = request("PUT", "http://shop.example/a?b");
        assert!(uris.write_target(&put).is_none(), "there are no replies yet");
        let before = uris.observe(&get);
        let other = uris.observe(&request("GET", "http://shop.example/a"));
        assert!(uris.write_target(&get).is_none());
        uris.record_write(&uris.write_target(&put).unwrap());
        assert!(before.is_outdated() && !other.is_outdated() && !uris.observe(&get).is_outdated());
    }

    #[test]
    fn a_removed_prefix_belongs_to_the_uri() {
        let uris = WrittenUris::default();
        let mut get = request("GET", "http://shop.example/a");
        get.headers_mut().insert(REMOVED_PREFIX, HeaderValue::from_static("/api"));
        let before = uris.observe(&get);
        uris.record_write(&uris.write_target(&request("PUT", "http://shop.example/a")).unwrap());
        assert!(!before.is_outdated());
        uris.record_write(&uris.write_target(&request("PUT", "http://shop.example/api/a")).unwrap());
        assert!(before.is_outdated());
    }

    #[test]
    fn a_uri_is_forgotten_with_its_last_reply() {
        let uris = WrittenUris::default();
        let get = request("GET", "http://shop.example/a");
        let one = uris.observe(&get);
        let two = one.clone();
        drop(one);
        assert_eq!(lock(&uris.states).len(), 1);
        drop(two);
        assert!(lock(&uris.states).is_empty());
    }
}
