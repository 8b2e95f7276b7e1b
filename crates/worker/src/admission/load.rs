//! What a node reports of its load: in replies, in metrics, and to a shutdown that waits for the last call.

use std::{sync::atomic::Ordering, time::Duration};

use onrush_invoke::{LoadReport, WorkerTiming, to_micros_u32};
use tokio::time::Instant;

use super::AdmissionController;
use crate::call_counts::CountsSnapshot;

impl AdmissionController {
    /// Running, queued and reserved calls.
    pub(crate) fn in_flight(&self) -> usize {
        let current = self.counts.snapshot();
        current.running() + current.queued() + self.reserved.load(Ordering::SeqCst)
    }

    pub(crate) fn load(&self) -> LoadReport {
        let current = self.counts.snapshot();
        let queued = current.queued() + self.reserved.load(Ordering::Relaxed);
        let needing_core = self.needing_core.load(Ordering::Relaxed);
        let to_u32 = |calls: usize| u32::try_from(calls).unwrap_or(u32::MAX);
        LoadReport {
            in_flight: to_u32(current.running() + queued),
            queued: to_u32(queued),
            slots: to_u32(self.limits.capacity.slots),
            expected_wait: self.expected_wait(current),
            // A call that waits for its version or for an instance is about to compute. Without it, a burst of first
            // calls would look like an idle node and stay here.
            busy: to_u32(current.computing() + current.resuming() + queued + needing_core),
            compute_us: to_micros_u32(self.mean_compute_time.get()),
            timing: WorkerTiming::default(),
        }
    }

    /// How long an average call of any function would wait for a slot.
    fn expected_wait(&self, current: CountsSnapshot) -> Duration {
        if current.fits_another(self.limits.capacity) && !current.has_waiting() {
            return Duration::ZERO;
        }
        let resuming = u64::try_from(current.resuming()).unwrap_or(u64::MAX);
        let of_resuming = self.mean_compute_time.nanos().saturating_mul(resuming + 1);
        let work = self.backlog.load(Ordering::Relaxed).saturating_add(of_resuming);
        Duration::from_nanos(work / u64::try_from(self.limits.capacity.slots).unwrap_or(1))
    }

    /// Waits until no call is in flight.
    pub(crate) async fn wait_until_idle(&self) {
        loop {
            let became_idle = self.became_idle.notified();
            tokio::pin!(became_idle);
            // Registered before the check, so that the end of the last call in between is not missed.
            became_idle.as_mut().enable();
            if self.in_flight() == 0 {
                return;
            }
            became_idle.await;
        }
    }

    /// Updates the gauges and removes idle queues; called at intervals.
    pub(crate) fn maintain(&self) {
        let mut queue = self.lock_queue();
        queue.remove_idle_queues(Instant::now());
        let queued_bytes = queue.bytes();
        let overloaded_functions = queue.overloaded_functions();
        drop(queue);
        let reserved = self.reserved.load(Ordering::Relaxed);
        self.metrics.set_gauges(self.counts.snapshot(), reserved, queued_bytes, overloaded_functions);
    }

    /// Wakes the tasks that wait for an idle node; called when a call has left.
    pub(crate) fn notify_if_idle(&self) {
        self.notify_if_idle_at(self.counts.snapshot());
    }

    /// Like [`Self::notify_if_idle`], with counts that were read already.
    pub(super) fn notify_if_idle_at(&self, current: CountsSnapshot) {
        if current.running() == 0 && current.queued() == 0 && self.reserved.load(Ordering::SeqCst) == 0 {
            self.became_idle.notify_waiters();
        }
    }
}
