//! During a flood, repeats the last overload refusal to identical calls for a few milliseconds.
//!
//! With ten times as many calls as a cluster can serve, there are nine refusals for each served call. Asking a worker
//! for each of them, or two on other nodes, would take CPU time from the functions. So once at least four in five
//! calls of a version are refused, the gateway asks its workers again only every few milliseconds. Their queues hold
//! more work than that, so no core becomes idle.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use metrics::Counter;
use onrush_invoke::{CallTarget, InvokeError, Reached};
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::time::Instant;

const REPEATED: &str = "onrush_gateway_repeated_refusals_total";

/// Each refusal adds 1 to the score and each served call subtracts this, so the score rises if more than four in five
/// calls are refused.
const SERVED_CREDIT: u32 = 4;

/// Refusals are repeated from this score on.
const FLOOD_SCORE: u32 = 32;

/// The score is bounded, so that the end of a flood is noticed soon.
const MAX_SCORE: u32 = 64;

/// A flood is over after this time without a refusal.
const FLOOD_TIMEOUT: Duration = Duration::from_secs(1);

/// Caches the last refusal of one version. Of several flooded versions, the cache covers only one.
pub(crate) struct RefusalCache {
    /// Zero disables the cache.
    ttl: Duration,
    /// Set after a refusal. While it is not, the cache costs a call only this check.
    is_active: AtomicBool,
    last: Mutex<Option<CachedRefusal>>,
    repeated: Counter,
}

/// What a call asks of a worker.
#[derive(Debug, Clone)]
pub(crate) struct CallDemand {
    pub(crate) target: CallTarget,
    pub(crate) timeout: Duration,
    /// Size of the body in bytes, if it is declared.
    pub(crate) body_size: Option<u64>,
}

impl CallDemand {
    /// Whether a worker that refused this call would also refuse one of the same version with this timeout and body:
    /// the body is at least as large, and there is no more time.
    fn is_at_most(&self, timeout: Duration, body_size: Option<u64>) -> bool {
        self.body_size.zip(body_size).is_some_and(|(own, other)| own <= other) && timeout <= self.timeout
    }
}

struct CachedRefusal {
    demand: CallDemand,
    error: InvokeError,
    refused_at: Instant,
    score: u32,
}

impl RefusalCache {
    pub(crate) fn new(ttl: Duration) -> Self {
        metrics::describe_counter!(
            REPEATED,
            "refusals from the gateway's cache; the metrics of the workers do not contain them"
        );
        Self { ttl, is_active: AtomicBool::new(false), last: Mutex::new(None), repeated: metrics::counter!(REPEATED) }
    }

    /// Returns the cached refusal as an error if it applies to this call. Otherwise returns the call's demand while the
    /// cache is active, for [`record_outcome`](Self::record_outcome).
    pub(crate) fn check(
        &self,
        target: &CallTarget,
        timeout: Duration,
        body_size: Option<u64>,
    ) -> Result<Option<CallDemand>, InvokeError> {
        if !self.is_active.load(Ordering::Relaxed) {
            return Ok(None);
        }
        // Copied only for a worker: all threads share the reference counts of the name.
        let demand = || CallDemand { target: target.clone(), timeout, body_size };
        let now = Instant::now();
        let mut cached = self.last.lock();
        let Some(last) = cached.as_mut() else { return Ok(Some(demand())) };
        let is_same_target = last.demand.target == *target;
        let is_expired = now.saturating_duration_since(last.refused_at) >= self.ttl;
        let is_covered = is_same_target && last.demand.is_at_most(timeout, body_size);
        if last.score < FLOOD_SCORE || is_expired || !is_covered {
            return Ok(Some(demand()));
        }
        last.score = (last.score + 1).min(MAX_SCORE);
        let error = last.error.clone();
        drop(cached);
        self.repeated.increment(1);
        Err(error)
    }

    /// Records the outcome of a call that a worker was asked for. `demand` is what [`check`](Self::check) returned.
    pub(crate) fn record_outcome(&self, demand: Option<CallDemand>, error: Option<&InvokeError>) {
        let refusal = error.filter(|error| error.code == Code::Overloaded && error.reached == Reached::NotSent);
        match (demand, refusal) {
            (None, None) => {}
            (None, Some(_)) => self.is_active.store(!self.ttl.is_zero(), Ordering::Relaxed),
            (Some(demand), Some(error)) => self.record_refusal(demand, error.clone()),
            (Some(demand), None) => self.record_success(&demand.target),
        }
    }

    fn record_refusal(&self, demand: CallDemand, error: InvokeError) {
        let refused_at = Instant::now();
        let mut last = self.last.lock();
        let score = match &*last {
            Some(last) if last.demand.target == demand.target => (last.score + 1).min(MAX_SCORE),
            Some(other) if other.refused_at.elapsed() < FLOOD_TIMEOUT => return,
            _ => 1,
        };
        *last = Some(CachedRefusal { demand, error, refused_at, score });
    }

    fn record_success(&self, target: &CallTarget) {
        let mut last = self.last.lock();
        let score = match &mut *last {
            Some(last) if last.refused_at.elapsed() >= FLOOD_TIMEOUT => 0,
            Some(last) if last.demand.target == *target => {
                last.score = last.score.saturating_sub(SERVED_CREDIT);
                last.score
            }
            Some(last) => last.score,
            None => 0,
        };
        if score == 0 {
            *last = None;
            self.is_active.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::{FunctionName, Revision, VersionNumber};

    use super::*;

    const TTL: Duration = Duration::from_millis(5);

    fn demand(name: &str, timeout_seconds: u64, body_size: Option<u64>) -> CallDemand {
        let function = FunctionName::new("default".parse().unwrap(), name.parse().unwrap());
        let target = CallTarget::new(function, VersionNumber(1), Revision(7));
        CallDemand { target, timeout: Duration::from_secs(timeout_seconds), body_size }
    }

    fn overloaded() -> InvokeError {
        InvokeError::refused(Code::Overloaded, "full")
    }

    fn check(cache: &RefusalCache, demand: &CallDemand) -> Result<Option<CallDemand>, InvokeError> {
        cache.check(&demand.target, demand.timeout, demand.body_size)
    }

    /// Makes one call, which a worker would serve or refuse. Returns whether a worker was asked.
    fn call(cache: &RefusalCache, demand: &CallDemand, is_served: bool) -> bool {
        let Ok(checked) = check(cache, demand) else { return false };
        cache.record_outcome(checked, (!is_served).then(overloaded).as_ref());
        true
    }

    /// A cache in a flood of function `f`, whose last refusal has expired.
    async fn flooded() -> RefusalCache {
        let cache = RefusalCache::new(TTL);
        let usual = demand("f", 30, Some(0));
        for _ in 0..40 {
            assert!(call(&cache, &usual, false) || cache.last.lock().as_ref().unwrap().score >= FLOOD_SCORE);
        }
        tokio::time::advance(TTL).await;
        cache
    }

    #[tokio::test(start_paused = true)]
    async fn in_a_flood_a_refusal_is_repeated_until_it_expires() {
        let cache = flooded().await;
        let usual = demand("f", 30, Some(0));
        assert!(call(&cache, &usual, false), "the last refusal has expired");
        assert!(!call(&cache, &usual, true) && !call(&cache, &usual, true));
        tokio::time::advance(TTL).await;
        assert!(call(&cache, &usual, true), "it has expired again");
        assert!(call(&cache, &usual, false) && !call(&cache, &usual, false), "one served call does not end a flood");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_not_repeated_to_calls_that_a_worker_might_accept() {
        let cache = flooded().await;
        assert!(call(&cache, &demand("f", 30, Some(5)), false));
        for (asks_worker, demand) in [
            (false, demand("f", 30, Some(5))),
            (false, demand("f", 1, Some(9))),
            (true, demand("f", 31, Some(5))),
            (true, demand("f", 30, Some(4))),
            (true, demand("f", 30, None)),
            (true, demand("g", 30, Some(5))),
        ] {
            assert_eq!(check(&cache, &demand).is_ok(), asks_worker, "{demand:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_refusal_is_repeated_while_a_fifth_of_the_calls_is_served() {
        let cache = RefusalCache::new(TTL);
        let usual = demand("f", 30, Some(0));
        for _ in 0..500 {
            assert!(call(&cache, &usual, true));
            assert!((0..4).all(|_| call(&cache, &usual, false)));
        }
        assert!((0..2).all(|_| call(&cache, &usual, true)));
        assert!(!cache.is_active.load(Ordering::Relaxed), "further calls skip the cache");
    }

    #[tokio::test(start_paused = true)]
    async fn the_cache_is_inactive_after_a_flood() {
        let cache = flooded().await;
        let other = demand("g", 30, Some(0));
        assert!(call(&cache, &other, true) && cache.is_active.load(Ordering::Relaxed));
        tokio::time::advance(FLOOD_TIMEOUT).await;
        assert!(call(&cache, &other, true) && !cache.is_active.load(Ordering::Relaxed));
    }

    #[tokio::test(start_paused = true)]
    async fn a_ttl_of_zero_disables_the_cache() {
        let cache = RefusalCache::new(Duration::ZERO);
        assert!((0..100).all(|_| call(&cache, &demand("f", 30, Some(0)), false)));
    }
}
