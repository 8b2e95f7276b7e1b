//! Delays refusals (503 for overload, 429) above a share of the CPU, for clients that retry immediately.
//!
//! Such clients would take the whole CPU, and running calls would wait behind thousands of refusals in the run queue.
//! Faster refusals would only make these clients faster, so refusals above the rate are delayed instead. Each delayed
//! refusal keeps its connection open, so their number is limited, in total and per connection.

use std::{net::IpAddr, time::Duration};

use metrics::{Counter, Gauge};
use onrush_invoke::{Deadline, InvokeError, Reached};
use onrush_types::{Code, Label};
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use self::budget::{RefusalBudgets, RefusalRate};
use crate::Config;

mod budget; // the delay of a refusal (pure)
mod cost; // the CPU time of a refusal
mod delay_effect; // whether delays reduce the number of refusals (pure)

const DELAYED: &str = "onrush_gateway_delayed_refusals_total";
const HELD: &str = "onrush_gateway_held_refusals";

/// What a refusal's delay depends on.
pub(crate) struct RefusedCall<'a> {
    pub(crate) namespace: &'a Label,
    pub(crate) client_address: IpAddr,
    pub(crate) deadline: Deadline,
    /// Permits for delayed refusals on the same connection.
    pub(crate) connection_permits: &'a Semaphore,
}

pub(crate) struct RefusalShaper {
    /// `None` if refusals are never delayed.
    budgets: Option<Mutex<RefusalBudgets>>,
    /// Permits for delayed refusals on all connections.
    permits: Semaphore,
    delayed_total: Counter,
    delayed_now: Gauge,
}

impl RefusalShaper {
    pub(crate) fn new(config: &Config) -> Self {
        metrics::describe_counter!(DELAYED, "refusals that were delayed because their clients retry immediately");
        metrics::describe_gauge!(HELD, "refusals that are being delayed");
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let rate = RefusalRate::new(config, cores);
        Self {
            budgets: rate.map(|rate| Mutex::new(RefusalBudgets::new(rate, Instant::now()))),
            permits: Semaphore::new(config.held_refusals.min(Semaphore::MAX_PERMITS)),
            delayed_total: metrics::counter!(DELAYED),
            delayed_now: metrics::gauge!(HELD),
        }
    }

    /// Waits until this error may be answered: not at all, unless it is a refusal above the rate. A draining node
    /// delays nothing.
    pub(crate) async fn wait_until_due(&self, error: &InvokeError, call: &RefusedCall<'_>, drain: &CancellationToken) {
        if let Some(refusal) = self.delay_refusal(error, call) {
            // Boxed, so that this rare case does not enlarge the future of every call.
            Box::pin(refusal.wait_until_due(drain)).await;
        }
    }

    fn delay_refusal<'a>(&'a self, error: &InvokeError, call: &RefusedCall<'a>) -> Option<DelayedRefusal<'a>> {
        if !matches!(error.code, Code::Overloaded | Code::RateLimited) || error.reached != Reached::NotSent {
            return None;
        }
        let delay = self.charge(call).filter(|delay| !delay.is_zero())?;
        let permits = [self.permits.try_acquire().ok()?, call.connection_permits.try_acquire().ok()?];
        self.delayed_total.increment(1);
        self.delayed_now.increment(1);
        Some(DelayedRefusal { delay, delayed_now: &self.delayed_now, _permits: permits })
    }

    /// Charges a refusal to its namespace and returns its delay.
    fn charge(&self, call: &RefusedCall<'_>) -> Option<Duration> {
        let budgets = self.budgets.as_ref()?;
        let cost = cost::sample_cost();

        let mut budgets = budgets.lock();
        if let Some(cost) = cost {
            budgets.record_cost(cost);
        }
        let delay = budgets.charge(call.namespace, call.client_address, Instant::now());
        // The client must still be connected to read the response.
        Some(delay.min(call.deadline.remaining() / 2))
    }
}

/// A refusal that is being delayed. Its permits are released when it is answered or its client disconnects.
struct DelayedRefusal<'a> {
    delay: Duration,
    delayed_now: &'a Gauge,
    _permits: [SemaphorePermit<'a>; 2],
}

impl DelayedRefusal<'_> {
    async fn wait_until_due(self, drain: &CancellationToken) {
        tokio::select! {
            () = drain.cancelled() => {}
            () = tokio::time::sleep(self.delay) => {}
        }
    }
}

impl Drop for DelayedRefusal<'_> {
    fn drop(&mut self) {
        self.delayed_now.decrement(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that was refused far more often than the rate allows.
    struct RefusedClient {
        shaper: RefusalShaper,
        namespace: Label,
        connection_permits: Semaphore,
        drain: CancellationToken,
    }

    impl RefusedClient {
        fn new(held_refusals: usize) -> Self {
            let config = Config { refusals_per_core: 1, held_refusals, ..Config::default() };
            let client = Self {
                shaper: RefusalShaper::new(&config),
                namespace: "a".parse().unwrap(),
                connection_permits: Semaphore::new(2),
                drain: CancellationToken::new(),
            };
            // The budget of two seconds, on up to 500 cores.
            for _ in 0..1_000 {
                client.refuse(Code::Overloaded, 30_000);
            }
            client
        }

        fn refuse(&self, code: Code, remaining_ms: u64) -> Option<DelayedRefusal<'_>> {
            let call = RefusedCall {
                namespace: &self.namespace,
                client_address: IpAddr::from([192, 0, 2, 7]),
                deadline: Deadline::after(Duration::from_millis(remaining_ms)),
                connection_permits: &self.connection_permits,
            };
            self.shaper.delay_refusal(&InvokeError::refused(code, "full"), &call)
        }

        /// The time until a refusal is answered.
        async fn measure_delay(&self, remaining_ms: u64) -> Duration {
            let started = Instant::now();
            if let Some(refusal) = self.refuse(Code::Overloaded, remaining_ms) {
                refusal.wait_until_due(&self.drain).await;
            }
            started.elapsed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_delayed_by_at_most_a_second_and_half_of_the_remaining_time() {
        for (remaining_ms, expected) in [(30_000, 1_000), (200, 100), (0, 0)] {
            let delay = RefusedClient::new(10).measure_delay(remaining_ms).await.as_millis();
            assert!((expected..=expected + 1).contains(&delay), "{delay} ms of {remaining_ms}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_draining_node_answers_at_once() {
        let client = RefusedClient::new(10);
        client.drain.cancel();
        assert_eq!(client.measure_delay(30_000).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn only_overload_and_rate_limit_refusals_are_delayed() {
        let client = RefusedClient::new(10);
        for code in Code::ALL {
            let is_delayed = matches!(code, Code::Overloaded | Code::RateLimited);
            assert_eq!(client.refuse(code, 30_000).is_some(), is_delayed, "{code}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_free_permit_a_refusal_is_answered_at_once() {
        for (permits, expected) in [(10, 2), (1, 1), (0, 0)] {
            let client = RefusedClient::new(permits);
            let delayed: Vec<_> = (0..5).filter_map(|_| client.refuse(Code::Overloaded, 30_000)).collect();
            assert_eq!(delayed.len(), expected);
            drop(delayed);
            assert_eq!(client.refuse(Code::Overloaded, 30_000).is_some(), expected > 0, "a permit is free again");
        }
    }
}
