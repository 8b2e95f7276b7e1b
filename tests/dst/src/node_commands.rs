//! An operator's commands, as the node that gets the request executes them. The decisions are the real ones
//! ([`GroupHost::assess`](onrush_kv_raft::GroupHost::assess)); the loops around them follow `onrush-api` and the
//! command line.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::{CatalogStore as _, ClusterHealth, Command, NodeHealth, Outcome, Proposal};
use onrush_kv_raft::MemberReports;
use onrush_proto::control::LocalNode as _;
use onrush_seams::WallClock as _;
use onrush_types::{ClusterVersion, NodeId, RequestId};
use tokio::time::{Instant, sleep, timeout};

use crate::running_node::RunningNode;

/// A node that takes longer to report counts as down.
const REPORT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause between two checks of a node.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Blockers that last this long with nothing pending need an operator.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a command has not succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommandError {
    /// The cluster has decided against it.
    Refused(String),
    /// It may have taken effect, and can be repeated.
    Unavailable(String),
}

pub(crate) type CommandResult = Result<(), CommandError>;

impl RunningNode {
    /// The check of `onrush cluster status` before a node is stopped.
    pub(crate) async fn check_may_stop(self: Arc<Self>, target: NodeId) -> CommandResult {
        let health = self.node_health(target).await;
        if health.may_stop() { Ok(()) } else { Err(CommandError::Refused(health.blockers.join("; "))) }
    }

    /// `onrush node drain`: succeeds when the node may be stopped. A refused node stays drained.
    pub(crate) async fn drain(self: Arc<Self>, target: NodeId) -> CommandResult {
        self.request_draining(target, true).await?;
        self.wait_for_handover(target).await
    }

    /// `onrush node undrain`.
    pub(crate) async fn undrain(self: Arc<Self>, target: NodeId) -> CommandResult {
        self.request_draining(target, false).await
    }

    /// The first half of `onrush node remove`: succeeds when nothing depends on the node. A refused node accepts calls
    /// again.
    pub(crate) async fn release(self: Arc<Self>, target: NodeId) -> CommandResult {
        let released = self.wait_for_handover(target).await;
        if released.is_err() && self.view.borrow().is_alive(target) {
            drop(self.request_draining(target, false).await);
        }
        released
    }

    /// The second half. A removed node stops, and so cannot watch its own removal.
    pub(crate) async fn remove(self: Arc<Self>, target: NodeId, request: RequestId) -> CommandResult {
        Arc::clone(&self).commit(Command::RemoveNode { node: target }, request).await?;
        if target != self.id() {
            drop(timeout(COMMIT_TIMEOUT, self.wait_until_not_voter(target)).await);
        }
        Ok(())
    }

    /// `onrush cluster upgrade --finalize`.
    pub(crate) async fn raise_version(self: Arc<Self>, request: RequestId) -> CommandResult {
        let level = ClusterVersion::NEWEST;
        let supported = self.consensus.watch().borrow().next_level(&self.view.borrow());
        if supported != Ok(level) {
            return Err(CommandError::Unavailable(format!("not all nodes support version {level}: {supported:?}")));
        }
        self.commit(Command::SetLevel { level, held: false }, request).await
    }

    pub(crate) async fn commit(self: Arc<Self>, command: Command, request: RequestId) -> CommandResult {
        let proposal = Proposal { request, at_ms: self.clock.now_ms(), command };
        let committed = self.consensus.commit(proposal, COMMIT_TIMEOUT).await;
        match committed.map_err(|error| CommandError::Unavailable(error.to_string()))?.outcome {
            Outcome::Refused(refusal) => Err(CommandError::Refused(refusal.why)),
            _ => Ok(()),
        }
    }

    async fn request_draining(&self, target: NodeId, draining: bool) -> CommandResult {
        if target == self.id() {
            self.set_draining(draining).await;
            return Ok(());
        }
        self.control.set_draining(target, draining).await.map_err(|error| CommandError::Unavailable(error.why))
    }

    /// Drains a node that runs, and waits until nothing depends on it.
    async fn wait_for_handover(&self, target: NodeId) -> CommandResult {
        let mut last_progress = Instant::now();
        loop {
            let mut health = self.node_health(target).await;
            if health.is_responding && !health.is_draining {
                // Before the deciding check, so that concurrent removals see each other.
                drop(self.request_draining(target, true).await);
                health = self.node_health(target).await;
            }
            self.cluster.log(&format!("node {target}: blockers {:?}, pending {:?}", health.blockers, health.pending));
            if health.has_handed_over() {
                return Ok(());
            }

            let is_only_node = self.consensus.watch().borrow().nodes.len() == 1;
            if !health.pending.is_empty() {
                last_progress = Instant::now();
            } else if is_only_node || last_progress.elapsed() >= SETTLING_TIME {
                return Err(CommandError::Refused(health.blockers.join("; ")));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn wait_until_not_voter(&self, target: NodeId) {
        let is_alive = |node| self.view.borrow().is_alive(node);
        while self.health(is_alive).await.groups.iter().any(|group| group.voters.contains(&target)) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn node_health(&self, target: NodeId) -> NodeHealth {
        self.health(|_| true).await.nodes.remove(&target).unwrap_or_default()
    }

    /// Assesses the reports of the nodes that are asked and respond.
    async fn health(&self, is_asked: impl Fn(NodeId) -> bool) -> ClusterHealth {
        let catalog = Arc::clone(&self.consensus.watch().borrow());
        let others = catalog.nodes.keys().copied().filter(|node| *node != self.id() && is_asked(*node));
        let reports = others.map(|node| async move {
            let report = timeout(REPORT_TIMEOUT, self.control.inspect(node, REPORT_TIMEOUT)).await;
            Some((node, report.ok()?.ok()?))
        });
        let mut reports: MemberReports = join_all(reports).await.into_iter().flatten().collect();
        reports.insert(self.id(), self.inspect());
        self.stores.assess(&reports)
    }
}
