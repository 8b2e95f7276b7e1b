//! Bounds the memory of replies that are still being received.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;

use crate::cached_buffer::UNTRACKED_BYTES;

pub(crate) struct MemoryBudget {
    limit: u64,
    used: AtomicU64,
    /// The most that was reserved since [`Self::take_peak`].
    peak: AtomicU64,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: u64) -> Arc<Self> {
        Arc::new(Self { limit: bytes, used: AtomicU64::new(0), peak: AtomicU64::new(0) })
    }

    /// `None` if fewer than `bytes` are available.
    pub(crate) fn try_reserve(self: &Arc<Self>, bytes: u64) -> Option<MemoryReservation> {
        let mut reservation = MemoryReservation { budget: Arc::clone(self), bytes: 0 };
        reservation.try_grow(bytes).then_some(reservation)
    }

    /// Counts a body until its last reader is done. It is in memory already, so it may exceed the budget.
    pub(crate) fn charge(self: &Arc<Self>, content: Bytes) -> Bytes {
        if content.len() <= UNTRACKED_BYTES {
            return content;
        }
        let bytes = content.len() as u64;
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Bytes::from_owner(ChargedBody { content, _reservation: MemoryReservation { budget: Arc::clone(self), bytes } })
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// The most that was used since the last call.
    pub(crate) fn take_peak(&self) -> u64 {
        self.peak.swap(0, Ordering::Relaxed).max(self.used())
    }

    #[cfg(test)]
    pub(crate) fn available(&self) -> u64 {
        self.limit.saturating_sub(self.used())
    }
}

struct ChargedBody {
    content: Bytes,
    _reservation: MemoryReservation,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

/// Returns its bytes to the budget when dropped.
pub(crate) struct MemoryReservation {
    budget: Arc<MemoryBudget>,
    bytes: u64,
}

impl MemoryReservation {
    /// Reserves `bytes` more; returns whether they were available.
    pub(crate) fn try_grow(&mut self, bytes: u64) -> bool {
        let add = |used: u64| used.checked_add(bytes).filter(|used| *used <= self.budget.limit);
        let Ok(used) = self.budget.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add) else { return false };
        self.budget.peak.fetch_max(used + bytes, Ordering::Relaxed);
        self.bytes += bytes;
        true
    }

    /// Moves the reserved bytes into a new reservation and leaves this one empty.
    pub(crate) fn take(&mut self) -> Self {
        Self { budget: Arc::clone(&self.budget), bytes: std::mem::take(&mut self.bytes) }
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_reservation_returns_its_bytes() {
        let budget = MemoryBudget::new(10);
        let mut reservation = budget.try_reserve(4).unwrap();
        assert!(reservation.try_grow(6));
        assert!(!reservation.try_grow(1));
        assert!(budget.try_reserve(1).is_none());
        drop(reservation);
        assert_eq!(budget.available(), 10);
    }
}
