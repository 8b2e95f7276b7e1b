//! Limits the concurrent calls of the component for each namespace, and refuses work that would be late.
//!
//! The worker admits hundreds of calls, most of which usually wait for I/O. These only compute, so in a flood all of
//! them would share the cores until their requests time out.

use std::{
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use moka::sync::Cache;
use onrush_invoke::InvokeError;
use onrush_types::{Code, Label};
use tokio::{sync::Semaphore, time::Instant};

/// A result must be ready within the default timeout of a function. A gallery asks for many concurrently.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(16);

/// The estimate before the first call.
const INITIAL_DURATION: Duration = Duration::from_millis(400);

/// A longer call counts as this long, so that one large source does not cause the refusal of many small ones.
const MAX_DURATION: Duration = Duration::from_secs(4);

pub(super) struct RenderQueues {
    concurrency: usize,
    namespaces: Cache<Label, Arc<RenderQueue>>,
}

struct RenderQueue {
    permits: Semaphore,
    /// Each call that runs or waits has a clone.
    calls: Arc<()>,
    /// The exponentially weighted mean duration of a call.
    mean_micros: AtomicU64,
}

impl RenderQueues {
    pub(super) fn new() -> Self {
        Self::with_concurrency(2 * std::thread::available_parallelism().map_or(1, NonZeroUsize::get))
    }

    fn with_concurrency(concurrency: usize) -> Self {
        Self { concurrency, namespaces: Cache::new(10_000) }
    }

    /// Runs `call` after the earlier ones of its namespace.
    ///
    /// # Errors
    /// Immediately, if the wait is expected to exceed `max_wait`. The code is not `overloaded`, for which the router would
    /// have another node decode the source too.
    pub(super) async fn run<T>(
        &self,
        namespace: &Label,
        max_wait: Duration,
        call: impl Future<Output = T>,
    ) -> Result<T, InvokeError> {
        let queue = self.namespaces.get_with_by_ref(namespace, || {
            let mean_micros = AtomicU64::new(INITIAL_DURATION.as_micros() as u64);
            Arc::new(RenderQueue { permits: Semaphore::new(self.concurrency), calls: Arc::new(()), mean_micros })
        });
        let ticket = Arc::clone(&queue.calls);
        let rounds = (Arc::strong_count(&ticket) - 2) / self.concurrency;
        if Duration::from_micros(queue.mean_micros.load(Ordering::Relaxed) * rounds as u64) > max_wait {
            let error = InvokeError::refused(Code::RateLimited, "too many new pictures are waiting; retry later");
            return Err(error.retry_after(max_wait));
        }

        let _permit = queue.permits.acquire().await;
        let started = Instant::now();
        let outcome = call.await;
        let micros = started.elapsed().min(MAX_DURATION).as_micros() as u64;
        let mean = queue.mean_micros.load(Ordering::Relaxed);
        queue.mean_micros.store((mean * 7 + micros) / 8, Ordering::Relaxed);
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join, join_all};
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_served_in_time_or_refused_immediately_and_delays_no_other_namespace() {
        let queues = RenderQueues::with_concurrency(2);
        let [busy, quiet]: [Label; 2] = ["busy", "quiet"].map(|name| name.parse().unwrap());
        let render = async |namespace: &Label| {
            let started = Instant::now();
            let is_served = queues.run(namespace, MAX_WAIT, async { sleep(INITIAL_DURATION).await }).await.is_ok();
            (is_served, started.elapsed())
        };

        for _ in 0..2 {
            let (flood, other) = join(join_all((0..300).map(|_| render(&busy))), render(&quiet)).await;
            assert!(other.0 && other.1 < 2 * INITIAL_DURATION, "{other:?}");
            assert!((80..=82).contains(&flood.iter().filter(|(is_served, _)| *is_served).count()));
            for (is_served, elapsed) in flood {
                assert!(if is_served { elapsed < MAX_WAIT + 2 * INITIAL_DURATION } else { elapsed.is_zero() });
            }
        }
    }
}
