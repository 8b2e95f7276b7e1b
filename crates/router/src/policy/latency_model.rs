//! How long calls take: the usual latency of each function, and from it the slowdown of each node. Only the comparison
//! with other nodes counts: a function that takes longer on every node does not make any node slow.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use super::{Candidate, PolicyParams, probe_budget::ProbeBudget};

/// What a gateway has learned from the calls to all nodes: latencies and the average load. Times are in microseconds.
#[derive(Debug)]
pub struct LatencyModel {
    /// Recent average over all calls, as `f64`.
    service_time: AtomicU64,
    /// Busy calls of other gateways for each slot, averaged over all reports, as `f64`.
    background_load: AtomicU64,
    /// By the hash of the function. Functions with the same index share an entry.
    functions: Box<[FunctionLatency]>,
    initial_service_time: f64,
    pub(super) probe_budget: ProbeBudget,
}

/// The latency of one function.
#[derive(Debug, Default)]
struct FunctionLatency {
    /// The logarithm of the usual latency (upper half), and the mean latency; both as `f32`.
    usual_and_mean: AtomicU64,
    /// The number of calls so far, up to [`AVERAGED_CALLS`].
    calls: AtomicU32,
    /// How much the logarithm varies from call to call while there are free slots, as `f32`.
    variance: AtomicU32,
}

/// Calls of a function before conclusions are drawn about nodes. The first replies to arrive are those of short calls.
const MIN_CALLS: u32 = 48;
/// Up to this many calls, variance is a plain average; after that an exponential one.
const AVERAGED_CALLS: u32 = 512;
/// Variance is an average over at most this many calls, because calls vary far more while the cluster is full.
const VARIANCE_CALLS: f32 = 128.0;
/// The usual latency is a quantile and not the mean: a slow node that still gets its third of the calls hardly moves
/// it, so that the slowdown of that node is seen in full. A little below the median it lies among the healthy nodes.
const QUANTILE: f32 = 0.4;
/// How far one call moves the usual latency, as a logarithm. What slows all nodes at once, such as cold caches after a
/// pause, has to be followed within a dozen calls, before it is held against one of the nodes.
const STEP: f32 = 0.15;
/// Calls on a node with a known slowdown move the usual latency less, by this factor. They do move it, because the
/// function may have changed if all nodes have a slowdown.
const SLOW_NODE_WEIGHT: f32 = 0.25;

/// The latency of one call.
#[derive(Debug, Clone, Copy)]
pub struct LatencySample {
    /// The hash of its function.
    pub function: u64,
    /// Microseconds from sending the call to the head of its reply.
    pub latency: f64,
    /// Microseconds that calls compute on the node, on average. Unlike their latency, this does not grow with a queue.
    pub compute_time: f64,
    /// Calls that computed, or were ready to, on the node when it replied.
    pub busy: u32,
}

impl LatencyModel {
    /// A model without data. `functions` is the number of functions that should have an entry of their own.
    pub fn new(params: &PolicyParams, functions: usize) -> Self {
        let entries = functions.max(1).next_power_of_two();
        Self {
            service_time: AtomicU64::new(params.service_time.to_bits()),
            background_load: AtomicU64::new(0),
            functions: (0..entries).map(|_| FunctionLatency::default()).collect(),
            initial_service_time: params.service_time,
            probe_budget: ProbeBudget::new(params),
        }
    }

    /// How long calls of all functions take on average.
    pub fn service_time(&self) -> f64 {
        f64::from_bits(self.service_time.load(Relaxed))
    }

    /// How long calls of this function take on average.
    pub fn service_time_of(&self, function: u64) -> f64 {
        let entry = self.entry(function);
        if entry.calls.load(Relaxed) == 0 {
            return self.service_time();
        }
        let (_, mean) = unpack(entry.usual_and_mean.load(Relaxed));
        f64::from(mean)
    }

    /// After what time a call of this function has taken far longer than usual.
    pub fn overdue_after(&self, function: u64) -> f64 {
        /// A shorter wait may be a pause of a healthy node.
        const MIN_WAIT: f64 = 250e3;
        /// For a function of which no call has succeeded yet.
        const UNKNOWN_WAIT: f64 = 2e6;
        let entry = self.entry(function);
        if entry.calls.load(Relaxed) == 0 {
            return UNKNOWN_WAIT;
        }
        let (usual, mean) = unpack(entry.usual_and_mean.load(Relaxed));
        f64::from((8.0 * usual.exp()).max(2.0 * mean)).max(MIN_WAIT)
    }

    /// Busy calls of other gateways for each slot of a node, on average.
    pub fn background_load(&self) -> f64 {
        f64::from_bits(self.background_load.load(Relaxed))
    }

    pub(super) fn record_background_load(&self, per_slot: f64) {
        let old = self.background_load();
        self.background_load.store((old + (per_slot - old) / 64.0).to_bits(), Relaxed);
    }

    fn entry(&self, function: u64) -> &FunctionLatency {
        let mask = self.functions.len() - 1;
        &self.functions[function as usize & mask]
    }

    /// Learns from a call on `candidate`. If the node had more busy calls than slots, the call shared a slot or
    /// waited, and its own time lies between its latency and its share of that. Estimates then move only as far as
    /// into this range.
    pub fn record(&self, candidate: &Candidate<'_>, sample: LatencySample, now: u64) {
        /// The weight of one call in the mean latency of its function.
        const CALL_WEIGHT: f32 = 1.0 / 64.0;
        let Candidate { stats, slots, speed } = *candidate;
        // The time that the call would have taken on a node of normal speed.
        let max = ((sample.latency - stats.rtt()) * speed).max(1.0) as f32;
        let min = max / (f64::from(sample.busy) / slots).max(1.0) as f32;
        let entry = self.entry(sample.function);
        let calls = entry.calls.load(Relaxed);
        if calls < AVERAGED_CALLS {
            entry.calls.store(calls + 1, Relaxed);
        }
        let (usual, mean) = match calls {
            0 => (min.ln(), (self.initial_service_time as f32).clamp(min, max)),
            _ => unpack(entry.usual_and_mean.load(Relaxed)),
        };
        let deviation = stats.slowdown.compare(min.ln() - usual, max.ln() - usual);
        let surprise = deviation.observed - deviation.expected;
        let variance = f32::from_bits(entry.variance.load(Relaxed));
        if min >= max {
            let averaged_calls = ((calls + 1).min(AVERAGED_CALLS) as f32).min(VARIANCE_CALLS);
            let variance = variance + (surprise * surprise - variance) / averaged_calls;
            entry.variance.store(variance.to_bits(), Relaxed);
        }
        if calls >= MIN_CALLS {
            stats.slowdown.record(deviation, variance, now);
        }
        let slowdown = stats.slowdown(now) as f32;
        let service_time = (mean * slowdown).clamp(min, max) / slowdown;
        let mean = mean + (service_time - mean) * CALL_WEIGHT;
        let usual = usual + usual_latency_step(deviation.observed, calls, stats.slowdown.is_significant());
        entry.usual_and_mean.store(pack(usual, mean), Relaxed);
        let average = self.service_time();
        let average = (average + (f64::from(service_time) - average) / 64.0).max(1.0);
        self.service_time.store(average.to_bits(), Relaxed);
        self.probe_budget.earn(sample.compute_time.min(f64::from(service_time)));
    }
}

fn unpack(packed: u64) -> (f32, f32) {
    (f32::from_bits((packed >> 32) as u32), f32::from_bits(packed as u32))
}

fn pack(usual: f32, mean: f32) -> u64 {
    u64::from(usual.to_bits()) << 32 | u64::from(mean.to_bits())
}

/// How far a call that took `deviation` longer than usual moves the usual latency; both are logarithms.
fn usual_latency_step(deviation: f32, calls: u32, is_slow_node: bool) -> f32 {
    if calls < MIN_CALLS {
        return deviation / (calls + 1) as f32;
    }
    let step = STEP * if is_slow_node { SLOW_NODE_WEIGHT } else { 1.0 };
    // Never beyond the latency of the call, so that equal latencies keep it where it is.
    if deviation > 0.0 { (step * QUANTILE).min(deviation) } else { (step * (QUANTILE - 1.0)).max(deviation) }
}

#[cfg(test)]
mod tests;
