//! Passes a reply to the leader, to the waiting calls and to the cache.
//!
//! - Known, small length: all calls stream the body while it is received.
//! - Unknown length: the leader streams it, the others get it when it is complete.
//! - Too large: the leader gets it alone, the others run on their own.
//!
//! A range needs the length. Where that is unknown, a leader with `Range` is treated like the others.
//!
//! A slow reader therefore neither delays other calls nor makes memory grow.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use onrush_invoke::{Body, BodyError, Deadline, LoadReport, Reply, SharingKey};
use onrush_types::Code;
use tokio::time::Instant;

use super::{
    Execution, LeaderReply,
    collect::{BodyPump, Collected, PartialBody, PumpOutcome, collect_available},
    wait_until_abandoned,
};
use crate::{
    broadcast_body::BroadcastBody,
    byte_range::{known_length, wants_range},
    cache_status::CacheStatus,
    cacheability::ReplyHead,
    cached_buffer::UNTRACKED_BYTES,
    cached_reply::CachedReply,
    flight::FlightState,
    freshness::ReplyLifetime,
    reply_cache::HitForMiss,
    shared_invoke::coalescing,
    shared_reply::{ReplyContent, RequestHead, SharedReply, new_response},
    validity::Validity,
};

/// A shareable reply whose body is still to be received.
struct PendingReply {
    head: Arc<ReplyHead>,
    node: Arc<str>,
    variant_key: SharingKey,
    /// Set if the reply is to be stored.
    lifetime: Option<ReplyLifetime>,
    validity: Validity,
}

/// A reply that the cache has taken.
struct StoredReply {
    cache_status: CacheStatus,
    /// The cache's copy of the body, unless too much is lent.
    content: Option<Bytes>,
}

impl Execution {
    pub(super) async fn deliver(&mut self, reply: Reply) {
        let Reply { response, node, .. } = reply;
        let (parts, body) = response.into_parts();
        let head = Arc::new(ReplyHead::new(parts.status, parts.headers));
        let vary = head.shareable_vary();
        let lifetime = vary.and_then(|_| self.storage_lifetime(&head));
        if lifetime.is_none() {
            self.invalidate_stale(head.status);
        }
        let request = &self.call.request.headers;
        let variant_key =
            vary.and_then(|names| self.context.replies.variant_key(self.call.primary_key, names, request));
        let Some(variant_key) = variant_key else {
            return self.deliver_to_leader(&head, body, node, Some(HitForMiss::Sharing));
        };
        // Without `coalesce`, calls share only what the cache would give them a moment later.
        if lifetime.is_none() && self.call.sharing.coalesce.is_none() {
            let is_like_next = !self.call.request_control.no_store && !self.is_earlier_version;
            return self.deliver_to_leader(&head, body, node, is_like_next.then_some(HitForMiss::Waiting));
        }

        let validity = self.flight.validity().for_reply(&head.headers);
        let pending = PendingReply { head, node, variant_key, lifetime, validity };
        match collect_available(body, self.call.sharing.largest, &self.context.memory).await {
            Collected::Complete(bytes) if pending.is_complete(&bytes) => self.deliver_complete(&pending, bytes, None),
            Collected::Complete(bytes) => self.deliver_unshared(pending, Body::whole(bytes)),
            Collected::TooLarge(body) => {
                self.context.report_too_large(&self.call);
                self.deliver_unshared(pending, body);
            }
            Collected::NotShareable(body) => self.deliver_unshared(pending, body),
            Collected::OverBudget(body) => self.deliver_to_leader(&pending.head, body, pending.node, None),
            Collected::Failed(error) => self.fail(error.into()),
            Collected::Partial(part) => self.deliver_stream(pending, part).await,
        }
    }

    /// Removes the stale reply, because the function has replaced it with one that must not be stored. A failure
    /// replaces nothing, and neither does a reply that is not stored only because the client asked for that.
    fn invalidate_stale(&self, status: StatusCode) {
        if self.call.stale.is_some() && !status.is_server_error() && !self.call.request_control.no_store {
            self.context.replies.remove(self.call.variant_key);
        }
    }

    /// `streamed` is the body that the leader reads already.
    fn deliver_complete(&mut self, pending: &PendingReply, bytes: Bytes, streamed: Option<&BroadcastBody>) {
        let stored = self.store(pending, &bytes, streamed);
        // After storing: a call that no longer finds the flight finds the stored reply.
        self.context.flights.remove(&self.flight);
        let cache_status = stored.as_ref().map(|stored| stored.cache_status).unwrap_or_default();
        let charge = || if bytes.len() > UNTRACKED_BYTES { self.context.memory.charge(bytes) } else { bytes };
        let content = stored.and_then(|stored| stored.content).unwrap_or_else(charge);
        self.publish_reply(pending.to_shared(ReplyContent::Complete(content), &self.call.request, cache_status));
    }

    async fn deliver_stream(&mut self, pending: PendingReply, part: PartialBody) {
        let length = pending.head.content_length().or(part.total_length());
        if length.is_some_and(|length| length > self.call.sharing.largest) {
            self.context.report_too_large(&self.call);
            return self.deliver_unshared(pending, part.into_body());
        }
        let (body, pump) = match part.broadcast(length) {
            Ok(broadcast) => broadcast,
            Err(body) => return self.deliver_to_leader(&pending.head, body, pending.node, None),
        };
        self.context.replies.make_room_for_readers();
        match length {
            Some(length) => self.stream_to_all(pending, &body, pump, length).await,
            None => self.stream_to_leader(pending, &body, pump).await,
        }
    }

    async fn stream_to_all(
        &mut self,
        pending: PendingReply,
        body: &Arc<BroadcastBody>,
        mut pump: BodyPump,
        length: u64,
    ) {
        if pending.head.requires_validation() {
            self.context.flights.remove(&self.flight);
        }
        let ttl = pending.lifetime.map(|lifetime| lifetime.ttl(lifetime.initial_age));
        let cache_status = CacheStatus { stored: ttl.is_some(), ttl, ..CacheStatus::default() };
        let content = ReplyContent::Streaming(Arc::clone(body));
        self.publish_reply(pending.to_shared(content, &self.call.request, cache_status));
        let outcome = tokio::select! {
            biased;
            outcome = pump.run(self.call.deadline, length) => outcome,
            () = self.wait_until_unwanted(&pending, body) => return,
        };
        match outcome {
            PumpOutcome::Complete(bytes) if pending.is_complete(&bytes) => {
                self.store(&pending, &bytes, Some(body));
            }
            PumpOutcome::TimedOut => {
                pump.fail(BodyError::new(Code::DeadlineExceeded, "the reply's body did not end in time"));
            }
            PumpOutcome::NotShareable => {
                pump.fail(BodyError::new(Code::FunctionFailed, "the reply's body is longer than its Content-Length"));
            }
            PumpOutcome::Complete(_) | PumpOutcome::Failed(_) => {}
        }
    }

    async fn stream_to_leader(&mut self, pending: PendingReply, body: &Arc<BroadcastBody>, mut pump: BodyPump) {
        if self.leader.is_some() && !self.needs_length(&pending.head) {
            let stream = Body::stream(body.subscribe());
            self.reply_to_leader(own_reply(&pending.head, stream, Arc::clone(&pending.node)));
        }
        let largest = self.call.sharing.largest;
        // Waiting calls give a body no more time than `lock_age`. The cache waits for as long as the call may take.
        let lock_end = Deadline::after(coalescing(&self.call.sharing).lock_age).min(self.call.deadline);
        let mut outcome = tokio::select! {
            biased;
            outcome = pump.run(lock_end, largest) => outcome,
            () = self.wait_until_unwanted(&pending, body) => return,
        };
        if matches!(outcome, PumpOutcome::TimedOut) && pending.lifetime.is_some() {
            self.release_waiters(Some(HitForMiss::Waiting));
            self.reply_to_leader(LeaderReply::RunAlone);
            outcome = pump.run(self.call.deadline, largest).await;
        }

        match outcome {
            PumpOutcome::Complete(bytes) if pending.is_complete(&bytes) => {
                self.deliver_complete(&pending, bytes, Some(body));
            }
            PumpOutcome::Failed(error) => self.fail(error.into()),
            PumpOutcome::Complete(_) | PumpOutcome::NotShareable | PumpOutcome::TimedOut => {
                if pump.written() > largest {
                    self.context.report_too_large(&self.call);
                }
                self.release_waiters(Some(HitForMiss::Sharing));
                self.reply_to_leader(LeaderReply::RunAlone);
                pump.hand_over();
            }
        }
    }

    /// Whether the leader wants a range of this reply.
    fn needs_length(&self, head: &ReplyHead) -> bool {
        head.status == StatusCode::OK && wants_range(&self.call.request.method, &self.call.request.headers)
    }

    /// Waits until no call reads a reply that is not going to be stored either.
    async fn wait_until_unwanted(&self, pending: &PendingReply, body: &BroadcastBody) {
        if pending.lifetime.is_some() {
            std::future::pending::<()>().await;
        }
        wait_until_abandoned(&self.context, &self.flight, Some(body)).await;
    }

    /// Stores a complete reply, if it has a lifetime in the cache. The readers of `streamed` then share its copy.
    fn store(&self, pending: &PendingReply, bytes: &Bytes, streamed: Option<&BroadcastBody>) -> Option<StoredReply> {
        let lifetime = pending.lifetime.filter(|_| !pending.validity.is_outdated())?;
        let replies = &self.context.replies;
        let body = if streamed.is_some() { replies.keep_body(bytes.clone()) } else { replies.copy_body(bytes) };
        let content = body.lend(0..body.size());
        if let (Some(streamed), Some(content)) = (streamed, &content) {
            streamed.replace_content(content.clone());
        }

        let node = Arc::clone(&pending.node);
        let reply = CachedReply::new(&pending.head, body, node, lifetime, pending.validity.clone(), replies.next_id());
        self.context.store(pending.variant_key, Arc::new(reply), self.retention(&pending.head, &lifetime));
        let ttl = Some(lifetime.ttl(lifetime.initial_age));
        Some(StoredReply { cache_status: CacheStatus { stored: true, ttl, ..CacheStatus::default() }, content })
    }

    fn deliver_unshared(&mut self, pending: PendingReply, body: Body) {
        self.deliver_to_leader(&pending.head, body, pending.node, Some(HitForMiss::Sharing));
    }

    /// Gives the reply to the leader only; waiting calls run on their own.
    fn deliver_to_leader(&mut self, head: &ReplyHead, body: Body, node: Arc<str>, hit_for_miss: Option<HitForMiss>) {
        self.release_waiters(hit_for_miss);
        if self.needs_length(head) && known_length(&head.headers, &body).is_none() {
            return self.reply_to_leader(LeaderReply::RunAlone);
        }
        self.reply_to_leader(own_reply(head, body, node));
    }

    /// Lets the waiting calls run on their own. With `hit_for_miss`, later calls do not wait for each other at all:
    /// the next reply will probably not be shareable either.
    fn release_waiters(&self, hit_for_miss: Option<HitForMiss>) {
        let caching = self.call.sharing.cache.as_ref();
        let period = caching.map_or(self.context.config.pass_for, |caching| caching.hit_for_miss);
        if let Some(kind) = hit_for_miss.filter(|_| !period.is_zero()) {
            self.context.replies.mark_hit_for_miss(self.call.variant_key, kind, Instant::now() + period);
        }
        self.context.flights.remove(&self.flight);
        self.flight.publish(FlightState::NotShareable);
    }
}

impl PendingReply {
    /// Whether the body has the length that its `Content-Length` promised.
    fn is_complete(&self, bytes: &Bytes) -> bool {
        self.head.content_length().is_none_or(|length| length == bytes.len() as u64)
    }

    fn to_shared(&self, content: ReplyContent, request: &Arc<RequestHead>, cache_status: CacheStatus) -> SharedReply {
        SharedReply {
            head: Arc::clone(&self.head),
            content,
            node: Arc::clone(&self.node),
            request: Arc::clone(request),
            age: None,
            cache_status,
            validity: self.validity.clone(),
            is_reusable: self.lifetime.is_some_and(|lifetime| lifetime.is_reusable()),
        }
    }
}

/// A reply for the leader only. The leader's task fills in the load.
fn own_reply(head: &ReplyHead, body: Body, node: Arc<str>) -> LeaderReply {
    let response = new_response(head.status, head.headers.clone(), body);
    LeaderReply::Own(Box::new(Reply { response, node, load: LoadReport::default() }))
}
