//! What one run measured, and confidence intervals over several.

use hdrhistogram::Histogram;

/// Calls that started within one slice of time.
#[derive(Debug, Clone, Copy, Default)]
pub struct SliceCounts {
    /// On the nodes that the scenario slows down.
    pub on_slowed_nodes: u64,
    /// On all nodes.
    pub total: u64,
}

/// What one run measured. Times are in seconds.
#[derive(Debug)]
pub struct RunStats {
    latency: Histogram<u64>,
    wait: Histogram<u64>,
    total_wait: f64,
    waited_calls: u64,
    /// Calls that ran on another node than the one where they arrived.
    pub forwarded: u64,
    /// Calls that their node has failed.
    pub failed: u64,
    /// Load probes that were sent.
    pub probes: u64,
    /// Traffic over time; empty without a slowdown.
    pub slices: Vec<SliceCounts>,
}

/// The upper bound of the histograms, in nanoseconds.
const MAX_RECORDED: u64 = 1_000_000_000_000;

impl RunStats {
    pub(crate) fn new() -> Self {
        let histogram = || Histogram::new_with_max(MAX_RECORDED, 3).unwrap_or_else(|_| smallest_histogram());
        Self {
            latency: histogram(),
            wait: histogram(),
            total_wait: 0.0,
            waited_calls: 0,
            forwarded: 0,
            failed: 0,
            probes: 0,
            slices: Vec::new(),
        }
    }

    pub(crate) fn record(&mut self, latency: u64, wait: u64) {
        self.latency.saturating_record(latency.max(1));
        self.wait.saturating_record(wait.max(1));
        self.total_wait += wait as f64;
        self.waited_calls += u64::from(wait > 0);
    }

    /// The number of measured calls.
    pub fn calls(&self) -> u64 {
        self.latency.len()
    }

    /// The fraction of the calls that has failed.
    pub fn failed_per_call(&self) -> f64 {
        self.failed as f64 / self.calls().max(1) as f64
    }

    /// Mean latency, from arrival to reply.
    pub fn mean_latency(&self) -> f64 {
        self.latency.mean() / 1e9
    }

    /// A quantile of the latency: 0.99 gives the p99.
    pub fn latency_quantile(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1e9
    }

    /// Mean time in a node's queue.
    pub fn mean_wait(&self) -> f64 {
        self.total_wait / 1e9 / self.calls().max(1) as f64
    }

    /// The fraction of calls that were queued.
    pub fn wait_probability(&self) -> f64 {
        self.waited_calls as f64 / self.calls().max(1) as f64
    }

    /// A quantile of the time in a node's queue.
    pub fn wait_quantile(&self, quantile: f64) -> f64 {
        self.wait.value_at_quantile(quantile) as f64 / 1e9
    }

    /// The fraction of calls that were forwarded to another node.
    pub fn forwarded_per_call(&self) -> f64 {
        self.forwarded as f64 / self.calls().max(1) as f64
    }

    /// Load probes per call.
    pub fn probes_per_call(&self) -> f64 {
        self.probes as f64 / self.calls().max(1) as f64
    }
}

/// Never needed: hdrhistogram refuses only bounds that are out of order.
fn smallest_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 2, 0).unwrap_or_else(|_| smallest_histogram())
}

/// A mean over runs of different seeds and half the width of its 95 % interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MeanEstimate {
    /// The mean.
    pub mean: f64,
    /// Half the width of the interval; infinite for a single run.
    pub half_width: f64,
}

impl MeanEstimate {
    /// Estimates the mean from one value per run.
    pub fn from_runs(values: &[f64]) -> Self {
        /// The 97.5 % quantile of Student's t distribution, by degrees of freedom.
        const T_QUANTILES: [f64; 10] = [f64::INFINITY, 12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26];
        let count = values.len().max(1) as f64;
        let mean = values.iter().sum::<f64>() / count;
        let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
        let t = T_QUANTILES.get(values.len().saturating_sub(1)).copied().unwrap_or(2.0);
        let half_width = if values.len() < 2 { f64::INFINITY } else { t * (squares / (count - 1.0) / count).sqrt() };
        Self { mean, half_width }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_narrows_with_agreeing_runs() {
        let same = MeanEstimate::from_runs(&[2.0; 5]);
        assert_eq!((same.mean, same.half_width), (2.0, 0.0));
        let spread = MeanEstimate::from_runs(&[1.0, 2.0, 3.0]);
        assert!((spread.mean - 2.0).abs() < 1e-9 && (spread.half_width - 4.30 / 3.0_f64.sqrt()).abs() < 1e-9);
        assert!(MeanEstimate::from_runs(&[1.0]).half_width.is_infinite());
    }

    #[test]
    fn waits_and_latencies_are_in_seconds() {
        let mut stats = RunStats::new();
        (1..=100).for_each(|ms| stats.record(ms * 1_000_000, if ms > 50 { 1_000_000 } else { 0 }));
        assert!((stats.mean_latency() - 0.0505).abs() < 1e-4 && (stats.latency_quantile(0.99) - 0.099).abs() < 1e-3);
        assert!((stats.wait_probability() - 0.5).abs() < 1e-9 && (stats.mean_wait() - 0.0005).abs() < 1e-9);
    }
}
