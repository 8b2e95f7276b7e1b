//! Operations that this node performs on itself, for operators and for other nodes.

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use async_trait::async_trait;
use onrush_api::{Api, AuditLog};
use onrush_async_calls::CallQueue;
use onrush_catalog::{AuditQuery, AuditStream, Catalog, LogLineStream, LogQuery, Readiness, VersionName};
use onrush_catalog_raft::Consensus;
use onrush_channels::Channels;
use onrush_clock::ClusterClock;
use onrush_gossip::GossipHandle;
use onrush_kv_raft::GroupHost;
use onrush_proto::control::{IssuedCertificate, LocalNode};
use onrush_router::Router;
use onrush_seams::WallClock;
use onrush_sql::Databases;
use onrush_stats::{CallStats, FunctionSamples, NodeReport, RouteQuery, RouteReport, UsageBatch};
use onrush_trust::PrivateNetwork;
use onrush_types::{Code, CodedError, FunctionName, MemberReport, NodeId, Revision};
use onrush_worker::Worker;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use crate::{
    health::{Health, Phase},
    key_sync::KeySync,
    usage::NodeUsage,
    watchdog::Watchdog,
};

pub(crate) struct LocalControl {
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) worker: Arc<Worker>,
    pub(crate) router: Arc<Router>,
    /// Set later, because the API is built from this control.
    pub(crate) api: OnceLock<Weak<Api>>,
    pub(crate) groups: Arc<GroupHost>,
    pub(crate) queue: Arc<CallQueue>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) databases: Arc<Databases>,
    /// The calls that this node takes from clients.
    pub(crate) calls: Arc<CallStats>,
    pub(crate) usage: Arc<NodeUsage>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) gossip: Arc<GossipHandle>,
    pub(crate) health: Health,
    pub(crate) watchdog: Arc<Watchdog>,
    /// How long the other nodes may take to learn that this one drains.
    pub(crate) drain_notice: Duration,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) cluster_clock: Arc<ClusterClock>,
    /// None with `--insecure`, like `trust`.
    pub(crate) key_sync: Option<Arc<KeySync>>,
    pub(crate) trust: Option<Arc<PrivateNetwork>>,
}

impl LocalControl {
    /// Makes a drain wait for the one-off commands of an API, which it returns.
    pub(crate) fn watch_commands(&self, api: Arc<Api>) -> Arc<Api> {
        self.api.get_or_init(|| Arc::downgrade(&api));
        api
    }

    /// Like [`LocalNode::await_ready`], without a trial start. The node that takes a deploy has made one already.
    pub(crate) async fn await_prepared(&self, version: &VersionName, timeout: Duration) -> Result<(), String> {
        let deadline = Instant::now() + timeout;
        if self.consensus.await_revision(version.revision, timeout).await < version.revision {
            return Err("its catalog is behind".to_owned());
        }
        let ready = self.worker.await_ready(&version.function, version.number);
        timeout_at(deadline, ready).await.unwrap_or_else(|_| Err("it still prepares the version".to_owned()))
    }
}

#[async_trait]
impl LocalNode for LocalControl {
    async fn set_draining(&self, draining: bool) {
        // A node that serves while its stores catch up is shown as ready, so its drain must not be ignored.
        let view = Arc::clone(&self.gossip.view().borrow());
        if view.get(view.me).is_some_and(|me| me.ready) {
            self.health.wait_until_started().await;
        }
        if !self.health.set_draining(draining) {
            return;
        }
        self.gossip.set_draining(draining);
        if draining {
            // Until the other nodes have learned it from gossip, this one accepts the calls that they send.
            sleep(self.drain_notice).await;
            if self.health.is_in(&Phase::Draining) {
                self.worker.drain();
            }
        } else {
            self.worker.undrain();
        }
    }

    async fn await_revision(&self, revision: Revision, timeout: Duration) -> Revision {
        let deadline = Instant::now() + timeout;
        let reached = self.consensus.await_revision(revision, timeout).await;
        let Some(key_sync) = &self.key_sync else { return reached };
        // A node without the keys that its catalog names is behind, whatever it has applied.
        let synced = timeout_at(deadline, key_sync.wait_until_synced()).await;
        synced.map_or(Revision::default(), |()| reached)
    }

    async fn await_ready(&self, version: &VersionName, readiness: Readiness, timeout: Duration) -> Result<(), String> {
        let deadline = Instant::now() + timeout;
        self.await_prepared(version, timeout).await?;
        let started = self.worker.check_start(&version.function, version.number, readiness);
        timeout_at(deadline, started).await.unwrap_or_else(|_| Err("it still starts the program".to_owned()))
    }

    fn report(&self) -> NodeReport {
        let now_ms = self.clock.now_ms();
        let (functions, other) = self.calls.activity(now_ms);
        let (_, executed) = self.worker.stats().activity(now_ms);
        NodeReport {
            functions,
            other,
            executed,
            load: self.worker.current_load(),
            start_failures: self.worker.start_failures(),
            worker: Some(self.worker.recent_load()),
            backlogs: self.queue.backlogs(),
            held_connections: self.channels.held_connections(),
        }
    }

    fn report_usage(&self) -> Vec<UsageBatch> {
        self.usage.unstored()
    }

    fn report_routes(&self, query: &RouteQuery) -> RouteReport {
        self.calls.report_routes(query, self.clock.now_ms())
    }

    fn report_samples(&self, function: &FunctionName) -> FunctionSamples {
        self.worker.samples(function)
    }

    fn inspect(&self) -> MemberReport {
        let mut replicas = self.groups.report();
        replicas.push(self.consensus.report());
        // One call may be in several of these counts.
        let running_calls = self.worker.in_flight().max(self.queue.attempts_in_flight());
        let commands = self.api.get().and_then(Weak::upgrade).map_or(0, |api| api.count_commands());
        MemberReport {
            replicas,
            avoided_workers: self.router.avoided_workers(),
            is_udp_blocked: self.gossip.is_udp_blocked(),
            is_draining: self.health.is_in(&Phase::Draining) || self.health.is_in(&Phase::Stopping),
            running_calls: (running_calls.max(self.databases.count_unfinished()) + commands) as u64,
            clock_offset_ms: self.cluster_clock.deviation_ms(),
            stalls: self.watchdog.stalls(),
        }
    }

    fn keys(&self) -> Vec<[u8; 32]> {
        self.key_sync.as_ref().map(|key_sync| key_sync.export_keys()).unwrap_or_default()
    }

    fn certify(&self, member: NodeId, public_key: &[u8]) -> Result<IssuedCertificate, CodedError> {
        let refuse = |why: String| CodedError { code: Code::Unavailable, why };
        let catalog = self.catalog.borrow().clone();
        let record = catalog.nodes.get(&member);
        let record = record.ok_or_else(|| refuse(format!("node {member} is not in this node's catalog yet")))?;
        let trust = self.trust.as_ref();
        let trust = trust.ok_or_else(|| refuse("a cluster with --insecure has no certificates".to_owned()))?;
        // For the address in the catalog. One that the member chose itself could be that of another server, which the
        // member could then impersonate to clients.
        let certificate = trust.sign_certificate(member, &record.peer, public_key, self.clock.now_ms());
        let certificate = certificate.map_err(|error| refuse(error.to_string()))?;
        Ok(IssuedCertificate { certificate, authority_key: trust.authority_key().filter(|_| record.roles.control) })
    }

    fn logs(&self, query: &LogQuery) -> LogLineStream {
        self.worker.logs(query)
    }

    fn audit(&self, query: AuditQuery) -> AuditStream {
        self.audit.read(query)
    }

    async fn append_audit(&self, record: String) -> Result<(), CodedError> {
        self.audit.append_forwarded(record).await
    }
}
