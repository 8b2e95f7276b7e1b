//! How much the calls of a version compute, and how many of them the cores can therefore finish in time. Pure.

use std::time::Duration;

use crate::usage_meter::SampledUsage;

/// The sums cover about this many seconds in which a process had calls. They do not age while none has.
const WINDOW: f64 = 1.0;

/// Seconds of waiting that are assumed beside those measured, so that a few short calls limit nothing.
const PRIOR: f64 = 0.25;

/// A version's processes may keep this many threads runnable for each core. More than one, so that no core is idle
/// between two calls.
const THREADS_PER_CORE: f64 = 2.0;

/// A process computes if it is runnable for this part of the time in which it has calls.
const COMPUTING_SHARE: f64 = 0.5;

/// A process that computes gets as many calls as it answers in this part of their timeout.
const TIMEOUT_SHARE: f64 = 0.25;

/// Decaying sums over all processes of a version. Times are in seconds.
#[derive(Debug, Default)]
pub(super) struct ComputeDemand {
    /// How long processes had calls.
    busy: f64,
    /// How long they computed or waited for a core meanwhile. With the waits, a crowded node lowers the limits.
    runnable: f64,
    computing: f64,
    replies: f64,
    unsampled_replies: u32,
    /// A moving average.
    reply_time: Duration,
}

impl ComputeDemand {
    /// A process has answered a call after this time.
    pub(super) fn record_reply(&mut self, time: Duration) {
        self.unsampled_replies = self.unsampled_replies.saturating_add(1);
        self.reply_time = if self.reply_time.is_zero() { time } else { (self.reply_time * 7 + time) / 8 };
    }

    /// Adds how long each process had calls since the last sample, and what it has used.
    pub(super) fn record_sample(&mut self, processes: &[(Duration, SampledUsage)], cores: usize) {
        let busy: Duration = processes.iter().map(|(busy, _)| *busy).sum();
        let kept = (-busy.as_secs_f64() / WINDOW).exp();
        for sum in [&mut self.busy, &mut self.runnable, &mut self.computing, &mut self.replies] {
            *sum *= kept;
        }

        self.busy += busy.as_secs_f64();
        self.replies += f64::from(std::mem::take(&mut self.unsampled_replies));
        for (busy, usage) in processes {
            // Anything more was used between calls.
            let max = busy.as_secs_f64() * cores as f64;
            self.runnable += usage.runnable.as_secs_f64().min(max);
            self.computing += usage.computing.as_secs_f64().min(max);
        }
    }

    /// The mean number of runnable threads in a process with calls.
    fn threads(&self) -> f64 {
        self.runnable / (self.busy + PRIOR)
    }

    pub(super) fn is_computing(&self) -> bool {
        self.threads() >= COMPUTING_SHARE
    }

    /// How many processes keep the cores busy. Very many if their calls only wait.
    pub(super) fn max_processes(&self, cores: usize) -> usize {
        // The cast saturates.
        (THREADS_PER_CORE * cores as f64 / self.threads()).ceil() as usize
    }

    /// How many concurrent calls one process finishes in time.
    pub(super) fn max_calls(&self, timeout: Duration) -> usize {
        if !self.is_computing() {
            return usize::MAX;
        }
        ((timeout.as_secs_f64() * TIMEOUT_SHARE * self.replies.max(1.0) / self.busy) as usize).max(1)
    }

    /// The processor time of a call.
    pub(super) fn call_cost(&self) -> Duration {
        Duration::from_secs_f64(self.computing / self.replies.max(1.0))
    }

    /// How long a process takes to answer a call; zero until one has.
    pub(super) const fn reply_time(&self) -> Duration {
        self.reply_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORES: usize = 2;
    const SAMPLE: Duration = Duration::from_millis(200);
    const TIMEOUT: Duration = Duration::from_secs(3);

    /// Four seconds in which each process answers a call per sample, and is runnable for `share` of the time.
    fn run(demand: &mut ComputeDemand, processes: usize, share: f64) {
        let runnable = SAMPLE.mul_f64(share);
        let computing = runnable.min(SAMPLE.mul_f64(CORES as f64 / processes as f64));
        for _ in 0..20 {
            (0..processes).for_each(|_| demand.record_reply(SAMPLE));
            let usage = SampledUsage { computing, runnable, memory_bytes: 0 };
            demand.record_sample(&vec![(SAMPLE, usage); processes], CORES);
        }
    }

    #[test]
    fn computing_calls_are_limited_until_they_only_wait() {
        let mut demand = ComputeDemand::default();
        assert_eq!((demand.max_processes(CORES), demand.max_calls(TIMEOUT)), (usize::MAX, usize::MAX));

        run(&mut demand, 1, 1.0);
        assert_eq!((demand.max_processes(CORES), demand.max_calls(TIMEOUT)), (5, 3));
        assert!(demand.call_cost().abs_diff(SAMPLE) < Duration::from_millis(1));

        run(&mut demand, 5, 0.01);
        assert!(demand.max_processes(CORES) > 256 && demand.max_calls(TIMEOUT) == usize::MAX, "{demand:?}");
    }

    #[test]
    fn processes_that_wait_for_a_core_count_as_computing() {
        let mut demand = ComputeDemand::default();
        run(&mut demand, 64, 1.0);
        assert_eq!(demand.max_processes(CORES), 5);
    }

    #[test]
    fn work_between_calls_limits_nothing() {
        let mut demand = ComputeDemand::default();
        let usage = SampledUsage { computing: SAMPLE, runnable: SAMPLE, memory_bytes: 0 };
        (0..10).for_each(|_| demand.record_sample(&[(Duration::from_micros(500), usage)], CORES));
        assert!(!demand.is_computing() && demand.max_processes(CORES) > 64, "{demand:?}");
    }
}
