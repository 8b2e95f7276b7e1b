//! One node as this gateway calls it: its client, its load and latency, its health. Kept as long as gossip knows the
//! node, whether it serves calls or not.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use onrush_invoke::{Invoke, LoadProbe, LoadReport};
use onrush_types::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    config::Config,
    outlier::{NodeFailure, NodeHealth},
    policy::{NodeStats, ReportedLoad, to_micros},
};

pub(crate) struct NodeHandle {
    pub(crate) id: NodeId,
    pub(crate) invoke: Arc<dyn Invoke>,
    /// `None` for this node, whose load is read directly.
    pub(crate) probe: Option<Arc<dyn LoadProbe>>,
    pub(crate) stats: NodeStats,
    /// The speed of a slot as the node reports it, in percent of a normal core.
    speed_percent: AtomicU32,
    health: Mutex<NodeHealth>,
    /// Whether `health` has failures: the path of a call to a healthy node takes no lock.
    has_failures: AtomicBool,
}

impl NodeHandle {
    /// `rtt` is the estimated round-trip time in microseconds.
    pub(crate) fn new(id: NodeId, invoke: Arc<dyn Invoke>, probe: Option<Arc<dyn LoadProbe>>, rtt: f64) -> Arc<Self> {
        Arc::new(Self {
            id,
            invoke,
            probe,
            stats: NodeStats::new(rtt),
            speed_percent: AtomicU32::new(100),
            health: Mutex::default(),
            has_failures: AtomicBool::new(false),
        })
    }

    pub(crate) fn set_speed(&self, percent: u32) {
        self.speed_percent.store(percent, Ordering::Relaxed);
    }

    /// The speed of a slot as the node reports it; 1 is that of a normal core.
    pub(crate) fn speed(&self) -> f64 {
        f64::from(self.speed_percent.load(Ordering::Relaxed)) / 100.0
    }

    /// Counts a call on this node until the guard is dropped.
    pub(crate) fn begin_call(self: &Arc<Self>) -> InFlightCall<'_> {
        self.stats.begin_call();
        InFlightCall(self)
    }

    pub(crate) fn is_ejected(&self) -> bool {
        self.has_failures() && self.health.lock().is_ejected()
    }

    /// Whether it has failed since its last reply.
    fn has_failures(&self) -> bool {
        self.has_failures.load(Ordering::Relaxed)
    }

    /// The node has replied to a call.
    pub(crate) fn record_success(&self) {
        if self.has_failures() {
            let mut health = self.health.lock();
            if !health.is_clean() {
                tracing::info!(node = %self.id, "node replies again");
            }
            health.record_success();
            self.has_failures.store(false, Ordering::Relaxed);
        }
    }

    /// Records a failure; see [`NodeHealth::record_failure`]. Returns whether it has ejected the node.
    pub(crate) fn record_failure(
        &self,
        failure: NodeFailure,
        now: Instant,
        is_limit_reached: bool,
        config: &Config,
    ) -> bool {
        let mut health = self.health.lock();
        self.has_failures.store(true, Ordering::Relaxed);
        let was_ejected = health.is_ejected();
        let is_newly_ejected = health.record_failure(failure, now, is_limit_reached, config) && !was_ejected;
        if is_newly_ejected {
            tracing::warn!(node = %self.id, ?failure, "node ejected, sending its calls to others");
        }
        is_newly_ejected
    }

    /// Whether the node is ejected and should be probed now. The caller has to probe it.
    pub(crate) fn begin_probe(&self, now: Instant, config: &Config) -> bool {
        self.has_failures() && self.health.lock().begin_probe(now, config)
    }

    /// The node has replied to the probe.
    pub(crate) fn readmit(&self, now: u64) {
        tracing::info!(node = %self.id, "node readmitted, its calls increase during slow start");
        self.health.lock().readmit();
        self.stats.begin_slow_start(now);
    }
}

/// A load report in the units of the policy.
pub(crate) fn to_reported_load(report: LoadReport) -> ReportedLoad {
    ReportedLoad { in_flight: report.in_flight, busy: report.busy, wait: to_micros(report.expected_wait) }
}

/// Counts one call of this gateway, until the head of its reply. Borrows the node, whose reference count all cores
/// share.
pub(crate) struct InFlightCall<'a>(&'a Arc<NodeHandle>);

impl InFlightCall<'_> {
    /// Keeps the call counted while its reply streams.
    pub(crate) fn into_guard(self) -> InFlightGuard {
        let guard = InFlightGuard(Arc::clone(self.0));
        // The guard ends the call instead.
        std::mem::forget(self);
        guard
    }
}

impl Drop for InFlightCall<'_> {
    fn drop(&mut self) {
        self.0.stats.end_call();
    }
}

/// Counts one call of this gateway, until the last byte of its streamed reply.
pub(crate) struct InFlightGuard(Arc<NodeHandle>);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.stats.end_call();
    }
}
