//! Limits the memory that many holders take together. Each has a lease, which returns its bytes when it is dropped.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use metrics::Gauge;
use tokio::sync::{Mutex, Notify};

const USED: &str = "onrush_memory_budget_bytes";

/// A number of bytes that is lent in leases.
#[derive(Debug)]
pub struct ByteBudget {
    limit: AtomicU64,
    used: AtomicU64,
    /// The most that was used since [`Self::take_peak`].
    peak: AtomicU64,
    metric: Gauge,
    /// Held by the first of those that wait, so that a large lease is not overtaken forever.
    turn: Mutex<()>,
    released: Notify,
}

impl ByteBudget {
    /// A budget of the node, whose metric has this name as its label.
    pub fn named(name: &'static str, limit: u64) -> Arc<Self> {
        metrics::describe_gauge!(
            USED,
            "memory that is in use, by `budget`: `instances`, `request_bodies`, `collected_replies`, `fetched_replies`, \
             `lent_content`, `uncached_content`, `picture_sources` or `sql_requests`"
        );
        Self::with_metric(limit, metrics::gauge!(USED, "budget" => name))
    }

    /// A part of a named budget, such as that of one function. It has no metric.
    pub fn new(limit: u64) -> Arc<Self> {
        Self::with_metric(limit, Gauge::noop())
    }

    fn with_metric(limit: u64, metric: Gauge) -> Arc<Self> {
        let [limit, used, peak] = [limit, 0, 0].map(AtomicU64::new);
        Arc::new(Self { limit, used, peak, metric, turn: Mutex::new(()), released: Notify::new() })
    }

    /// A lease of no bytes, which can grow.
    pub fn empty_lease(self: &Arc<Self>) -> ByteLease {
        ByteLease { budget: Arc::clone(self), bytes: 0 }
    }

    /// `None` if fewer bytes are free.
    pub fn try_lease(self: &Arc<Self>, bytes: u64) -> Option<ByteLease> {
        let mut lease = self.empty_lease();
        lease.try_grow(bytes).then_some(lease)
    }

    /// Waits until the bytes are free, which they never are above the limit.
    pub async fn wait_for_lease(self: &Arc<Self>, bytes: u64) -> ByteLease {
        let _turn = self.turn.lock().await;
        let mut lease = self.empty_lease();
        while !lease.try_grow(bytes) {
            self.released.notified().await;
        }
        lease
    }

    /// Counts bytes that are in memory already, even beyond the limit.
    pub fn force_lease(self: &Arc<Self>, bytes: u64) -> ByteLease {
        let mut lease = self.empty_lease();
        lease.record(self.used.fetch_add(bytes, Relaxed), bytes);
        lease
    }

    /// Counts content in the same way, until its last reader is done.
    pub fn charge(self: &Arc<Self>, content: Bytes) -> Bytes {
        Bytes::from_owner(ChargedContent { _lease: self.force_lease(content.len() as u64), content })
    }

    /// The bytes of all leases.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The most that leases may have together.
    pub fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    /// Returns the previous limit. Leases beyond the new one stay.
    pub fn set_limit(&self, limit: u64) -> u64 {
        let previous = self.limit.swap(limit, Relaxed);
        self.released.notify_one();
        previous
    }

    /// The most that was used since the last call.
    pub fn take_peak(&self) -> u64 {
        self.peak.swap(0, Relaxed).max(self.used())
    }
}

/// Bytes of a [`ByteBudget`].
#[derive(Debug)]
pub struct ByteLease {
    budget: Arc<ByteBudget>,
    bytes: u64,
}

impl ByteLease {
    /// Its size.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds bytes, and returns whether they were free.
    pub fn try_grow(&mut self, bytes: u64) -> bool {
        let limit = self.budget.limit();
        let add = |used: u64| used.checked_add(bytes).filter(|used| *used <= limit);
        let Ok(used_before) = self.budget.used.try_update(Relaxed, Relaxed, add) else { return false };
        self.record(used_before, bytes);
        true
    }

    fn record(&mut self, used_before: u64, bytes: u64) {
        self.bytes += bytes;
        self.budget.metric.increment(bytes as f64);
        if used_before + bytes > self.budget.peak.load(Relaxed) {
            self.budget.peak.fetch_max(used_before + bytes, Relaxed);
        }
    }

    /// Moves the bytes into a new lease, and leaves this one empty.
    #[must_use]
    pub fn take(&mut self) -> Self {
        Self { budget: Arc::clone(&self.budget), bytes: std::mem::take(&mut self.bytes) }
    }
}

impl Drop for ByteLease {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.used.fetch_sub(self.bytes, Relaxed);
            self.budget.metric.decrement(self.bytes as f64);
            self.budget.released.notify_one();
        }
    }
}

struct ChargedContent {
    content: Bytes,
    _lease: ByteLease,
}

impl AsRef<[u8]> for ChargedContent {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::{Pin, pin},
        task::{Context, Waker},
    };

    use super::*;

    #[test]
    fn a_dropped_lease_returns_its_bytes() {
        let budget = ByteBudget::new(10);
        let mut lease = budget.try_lease(4).unwrap();
        assert!(lease.try_grow(6) && !lease.try_grow(1) && budget.try_lease(1).is_none());
        let reader = budget.charge(Bytes::from_static(b"abc")).slice(1..);
        assert_eq!(budget.used(), 13);
        drop((lease, reader));
        assert_eq!([budget.used(), budget.take_peak(), budget.take_peak()], [0, 13, 0]);
    }

    #[test]
    fn a_small_lease_waits_behind_a_large_one() {
        fn is_ready(lease: Pin<&mut impl Future<Output = ByteLease>>) -> bool {
            lease.poll(&mut Context::from_waker(Waker::noop())).is_ready()
        }
        let budget = ByteBudget::new(10);
        let held = budget.try_lease(5);
        let (mut large, mut small) = (pin!(budget.wait_for_lease(9)), pin!(budget.wait_for_lease(1)));
        assert!(!is_ready(large.as_mut()) && !is_ready(small.as_mut()));
        drop(held);
        assert!(is_ready(large) && is_ready(small));
    }
}
