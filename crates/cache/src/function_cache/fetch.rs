//! The outgoing requests of a function, through its cache (RFC 9111). Only fresh responses are shared.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::{Instant, timeout},
};

use super::{
    FunctionBody, FunctionCache, compute_lifetime, read_head,
    receive::receive_body,
    table::{Entry, EntryKey, StoredResponse},
};
use crate::{
    cache_control::CacheControl,
    conditional::{is_conditional, is_shareable},
    purge::{CacheSubject, PurgeWatch},
};

/// How long a request waits for an identical one, before it is sent itself.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5);
/// How long identical requests do not wait for each other after a response that was not stored.
const HIT_FOR_MISS: Duration = Duration::from_secs(10);

impl FunctionCache {
    /// Answers a request from the cache, or passes it to `send`. Of concurrent identical requests, one is sent first,
    /// and the others get its response if that is stored.
    ///
    /// # Errors
    /// The error of `send`.
    pub async fn fetch<E, SendError, Sent>(
        &self,
        request: Request<FunctionBody<E>>,
        send: impl FnOnce(Request<FunctionBody<E>>) -> Sent,
    ) -> Result<Response<FunctionBody<E>>, SendError>
    where
        E: Send + Unpin + 'static,
        Sent: Future<Output = Result<Response<FunctionBody<E>>, SendError>>,
    {
        let key = EntryKey::fetched(request.uri(), request.headers());
        if !is_plain_get(request.method(), request.headers()) {
            let is_write = !request.method().is_safe();
            let response = send(request).await?;
            // RFC 9111, 4.4.
            if is_write && (response.status().is_success() || response.status().is_redirection()) {
                self.change_entries(|entries| entries.remove_resource(&key));
            }
            return Ok(response);
        }

        let headers = request.headers().clone();
        let control = CacheControl::from_request(&headers);
        let _leader = match self.find_or_lead(key, &headers, &control).await {
            FetchRole::Hit(response) => {
                self.node.metrics.fetch_hits.increment(1);
                return Ok(response.map(whole_body));
            }
            FetchRole::Send(_) if control.only_if_cached => return Ok(gateway_timeout()),
            FetchRole::Send(leader) => leader,
        };
        self.node.metrics.fetch_misses.increment(1);

        let sent_at = Instant::now();
        let purges = self.watch_purges(CacheSubject::new(&self.function.name).with_url(&request.uri().to_string()));
        let response = send(request).await.inspect_err(|_| self.mark_hit_for_miss(key))?;
        Ok(self.store_response(key, &headers, response, sent_at.elapsed(), &purges).await)
    }

    async fn find_or_lead(&self, key: EntryKey, request: &HeaderMap, control: &CacheControl) -> FetchRole {
        let find = || {
            let now = Instant::now();
            match self.change_entries(|entries| entries.get(&key, now))? {
                Entry::Response(stored) if stored.is_for(request) && stored.is_fresh(now, control) => {
                    Some(FetchRole::Hit(stored.to_response(now)))
                }
                Entry::Response(_) | Entry::HitForMiss { .. } => Some(FetchRole::Send(None)),
            }
        };
        if let Some(role) = find() {
            return role;
        }
        if control.no_cache || control.no_store || control.only_if_cached {
            return FetchRole::Send(None);
        }

        // If the call of a leader is cancelled, the next request in line finds nothing and takes its place.
        let leader = timeout(MAX_WAIT, self.fetch_lock(key).lock_owned()).await.ok();
        find().unwrap_or(FetchRole::Send(leader))
    }

    fn fetch_lock(&self, key: EntryKey) -> Arc<Mutex<()>> {
        let mut locks = self.fetch_locks.lock();
        if let Some(lock) = locks.get(&key).and_then(Weak::upgrade) {
            return lock;
        }
        let lock = Arc::default();
        locks.retain(|_, lock| lock.strong_count() > 0);
        locks.insert(key, Arc::downgrade(&lock));
        lock
    }

    /// Returns the response as it was received, whether it is stored or not.
    async fn store_response<E: Send + Unpin + 'static>(
        &self,
        key: EntryKey,
        request: &HeaderMap,
        response: Response<FunctionBody<E>>,
        response_delay: Duration,
        purges: &PurgeWatch,
    ) -> Response<FunctionBody<E>> {
        let head = read_head(response.status(), response.headers());
        let is_storable = head.is_storable(request, &CacheControl::from_request(request)) && self.has_room();
        let Some(lifetime) = compute_lifetime(&head, None, response_delay).filter(|_| is_storable) else {
            self.mark_hit_for_miss(key);
            return response;
        };

        let (parts, body) = response.into_parts();
        match receive_body(body, head.content_length(), [&self.receiving, &self.node.receiving]).await {
            Ok(content) => {
                let purges = purges.with_tags(&head.headers);
                self.insert(
                    key,
                    Entry::Response(StoredResponse::new(&head, content.clone(), lifetime, request, purges)),
                );
                Response::from_parts(parts, whole_body(content))
            }
            Err(body) => {
                self.mark_hit_for_miss(key);
                Response::from_parts(parts, body)
            }
        }
    }

    /// A response that is still fresh stays.
    fn mark_hit_for_miss(&self, key: EntryKey) {
        let now = Instant::now();
        if self.find_response(&key, now).is_none() {
            self.insert(key, Entry::HitForMiss { until: now + HIT_FOR_MISS });
        }
    }
}

enum FetchRole {
    Hit(Response<Bytes>),
    /// Identical requests wait as long as the guard lives.
    Send(Option<OwnedMutexGuard<()>>),
}

/// Whether a request is a `GET` without a body, a range or a condition.
fn is_plain_get(method: &Method, headers: &HeaderMap) -> bool {
    let has_body = headers.get(header::CONTENT_LENGTH).is_some_and(|length| length != "0");
    *method == Method::GET && !has_body && is_shareable(headers) && !is_conditional(headers)
}

/// A body that is in memory.
pub fn whole_body<E: 'static>(content: Bytes) -> FunctionBody<E> {
    Full::new(content).map_err(|never| match never {}).boxed_unsync()
}

/// The response to `only-if-cached` if nothing suitable is stored (RFC 9111, 5.2.1.7).
fn gateway_timeout<E: 'static>() -> Response<FunctionBody<E>> {
    let mut response = Response::new(whole_body(Bytes::new()));
    *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
    response
}
