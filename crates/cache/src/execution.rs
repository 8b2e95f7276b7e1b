//! One run of a function whose reply several calls may share. It runs in its own task, so that a client that
//! disconnects does not cancel it for the others; it ends early once no call wants the reply any more.

use std::{sync::Arc, time::Duration};

use http::{Method, StatusCode, Uri, header};
use onrush_invoke::{
    CallTarget, Deadline, EarlierVersion, Invocation, InvokeError, Reached, Reply, SharingKey, SharingOptions,
};
use onrush_types::Code;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use crate::{
    broadcast_body::BroadcastBody,
    cache_control::CacheControl,
    cacheability::{ReplyHead, record_date},
    cached_reply::CachedReply,
    conditional::{CACHE_CONDITIONS, RANGE_HEADERS},
    flight::{Flight, FlightState},
    freshness::{ReceivedReply, ReplyLifetime},
    shared_invoke::{CacheContext, copy_invocation},
    shared_reply::{RequestHead, SharedReply},
};

mod collect; // receives a body, within the limits for sharing
mod deliver; // passes a reply to the waiting calls and to the cache

/// What the leading call gets.
pub(crate) enum LeaderReply {
    /// A reply for this call only.
    Own(Box<Reply>),
    Shared(Arc<SharedReply>),
    Failed(InvokeError),
    /// Its range cannot be taken from this reply, so it asks the function for that.
    RunAlone,
}

/// The call that an execution answers, and how its reply may be shared.
pub(crate) struct SharedCall {
    pub(crate) target: CallTarget,
    pub(crate) uri: Uri,
    pub(crate) primary_key: SharingKey,
    /// The key of the variant, as far as it is known before the reply is.
    pub(crate) variant_key: SharingKey,
    pub(crate) sharing: Box<SharingOptions>,
    pub(crate) request: Arc<RequestHead>,
    /// The request's `Cache-Control`; empty if the route ignores it.
    pub(crate) request_control: CacheControl,
    /// The stored reply that is to be validated or replaced.
    pub(crate) stale: Option<Arc<CachedReply>>,
    /// When the execution must end. Independent of the deadlines of the calls that wait for it.
    pub(crate) deadline: Deadline,
    /// Set for a background refresh.
    pub(crate) refresh: Option<BackgroundRefresh>,
}

impl SharedCall {
    pub(crate) fn new(
        call: &Invocation,
        sharing: Box<SharingOptions>,
        variant_key: SharingKey,
        stale: Option<Arc<CachedReply>>,
        request_control: CacheControl,
    ) -> Self {
        Self {
            target: call.target.clone(),
            uri: call.request.uri().clone(),
            primary_key: sharing.key,
            variant_key,
            request: Arc::new(RequestHead::new(&call.request)),
            request_control,
            stale,
            deadline: sharing.timeout.map_or(call.deadline, |timeout| Deadline::after(timeout).max(call.deadline)),
            sharing,
            refresh: None,
        }
    }
}

/// Holds a refresh slot. Dropping it allows the next refresh of the same reply, however this one ended.
pub(crate) struct BackgroundRefresh {
    pub(crate) reply: Arc<CachedReply>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

impl Drop for BackgroundRefresh {
    fn drop(&mut self) {
        self.reply.end_refresh();
    }
}

pub(crate) struct Execution {
    pub(crate) context: Arc<CacheContext>,
    pub(crate) flight: Arc<Flight>,
    pub(crate) call: SharedCall,
    /// `None` for a background refresh, and once the leader has its reply.
    pub(crate) leader: Option<oneshot::Sender<LeaderReply>>,
    pub(crate) started_at: Instant,
    /// The reply is from an earlier version than the one that was asked for, so it is not stored.
    pub(crate) is_earlier_version: bool,
}

/// Ends a flight if its task panics or is cancelled, so that waiting calls do not hang.
struct FlightGuard<'a> {
    context: &'a CacheContext,
    flight: &'a Arc<Flight>,
}

impl Drop for FlightGuard<'_> {
    fn drop(&mut self) {
        self.context.flights.remove(self.flight);
        if self.flight.is_running() {
            let message = "the shared execution that this call waited for ended without a reply";
            self.flight.publish(FlightState::Failed(InvokeError::refused(Code::Unavailable, message)));
        }
    }
}

impl Execution {
    /// Runs until every call has its reply, or until none waits any more.
    pub(crate) async fn run(mut self, mut invocation: Invocation) {
        let context = Arc::clone(&self.context);
        let flight = Arc::clone(&self.flight);
        let _guard = FlightGuard { context: &context, flight: &flight };
        self.generalize_request(&mut invocation);
        let unconditional = self.without_validation(&invocation);
        let is_refresh = self.call.refresh.is_some();
        let work = async {
            let Some(mut outcome) = self.invoke(invocation).await else { return };
            let is_for_another = self.validates_another_reply(&outcome);
            if let Some(unconditional) = unconditional.filter(|_| is_for_another) {
                context.replies.remove(self.call.variant_key);
                self.call.stale = None;
                let Some(complete) = self.invoke(unconditional).await else { return };
                outcome = complete;
            }
            self.handle_outcome(outcome).await;
        };
        tokio::select! {
            biased;
            // Calls that have joined a refresh start a new execution when it is stopped.
            () = context.stop.cancelled(), if is_refresh => {}
            () = work => {}
        }
    }

    /// Calls the function. `None` if no call waits for its reply any more.
    async fn invoke(&self, invocation: Invocation) -> Option<Result<Reply, InvokeError>> {
        let invoked = self.call.deadline.bound(self.context.inner.invoke(invocation));
        let outcome = tokio::select! {
            biased;
            () = wait_until_abandoned(&self.context, &self.flight, None) => return None,
            outcome = invoked => outcome,
        };
        let timed_out = || InvokeError::deadline(Reached::MaybeRan, "the function did not answer in time");
        Some(outcome.unwrap_or_else(|_| Err(timed_out())))
    }

    /// A copy of a request that validates the stale reply, without its conditions.
    fn without_validation(&self, invocation: &Invocation) -> Option<Invocation> {
        self.call.stale.as_ref()?;
        let mut copy = copy_invocation(invocation, invocation.id, invocation.deadline)?;
        for condition in CACHE_CONDITIONS {
            copy.request.headers_mut().remove(condition);
        }
        Some(copy)
    }

    /// Whether a `304` has another entity tag than the stale reply. Some functions answer so if their reply has
    /// changed.
    fn validates_another_reply(&self, outcome: &Result<Reply, InvokeError>) -> bool {
        let (Some(stale), Ok(reply)) = (&self.call.stale, outcome) else { return false };
        let response = &reply.response;
        response.status() == StatusCode::NOT_MODIFIED && !stale.head.is_validated_by(response.headers())
    }

    /// Asks for the complete reply instead of the form that the leader wants, or for a validation of the stale one.
    fn generalize_request(&self, invocation: &mut Invocation) {
        invocation.sharing = None;
        let request = &mut invocation.request;
        if *request.method() == Method::HEAD {
            *request.method_mut() = Method::GET;
        }
        if *request.method() != Method::GET {
            return;
        }
        let headers = request.headers_mut();
        for name in CACHE_CONDITIONS.iter().chain(&RANGE_HEADERS) {
            headers.remove(name);
        }
        let Some(stale) = &self.call.stale else { return };
        for (validator, condition) in [header::ETAG, header::LAST_MODIFIED].iter().zip(CACHE_CONDITIONS) {
            if let Some(value) = stale.head.headers.get(validator) {
                headers.insert(condition, value.clone());
            }
        }
    }

    async fn handle_outcome(&mut self, mut outcome: Result<Reply, InvokeError>) {
        if let Ok(reply) = &mut outcome {
            record_date(reply.response.headers_mut(), self.context.now());
        }
        let status = match &outcome {
            Ok(reply) => reply.response.status(),
            // All error codes have a valid HTTP status; the fallback is never used.
            Err(error) => {
                StatusCode::from_u16(error.code.properties().http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
            }
        };
        let has_failed = outcome.is_err() || status.is_server_error();
        if self.call.refresh.is_some() {
            let metrics = &self.context.metrics;
            if has_failed { metrics.refresh_failed.increment(1) } else { metrics.refreshed.increment(1) }
        }
        if has_failed && self.try_stale_if_error(status) {
            return;
        }
        let earlier = |reply: &Reply| reply.response.extensions().get::<EarlierVersion>().is_some();
        self.is_earlier_version = outcome.as_ref().is_ok_and(earlier);
        match outcome {
            Err(error) => self.fail(error),
            Ok(reply) if has_failed && !self.shares_errors() => self.fail_with_reply(reply),
            Ok(reply) => match self.call.stale.clone().filter(|_| status == StatusCode::NOT_MODIFIED) {
                Some(stale) => self.renew(&stale, &reply),
                None => self.deliver(reply).await,
            },
        }
    }

    fn shares_errors(&self) -> bool {
        self.call.sharing.coalesce.as_ref().is_some_and(|coalesce| coalesce.share_errors)
    }

    /// Answers all calls with the stale reply, if it may replace this failure; returns whether it did.
    fn try_stale_if_error(&mut self, status: StatusCode) -> bool {
        let Some(stale) = self.call.stale.clone().filter(|stale| !stale.is_outdated()) else { return false };
        let now = Instant::now();
        stale.pause_refresh(now, self.context.config.retry_pause);
        // The statuses that count as an error for `stale-if-error` (RFC 5861, 4).
        if !matches!(status.as_u16(), 500 | 502..=504) || !stale.lifetime.covers_error(stale.age(now)) {
            return false;
        }
        self.context.metrics.stale_if_error.increment(1);
        self.context.flights.remove(&self.flight);
        self.publish_reply(stale.to_shared(Arc::clone(&self.call.request), now, status, false));
        true
    }

    /// Renews the stale reply with this `304`.
    fn renew(&mut self, stale: &CachedReply, not_modified: &Reply) {
        let head = stale.head.freshened(not_modified.response.headers().clone());
        let lifetime = self.storage_lifetime(&head).filter(|_| !stale.is_outdated());
        let renewed = stale.freshened(
            &head,
            not_modified.node.clone(),
            lifetime.unwrap_or(ReplyLifetime::EXPIRED),
            self.flight.validity().for_reply(&head.headers),
            self.context.replies.next_id(),
        );
        let renewed = Arc::new(renewed);
        match lifetime.filter(|_| head.shareable_vary().is_some()) {
            Some(lifetime) => {
                let retention = self.retention(&head, &lifetime);
                self.context.store(self.call.variant_key, Arc::clone(&renewed), retention);
            }
            // The client does not want the reply to be stored. That is no reason to remove it for others.
            None if self.call.request_control.no_store => {}
            None => self.context.replies.remove(self.call.variant_key),
        }
        self.context.flights.remove(&self.flight);
        let request = Arc::clone(&self.call.request);
        self.publish_reply(renewed.to_shared(request, Instant::now(), StatusCode::NOT_MODIFIED, lifetime.is_some()));
    }

    fn fail(&mut self, error: InvokeError) {
        self.publish_failure(&error);
        self.reply_to_leader(LeaderReply::Failed(error));
    }

    /// The leader gets the function's own error reply, the waiting calls an error of the platform.
    fn fail_with_reply(&mut self, reply: Reply) {
        let status = reply.response.status().as_u16();
        let message = format!("the function answered {status} to several identical calls, one after the other");
        self.publish_failure(&InvokeError::function(Code::FunctionFailed, message));
        self.reply_to_leader(LeaderReply::Own(Box::new(reply)));
    }

    /// Leaves the flight table before it wakes the waiting calls, so that the first of them can lead.
    fn publish_failure(&self, error: &InvokeError) {
        if self.flight.has_waiters() {
            self.context.metrics.failed_leaders.increment(1);
        }
        self.context.flights.remove(&self.flight);
        let error = error.clone();
        let state = if self.shares_errors() { FlightState::FailedForAll(error) } else { FlightState::Failed(error) };
        self.flight.publish(state);
    }

    /// Gives a reply to the leader and to all waiting calls.
    fn publish_reply(&mut self, reply: SharedReply) {
        let reply = Arc::new(reply);
        self.flight.publish(FlightState::Replied(Arc::clone(&reply)));
        self.reply_to_leader(LeaderReply::Shared(reply));
    }

    fn reply_to_leader(&mut self, reply: LeaderReply) {
        if let Some(leader) = self.leader.take() {
            // Sending fails if the leader's client has disconnected.
            let _disconnected = leader.send(reply);
        }
    }

    /// The lifetime of a reply in the cache; `None` if it must not or need not be stored.
    fn storage_lifetime(&self, head: &ReplyHead) -> Option<ReplyLifetime> {
        let caching = self.call.sharing.cache.as_ref()?;
        // The cache key names the version that was asked for.
        if self.is_earlier_version || !head.is_storable(&self.call.request.headers, &self.call.request_control) {
            return None;
        }
        let received = ReceivedReply {
            status: head.status,
            headers: &head.headers,
            cache_control: &head.cache_control,
            now: self.context.now(),
            response_delay: self.started_at.elapsed(),
            jitter: self.context.entropy.next_u64(),
        };
        ReplyLifetime::compute(&received, caching).filter(|lifetime| !self.retention(head, lifetime).is_zero())
    }

    fn retention(&self, head: &ReplyHead, lifetime: &ReplyLifetime) -> Duration {
        lifetime.retention(head.has_validator(), self.context.config.keep_stale)
    }
}

/// Waits until no call waits for the flight or reads its body, and closes the flight to new ones.
async fn wait_until_abandoned(context: &CacheContext, flight: &Arc<Flight>, body: Option<&BroadcastBody>) {
    loop {
        flight.wait_until_unwatched().await;
        if let Some(body) = body {
            body.wait_until_unread().await;
        }
        // Another call may have joined in the meantime.
        if context.flights.remove_if_unwatched(flight, || body.is_none_or(|body| !body.has_readers())) {
            return;
        }
    }
}
