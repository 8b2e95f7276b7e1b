//! Measures the start of a process: how long it computes, and how long it waits for a core.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use rustix::process::Pid;
use tokio::time::Instant;

use crate::process_tree::{ProcessTree, ThreadTimes};

/// How often the times of a starting process are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Longer waits for a core count against the timeout, so that every start ends.
const MAX_RUN_DELAY: Duration = Duration::from_mins(15);

/// A start that has computed for the whole timeout takes at most this many times as long, because a process with many
/// threads causes its own waits for a core.
const MAX_STRETCH: u32 = 10;

/// What the start of a process took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StartCost {
    /// The time since the start began.
    pub elapsed: Duration,
    /// Processor time of all its threads.
    pub computing: Duration,
    /// The part of `elapsed` in which it waited for a core.
    pub run_delay: Duration,
}

impl StartCost {
    /// How long the start would have taken on an idle machine.
    pub const fn own_time(self) -> Duration {
        self.elapsed.saturating_sub(self.run_delay)
    }

    /// How much longer the start may take.
    pub fn time_left(self, timeout: Duration) -> Duration {
        let left = timeout.saturating_sub(self.elapsed.saturating_sub(self.run_delay.min(MAX_RUN_DELAY)));
        if self.computing < timeout {
            return left;
        }
        left.min(timeout.saturating_mul(MAX_STRETCH).saturating_sub(self.elapsed))
    }
}

/// The result of `work`; none if the process that it waits for has used `limit` first.
pub async fn bound_own_time<T>(pid: Option<Pid>, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    StartClock::new(Instant::now()).bound(limit, || pid.map(ProcessTree::read).unwrap_or_default(), work).await
}

/// Adds up samples, because the kernel forgets the times of threads that have ended.
pub struct StartClock {
    started_at: Instant,
    sampled: Mutex<Samples>,
}

#[derive(Default)]
struct Samples {
    threads: HashMap<u32, ThreadTimes>,
    cost: StartCost,
}

impl StartClock {
    /// A clock for a start that began then.
    pub fn new(started_at: Instant) -> Self {
        Self { started_at, sampled: Mutex::default() }
    }

    /// The cost until the last sample.
    pub fn cost(&self) -> StartCost {
        self.sampled.lock().cost
    }

    /// Samples the processes until `work` is done. None if they have used `limit` first.
    pub async fn bound<T>(
        &self,
        limit: Duration,
        read_tree: impl Fn() -> ProcessTree,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = std::pin::pin!(work);
        let mut time_left = limit;
        while !time_left.is_zero() {
            if let Ok(result) = tokio::time::timeout(time_left.min(SAMPLE_INTERVAL), &mut work).await {
                return Some(result);
            }
            time_left = self.sample(read_tree().thread_times(), Instant::now()).time_left(limit);
        }
        None
    }

    /// Returns the cost until now.
    pub fn sample(&self, threads: impl Iterator<Item = (u32, ThreadTimes)>, now: Instant) -> StartCost {
        let mut current: HashMap<_, _> = threads.collect();
        let mut sampled = self.sampled.lock();
        let Samples { threads: previous, cost } = &mut *sampled;
        let elapsed = now.saturating_duration_since(self.started_at);
        let interval = elapsed.saturating_sub(cost.elapsed);

        let mut longest_delay = Duration::ZERO;
        for (thread, times) in &mut current {
            let before = previous.get(thread).copied().unwrap_or_default();
            // The kernel adds a wait only when it is over, which can take longer than the whole timeout.
            let is_waiting = before.is_runnable && times.is_runnable && times.computing == before.computing;
            let at_least = if is_waiting { before.run_delay + interval } else { before.run_delay };
            times.run_delay = times.run_delay.max(at_least);

            cost.computing += times.computing.saturating_sub(before.computing);
            // Threads wait at the same time, so their delays do not add up.
            longest_delay = longest_delay.max(times.run_delay.saturating_sub(before.run_delay));
        }

        *previous = current;
        cost.elapsed = elapsed;
        cost.run_delay = (cost.run_delay + longest_delay).min(elapsed);
        *cost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn thread(id: u32, computing: u32, run_delay: u32) -> (u32, ThreadTimes) {
        (id, ThreadTimes { computing: computing * SECOND, run_delay: run_delay * SECOND, is_runnable: false })
    }

    #[test]
    fn time_without_a_core_does_not_count_against_the_timeout() {
        let start = Instant::now();
        let clock = StartClock::new(start);
        clock.sample([thread(1, 1, 7), thread(2, 1, 6)].into_iter(), start + 8 * SECOND);
        let cost = clock.sample([thread(1, 1, 7), thread(3, 2, 6)].into_iter(), start + 16 * SECOND);
        assert_eq!(cost, StartCost { elapsed: 16 * SECOND, computing: 4 * SECOND, run_delay: 13 * SECOND });
        assert_eq!(cost.time_left(10 * SECOND), 7 * SECOND);
    }

    #[test]
    fn a_wait_counts_once_and_before_the_kernel_reports_it() {
        let start = Instant::now();
        let clock = StartClock::new(start);
        for (times, seconds, own_seconds) in
            [(thread(1, 1, 0), 1, 1), (thread(1, 1, 0), 31, 1), (thread(1, 3, 30), 33, 3)]
        {
            let (id, times) = times;
            let cost =
                clock.sample([(id, ThreadTimes { is_runnable: true, ..times })].into_iter(), start + seconds * SECOND);
            assert_eq!(cost.own_time(), own_seconds * SECOND, "after {seconds} seconds");
        }
    }

    #[test]
    fn a_start_that_waits_for_a_core_ends_only_if_it_computes_much_or_waits_very_long() {
        let starved = StartCost { elapsed: 600 * SECOND, computing: SECOND, run_delay: 599 * SECOND };
        assert_eq!(starved.time_left(10 * SECOND), 9 * SECOND);
        assert_eq!(StartCost { computing: 10 * SECOND, ..starved }.time_left(10 * SECOND), Duration::ZERO);
        let endless = StartCost { elapsed: 1_000 * SECOND, run_delay: 999 * SECOND, ..starved };
        assert_eq!(endless.time_left(10 * SECOND), Duration::ZERO);
    }
}
