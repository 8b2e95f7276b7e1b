//! What a gateway knows of one node. Its own calls there are counted exactly. Those of other gateways (the background
//! load) are only known from load reports, and an old report fades to the average of all nodes, so that it neither
//! attracts nor repels all calls.
//!
//! Every value is an atomic of its own. Values of two reports can mix, which is as good as either report.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

use super::{LatencyModel, PolicyParams, slowdown::SlowdownEstimate};

/// The load that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ReportedLoad {
    /// Calls in flight, of all gateways.
    pub in_flight: u32,
    /// Calls in flight that compute or are ready to. The others wait for something else, such as I/O.
    pub busy: u32,
    /// Expected wait of a new call, in microseconds.
    pub wait: f64,
}

/// The load that a node is expected to have now.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LoadEstimate {
    /// Calls of all gateways that compute or are ready to.
    pub busy: f64,
    /// The reported wait of a new call, in microseconds, faded by its age.
    pub wait: f64,
}

/// What is known of one node. Times are in microseconds since the gateway started.
#[derive(Debug)]
pub struct NodeStats {
    /// This gateway's calls on the node.
    in_flight: AtomicU32,
    /// Round-trip time in microseconds, as `f32`.
    rtt: AtomicU32,
    /// Busy calls of other gateways (upper half), and the wait in microseconds.
    report: AtomicU64,
    /// When the report arrived; 0 without a report.
    reported_at: AtomicU64,
    /// The fraction of the node's calls that are busy, as `f32`.
    busy_fraction: AtomicU32,
    pub(super) slowdown: SlowdownEstimate,
    /// When slow start began; 0 for a node that was there from the start.
    joined_at: AtomicU64,
    is_probed: AtomicBool,
}

impl NodeStats {
    /// A node of which nothing is known but an estimate of its round-trip time, in microseconds.
    pub fn new(rtt: f64) -> Self {
        Self {
            in_flight: AtomicU32::new(0),
            rtt: AtomicU32::new((rtt as f32).to_bits()),
            report: AtomicU64::new(0),
            reported_at: AtomicU64::new(0),
            busy_fraction: AtomicU32::new(1.0_f32.to_bits()),
            slowdown: SlowdownEstimate::default(),
            joined_at: AtomicU64::new(0),
            is_probed: AtomicBool::new(false),
        }
    }

    /// This gateway's calls on the node.
    pub fn in_flight(&self) -> u32 {
        self.in_flight.load(Relaxed)
    }

    /// Counts a call that is sent to the node.
    pub fn begin_call(&self) {
        self.in_flight.fetch_add(1, Relaxed);
    }

    /// Counts the end of a call.
    pub fn end_call(&self) {
        self.in_flight.fetch_sub(1, Relaxed);
    }

    /// Marks a load probe as in flight. Returns false if one is already.
    pub fn begin_probe(&self) -> bool {
        !self.is_probed.swap(true, Relaxed)
    }

    /// The probe was answered, or is lost.
    pub fn end_probe(&self) {
        self.is_probed.store(false, Relaxed);
    }

    pub(super) fn is_probed(&self) -> bool {
        self.is_probed.load(Relaxed)
    }

    /// Takes over a load report, which includes this gateway's own calls.
    pub fn record_report(&self, load: ReportedLoad, slots: f64, model: &LatencyModel, now: u64) {
        /// At least this fraction of the calls counts as busy.
        const MIN_BUSY_FRACTION: f32 = 1.0 / 64.0;
        let busy_fraction = if load.in_flight == 0 { 1.0 } else { load.busy as f32 / load.in_flight as f32 };
        let background = (load.in_flight.saturating_sub(self.in_flight()) as f32 * busy_fraction).round() as u32;
        self.busy_fraction.store(busy_fraction.clamp(MIN_BUSY_FRACTION, 1.0).to_bits(), Relaxed);
        let wait = load.wait.clamp(0.0, f64::from(u32::MAX)) as u32;
        self.report.store(u64::from(background) << 32 | u64::from(wait), Relaxed);
        self.reported_at.store(now.max(1), Relaxed);
        model.record_background_load(f64::from(background) / slots);
    }

    /// The age of the last report in microseconds; `None` without a report.
    pub fn report_age(&self, now: u64) -> Option<f64> {
        let reported_at = self.reported_at.load(Relaxed);
        (reported_at > 0).then(|| now.saturating_sub(reported_at) as f64)
    }

    /// The node's present load: own calls, and the last report as far as its age allows.
    pub fn estimate_load(&self, slots: f64, model: &LatencyModel, params: &PolicyParams, now: u64) -> LoadEstimate {
        let own = f64::from(self.in_flight()) * f64::from(f32::from_bits(self.busy_fraction.load(Relaxed)));
        let average = model.background_load() * slots;
        let Some(age) = self.report_age(now) else { return LoadEstimate { busy: own + average, wait: 0.0 } };
        let report = self.report.load(Relaxed);
        let background = (report >> 32) as f64;
        let wait = (report & u64::from(u32::MAX)) as f64;
        let service_time = model.service_time();
        let stale_for = age - params.fresh_for(service_time);
        if stale_for <= 0.0 {
            return LoadEstimate { busy: own + background, wait };
        }
        let weight = (-stale_for / params.half_life_for(service_time)).exp2();
        LoadEstimate { busy: own + background * weight + average * (1.0 - weight), wait: wait * weight }
    }

    /// Round-trip time in microseconds.
    pub fn rtt(&self) -> f64 {
        f64::from(f32::from_bits(self.rtt.load(Relaxed)))
    }

    /// Learns the round-trip time from the reply to a load probe, in microseconds.
    pub fn record_rtt(&self, measured: f64) {
        let rtt = self.rtt();
        // A much longer time is a pause on one of the nodes.
        let new = rtt + (measured.min(rtt * 4.0) - rtt) / 16.0;
        self.rtt.store((new.max(1.0) as f32).to_bits(), Relaxed);
    }

    /// By what factor calls take longer on this node than usual.
    pub fn slowdown(&self, now: u64) -> f64 {
        self.slowdown.factor(now)
    }

    /// Gives the node few calls at first, after it has joined or come back.
    pub fn begin_slow_start(&self, now: u64) {
        self.joined_at.store(now.max(1), Relaxed);
    }

    /// Whether the node may be sampled: always, except for a part of the cases during slow start.
    pub(super) fn accepts_sample(&self, params: &PolicyParams, now: u64, random: u64) -> bool {
        let joined_at = self.joined_at.load(Relaxed);
        let age = now.saturating_sub(joined_at);
        if joined_at == 0 || age >= params.slow_start {
            return true;
        }
        let ramp = (age as f64 / params.slow_start as f64).max(0.1);
        (random >> 11) as f64 <= ramp * (1_u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn params() -> PolicyParams {
        PolicyParams::from(&Config::default())
    }

    #[test]
    fn a_report_fades_to_the_average_and_own_calls_do_not() {
        let params = params();
        let model = LatencyModel::new(&params, 1);
        let stats = NodeStats::new(300.0);
        let slots = 4.0;
        (0..13).for_each(|_| stats.begin_call());
        stats.record_report(ReportedLoad { in_flight: 33, busy: 33, wait: 5_000.0 }, slots, &model, 1_000);
        (0..10).for_each(|_| stats.end_call());
        let average = model.background_load() * slots;
        let fresh = stats.estimate_load(slots, &model, &params, 1_000);
        assert_eq!(fresh, LoadEstimate { busy: 23.0, wait: 5_000.0 });
        let old = stats.estimate_load(slots, &model, &params, 60_000_000);
        assert!((old.busy - 3.0 - average).abs() < 1e-6 && old.wait < 1e-6, "{old:?}");
        let half_life = params.fresh_for(1_000.0) + params.half_life_for(1_000.0);
        let half = stats.estimate_load(slots, &model, &params, 1_000 + half_life as u64);
        assert!((half.wait - 2_500.0).abs() < 10.0, "{half:?}");
        let unknown = NodeStats::new(300.0).estimate_load(slots, &model, &params, 7);
        assert_eq!(unknown, LoadEstimate { busy: average, wait: 0.0 });
    }

    #[test]
    fn calls_that_wait_for_io_are_not_load() {
        let params = params();
        let model = LatencyModel::new(&params, 1);
        let stats = NodeStats::new(300.0);
        (0..100).for_each(|_| stats.begin_call());
        stats.record_report(ReportedLoad { in_flight: 300, busy: 3, wait: 0.0 }, 4.0, &model, 1_000);
        let load = stats.estimate_load(4.0, &model, &params, 1_000);
        assert!((3.0..4.0).contains(&load.busy), "{load:?}");
    }

    #[test]
    fn a_node_that_joins_gets_more_calls_little_by_little() {
        let params = params();
        let stats = NodeStats::new(300.0);
        let accepted = |now| (0..1_000_u64).filter(|i| stats.accepts_sample(&params, now, i << 54)).count();
        assert_eq!(accepted(7), 1_000, "a node that was there from the start");
        stats.begin_slow_start(1_000_000);
        let at_start = accepted(1_000_000);
        let half_way = accepted(1_000_000 + params.slow_start / 2);
        assert!((90..=110).contains(&at_start) && (490..=520).contains(&half_way), "{at_start} {half_way}");
        assert_eq!(accepted(1_000_000 + params.slow_start), 1_000);
    }

    #[test]
    fn the_round_trip_time_is_learned_slowly_and_a_pause_hardly_counts() {
        let stats = NodeStats::new(300.0);
        stats.record_rtt(1e6);
        assert!(stats.rtt() < 400.0);
        (0..100).for_each(|_| stats.record_rtt(100.0));
        assert!((stats.rtt() - 100.0).abs() < 5.0);
    }
}
