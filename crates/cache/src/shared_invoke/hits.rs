//! Answers calls with stored replies, and refreshes stale ones in the background.

use std::{sync::Arc, time::Duration};

use http::{HeaderMap, Method};
use onrush_invoke::{Deadline, Reply, SharingKey, SharingOptions};
use onrush_types::InvocationId;
use tokio::time::Instant;

use super::{CacheOutcome, CacheQuery, CachingInvoke, coalescing, copy_invocation, read_request_control};
use crate::{
    cache_status::ForwardReason,
    cached_reply::CachedReply,
    execution::{BackgroundRefresh, Execution, SharedCall},
    flight::FlightRole,
    freshness::ReuseDecision,
    reply_cache::CacheLookup,
};

/// Deadline of a background refresh if the route sets no timeout.
const DEFAULT_REFRESH_TIMEOUT: Duration = Duration::from_secs(30);

impl CachingInvoke {
    /// Answers a call from the cache, if the stored reply may be reused, and starts a background refresh if it is
    /// stale.
    pub(super) fn try_cache(&self, found: &CacheLookup, query: CacheQuery<'_>) -> CacheOutcome {
        if query.sharing.cache.is_none() {
            return CacheOutcome::Forward { stale: None, reason: ForwardReason::Miss };
        }
        let reply = match &found.reply {
            Ok(reply) => reply,
            Err(reason) => return CacheOutcome::Forward { stale: None, reason: *reason },
        };
        let now = Instant::now();
        let age = reply.age(now);
        let request_control = query.request_control;
        let is_hit = match reply.lifetime.reuse(age, request_control) {
            ReuseDecision::Serve => {
                self.context.metrics.hits.increment(1);
                true
            }
            ReuseDecision::ServeAndRefresh => {
                // The new reply must not be stored for a request with `no-store`.
                if !request_control.no_store {
                    self.refresh(found.variant_key, reply, query);
                }
                self.context.metrics.stale_hits.increment(1);
                true
            }
            // `stale-if-error`, shortly after a failure: the function is not asked again for every call.
            ReuseDecision::Validate => {
                let covers_error =
                    reply.is_refresh_paused(now) && reply.lifetime.covers_error(age) && !request_control.no_cache;
                self.context.metrics.stale_hits.increment(u64::from(covers_error));
                covers_error
            }
        };
        if is_hit {
            let request = &query.call.request;
            return CacheOutcome::Hit(self.serve_stored(
                reply,
                query.sharing,
                request.method(),
                request.headers(),
                now,
            ));
        }
        let is_fresh = age < reply.lifetime.fresh_for && !reply.lifetime.always_validate;
        let reason = if request_control.no_cache || is_fresh { ForwardReason::Request } else { ForwardReason::Stale };
        CacheOutcome::Forward { stale: Some(Arc::clone(reply)), reason }
    }

    /// Looks for a reply that was stored after [`Self::try_cache`].
    pub(super) fn find_fresh(&self, query: CacheQuery<'_>) -> Option<Reply> {
        query.sharing.cache.as_ref()?;
        let request = &query.call.request;
        let reply = self.context.replies.find(query.sharing.key, request.headers()).reply.ok()?;
        self.serve_if_fresh(&reply, query.sharing, request.method(), request.headers())
    }

    pub(super) fn serve_if_fresh(
        &self,
        reply: &Arc<CachedReply>,
        sharing: &SharingOptions,
        method: &Method,
        headers: &HeaderMap,
    ) -> Option<Reply> {
        let now = Instant::now();
        if reply.lifetime.reuse(reply.age(now), &read_request_control(sharing, headers)) != ReuseDecision::Serve {
            return None;
        }
        self.context.metrics.hits.increment(1);
        Some(self.serve_stored(reply, sharing, method, headers, now))
    }

    /// Fetches a newer reply in the background, unless a refresh is running, has just failed, or all slots are taken.
    fn refresh(&self, variant_key: SharingKey, reply: &Arc<CachedReply>, query: CacheQuery<'_>) {
        let sharing = query.sharing;
        let deadline = Deadline::after(sharing.timeout.unwrap_or(DEFAULT_REFRESH_TIMEOUT));
        let Some(invocation) = copy_invocation(query.call, InvocationId::new(), deadline) else { return };
        if self.context.stop.is_cancelled() || !reply.try_begin_refresh(Instant::now()) {
            return;
        }
        let Ok(permit) = Arc::clone(&self.context.refresh_slots).try_acquire_owned() else {
            return reply.end_refresh();
        };
        let refresh = BackgroundRefresh { reply: Arc::clone(reply), _permit: permit };
        let observe = || self.context.observe(query);
        let role = self.context.flights.join_or_lead(variant_key, observe, coalescing(sharing), || None::<()>);
        // Otherwise another call is executing, or the limit is reached. Dropping `refresh` lets a later call try.
        let FlightRole::Lead(flight, watcher) = role else { return };
        let stale = Some(Arc::clone(reply));
        let sharing = Box::new(sharing.clone());
        let mut call = SharedCall::new(&invocation, sharing, variant_key, stale, *query.request_control);
        call.refresh = Some(refresh);
        let context = Arc::clone(&self.context);
        let started_at = Instant::now();
        let execution = Execution { context, flight, call, leader: None, started_at, is_earlier_version: false };
        tokio::spawn(async move {
            execution.run(invocation).await;
            // Kept until now, so that the refresh goes on without other watchers.
            drop(watcher);
        });
    }
}
