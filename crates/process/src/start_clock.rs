//! Measures the start of a process: how long it computes, and how long it waits for a core.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;

use crate::process_tree::ThreadTimes;

/// A start that has computed for the whole timeout takes at most this many times as long, because a process with many
/// threads causes its own waits for a core.
const MAX_STRETCH: u32 = 10;

/// What the start of a process took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StartCost {
    pub(crate) elapsed: Duration,
    /// Processor time of all its threads.
    pub(crate) computing: Duration,
    /// The part of `elapsed` in which it waited for a core.
    pub(crate) run_delay: Duration,
}

impl StartCost {
    /// How long the start would have taken on an idle machine.
    pub(crate) const fn own_time(self) -> Duration {
        self.elapsed.saturating_sub(self.run_delay)
    }

    /// How much longer the start may take.
    pub(crate) fn time_left(self, timeout: Duration) -> Duration {
        let left = timeout.saturating_sub(self.own_time());
        if self.computing < timeout {
            return left;
        }
        left.min(timeout.saturating_mul(MAX_STRETCH).saturating_sub(self.elapsed))
    }
}

/// Adds up samples, because the kernel forgets the times of threads that have ended.
pub(crate) struct StartClock {
    started_at: Instant,
    threads: HashMap<u32, ThreadTimes>,
    cost: StartCost,
}

impl StartClock {
    pub(crate) fn new(started_at: Instant) -> Self {
        Self { started_at, threads: HashMap::new(), cost: StartCost::default() }
    }

    /// Returns the cost until now.
    pub(crate) fn sample(&mut self, threads: impl Iterator<Item = (u32, ThreadTimes)>, now: Instant) -> StartCost {
        let previous = std::mem::replace(&mut self.threads, threads.collect());
        let mut longest_delay = Duration::ZERO;
        for (thread, times) in &self.threads {
            let before = previous.get(thread).copied().unwrap_or_default();
            self.cost.computing += times.computing.saturating_sub(before.computing);
            // Threads wait at the same time, so their delays do not add up.
            longest_delay = longest_delay.max(times.run_delay.saturating_sub(before.run_delay));
        }

        self.cost.elapsed = now.saturating_duration_since(self.started_at);
        self.cost.run_delay = (self.cost.run_delay + longest_delay).min(self.cost.elapsed);
        self.cost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn thread(id: u32, computing: u32, run_delay: u32) -> (u32, ThreadTimes) {
        (id, ThreadTimes { computing: computing * SECOND, run_delay: run_delay * SECOND })
    }

    #[test]
    fn time_without_a_core_does_not_count_against_the_timeout() {
        let start = Instant::now();
        let mut clock = StartClock::new(start);
        clock.sample([thread(1, 1, 7), thread(2, 1, 6)].into_iter(), start + 8 * SECOND);
        let cost = clock.sample([thread(1, 1, 7), thread(3, 2, 6)].into_iter(), start + 16 * SECOND);
        assert_eq!(cost, StartCost { elapsed: 16 * SECOND, computing: 4 * SECOND, run_delay: 13 * SECOND });
        assert_eq!(cost.time_left(10 * SECOND), 7 * SECOND);
    }

    #[test]
    fn a_start_that_waits_for_a_core_ends_only_if_it_also_computes_much() {
        let starved = StartCost { elapsed: 600 * SECOND, computing: SECOND, run_delay: 599 * SECOND };
        assert_eq!(starved.time_left(10 * SECOND), 9 * SECOND);
        assert_eq!(StartCost { computing: 10 * SECOND, ..starved }.time_left(10 * SECOND), Duration::ZERO);
    }
}
