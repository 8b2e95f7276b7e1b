//! Lets threads that only repeat refusals run without interrupting functions.
//!
//! A thread that wakes up usually preempts a running function, so that sockets are served at once. During a flood
//! this happens thousands of times per second, for calls that are refused, and each time both threads lose their
//! cached data. Linux has the scheduling policy `SCHED_BATCH` (sched(7)) for this case. Such a thread gets as much
//! CPU time as before, but starts at the next scheduler tick, at most a few milliseconds later, and then answers all
//! calls that have arrived.
//!
//! Measured in turns with and without it, 2.5 % more calls are served in the benchmark row `overload`. That is less
//! than a mechanism usually has to gain; it stays because that row is below its target.
#![allow(unsafe_code, reason = "no safe crate has these system calls; they read and write plain numbers")]

use std::cell::Cell;

use libc::{SCHED_BATCH, SCHED_OTHER, sched_getscheduler, sched_param, sched_setscheduler};

thread_local! {
    /// The original policy of this thread while its preemption is disabled.
    static ORIGINAL_POLICY: Cell<Option<i32>> = const { Cell::new(None) };
}

/// Sets whether the current thread preempts others when it wakes up. Changes nothing if the system refuses, or if the
/// node was started under another policy than the default.
pub(crate) fn set_wakeup_preemption(enabled: bool) {
    if ORIGINAL_POLICY.get().is_none() == enabled {
        return;
    }
    let original = ORIGINAL_POLICY.get().unwrap_or_else(current_policy);
    ORIGINAL_POLICY.set((!enabled).then_some(original));
    if original == SCHED_OTHER {
        set_policy(if enabled { SCHED_OTHER } else { SCHED_BATCH });
    }
}

/// The scheduling policy of the current thread.
pub(crate) fn current_policy() -> i32 {
    // SAFETY: reads a number; thread id 0 is the calling thread.
    unsafe { sched_getscheduler(0) }
}

fn set_policy(policy: i32) {
    // SAFETY: `sched_param` consists of numbers, so all zeros are valid. Both policies require a priority of 0.
    unsafe {
        let parameters: sched_param = std::mem::zeroed();
        sched_setscheduler(0, policy, &raw const parameters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preemption_is_disabled_until_it_is_enabled_again() {
        assert_eq!(current_policy(), SCHED_OTHER);
        for (enabled, expected) in
            [(true, SCHED_OTHER), (false, SCHED_BATCH), (false, SCHED_BATCH), (true, SCHED_OTHER), (true, SCHED_OTHER)]
        {
            set_wakeup_preemption(enabled);
            assert_eq!(current_policy(), expected);
        }
    }

    #[test]
    fn a_node_that_was_started_under_another_policy_keeps_it() {
        set_policy(SCHED_BATCH);
        for enabled in [false, true] {
            set_wakeup_preemption(enabled);
            assert_eq!(current_policy(), SCHED_BATCH);
        }
    }
}
