//! Tells operators about the cluster and the machine: metrics, and a log line for each important change.

use std::{path::PathBuf, sync::Arc, time::Duration};

use onrush_catalog::Catalog;
use onrush_catalog_raft::Consensus;
use onrush_seams::WallClock;
use onrush_system::DiskSpace;
use onrush_trust::PrivateNetwork;
use onrush_types::ClusterView;
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, interval},
};
use tokio_util::sync::CancellationToken;

use crate::{
    call_counting::CallCounting,
    cluster_events::{ClusterHistory, ClusterObservation, EventLog, MemberState, observe_members},
    context::NodeContext,
    metrics::{NodeMetrics, certificate_remaining, set_disk_space},
    quota_metrics::QuotaMonitor,
    running_node::RunningNode,
    supervisor::{Stage, Supervisor},
};

const CLUSTER_INTERVAL: Duration = Duration::from_secs(1);
const MACHINE_INTERVAL: Duration = Duration::from_secs(10);
/// After this time, a started node has heard all members that are alive.
const SETTLED_AFTER: Duration = Duration::from_secs(10);
const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// Longer than any certificate is valid.
const FAR_FUTURE_MS: u64 = 36_500 * DAY_MS;

/// Starts the tasks.
pub(crate) fn start_monitoring(node: &RunningNode, context: &NodeContext, supervisor: &mut Supervisor) {
    let monitor = ClusterMonitor {
        view: context.view.clone(),
        catalog: context.catalog.clone(),
        consensus: node.consensus.clone(),
        metrics: NodeMetrics::new(),
    };
    let stop = supervisor.stop_of(Stage::Work);
    supervisor.spawn(Stage::Work, "cluster monitoring", monitor.run(stop.clone()));
    let counting =
        CallCounting { calls: node.base.calls.clone(), worker: node.worker.clone(), clock: Arc::clone(&context.clock) };
    supervisor.spawn(Stage::Work, "call statistics", counting.run(stop.clone()));
    supervisor.spawn(Stage::Work, "usage", Arc::clone(&node.data.usage).run(stop.clone()));
    if let Some(traces) = node.base.traces.clone() {
        supervisor.spawn(Stage::Work, "traces", traces.run(stop.clone()));
    }
    let machine = MachineMonitor {
        dir: node.base.dir.path().to_owned(),
        trust: node.base.trust.clone(),
        clock: Arc::clone(&context.clock),
    };
    supervisor.spawn(Stage::Work, "disk monitoring", machine.run(stop.clone()));
    supervisor.spawn(Stage::Work, "quota monitoring", QuotaMonitor::new(node, context).run(stop));
}

struct ClusterMonitor {
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
    consensus: Arc<Consensus>,
    metrics: NodeMetrics,
}

impl ClusterMonitor {
    async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        let started = Instant::now();
        let mut history = ClusterHistory::default();
        let log = EventLog::new();
        let mut ticks = interval(CLUSTER_INTERVAL);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let catalog = self.catalog.borrow().clone();
            // Before the cluster is formed, there is nothing to lose.
            if catalog.cluster.is_none() {
                continue;
            }
            let observed = ClusterObservation {
                members: observe_members(&catalog, &self.view.borrow(), started.elapsed() >= SETTLED_AFTER),
                leader: self.consensus.leader(),
                has_quorum: self.consensus.has_quorum(),
            };
            self.set_metrics(&observed);
            let now = Instant::now();
            for event in history.update(&observed, now) {
                log.write(event, &catalog);
            }
        }
        Ok(())
    }

    #[allow(clippy::cast_precision_loss, reason = "a gauge need not be exact beyond 2^52")]
    fn set_metrics(&self, observed: &ClusterObservation) {
        let count = |is_counted: fn(&MemberState) -> bool| {
            observed.members.values().filter(|state| is_counted(state)).count() as f64
        };
        self.metrics.alive_members.set(count(|state| *state == MemberState::Alive));
        self.metrics.dead_members.set(count(|state| matches!(state, MemberState::Dead | MemberState::Stopped)));
        self.metrics.has_leader.set(f64::from(u8::from(observed.leader.is_some())));
        self.metrics.leader.set(observed.leader.map_or(0, |leader| leader.0) as f64);
        self.metrics.has_quorum.set(f64::from(u8::from(observed.has_quorum)));
        let view = self.view.borrow().clone();
        self.metrics.disk_low.set(u8::from(view.get(view.me).is_some_and(|me| me.disk_low)));
        self.metrics.term.set(self.consensus.term() as f64);
        self.metrics.applied.set(self.consensus.applied_index() as f64);
    }
}

struct MachineMonitor {
    dir: PathBuf,
    /// None with `--insecure`.
    trust: Option<Arc<PrivateNetwork>>,
    clock: Arc<dyn WallClock>,
}

impl MachineMonitor {
    async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        let mut certificate = None;
        let mut ticks = interval(MACHINE_INTERVAL);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let dir = self.dir.clone();
            // A disk that hangs must not occupy a thread that serves sockets.
            let space = stop.run_until_cancelled(spawn_blocking(move || DiskSpace::of(&dir))).await;
            if let Some(Ok(Some(space))) = space {
                set_disk_space(space);
            }
            if let Some(seconds) = self.certificate_seconds() {
                certificate.get_or_insert_with(certificate_remaining).set(seconds);
            }
        }
        Ok(())
    }

    /// The time until the certificate expires; none for nodes that can renew an expired one.
    #[allow(clippy::cast_precision_loss, reason = "a fraction of a second")]
    fn certificate_seconds(&self) -> Option<f64> {
        let now_ms = self.clock.now_ms();
        let expires_ms = self.trust.as_ref()?.certificate_expired_at(now_ms.saturating_add(FAR_FUTURE_MS))?;
        Some((expires_ms as f64 - now_ms as f64) / 1_000.0)
    }
}

#[cfg(test)]
mod tests {
    use onrush_seams::SystemClock;

    use super::*;
    use crate::certificate_renewal::tests::join_without_control_role;

    #[test]
    fn the_days_until_a_certificate_expires_are_known_before() {
        let now_ms = SystemClock.now_ms();
        let days_of_member_since = |signed_ms| {
            let member = join_without_control_role(signed_ms);
            let trust = Some(member.trust);
            let monitor = MachineMonitor { dir: PathBuf::new(), trust, clock: Arc::new(SystemClock) };
            monitor.certificate_seconds().unwrap() * 1_000.0 / DAY_MS as f64
        };
        let new = days_of_member_since(now_ms);
        let old = days_of_member_since(now_ms - 10 * DAY_MS);
        assert!(new > 10.0 && (new - old - 10.0).abs() < 0.1, "{new} and {old} days");
    }
}
