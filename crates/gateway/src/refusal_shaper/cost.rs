//! Measures the CPU time of a refusal, including the kernel's work on its socket.
//!
//! No single place sees all of that work, so the measure is the CPU time of the whole thread between its refusals.
//! Other work on the thread can only add to it, so the estimate is a low quantile.

use std::{cell::Cell, time::Duration};

use onrush_system::thread_cpu_time;

/// Refusals in one sample. Delayed refusals are sent in groups, so a single one says little.
const BATCH: u32 = 16;

/// The number of recent samples from which the cost is estimated.
const SAMPLES: usize = 16;

/// A higher estimate is other work: the thread serves many calls between its refusals.
const MAX_COST: Duration = Duration::from_micros(200);

#[derive(Clone, Copy)]
struct ThreadBatch {
    refusals: u32,
    /// The thread's CPU time at the start of the batch.
    started: Duration,
}

thread_local! {
    static BATCH_OF_THREAD: Cell<ThreadBatch> = const { Cell::new(ThreadBatch { refusals: 0, started: Duration::ZERO }) };
}

/// Counts a refusal of this thread. At the end of a batch, returns its CPU time per refusal.
pub(super) fn sample_cost() -> Option<Duration> {
    let ThreadBatch { refusals, started } = BATCH_OF_THREAD.get();
    if refusals + 1 < BATCH {
        BATCH_OF_THREAD.set(ThreadBatch { refusals: refusals + 1, started });
        return None;
    }
    let now = thread_cpu_time();
    BATCH_OF_THREAD.set(ThreadBatch { refusals: 0, started: now });
    Some(now.saturating_sub(started) / BATCH)
}

/// The lower quartile of recent samples. Zero until most of them are known. Pure.
#[derive(Debug, Default)]
pub(super) struct CostEstimate {
    samples: [Duration; SAMPLES],
    next: usize,
}

impl CostEstimate {
    /// Adds a sample and returns the new estimate.
    pub(super) fn update(&mut self, sample: Duration) -> Duration {
        self.samples[self.next] = sample.min(MAX_COST);
        self.next = (self.next + 1) % SAMPLES;
        let mut samples = self.samples;
        *samples.select_nth_unstable(SAMPLES / 4).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(micros: impl IntoIterator<Item = u64>) -> u128 {
        let mut cost = CostEstimate::default();
        let estimates: Vec<_> = micros.into_iter().map(|sample| cost.update(Duration::from_micros(sample))).collect();
        estimates.last().unwrap().as_micros()
    }

    #[test]
    fn the_estimate_ignores_other_work_and_is_bounded() {
        assert_eq!(estimate([40; 4]), 0, "too few samples");
        assert_eq!(estimate([40, 5_000].repeat(20)), 40);
        assert_eq!(estimate([5_000; 20]), 200);
        assert_eq!(estimate([[90; 20], [30; 20]].concat()), 30, "old samples are dropped");
    }

    #[test]
    fn a_sample_is_the_cpu_time_of_the_thread_per_refusal() {
        let work = Duration::from_micros(100);
        let refuse = |_| {
            let end = thread_cpu_time() + work;
            while thread_cpu_time() < end {}
            sample_cost()
        };
        let samples: Vec<_> = (0..8 * BATCH).filter_map(refuse).collect();
        assert_eq!(samples.len(), 8);
        let lowest = *samples[1..].iter().min().unwrap();
        assert!((work..4 * work).contains(&lowest), "{samples:?}");
    }
}
