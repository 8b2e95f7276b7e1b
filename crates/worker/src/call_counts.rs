//! Counts of this node's calls by state, packed into one atomic word: while a permit and a slot are free, a call is
//! admitted with one atomic operation and without a lock.

use std::sync::atomic::{AtomicU64, Ordering};

const FIELD_BITS: u32 = 16;
const FIELD_MASK: u64 = (1 << FIELD_BITS) - 1;
/// The maximum of one field. Settings are clamped to it.
pub(crate) const MAX_COUNT: usize = FIELD_MASK as usize;

const COMPUTING: u64 = 1;
const RUNNING: u64 = 1 << FIELD_BITS;
const QUEUED: u64 = 1 << (2 * FIELD_BITS);
const RESUMING: u64 = 1 << (3 * FIELD_BITS);

/// The counts of one node.
#[derive(Debug, Default)]
pub(crate) struct CallCounts(AtomicU64);

/// The counts at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CountsSnapshot(u64);

/// How many calls a node can run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    /// Calls that compute at the same time.
    pub(crate) slots: usize,
    /// Calls that run at the same time, whether they compute or wait for something.
    pub(crate) permits: usize,
}

impl CountsSnapshot {
    const fn field(self, unit: u64) -> usize {
        ((self.0 >> unit.trailing_zeros()) & FIELD_MASK) as usize
    }

    /// Calls that hold a slot.
    pub(crate) const fn computing(self) -> usize {
        self.field(COMPUTING)
    }

    /// Calls that hold a permit.
    pub(crate) const fn running(self) -> usize {
        self.field(RUNNING)
    }

    /// Calls that wait for a permit and a slot.
    pub(crate) const fn queued(self) -> usize {
        self.field(QUEUED)
    }

    /// Calls with a permit that wait for a slot to go on.
    pub(crate) const fn resuming(self) -> usize {
        self.field(RESUMING)
    }

    /// Whether calls wait. Whatever becomes free goes to them first.
    pub(crate) const fn has_waiting(self) -> bool {
        self.0 >> (2 * FIELD_BITS) != 0
    }

    /// Whether a permit and a slot are free.
    pub(crate) const fn fits_another(self, capacity: Capacity) -> bool {
        self.computing() < capacity.slots && self.running() < capacity.permits
    }
}

impl CallCounts {
    pub(crate) fn snapshot(&self) -> CountsSnapshot {
        CountsSnapshot(self.0.load(Ordering::SeqCst))
    }

    fn change_if(&self, plus: u64, minus: u64, is_allowed: impl Fn(CountsSnapshot) -> bool) -> bool {
        let change = |now| is_allowed(CountsSnapshot(now)).then_some(now + plus - minus);
        self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, change).is_ok()
    }

    fn change(&self, plus: u64, minus: u64) -> CountsSnapshot {
        let change = plus.wrapping_sub(minus);
        CountsSnapshot(self.0.fetch_add(change, Ordering::SeqCst).wrapping_add(change))
    }

    /// A new call takes a permit and a slot, unless calls wait.
    pub(crate) fn try_start_new(&self, capacity: Capacity) -> bool {
        self.change_if(COMPUTING + RUNNING, 0, |counts| !counts.has_waiting() && counts.fits_another(capacity))
    }

    /// A new call takes a permit and a slot, whether or not they are free.
    pub(crate) fn start_beyond_capacity(&self) {
        self.change(COMPUTING + RUNNING, 0);
    }

    /// A paused call takes a slot, unless calls wait.
    pub(crate) fn try_resume_paused(&self, slots: usize) -> bool {
        self.change_if(COMPUTING, 0, |counts| !counts.has_waiting() && counts.computing() < slots)
    }

    /// A queued call takes a permit and a slot.
    pub(crate) fn try_start_queued(&self, capacity: Capacity) -> bool {
        self.change_if(COMPUTING + RUNNING, QUEUED, |counts| counts.fits_another(capacity))
    }

    /// A call that waits to go on takes a slot.
    pub(crate) fn try_start_resuming(&self, slots: usize) -> bool {
        self.change_if(COMPUTING, RESUMING, |counts| counts.computing() < slots)
    }

    /// A computing call returns its slot and keeps its permit.
    pub(crate) fn pause(&self) -> CountsSnapshot {
        self.change(0, COMPUTING)
    }

    /// A call returns its permit, and its slot if it is computing.
    pub(crate) fn release(&self, is_computing: bool) -> CountsSnapshot {
        self.change(0, RUNNING + if is_computing { COMPUTING } else { 0 })
    }

    pub(crate) fn add_queued(&self) {
        self.change(QUEUED, 0);
    }

    pub(crate) fn remove_queued(&self) {
        self.change(0, QUEUED);
    }

    pub(crate) fn add_resuming(&self) {
        self.change(RESUMING, 0);
    }

    pub(crate) fn remove_resuming(&self) {
        self.change(0, RESUMING);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: Capacity = Capacity { slots: 2, permits: 3 };

    #[test]
    fn a_new_call_starts_while_capacity_is_free_and_no_call_waits() {
        let counts = CallCounts::default();
        assert!(counts.try_start_new(CAPACITY) && counts.try_start_new(CAPACITY));
        assert!(!counts.try_start_new(CAPACITY), "no slot");
        counts.pause();
        assert!(counts.try_start_new(CAPACITY));
        counts.pause();
        assert!(!counts.try_start_new(CAPACITY), "no permit");
        assert!(counts.try_resume_paused(2), "a paused call has its permit");
        counts.release(true);
        counts.add_queued();
        assert!(!counts.try_start_new(CAPACITY) && !counts.try_resume_paused(2), "a call waits");
        assert!(counts.try_start_queued(CAPACITY));
        let now = counts.snapshot();
        assert_eq!((now.computing(), now.running(), now.queued(), now.resuming()), (2, 3, 0, 0));
    }

    #[test]
    fn a_resuming_call_needs_only_a_slot() {
        let counts = CallCounts::default();
        assert!(counts.try_start_new(CAPACITY));
        counts.pause();
        counts.add_resuming();
        assert!(counts.snapshot().has_waiting());
        assert!(counts.try_start_resuming(1));
        counts.add_resuming();
        assert!(!counts.try_start_resuming(1));
        counts.remove_resuming();
        counts.release(true);
        assert_eq!(counts.snapshot(), CallCounts::default().snapshot());
    }
}
