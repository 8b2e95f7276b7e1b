//! What is done after the reply of a quick call, when its thread is idle: resetting the call's instance, or
//! cleaning it up and creating the next one.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use onrush_system::defer;
use tokio::{runtime::Handle, time::Instant};

use crate::{
    instance::{GuestInstance, LinkedGuest},
    version::WasmVersion,
};

/// Maximum number of prewarmed instances of a version per thread. A thread defers as many cleanups, each of which
/// prewarms one. There are only as many as were needed: a call that uses one replaces it, and a call that finds none
/// adds one.
const MAX_PREWARMED_PER_THREAD: usize = 16;

/// Measures the time between two calls of a version.
pub(crate) struct CallInterval {
    start: Instant,
    /// When the last call ended, in nanoseconds from `start`; 0 before the first one.
    last_call: AtomicU64,
}

impl Default for CallInterval {
    fn default() -> Self {
        Self { start: Instant::now(), last_call: AtomicU64::new(0) }
    }
}

impl CallInterval {
    /// Records the end of a call. Returns whether the previous one ended less than `within` ago, so that another call
    /// is likely to follow.
    pub(crate) fn record_call(&self, within: Duration) -> bool {
        let now = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX).max(1);
        let last_call = self.last_call.swap(now, Ordering::Relaxed);
        last_call > 0 && Duration::from_nanos(now.saturating_sub(last_call)) < within
    }
}

/// Drops one finished instance of a version when it is dropped, so also if the deferred work never runs.
struct FinishedInstance(Option<Arc<WasmVersion>>);

impl FinishedInstance {
    fn recycle(mut self) {
        let Some(version) = self.0.take() else { return };
        let is_kept =
            version.instances.take_finished().is_some_and(|instance| version.keep_if_reset(instance).is_none());
        if !is_kept {
            version.prewarm();
        }
    }
}

impl Drop for FinishedInstance {
    fn drop(&mut self) {
        drop(self.0.as_ref().map(|version| version.instances.take_finished()));
    }
}

impl WasmVersion {
    /// Defers the cleanup of a quick call's instance, and prewarms another one after it. When memory is short, the
    /// instance is dropped at once.
    pub(crate) fn defer_cleanup(self: &Arc<Self>, finished: GuestInstance) {
        if !self.template.memory_budget.is_half_free() {
            return;
        }
        // Until then the instance has a slot of the pool, so it must be possible to evict it.
        self.idle_instances.register(self);
        self.instances.put_finished(finished);
        let finished = FinishedInstance(Some(Arc::clone(self)));
        defer(move || finished.recycle());
    }

    /// Creates an instance for the next call, if one is likely.
    fn prewarm(&self) {
        // The instance of a CGI program is created with its call.
        if matches!(*self.linked, LinkedGuest::Program(_))
            || !self.call_interval.record_call(self.template.config.prewarm_within)
        {
            return;
        }
        let threads = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        if self.instances.idle_count() >= threads * MAX_PREWARMED_PER_THREAD
            || !self.template.memory_budget.is_half_free()
        {
            return;
        }
        // One poll is enough, because quick functions do not wait as they start. An error is ignored here: the next
        // call fails in the same way and reports it.
        let instantiated =
            pin!(self.current_guest().instantiate(&self.template, None)).poll(&mut Context::from_waker(Waker::noop()));
        if let Poll::Ready(Ok(instance)) = instantiated {
            self.keep_idle(instance);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn another_call_is_likely_if_the_last_two_were_close() {
        let interval = CallInterval::default();
        let within = Duration::from_millis(100);
        assert!(!interval.record_call(within), "the first call");
        tokio::time::advance(Duration::from_millis(99)).await;
        assert!(interval.record_call(within));
        tokio::time::advance(Duration::from_millis(101)).await;
        assert!(!interval.record_call(within));
        assert!(!interval.record_call(Duration::ZERO), "switched off");
    }
}
