//! Operations of operators on one node or on all: performed by this node, or sent to the others.

use std::{pin::Pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{
    Stream, StreamExt,
    future::{join_all, ready},
    stream::{self, select_all},
};
use onrush_catalog::{
    AuditQuery, AuditStream, ClusterHealth, ClusterStatus, HealthAge, KeyRotation, LogLineStream, LogQuery,
    NodeControl, NodeNotReady, Readiness, VersionName,
};
use onrush_proto::control::{ControlClient, LocalNode};
use onrush_system::merge_sorted;
use onrush_types::{ClusterView, Code, CodedError, FunctionName, FunctionSpec, NodeId, Revision, VersionNumber};
use tokio::{sync::watch, time::timeout};

use crate::{
    cluster_health::HealthCollector,
    cluster_status::{ObservedState, cluster_status},
    key_rotation::KeyRotator,
    local_control::LocalControl,
};

/// How long a node may take to begin its reply with log lines.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// How long it may then search its files for the next line.
const LINE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct ClusterControl {
    pub(crate) local: Arc<LocalControl>,
    pub(crate) me: NodeId,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) peers: ControlClient,
    pub(crate) health: Arc<HealthCollector>,
}

#[async_trait]
impl NodeControl for ClusterControl {
    fn status(&self) -> ClusterStatus {
        let catalog = self.local.catalog.borrow().clone();
        let observed = ObservedState {
            view: self.view.borrow().clone(),
            voters: self.local.consensus.voters().borrow().clone(),
            leader: self.local.consensus.leader(),
            has_quorum: self.local.consensus.has_quorum(),
        };
        cluster_status(&catalog, &observed, self.me)
    }

    async fn health(&self, age: HealthAge) -> ClusterHealth {
        self.health.collect(age).await
    }

    async fn set_draining(&self, node: NodeId, draining: bool) -> Result<(), CodedError> {
        if node == self.me {
            self.local.set_draining(draining).await;
            return Ok(());
        }
        self.check_known(node)?;
        self.peers.set_draining(node, draining).await
    }

    async fn laggards(&self, revision: Revision, timeout: Duration) -> Vec<NodeId> {
        let view = self.view.borrow().clone();
        let catalog = self.local.catalog.borrow().clone();
        let members = view.alive().map(|node| node.id).filter(|id| catalog.nodes.contains_key(id));
        let laggards = members.map(|id| async move {
            let reached = if id == self.me {
                Ok(self.local.await_revision(revision, timeout).await)
            } else {
                self.peers.await_revision(id, revision, timeout).await
            };
            let is_current = reached.is_ok_and(|reached| reached >= revision);
            (!is_current).then_some(id)
        });
        join_all(laggards).await.into_iter().flatten().collect()
    }

    async fn await_ready(&self, version: &VersionName, readiness: Readiness, timeout: Duration) -> Vec<NodeNotReady> {
        let view = self.view.borrow().clone();
        let catalog = self.local.catalog.borrow().clone();
        let workers = view.alive().filter(|node| node.roles.worker && catalog.nodes.contains_key(&node.id));
        let not_ready = workers.map(|node| node.id).map(|id| async move {
            let ready = if id != self.me {
                self.peers.await_ready(id, version, readiness, timeout).await
            } else if readiness == Readiness::Started {
                self.local.await_ready(version, readiness, timeout).await
            } else {
                self.local.await_prepared(version, timeout).await
            };
            ready.err().map(|why| NodeNotReady { node: id, why })
        });
        join_all(not_ready).await.into_iter().flatten().collect()
    }

    async fn start_upcoming(
        &self,
        function: FunctionName,
        number: VersionNumber,
        spec: FunctionSpec,
    ) -> Result<(), String> {
        self.local.worker.start_upcoming(function, number, spec).await
    }

    async fn rotate_keys(&self) -> Result<KeyRotation, CodedError> {
        let insecure = || CodedError {
            code: Code::BadRequest,
            why: "this cluster runs with --insecure: its nodes share no secret keys".to_owned(),
        };
        let trust = self.local.trust.clone().ok_or_else(insecure)?;
        KeyRotator { control: self, local: &self.local, view: self.view.clone(), trust }.run().await
    }

    async fn logs(&self, query: LogQuery) -> Result<LogLineStream, CodedError> {
        let streams = self.open_streams(self.local.logs(&query), |id| self.peers.logs(id, &query)).await;
        if query.follow {
            return Ok(select_all(streams.into_iter().map(|(_, lines)| lines)).boxed());
        }
        let streams = streams.into_iter().map(|(id, lines)| end_if_stalled(lines, self.peers.name_of(id)));
        let lines = merge_sorted(streams.collect(), |line| line.as_ref().map_or(0, |line| line.at_ms));
        // Nodes of the previous release ignore the end of the period.
        let until_ms = query.until_ms.unwrap_or(u64::MAX);
        Ok(lines.filter(move |line| ready(!line.as_ref().is_ok_and(|line| line.at_ms >= until_ms))).boxed())
    }

    async fn audit(&self, query: AuditQuery) -> AuditStream {
        let streams = self.open_streams(self.local.audit(query), |id| self.peers.audit(id, query)).await;
        select_all(streams.into_iter().map(|(_, lines)| lines)).boxed()
    }
}

/// In a merge by time, one node that hangs would hold back the lines of all.
fn end_if_stalled(lines: LogLineStream, node: String) -> LogLineStream {
    let lines = stream::unfold(Some((lines, node)), |state| async {
        let (mut lines, node) = state?;
        let Ok(line) = timeout(LINE_TIMEOUT, lines.next()).await else {
            let why = format!("node {node} sent no line for {LINE_TIMEOUT:?}; its further lines are missing");
            return Some((Err(CodedError { code: Code::DeadlineExceeded, why }), None));
        };
        Some((line?, Some((lines, node))))
    });
    lines.boxed()
}

/// Lines of a log, from one node or from several.
type LineStream<T> = Pin<Box<dyn Stream<Item = Result<T, CodedError>> + Send>>;

impl ClusterControl {
    /// A removed node may still gossip, but its lines and numbers do not belong to the cluster any more.
    pub(crate) fn other_live_nodes(&self) -> Vec<NodeId> {
        let view = self.view.borrow().clone();
        let catalog = self.local.catalog.borrow().clone();
        view.alive().map(|node| node.id).filter(|id| *id != self.me && !catalog.was_removed(*id)).collect()
    }

    /// This node's lines, and those of all other live nodes.
    async fn open_streams<T: Send + 'static, F: Future<Output = Result<LineStream<T>, CodedError>>>(
        &self,
        local: LineStream<T>,
        request: impl Fn(NodeId) -> F,
    ) -> Vec<(NodeId, LineStream<T>)> {
        let mut streams = vec![(self.me, local)];
        let replies = self.other_live_nodes().into_iter().map(|id| {
            let reply = request(id);
            async move { (id, timeout(LOG_TIMEOUT, reply).await) }
        });
        for (id, reply) in join_all(replies).await {
            let lines = reply.unwrap_or_else(|_| {
                let node = self.peers.name_of(id);
                let why = format!("node {node} did not answer within {LOG_TIMEOUT:?}; its lines are missing");
                Err(CodedError { code: Code::DeadlineExceeded, why })
            });
            // An error becomes a line, so that readers get the other nodes' lines and learn whose are missing.
            streams.push((id, lines.unwrap_or_else(|error| stream::iter([Err(error)]).boxed())));
        }
        streams
    }

    fn check_known(&self, node: NodeId) -> Result<(), CodedError> {
        if self.local.catalog.borrow().nodes.contains_key(&node) {
            return Ok(());
        }
        let why = format!("there is no node {node}; `onrush node list` shows those there are");
        Err(CodedError { code: Code::NotFound, why })
    }
}
