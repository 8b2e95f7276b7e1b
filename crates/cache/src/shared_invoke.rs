//! The path of a shareable call: cache lookup, then a shared execution.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use http::{HeaderMap, Method, Request, StatusCode, request::Parts};
use onrush_invoke::{
    Body, CoalesceOptions, Deadline, Invocation, Invoke, InvokeError, InvokeFuture, JoinFuture, LoadReport, Reached,
    Reply, SharingKey, SharingOptions, SharingScope, box_future,
};
use onrush_seams::{Entropy, OsEntropy, SystemClock, WallClock};
use onrush_system::{ByteBudget, LogLimit};
use onrush_types::{Code, InvocationId};
use tokio::{
    sync::{Semaphore, oneshot, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

pub use self::dependencies::CacheDependencies;
use crate::{
    byte_range::{begins_within, wants_range},
    cache_control::CacheControl,
    cache_status::{CacheStatus, ForwardReason},
    cached_reply::CachedReply,
    conditional::{has_precondition, is_shareable},
    config::Config,
    execution::{Execution, LeaderReply, SharedCall},
    flight::{Flight, FlightRole, FlightState, FlightTable},
    metrics::CacheMetrics,
    reply_cache::{HitForMiss, ReplyCache},
    shared_reply::{SharedReply, adapt_response, new_response},
    validity::Validity,
    written_uris::{WriteTarget, WrittenUris},
};

mod compressed_forms; // of stored replies
mod dependencies;
mod early; // replies for requests that are not calls yet
mod hits; // replies from the cache, and their refreshes // what the cache needs of its node

/// Reads the load of this node's worker, for replies that come from the cache.
type LoadSource = Box<dyn Fn() -> LoadReport + Send + Sync>;

/// Caches replies and coalesces identical calls in front of another [`Invoke`].
pub struct CachingInvoke {
    context: Arc<CacheContext>,
    scope: SharingScope,
    load: LoadSource,
}

/// State that calls share with the tasks of executions.
pub(crate) struct CacheContext {
    pub(crate) config: Config,
    pub(crate) inner: Arc<dyn Invoke>,
    pub(crate) replies: ReplyCache,
    pub(crate) flights: FlightTable,
    uris: WrittenUris,
    pub(crate) memory: Arc<ByteBudget>,
    /// For refreshes and compressed forms.
    refresh_slots: Arc<Semaphore>,
    clock: Arc<dyn WallClock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) metrics: CacheMetrics,
    pub(crate) stop: CancellationToken,
    deps: CacheDependencies,
    /// When the node's log last named a reply that was too large.
    too_large_log: LogLimit,
}

/// A call runs on its own after waiting for this many replies that did not match its request.
const MAX_MISMATCHES: u32 = 4;
/// How misses wait for each other on a route without `coalesce`: the defaults of that filter.
const MISS_COALESCING: CoalesceOptions =
    CoalesceOptions { waiters: 10_000, share_errors: false, lock_age: Duration::from_secs(5) };

impl CachingInvoke {
    /// For a gateway, whose replies carry no load.
    pub fn new(config: Config, deps: CacheDependencies, inner: Arc<dyn Invoke>, scope: SharingScope) -> Arc<Self> {
        Self::with_load(config, deps, inner, scope, LoadReport::default)
    }

    /// For a worker, whose replies all carry its load.
    pub fn with_load<L>(
        config: Config,
        deps: CacheDependencies,
        inner: Arc<dyn Invoke>,
        scope: SharingScope,
        load: L,
    ) -> Arc<Self>
    where
        L: Fn() -> LoadReport + Send + Sync + 'static,
    {
        Self::with_seams(config, deps, inner, scope, Box::new(load), Arc::new(SystemClock), Arc::new(OsEntropy))
    }

    fn with_seams(
        config: Config,
        deps: CacheDependencies,
        inner: Arc<dyn Invoke>,
        scope: SharingScope,
        load: LoadSource,
        clock: Arc<dyn WallClock>,
        entropy: Arc<dyn Entropy>,
    ) -> Arc<Self> {
        let memory = ByteBudget::named("collected_replies", config.collecting_bytes.as_u64());
        let context = CacheContext {
            replies: ReplyCache::new(&config, Arc::clone(&memory), &*entropy),
            flights: FlightTable::new(config.executions),
            uris: WrittenUris::default(),
            memory,
            refresh_slots: Arc::new(Semaphore::new(config.refreshes.min(Semaphore::MAX_PERMITS))),
            metrics: CacheMetrics::new(scope),
            stop: CancellationToken::new(),
            too_large_log: LogLimit::new(1, dependencies::WARNING_INTERVAL),
            config,
            deps,
            inner,
            clock,
            entropy,
        };
        Arc::new(Self { context: Arc::new(context), scope, load })
    }

    /// Stops background refreshes, for a node that drains. Calls go on.
    pub fn stop(&self) {
        self.context.stop.cancel();
    }

    /// Runs a call that may change the resource, which makes stored replies invalid if it succeeds.
    async fn invoke_write(&self, call: Invocation, target: WriteTarget) -> Result<Reply, InvokeError> {
        let reply = self.context.inner.invoke(call).await?;
        if reply.response.status().is_success() || reply.response.status().is_redirection() {
            self.context.uris.record_write(&target);
        }
        Ok(reply)
    }

    async fn invoke_shared(&self, mut call: Invocation, sharing: Box<SharingOptions>) -> Result<Reply, InvokeError> {
        let mut joined = early::take_joined_flight(&mut call);
        let request_control = read_request_control(&sharing, call.request.headers());
        if !may_share(&sharing, call.request.headers()) {
            return self.run_alone(call, ForwardReason::Bypass).await;
        }
        let arrived_at = self.context.deps.purges.position();
        let mut failures = 0;
        let mut mismatches = 0;
        loop {
            let query = CacheQuery { call: &call, sharing: &sharing, request_control: &request_control };
            let found = self.context.replies.find(sharing.key, call.request.headers());
            let (stale, reason) = match self.try_cache(&found, query) {
                CacheOutcome::Hit(reply) => return Ok(reply),
                CacheOutcome::Forward { stale, reason } => (stale, reason),
            };
            if request_control.only_if_cached {
                return Ok(self.gateway_timeout(reason));
            }
            let role = match joined.take() {
                Some(watcher) => FlightRole::Wait(watcher),
                None => self.choose_role(found.variant_key, stale.as_deref(), query, reason),
            };
            let mut watcher = match role {
                FlightRole::Wait(watcher) => watcher,
                FlightRole::Cached(reply) => return Ok(reply),
                FlightRole::RunAlone => return self.run_alone(call, reason).await,
                FlightRole::Bypass(reason) => return self.run_alone(call, reason).await,
                FlightRole::Lead(flight, watcher) => {
                    let shared = SharedCall::new(&call, sharing, found.variant_key, stale, request_control);
                    return self.lead(call, shared, flight, watcher, reason).await;
                }
            };
            let outcome = call.deadline.bound(wait_for_outcome(&mut watcher)).await;
            // `NotSent`, because nothing has run for this call.
            match outcome.map_err(|_| timed_out(Reached::NotSent))? {
                FlightState::Replied(reply) if sharing.coalesce.is_none() && !reply.is_reusable => {
                    return self.run_alone(call, reason).await;
                }
                FlightState::Replied(reply) if reply.is_for(call.request.headers(), arrived_at) => {
                    return Ok(self.collapsed(&reply, call.request.method(), call.request.headers(), reason));
                }
                // The leader's request differs from this one in a header of `Vary`, or a purge came between them.
                FlightState::Replied(_) | FlightState::Running => {
                    mismatches += 1;
                    if mismatches >= MAX_MISMATCHES {
                        return self.run_alone(call, reason).await;
                    }
                }
                FlightState::Failed(error) => {
                    failures += 1;
                    if failures >= self.context.config.failed_leaders {
                        return Err(error);
                    }
                }
                FlightState::FailedForAll(error) => return Err(error),
                FlightState::NotShareable => return self.run_alone(call, reason).await,
            }
        }
    }

    /// The part of a call that the cache cannot answer.
    fn choose_role(
        &self,
        key: SharingKey,
        stale: Option<&CachedReply>,
        query: CacheQuery<'_>,
        reason: ForwardReason,
    ) -> FlightRole<Reply> {
        let CacheQuery { call, sharing, request_control } = query;
        let hit_for_miss = self.context.replies.find_hit_for_miss(key, Instant::now()).filter(|_| stale.is_none());
        if hit_for_miss == Some(HitForMiss::Sharing) {
            return FlightRole::Bypass(ForwardReason::HitForMiss);
        }
        // The function can skip to a late part of a large reply, and the cache would have to read up to it.
        let headers = call.request.headers();
        if stale.is_none() && wants_range(call.request.method(), headers) && !begins_within(headers, sharing.largest) {
            return FlightRole::Bypass(ForwardReason::Bypass);
        }

        let demands_newer = reason == ForwardReason::Request || request_control.no_cache;
        let validates_each = sharing.coalesce.is_none() && stale.is_some_and(|stale| !stale.lifetime.is_reusable());
        let observe = || self.context.observe(query);
        if demands_newer || validates_each || hit_for_miss.is_some() {
            let (flight, watcher) = Flight::unlisted(key, observe());
            return FlightRole::Lead(flight, watcher);
        }
        self.context.flights.join_or_lead(key, observe, coalescing(sharing), || self.find_fresh(query))
    }

    /// Starts an execution that other calls can wait for, and waits for its reply.
    async fn lead(
        &self,
        mut call: Invocation,
        shared: SharedCall,
        flight: Arc<Flight>,
        watcher: watch::Receiver<FlightState>,
        reason: ForwardReason,
    ) -> Result<Reply, InvokeError> {
        self.context.metrics.executions.increment(1);
        let (leader, leader_reply) = oneshot::channel();
        let request = Arc::clone(&shared.request);
        let own_deadline = call.deadline;
        let has_range = wants_range(&request.method, &request.headers);
        let with_range = has_range.then(|| copy_invocation(&call, call.id, own_deadline).map(Box::new)).flatten();
        call.deadline = shared.deadline;
        let execution = Execution {
            context: Arc::clone(&self.context),
            flight,
            call: shared,
            leader: Some(leader),
            started_at: Instant::now(),
            is_earlier_version: false,
        };
        tokio::spawn(execution.run(call));
        let received = own_deadline.bound(leader_reply).await.map_err(|_| timed_out(Reached::MaybeRan))?;
        let lost =
            || InvokeError::interrupted(Code::Internal, "the shared execution of this call ended without a reply");
        let reply = match received.map_err(|_| lost())? {
            LeaderReply::Failed(error) => return Err(error),
            LeaderReply::RunAlone => {
                drop(watcher);
                let call = with_range.ok_or_else(lost)?;
                return box_future(|| self.run_alone(*call, reason)).await;
            }
            LeaderReply::Shared(reply) => reply.to_reply(
                &request.method,
                &request.headers,
                client_cache_status(&reply, reason, false),
                (self.load)(),
            ),
            LeaderReply::Own(reply) => {
                let Reply { response, node, .. } = *reply;
                let cache_status = CacheStatus { forwarded: Some(reason), ..CacheStatus::default() };
                let response = adapt_response(&request.method, &request.headers, response, cache_status);
                Reply { response, node, load: (self.load)() }
            }
        };
        // Kept until now, because an execution without watchers is cancelled.
        drop(watcher);
        Ok(reply)
    }

    /// Answers a call with the reply of another call's execution.
    fn collapsed(&self, reply: &SharedReply, method: &Method, request: &HeaderMap, reason: ForwardReason) -> Reply {
        self.context.metrics.collapsed.increment(1);
        reply.to_reply(method, request, client_cache_status(reply, reason, true), (self.load)())
    }

    /// Runs a call without sharing anything.
    async fn run_alone(&self, call: Invocation, reason: ForwardReason) -> Result<Reply, InvokeError> {
        self.context.metrics.bypassed.increment(1);
        let mut reply = self.context.inner.invoke(call).await?;
        CacheStatus { forwarded: Some(reason), ..CacheStatus::default() }.write_to(reply.response.headers_mut());
        Ok(reply)
    }

    /// The reply to `only-if-cached` if nothing suitable is stored (RFC 9111, 5.2.1.7).
    fn gateway_timeout(&self, reason: ForwardReason) -> Reply {
        let mut headers = HeaderMap::new();
        CacheStatus { forwarded: Some(reason), ..CacheStatus::default() }.write_to(&mut headers);
        let response = new_response(StatusCode::GATEWAY_TIMEOUT, headers, Body::empty());
        Reply { response, node: "".into(), load: (self.load)() }
    }
}

/// A call in search of a reply.
#[derive(Clone, Copy)]
struct CacheQuery<'a> {
    call: &'a Invocation,
    sharing: &'a SharingOptions,
    /// The request's `Cache-Control`; empty if the route ignores it.
    request_control: &'a CacheControl,
}

enum CacheOutcome {
    Hit(Reply),
    /// The function has to be asked; `stale` is what can be validated.
    Forward {
        stale: Option<Arc<CachedReply>>,
        reason: ForwardReason,
    },
}

impl CacheContext {
    fn observe(&self, query: CacheQuery<'_>) -> Validity {
        Validity::observe(&self.uris, &self.deps.purges, query.call, query.sharing)
    }

    pub(crate) fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.clock.now_ms())
    }

    pub(crate) fn store(&self, variant_key: SharingKey, reply: Arc<CachedReply>, retention: Duration) {
        // The function may have answered before a write or a purge that has ended first.
        if reply.is_outdated() {
            return;
        }
        self.replies.insert(variant_key, reply, retention);
        self.metrics.stored.increment(1);
        #[allow(clippy::cast_precision_loss, reason = "a gauge")]
        self.metrics.cached_bytes.set(self.replies.bytes() as f64);
    }
}

/// How identical calls wait for each other.
pub(crate) fn coalescing(sharing: &SharingOptions) -> &CoalesceOptions {
    sharing.coalesce.as_ref().unwrap_or(&MISS_COALESCING)
}

/// Ranges are answered only where the whole reply is stored.
fn may_share(sharing: &SharingOptions, request: &HeaderMap) -> bool {
    match sharing.cache {
        Some(_) => !has_precondition(request),
        None => sharing.coalesce.is_some() && is_shareable(request),
    }
}

/// The request's `Cache-Control`, as far as the route obeys it.
fn read_request_control(sharing: &SharingOptions, headers: &HeaderMap) -> CacheControl {
    match &sharing.cache {
        Some(caching) if caching.obey_request => CacheControl::from_request(headers),
        Some(_) => CacheControl::from_ignored_request(headers),
        None => CacheControl::default(),
    }
}

/// A copy of a call. `None` if the body is a stream, which can be read only once.
pub(crate) fn copy_invocation(call: &Invocation, id: InvocationId, deadline: Deadline) -> Option<Invocation> {
    let body = call.request.body().as_whole()?;
    let mut request = Request::new(Body::whole(body));
    *request.method_mut() = call.request.method().clone();
    *request.uri_mut() = call.request.uri().clone();
    *request.headers_mut() = call.request.headers().clone();
    Some(Invocation {
        id,
        target: call.target.clone(),
        deadline,
        attempt: 1,
        sharing: None,
        event: call.event.clone(),
        request,
    })
}

/// `Cache-Status` of a shared reply for one of its calls. Only the leader's says `stored`.
fn client_cache_status(reply: &SharedReply, reason: ForwardReason, collapsed: bool) -> CacheStatus {
    let stored = reply.cache_status.stored && !collapsed;
    CacheStatus { forwarded: Some(reason), collapsed, stored, ..reply.cache_status }
}

fn timed_out(reached: Reached) -> InvokeError {
    InvokeError::deadline(reached, "the shared execution of this call did not answer in time")
}

async fn wait_for_outcome(watcher: &mut watch::Receiver<FlightState>) -> FlightState {
    match watcher.wait_for(|state| !matches!(state, FlightState::Running)).await {
        Ok(state) => state.clone(),
        Err(_) => {
            let message = "the shared execution that this call waited for ended without a reply";
            FlightState::Failed(InvokeError::refused(Code::Unavailable, message))
        }
    }
}

impl Invoke for CachingInvoke {
    // Written out instead of with `async_trait`: a call that shares nothing gets the inner future without another box.
    fn invoke<'a: 'b, 'b>(&'a self, mut call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        match call.sharing.take_if(|sharing| sharing.scope == self.scope) {
            Some(sharing) => box_future(|| self.invoke_shared(call, sharing)),
            // Whatever its method is, a request that may share a reply does not change anything.
            None if call.sharing.is_some() => self.context.inner.invoke(call),
            None => match self.context.uris.write_target(&call.request) {
                Some(target) => Box::pin(self.invoke_write(call, target)),
                None => self.context.inner.invoke(call),
            },
        }
    }

    fn stored_reply(&self, sharing: &SharingOptions, request: &Parts) -> Option<Reply> {
        self.find_early(sharing, request)
    }

    fn join_execution<'a>(
        &'a self,
        sharing: &SharingOptions,
        request: &'a mut Parts,
        deadline: Deadline,
    ) -> Option<JoinFuture<'a>> {
        let watcher = self.join_early(sharing, request)?;
        Some(box_future(|| self.wait_early(watcher, request, deadline)))
    }
}

#[cfg(test)]
mod tests;
