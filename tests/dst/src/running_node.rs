//! A node that belongs to a cluster: its components, its readiness, and its graceful shutdown as in `onrush-node`.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{FutureExt as _, StreamExt as _, future::LocalBoxFuture, stream};
use onrush_async_calls::CallQueue;
use onrush_catalog::{AuditQuery, AuditStream, CatalogStore as _, LogLineStream, LogQuery, Readiness, VersionName};
use onrush_catalog_raft::Consensus;
use onrush_clock::ClusterClock;
use onrush_kv_raft::GroupHost;
use onrush_proto::{
    control::{ControlClient, IssuedCertificate, LocalNode},
    group_snapshots::GroupSnapshotsClient,
};
use onrush_router::Router;
use onrush_stats::NodeReport;
use onrush_types::{ClusterView, Code, CodedError, MemberReport, NodeId, NodeInfo, ReplicaReport, Revision};
use onrush_workflows::Workflows;
use rand::{SeedableRng as _, rngs::SmallRng};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{fake_worker::FakeWorker, simulated_cluster::SimulatedCluster};

/// How long the other nodes may take to learn that this one drains: two heartbeats.
const DRAIN_NOTICE: Duration = Duration::from_millis(400);
/// How long a stopping node waits for its successors.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping node waits for its calls.
const DRAIN_GRACE: Duration = Duration::from_secs(30);
/// How long a starting node waits for the catalog, and then for the stores.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Work that the simulation runs in a node's process, as a request to its API would.
pub(crate) type NodeRequest = Box<dyn FnOnce(Arc<RunningNode>) -> LocalBoxFuture<'static, ()> + Send>;

pub(crate) struct RunningNode {
    /// The index of its machine.
    pub(crate) machine: usize,
    pub(crate) cluster: Arc<SimulatedCluster>,
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) stores: Arc<GroupHost>,
    pub(crate) queue: Arc<CallQueue>,
    pub(crate) workflows: Arc<Workflows>,
    pub(crate) router: Arc<Router>,
    pub(crate) worker: Arc<FakeWorker>,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) control: ControlClient,
    pub(crate) snapshots: GroupSnapshotsClient,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    /// What its heartbeats announce.
    pub(crate) own_info: watch::Sender<NodeInfo>,
    pub(crate) requests: mpsc::Sender<NodeRequest>,
    /// Stands for SIGTERM.
    pub(crate) terminate: CancellationToken,
}

impl RunningNode {
    pub(crate) fn id(&self) -> NodeId {
        self.consensus.identity().node
    }

    /// Whether the node serves clients and operators.
    pub(crate) fn is_ready(&self) -> bool {
        self.own_info.borrow().ready
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.own_info.borrow().draining
    }

    /// Random numbers for a client, different for each.
    pub(crate) fn new_random() -> SmallRng {
        SmallRng::from_rng(&mut rand::rng())
    }

    /// Runs a request in this node's process. The reply is dropped if the process ends before.
    pub(crate) fn submit<T, F>(&self, request: impl FnOnce(Arc<Self>) -> F + Send + 'static) -> oneshot::Receiver<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let (sender, reply) = oneshot::channel();
        drop(
            self.requests
                .try_send(Box::new(|node| request(node).map(|result| drop(sender.send(result))).boxed_local())),
        );
        reply
    }

    /// What its replicas know, the catalog's included.
    pub(crate) fn replica_reports(&self) -> Vec<ReplicaReport> {
        self.stores.report().into_iter().chain([self.consensus.report()]).collect()
    }

    /// A new node waits for its first log entries. Without a majority, a node then serves what it has after a while.
    pub(crate) async fn catch_up(&self) {
        drop(self.consensus.watch().wait_for(|catalog| catalog.cluster.is_some()).await);
        drop(self.consensus.fresh(CATCH_UP_TIMEOUT).await);
        drop(timeout(CATCH_UP_TIMEOUT, self.stores.wait_until_current()).await);
    }

    /// Tells the other nodes that this one stops, and hands over its leaderships.
    pub(crate) async fn announce_shutdown(&self) {
        self.own_info.send_modify(|info| {
            info.ready = false;
            info.draining = true;
        });
        if self.view.borrow().alive().all(|node| node.id == self.id()) {
            return;
        }

        sleep(DRAIN_NOTICE).await;
        self.worker.set_draining(true);
        drop(timeout(HANDOVER_TIMEOUT, wait_until(|| !self.has_leadership_to_hand_over())).await);
    }

    fn has_leadership_to_hand_over(&self) -> bool {
        self.stores.has_leadership_to_hand_over(self.consensus.report())
    }

    /// Waits for the calls that run here, and for the attempts that this node has sent.
    pub(crate) async fn finish_calls(&self) {
        let idle = async {
            wait_until(|| self.worker.in_flight() == 0).await;
            self.queue.wait_until_idle().await;
        };
        drop(timeout(DRAIN_GRACE, idle).await);
    }
}

async fn wait_until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Only drains and reports are simulated.
#[async_trait]
impl LocalNode for RunningNode {
    async fn set_draining(&self, draining: bool) {
        if !self.is_ready() {
            return;
        }
        self.own_info.send_modify(|info| info.draining = draining);
        if draining {
            sleep(DRAIN_NOTICE).await;
        }
        self.worker.set_draining(self.is_draining());
    }

    fn inspect(&self) -> MemberReport {
        MemberReport {
            replicas: self.replica_reports(),
            is_draining: self.is_draining(),
            running_calls: u64::from(self.worker.in_flight()).max(self.queue.attempts_in_flight() as u64),
            clock_offset_ms: self.clock.deviation_ms(),
            ..MemberReport::default()
        }
    }

    async fn await_revision(&self, revision: Revision, timeout: Duration) -> Revision {
        self.consensus.await_revision(revision, timeout).await
    }

    async fn await_ready(&self, _: &VersionName, _: Readiness, _: Duration) -> Result<(), String> {
        Ok(())
    }

    fn logs(&self, _: &LogQuery) -> LogLineStream {
        stream::empty().boxed()
    }

    fn audit(&self, _: AuditQuery) -> AuditStream {
        stream::empty().boxed()
    }

    async fn append_audit(&self, _: String) -> Result<(), CodedError> {
        Err(CodedError { code: Code::Unavailable, why: "the audit log is not simulated".to_owned() })
    }

    fn report(&self) -> NodeReport {
        NodeReport::default()
    }

    fn keys(&self) -> Vec<[u8; 32]> {
        Vec::new()
    }

    fn certify(&self, _: NodeId, _: &[u8]) -> Result<IssuedCertificate, CodedError> {
        Err(CodedError { code: Code::Unavailable, why: "a simulated cluster has no certificates".to_owned() })
    }
}
