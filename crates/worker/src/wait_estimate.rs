//! How long one more call of a function would wait in the queue. Pure.

use std::time::Duration;

/// What the wait of one more call of a function depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitEstimate {
    /// Queued calls of the function.
    pub(crate) calls_ahead: usize,
    /// How long a call of the function computes.
    pub(crate) compute_time: Duration,
    /// How long a call of the function holds its permit.
    pub(crate) residence_time: Duration,
    /// Permits that the function may hold.
    pub(crate) permit_limit: usize,
    /// By how much fair sharing divides the function's part of the slots: 2 means that it gets half of them.
    pub(crate) sharers: usize,
    /// Compute time of all queued calls of the node.
    pub(crate) backlog: Duration,
    /// Calls that compute at the same time.
    pub(crate) slots: usize,
    pub(crate) is_slot_free: bool,
    pub(crate) is_permit_free: bool,
}

impl WaitEstimate {
    /// Whether the call would wait for a permit, and might then have too little of `time_left` to finish. That is
    /// assumed until a call of the function has ended.
    pub(crate) fn may_time_out(&self, time_left: Duration) -> bool {
        let needed = self.expected_wait().saturating_add(self.residence_time.saturating_mul(2));
        !self.is_permit_free && (self.residence_time.is_zero() || needed >= time_left)
    }

    /// Whether the call would start with too little of `time_left` to finish.
    pub(crate) fn starts_too_late(&self, time_left: Duration) -> bool {
        let wait = self.expected_wait();
        is_too_late(wait, time_left.saturating_sub(wait), self.residence_time)
    }

    /// The longer of the waits for a slot and for a permit.
    pub(crate) fn expected_wait(&self) -> Duration {
        let calls = to_factor(self.calls_ahead + 1);
        let for_slot = if self.is_slot_free && self.backlog.is_zero() {
            Duration::ZERO
        } else {
            // The function's queue is served at its share of the slots, and at the latest with the whole backlog.
            let own_queue = self.compute_time.saturating_mul(calls).saturating_mul(to_factor(self.sharers.max(1)));
            own_queue.min(self.backlog.saturating_add(self.compute_time)) / to_factor(self.slots.max(1))
        };
        let for_permit = if self.is_permit_free && self.calls_ahead == 0 {
            Duration::ZERO
        } else {
            self.residence_time.saturating_mul(calls) / to_factor(self.permit_limit.max(1))
        };
        for_slot.max(for_permit)
    }
}

/// Whether a call that has waited for `waited` is unlikely to finish within `time_left`. That is never assumed in the
/// first half of its time, because a call that streams its reply may hold its permit for longer than its timeout.
pub(crate) fn is_too_late(waited: Duration, time_left: Duration, residence_time: Duration) -> bool {
    time_left <= residence_time.min(waited)
}

fn to_factor(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: WaitEstimate = WaitEstimate {
        calls_ahead: 0,
        compute_time: Duration::from_millis(10),
        residence_time: Duration::from_millis(40),
        permit_limit: 100,
        sharers: 1,
        backlog: Duration::ZERO,
        slots: 2,
        is_slot_free: true,
        is_permit_free: true,
    };

    #[test]
    fn a_call_does_not_wait_on_an_idle_node() {
        assert_eq!(IDLE.expected_wait(), Duration::ZERO);
    }

    #[test]
    fn the_wait_is_that_of_the_function_and_at_most_the_whole_backlog() {
        let full = WaitEstimate { is_slot_free: false, calls_ahead: 9, backlog: Duration::from_secs(1), ..IDLE };
        assert_eq!(full.expected_wait(), Duration::from_millis(50), "ten calls of 10 ms, two at a time");
        assert_eq!(WaitEstimate { sharers: 2, ..full }.expected_wait(), Duration::from_millis(100));
        assert_eq!(WaitEstimate { sharers: 1_000, ..full }.expected_wait(), Duration::from_millis(505));
    }

    #[test]
    fn a_call_needs_time_to_run_after_its_wait_unless_that_takes_less_than_half_of_its_time() {
        let is_too_late = |calls_ahead, millis| {
            let capped = WaitEstimate { permit_limit: 2, is_permit_free: false, calls_ahead, ..IDLE };
            capped.starts_too_late(Duration::from_millis(millis))
        };
        assert!(is_too_late(4, 90) && is_too_late(4, 139) && !is_too_late(4, 141), "it waits for 100 ms");
        assert!(is_too_late(0, 39) && !is_too_late(0, 41), "it waits for 20 ms");
        assert!(IDLE.starts_too_late(Duration::ZERO) && !IDLE.starts_too_late(Duration::from_millis(1)));
    }

    #[test]
    fn a_low_permit_limit_makes_calls_wait_for_those_that_run() {
        let capped = WaitEstimate { permit_limit: 1, is_permit_free: false, calls_ahead: 2, ..IDLE };
        assert_eq!(capped.expected_wait(), Duration::from_millis(120));
    }
}
