//! A node that belongs to a cluster: starts its tasks, serves clients, and stops in order.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_acme::CertificateFollower;
use onrush_api::Api;
use onrush_assets::Assets;
use onrush_async_calls::{Dispatcher, EventFollower, EventSource, QueueProgress, Scheduler};
use onrush_blobs::LocalArtifactStore;
use onrush_cache::CachingInvoke;
use onrush_catalog::CatalogStore;
use onrush_catalog_raft::{Consensus, RunError};
use onrush_gateway::Gateway;
use onrush_gossip::GossipHandle;
use onrush_kv_raft::{LocalReplica, StoreGroup};
use onrush_nats::NatsSource;
use onrush_pictures::PictureHost;
use onrush_router::Router;
use onrush_runtime::Runtime;
use onrush_system::DiskLevel;
use onrush_worker::Worker;
use onrush_workflows::Runner;
use tokio::time::{Instant, interval, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    advertise::AdvertisedAddresses,
    bootstrap_tokens::register_bootstrap_tokens,
    call_counting::CountedInvoke,
    cluster_control::ClusterControl,
    disk_full::{FailedGroups, fits_on_disk, restart_bytes, wait_for_space, watch_disk},
    ephemeral::prewarm,
    formation::wait_until_formed,
    function_data::FunctionData,
    health::Phase,
    key_sync::KeySync,
    lag_monitor::LagMonitor,
    listeners::ClientListeners,
    node_base::NodeBase,
    stop_handover::hand_over,
    supervisor::{Stage, Supervisor},
    telemetry,
    watchdog::tasks::{Task, list_store_tasks},
};

const METRICS_UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
/// How long a stopping node waits for its successors, after the drain notice.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a stopping node waits for the ends of the attempts that it has cut off to be written.
const INTERRUPT_GRACE: Duration = Duration::from_secs(2);

/// Keys, objects and calls. If one of these groups fails, all of them stop.
const STORE_GROUPS: u64 = 3;

/// The components of a node that belongs to a cluster.
pub(crate) struct RunningNode {
    pub(crate) base: NodeBase,
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) control: Arc<ClusterControl>,
    pub(crate) data: FunctionData,
    pub(crate) gossip: Arc<GossipHandle>,
    pub(crate) worker: Arc<Worker>,
    pub(crate) runtimes: Vec<Arc<dyn Runtime>>,
    pub(crate) router: Arc<Router>,
    /// Caches the replies of all workers, for this gateway.
    pub(crate) cached_router: Arc<CachingInvoke>,
    /// Caches the replies of this node's worker, for all gateways.
    pub(crate) cached_worker: Arc<CachingInvoke>,
    /// Gets the calls for this node, and passes those that are not for pictures to `cached_worker`.
    pub(crate) picture_host: Arc<PictureHost>,
    /// None once it is served.
    pub(crate) gateway: Option<Gateway>,
    pub(crate) api: Arc<Api>,
    /// None with `--insecure`.
    pub(crate) key_sync: Option<Arc<KeySync>>,
    /// None without ACME.
    pub(crate) certificates: Option<CertificateFollower>,
}

impl RunningNode {
    /// Starts the components' background tasks.
    pub(crate) fn start_tasks(&self, artifacts: Arc<LocalArtifactStore>, supervisor: &mut Supervisor) {
        let gossip = GossipHandle::clone(&self.gossip).run(supervisor.stop_of(Stage::Membership));
        let gossip = self.base.gossip_thread.spawn(gossip);
        supervisor.spawn(Stage::Membership, "gossip", async { Ok(gossip.await??) });
        self.start_lag_monitor(supervisor);
        let failed = Arc::<FailedGroups>::default();
        self.start_watchdog(&artifacts, &failed, supervisor);
        self.start_consensus(Arc::clone(&failed), supervisor);
        self.start_stores(failed, supervisor);
        self.start_address_updates(supervisor);
        let repair = artifacts.run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "artifacts", succeed(repair));
        let objects = self.data.objects.clone().run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "objects", succeed(objects));
        let worker = self.worker.clone().run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "worker", async { Ok(worker.await?) });
        self.start_dispatcher(supervisor);
        self.start_triggers(supervisor);
        let readmission = self.router.clone().run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "readmission of nodes", succeed(readmission));
        let upkeep = run_metrics_upkeep(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "metrics upkeep", succeed(upkeep));
        if let Some(issuer) = self.base.settings.issuer.clone() {
            let refresh = issuer.run(supervisor.stop_of(Stage::Work));
            supervisor.spawn(Stage::Work, "identity provider's keys", succeed(refresh));
        }
        if let Some(key_sync) = self.key_sync.clone() {
            supervisor.spawn(Stage::Work, "cluster's shared keys", key_sync.run(supervisor.stop_of(Stage::Work)));
        }
    }

    fn start_lag_monitor(&self, supervisor: &mut Supervisor) {
        let monitor = LagMonitor {
            consensus: self.consensus.clone(),
            groups: Arc::clone(&self.data.group_host),
            gossip: self.gossip.clone(),
            health: self.base.health.clone(),
            roles: self.base.settings.roles,
        };
        let monitor = self.base.gossip_thread.spawn(monitor.run(supervisor.stop_of(Stage::Work)));
        supervisor.spawn(Stage::Work, "lag monitor", async { Ok(monitor.await?) });
    }

    fn start_watchdog(&self, artifacts: &LocalArtifactStore, failed: &FailedGroups, supervisor: &mut Supervisor) {
        let watchdog = &self.base.watchdog;
        let QueueProgress { dispatch, upkeep, schedules } = self.data.calls.progress();
        watchdog.watch([(Task::DISPATCH, dispatch), (Task::UPKEEP, upkeep), (Task::SCHEDULES, schedules)]);
        watchdog.watch(list_store_tasks("artifacts", artifacts.progress()));
        watchdog.watch(list_store_tasks("objects", self.data.objects.progress()));
        watchdog.watch(self.data.objects.service_progress().map(|progress| (Task::S3_COLLECTION, progress)));
        watchdog.watch(self.key_sync.as_ref().map(|key_sync| (Task::SHARED_KEYS, key_sync.progress.clone())));
        watchdog.watch([(Task::STOPPED_REPLICAS, failed.progress.clone())]);

        let groups = Arc::clone(&self.data.group_host);
        let limit = self.base.settings.tune.node.stalled_after;
        let checks = Arc::clone(watchdog).run(self.consensus.clone(), groups, limit, supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "watchdog", checks);
    }

    /// Downloads static files before their first request, if this node is a gateway.
    pub(crate) fn start_prefetch(&self, assets: Arc<Assets>, supervisor: &mut Supervisor) {
        if self.base.settings.roles.gateway {
            supervisor.spawn(Stage::Work, "static files", succeed(assets.run(supervisor.stop_of(Stage::Work))));
        }
    }

    /// Runs asynchronous calls and workflows, while this node leads their group.
    fn start_dispatcher(&self, supervisor: &mut Supervisor) {
        let replica = LocalReplica::new(Arc::clone(&self.data.group_host), StoreGroup::Calls);
        let invoke = CountedInvoke { next: self.router.clone(), calls: self.base.calls.clone() };
        let runner = Runner::new(self.data.workflows.clone(), replica.clone());
        self.base.watchdog.watch([(Task::WORKFLOWS, runner.progress())]);
        supervisor.spawn(Stage::Work, "workflows", succeed(runner.run(supervisor.stop_of(Stage::Work))));
        let dispatcher = Dispatcher::new(self.data.calls.clone(), Arc::new(invoke), replica, self.gossip.view());
        let run = dispatcher.with_load_probe(self.router.clone()).run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "asynchronous calls", succeed(run));
    }

    /// Fires schedules and follows sources of events, while this node leads the group of the calls.
    fn start_triggers(&self, supervisor: &mut Supervisor) {
        let replica = LocalReplica::new(Arc::clone(&self.data.group_host), StoreGroup::Calls);
        let schedules = Scheduler::new(self.data.calls.clone(), replica.clone()).run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "schedules", succeed(schedules));
        let nats = NatsSource::new(self.base.settings.tune.nats.clone());
        let sources = vec![self.data.observed_objects.clone() as Arc<dyn EventSource>, nats as Arc<dyn EventSource>];
        let events = EventFollower::new(self.data.calls.clone(), replica, sources).run(supervisor.stop_of(Stage::Work));
        supervisor.spawn(Stage::Work, "events", succeed(events));
    }

    fn start_consensus(&self, failed: Arc<FailedGroups>, supervisor: &mut Supervisor) {
        let stop = supervisor.stop_of(Stage::Consensus);
        let consensus = self.consensus.clone();
        let dir = self.base.dir.path().to_owned();
        let write_buffer = self.base.settings.tune.consensus.storage.write_buffer;
        supervisor.spawn(Stage::Consensus, "consensus", async move {
            let ended = consensus.clone().run(stop.clone()).await;
            if matches!(ended, Err(RunError::Stopped(_))) {
                failed.add_databases(1, write_buffer.0);
                let needed = restart_bytes(consensus.snapshot_bytes());
                wait_for_space(|bytes| fits_on_disk(dir.clone(), bytes), needed, &failed, &stop).await;
            }
            Ok(ended?)
        });
    }

    /// Runs the replicas of the stores. Like the catalog, they stop on a full disk, while the node serves on.
    fn start_stores(&self, failed: Arc<FailedGroups>, supervisor: &mut Supervisor) {
        let stop = supervisor.stop_of(Stage::Consensus);
        let dir = self.base.dir.path().to_owned();
        let gossip = self.gossip.clone();
        let announce = move |level, disk_bytes| {
            gossip.set_disk_bytes(disk_bytes);
            gossip.set_disk_low(level >= DiskLevel::Low);
            gossip.set_disk_full(level == DiskLevel::Full);
        };
        let host = self.data.group_host.clone();
        let store_space = Arc::clone(&self.base.store_space);
        let rewrite_bytes = move || store_space.update(&host);
        let watch = watch_disk(dir.clone(), rewrite_bytes, Arc::clone(&failed), announce, stop.clone());
        supervisor.spawn(Stage::Consensus, "free disk space", succeed(watch));

        let groups = self.data.group_host.clone();
        let consensus = self.consensus.clone();
        let write_buffer = self.base.settings.tune.stores.storage.write_buffer;
        supervisor.spawn(Stage::Consensus, "key-value stores", async move {
            let ended = groups.run(stop.clone()).await;
            if ended.is_err() {
                failed.add_databases(STORE_GROUPS, write_buffer.0);
                let needed = restart_bytes(consensus.snapshot_bytes());
                wait_for_space(|bytes| fits_on_disk(dir.clone(), bytes), needed, &failed, &stop).await;
            }
            Ok(ended?)
        });
    }

    /// Tells the cluster when this node's addresses change.
    fn start_address_updates(&self, supervisor: &mut Supervisor) {
        let gossip = self.gossip.clone();
        let consensus = self.consensus.clone();
        let announce = move |found: &AdvertisedAddresses| {
            gossip.set_addresses(found.addresses);
            consensus.set_peer_address(found.registered_peer.clone());
        };
        let own_addresses = self.base.own_addresses.clone();
        let stop = supervisor.stop_of(Stage::Work);
        let updates = own_addresses.run(self.control.me, self.consensus.watch(), announce, stop);
        supervisor.spawn(Stage::Work, "own addresses", succeed(updates));
    }

    /// Waits until the cluster is formed and this node has caught up with its catalog.
    pub(crate) async fn wait_until_formed(&self) -> anyhow::Result<()> {
        let NodeBase { dir, settings, health, trust, clock, .. } = &self.base;
        if let Some(trust) = trust {
            let store: Arc<dyn CatalogStore> = self.consensus.clone();
            register_bootstrap_tokens(trust, &store, clock).await?;
        }
        let catalog = self.consensus.watch();
        let voters = self.consensus.voters();
        wait_until_formed(dir.path(), settings.seeds.len(), catalog, voters, health).await?;
        self.catch_up().await;
        if settings.roles.ephemeral && settings.roles.worker {
            health.set_starting("this node is preparing the most called functions".to_owned());
            prewarm(&self.control).await;
        }
        Ok(())
    }

    /// Catches up with the Raft log before serving, so that new functions do not get a 404. Without a majority the
    /// node serves what it has after a while.
    async fn catch_up(&self) {
        self.base.health.set_starting("this node is catching up with the cluster's catalog".to_owned());
        if let Err(error) = self.consensus.fresh(self.base.settings.tune.node.catch_up).await {
            warn!(%error, "catalog may be outdated, since no majority answers: serving the state on disk");
        }
    }

    /// Reports this node as ready once its replicas of the stores have caught up, so that a rolling restart waits for
    /// them. It serves meanwhile, and requests for stores go to other nodes.
    pub(crate) async fn report_ready(&self) {
        self.base.health.set_starting("this node is catching up with the cluster's keys and calls".to_owned());
        let stores = self.data.group_host.wait_until_current();
        if timeout(self.base.settings.tune.node.catch_up, stores).await.is_err() {
            warn!("stores on this node are not current yet: they are still catching up, or no majority answers");
        }
        self.base.health.set_starting("this node is looking for the other workers".to_owned());
        self.worker.wait_for_cap_shares().await;
        self.base.health.set(Phase::Serving);
        info!(node = %self.control.me, "ready");
    }

    /// Serves clients from now on.
    pub(crate) fn serve_clients(
        &mut self,
        listeners: ClientListeners,
        supervisor: &mut Supervisor,
    ) -> anyhow::Result<()> {
        let ClientListeners { gateway: gateway_listener, api: api_listener, plain_http, ready } = listeners;
        ready.cancel();
        if let Some((listener, certificates)) = plain_http.zip(self.certificates.as_ref()) {
            listener.serve(certificates, supervisor);
        }
        let api = api_listener.into_any().serve_router(self.api.router()?, supervisor.stop_of(Stage::Ingress));
        supervisor.spawn(Stage::Ingress, "api listener", async move {
            api.await;
            Ok(())
        });
        if let Some(mut gateway) = self.gateway.take() {
            if let Some(certificates) = &self.certificates {
                gateway = gateway.with_challenges(certificates.challenges());
            }
            let drain = supervisor.stop_of(Stage::Ingress);
            supervisor.spawn(Stage::Ingress, "gateway listener", async move {
                let summary = gateway.serve(gateway_listener.into_any(), drain, CancellationToken::new()).await;
                info!(?summary, "gateway closed");
                Ok(())
            });
        }
        self.gossip.set_ready(true);
        Ok(())
    }

    /// Stops stage by stage. A graceful shutdown first announces itself to the other nodes, finishes the calls in
    /// flight, and hands over what the cluster needs; after a failure none of that is possible.
    ///
    /// # Errors
    /// The handover did not end in time. The node has stopped nevertheless.
    pub(crate) async fn shut_down(self, supervisor: &mut Supervisor, is_graceful: bool) -> anyhow::Result<()> {
        // Background refreshes have no waiting client.
        self.cached_router.stop();
        self.cached_worker.stop();
        let mut handed_over = Ok(());
        if is_graceful {
            self.announce_shutdown().await;
            let deadline = Instant::now() + self.base.settings.tune.node.drain_grace;
            if self.base.settings.roles.ephemeral {
                self.finish_requests(supervisor, deadline).await;
                Box::pin(self.data.usage.finish()).await;
                self.consensus.leave_if_ephemeral().await;
            } else {
                let finished = self.finish_requests(supervisor, deadline);
                ((), handed_over) = tokio::join!(finished, Box::pin(hand_over(&self.control, deadline)));
                Box::pin(self.data.usage.finish()).await;
            }
        }
        supervisor.stop(Stage::Ingress).await;
        supervisor.stop(Stage::Work).await;
        let runtimes = join_all(self.runtimes.iter().map(|runtime| runtime.shut_down()));
        if timeout_at(supervisor.next_deadline(), runtimes).await.is_err() {
            warn!("functions did not stop in time; they end with this process");
        }
        supervisor.stop(Stage::Consensus).await;
        if timeout_at(supervisor.next_deadline(), self.consensus.shutdown()).await.is_err() {
            warn!("catalog did not stop in time: the disk is slow or hangs");
        }
        supervisor.stop_all().await;
        if self.base.settings.roles.ephemeral
            && let Err(error) = crate::ephemeral::prepare_directory(&self.base.dir, true)
        {
            warn!(%error, "the catalog stays on the disk until the next start");
        }
        Ok(handed_over?)
    }

    /// Tells the other nodes to send no more calls, before this node begins to refuse them.
    async fn announce_shutdown(&self) {
        self.base.health.set(Phase::Stopping);
        // Before `draining`, which without it tells the other nodes to take over votes and copies.
        self.gossip.set_ready(false);
        self.gossip.set_draining(true);
        let is_alone = self.gossip.view().borrow().alive().all(|node| node.id == self.control.me);
        if !is_alone {
            sleep(self.base.settings.tune.node.drain_notice).await;
            self.worker.drain();
            if timeout(HANDOVER_TIMEOUT, self.wait_for_handover()).await.is_err() {
                warn!("leadership was not handed over in time; an election follows the stop");
            }
        }
    }

    /// Waits until this node leads no group that another voter can take over. A draining leader hands over by itself.
    async fn wait_for_handover(&self) {
        let mut ticks = interval(HANDOVER_CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            if !self.data.group_host.has_leadership_to_hand_over(self.consensus.report()) {
                return;
            }
        }
    }

    /// Closes the listeners for clients, and waits for accepted changes and calls.
    async fn finish_requests(&self, supervisor: &mut Supervisor, deadline: Instant) {
        self.api.end_watches();
        // With the time of calls, not that of a stage: calls that came in here may run on other nodes.
        supervisor.stop_until(Stage::Ingress, deadline).await;
        if timeout_at(deadline, self.api.drained()).await.is_err() {
            warn!("accepted changes did not end in time; the catalog has their outcome");
        }
        if timeout_at(deadline, self.worker.wait_until_idle()).await.is_err() {
            warn!(calls = self.worker.in_flight(), "calls did not finish in time and are aborted");
        }
        // Other nodes take over the attempts that run there.
        if timeout_at(deadline, self.data.calls.wait_until_idle()).await.is_err() {
            warn!(
                calls = self.data.calls.attempts_in_flight(),
                "asynchronous calls did not finish in time and are cut off"
            );
        }
        // Before the peer listener closes: writing their ends can need this node's vote.
        self.data.calls.interrupt_attempts();
        let written_by = supervisor.next_deadline().min(Instant::now() + INTERRUPT_GRACE);
        let _is_written = timeout_at(written_by, self.data.calls.wait_until_idle()).await.is_ok();
    }
}

/// Runs a task that cannot fail.
pub(crate) async fn succeed(task: impl Future<Output = ()>) -> anyhow::Result<()> {
    task.await;
    Ok(())
}

async fn run_metrics_upkeep(stop: CancellationToken) {
    let mut ticks = interval(METRICS_UPKEEP_INTERVAL);
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        telemetry::run_metrics_upkeep();
    }
}
