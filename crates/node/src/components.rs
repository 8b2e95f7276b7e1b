//! Builds the components of a node that belongs to a cluster. Read `build_components` from top to bottom.

mod pictures; // their service, and the owner of their sources

use std::sync::Arc;

use onrush_api::{Api, ApiDependencies, AuditLog};
use onrush_assets::{Assets, AssetsDependencies, FileInvoke};
use onrush_async_calls::AttemptHost;
use onrush_blobs::LocalArtifactStore;
use onrush_cache::CachingInvoke;
use onrush_catalog_raft::{Consensus, NodeIdentity};
use onrush_gateway::{Gateway, GatewayDependencies};
use onrush_gossip::GossipHandle;
use onrush_invoke::{LoadSource, SharingScope};
use onrush_kv_raft::StoredGroups;
use onrush_pictures::{PictureHost, PictureService};
use onrush_proto::{
    artifacts::ArtifactClient,
    worker::{RemoteLenders, RemoteNode},
};
use onrush_router::{LocalWorker, PeerClient, Router, RouterDependencies};
use onrush_runtime::Runtime;
use onrush_sandbox::{Confinement, Isolation};
use onrush_seams::OsEntropy;
use onrush_store_api::SignedObjects;
use onrush_system::DiskReserve;
use onrush_trust::Authenticator;
use onrush_worker::{LogDirectory, Worker, WorkerDependencies};

use self::pictures::PictureDependencies;
use crate::{
    Settings,
    acme::start_acme,
    call_counting::CountedInvoke,
    calls::build_webhooks,
    channels::start_channels,
    cluster_time::start_time_records,
    context::NodeContext,
    data_paths::data_paths,
    databases::start_databases,
    ephemeral::forward_audit_log,
    function_data::FunctionData,
    health::Health,
    join::{join_gossip, join_raft, prove_node},
    local_control::LocalControl,
    monitoring::start_monitoring,
    node_base::NodeBase,
    peer_services::{RemoteCommands, serve_peers},
    purges::{build_cache_parts, start_purges},
    running_node::{RunningNode, succeed},
    runtimes::{probe_confinement, start_runtimes},
    state_backup::StateBackup,
    stores::build_store_context,
    supervisor::{Stage, Supervisor},
    waiting_rooms::start_room_reports,
    watchdog::tasks::Task,
};

/// Builds all components and starts their background tasks. Clients are not served yet.
pub(crate) async fn build_components(
    base: NodeBase,
    identity: NodeIdentity,
    supervisor: &mut Supervisor,
) -> anyhow::Result<RunningNode> {
    let Joined { stored_groups, confinement, gossip, consensus, context } = join(&base, identity, supervisor).await?;
    let artifacts = open_artifact_store(&base, &context, &consensus).await?;
    let data = FunctionData::open(&base, &context, &consensus, stored_groups).await?;
    let runtimes = start_runtimes(&base, context.me, confinement, &data.state(&context), &data.purges)?;
    let assets = build_assets(&context, artifacts.clone());
    let path = build_call_path(&base, &context, &runtimes, &artifacts, &assets, &data)?;
    let audit = open_audit_log(&base, &context);
    let local_control = context.build_local_control(&base, &consensus, &path, &gossip, &audit, &data);
    let CallPath { worker, cached_worker, picture_host, router, cached_router, pictures } = path;
    // Shared, so that a client's request rate applies to the gateway and the API together.
    let authenticator = Arc::new(Authenticator::new(base.settings.issuer.clone()));
    let control = Arc::new(context.build_cluster_control(&local_control, &data, &artifacts));
    let api = ApiDependencies {
        store: consensus.clone(),
        artifacts: artifacts.clone(),
        assets: assets.clone(),
        pictures: Some(pictures.clone()),
        state: data.state(&context),
        state_backup: StateBackup::new(&base, &context, consensus.clone(), artifacts.clone(), &data),
        control: control.clone(),
        reports: control.clone(),
        runtimes: runtimes.clone(),
        command_peers: Some(Arc::new(RemoteCommands(context.connect_peers()))),
        invoke: build_api_invoke(&base, &assets, &cached_router),
        calls: data.calls.clone(),
        workflows: data.workflows.clone(),
        channels: data.channels.clone(),
        databases: data.databases.clone(),
        purges: data.purges.clone(),
        metrics: base.metrics.clone(),
        ready: readiness_check(&base.health),
        clock: Arc::clone(&context.clock),
        node: context.name.clone(),
        frontends: onrush_compat::build_frontends(base.settings.aws_keys.clone()),
        audit,
        authenticator: authenticator.clone(),
        vault: base.vault(),
        authority: base.trust.as_ref().and_then(|trust| trust.fingerprint()),
    };
    let gateway = build_gateway(&base, &context, &cached_router, authenticator, &data);
    let node = RunningNode {
        api: local_control.watch_commands(Api::new(api_config(&base.settings), api)),
        gateway: Some(gateway.with_assets(assets.clone()).with_pictures(pictures)),
        key_sync: local_control.key_sync.clone(),
        certificates: start_acme(&base, &control, supervisor),
        control,
        base,
        consensus,
        data,
        gossip,
        worker,
        runtimes,
        router,
        cached_router,
        cached_worker,
        picture_host,
    };
    start_all_tasks(&node, &context, &local_control, artifacts, assets, supervisor);
    Ok(node)
}

/// What a node has once it has joined its cluster.
struct Joined {
    stored_groups: StoredGroups,
    confinement: Confinement,
    gossip: Arc<GossipHandle>,
    consensus: Arc<Consensus>,
    context: NodeContext,
}

async fn join(base: &NodeBase, identity: NodeIdentity, supervisor: &mut Supervisor) -> anyhow::Result<Joined> {
    // Before gossip and Raft, so that a process with a copied data directory never replaces the original node there.
    let mut proven = prove_node(base, &identity, supervisor).await?;
    let stored_groups = std::mem::take(&mut proven.stored_groups);
    // Gossip announces which isolation layers this host lacks.
    let confinement = probe_confinement(base).await?;
    let gossip = join_gossip(base, &identity, confinement.refusal_reasons()).await?;
    let (consensus, context) = join_raft(base, identity, proven, &gossip).await?;
    Ok(Joined { stored_groups, confinement, gossip, consensus, context })
}

/// What a call passes between the gateway and a runtime.
pub(crate) struct CallPath {
    pub(crate) worker: Arc<Worker>,
    cached_worker: Arc<CachingInvoke>,
    picture_host: Arc<PictureHost>,
    pub(crate) router: Arc<Router>,
    cached_router: Arc<CachingInvoke>,
    pictures: Arc<PictureService>,
}

fn build_call_path(
    base: &NodeBase,
    context: &NodeContext,
    runtimes: &[Arc<dyn Runtime>],
    artifacts: &Arc<LocalArtifactStore>,
    assets: &Arc<Assets>,
    data: &FunctionData,
) -> anyhow::Result<CallPath> {
    let worker = build_worker(base, context, runtimes.to_vec(), artifacts.clone());
    // Replies that the whole cluster shares are cached in front of one worker, all others at each gateway.
    let cached_worker = build_worker_cache(base, context, &worker, data);
    let picture_parts = PictureDependencies::new(assets, &data.purges);
    let picture_host = picture_parts.build_host(base, context, &worker, cached_worker.clone())?;
    let router = build_router(base, context, &worker, &picture_host);
    let pictures = picture_parts.build_service(base, context, router.clone())?;
    let parts = build_cache_parts(&data.purges, &worker);
    let cached_router =
        CachingInvoke::new(base.settings.tune.cache.clone(), parts, router.clone(), SharingScope::Gateway);
    Ok(CallPath { worker, cached_worker, picture_host, router, cached_router, pictures })
}

/// The gateway counts its own calls and serves its own files; the API needs both done for it.
fn build_api_invoke(base: &NodeBase, assets: &Arc<Assets>, router: &Arc<CachingInvoke>) -> Arc<CountedInvoke> {
    let with_files = Arc::new(FileInvoke { assets: assets.clone(), next: router.clone() });
    Arc::new(CountedInvoke { next: with_files, calls: base.calls.clone() })
}

fn start_all_tasks(
    node: &RunningNode,
    context: &NodeContext,
    local_control: &Arc<LocalControl>,
    artifacts: Arc<LocalArtifactStore>,
    assets: Arc<Assets>,
    supervisor: &mut Supervisor,
) {
    serve_peers(node, context, &artifacts, local_control);
    start_operator_tasks(node, context, supervisor);
    start_channels(&node.data.channels, context, supervisor);
    start_purges(&node.base, &node.data.purges, supervisor);
    start_databases(node, context, supervisor);
    let sweep = Arc::clone(&node.picture_host).run(context.catalog.clone(), supervisor.stop_of(Stage::Work));
    supervisor.spawn(Stage::Work, "stored pictures", succeed(sweep));
    node.start_prefetch(assets, supervisor);
    node.start_tasks(artifacts, supervisor);
}

fn open_audit_log(base: &NodeBase, context: &NodeContext) -> Arc<AuditLog> {
    let audit = AuditLog::new(&base.settings.tune.api.audit, data_paths(&base.dir).audit_log);
    if base.settings.roles.ephemeral {
        forward_audit_log(&audit, context);
    }
    audit
}

/// Starts the tasks that inform operators or replace their work: monitoring, records of the time and, except with
/// `--insecure`, the renewal of the node's certificate and requested admin tokens.
fn start_operator_tasks(node: &RunningNode, context: &NodeContext, supervisor: &mut Supervisor) {
    let control = &node.control;
    start_monitoring(node, context, supervisor);
    let health_metrics = Arc::clone(&control.health).export_metrics(supervisor.stop_of(Stage::Work));
    supervisor.spawn(Stage::Work, "health metrics", health_metrics);
    start_room_reports(node, context, supervisor);
    start_time_records(&node.base, node.consensus.clone(), supervisor);
    if let Some(renewer) = context.build_certificate_renewer(&node.base) {
        node.base.watchdog.watch([(Task::CERTIFICATE_RENEWAL, renewer.progress.clone())]);
        supervisor.spawn(Stage::Work, "certificate renewal", renewer.run(supervisor.stop_of(Stage::Work)));
    }
    if let Some(resets) = context.build_token_resets(&node.base, &control.local) {
        supervisor.spawn(Stage::Work, "token resets", resets.run(supervisor.stop_of(Stage::Work)));
    }
}

async fn open_artifact_store(
    base: &NodeBase,
    context: &NodeContext,
    consensus: &Arc<Consensus>,
) -> anyhow::Result<Arc<LocalArtifactStore>> {
    let store_context = build_store_context(base, context, consensus, ArtifactClient::new(context.connect_peers()));
    let config = base.settings.tune.artifacts.clone();
    Ok(LocalArtifactStore::open(config, data_paths(&base.dir).artifacts, store_context).await?)
}

fn build_assets(context: &NodeContext, artifacts: Arc<LocalArtifactStore>) -> Arc<Assets> {
    let catalog = context.catalog.clone();
    Assets::new(AssetsDependencies {
        artifacts,
        catalog,
        clock: Arc::clone(&context.clock),
        node: context.name.as_str().into(),
    })
}

fn api_config(settings: &Settings) -> onrush_api::Config {
    let lacks_isolation = settings.process_isolation == Isolation::None;
    let acme = settings.tune.acme.clone();
    onrush_api::Config {
        lacks_isolation,
        acme,
        max_artifact: settings.tune.artifacts.max_artifact.0,
        ..settings.tune.api.clone()
    }
}

fn build_worker(
    base: &NodeBase,
    context: &NodeContext,
    runtimes: Vec<Arc<dyn Runtime>>,
    artifacts: Arc<LocalArtifactStore>,
) -> Arc<Worker> {
    let reserve = DiskReserve { bytes: base.settings.tune.artifacts.reserve.0 };
    let parts = WorkerDependencies {
        log_directory: Some(LogDirectory { path: data_paths(&base.dir).logs, reserve }),
        node_name: context.name.as_str().into(),
        me: context.me,
        runtimes,
        artifacts,
        vault: base.vault(),
        catalog: context.catalog.clone(),
        view: context.view.clone(),
        lenders: Arc::new(RemoteLenders { me: context.me, peers: context.connect_for_calls() }),
        clock: Arc::clone(&context.clock),
    };
    let worker = Worker::new(base.settings.tune.worker.clone(), parts);
    worker.connect_stats(&base.calls);
    if let Some(traces) = &base.traces {
        worker.connect_traces(traces.clone());
    }
    worker
}

pub(crate) fn load_source(worker: &Arc<Worker>) -> LoadSource {
    let worker = Arc::clone(worker);
    Arc::new(move || worker.load())
}

fn build_worker_cache(
    base: &NodeBase,
    context: &NodeContext,
    worker: &Arc<Worker>,
    data: &FunctionData,
) -> Arc<CachingInvoke> {
    let load = load_source(worker);
    let config = base.settings.tune.cache.clone();
    let host = AttemptHost::new(data.calls.clone(), worker.clone(), context.view.clone());
    CachingInvoke::with_load(config, build_cache_parts(&data.purges, worker), host, SharingScope::Cluster, move || {
        load()
    })
}

fn build_router(
    base: &NodeBase,
    context: &NodeContext,
    worker: &Arc<Worker>,
    picture_host: &Arc<PictureHost>,
) -> Arc<Router> {
    let peers = context.connect_for_calls();
    let local = || LocalWorker { invoke: picture_host.clone(), load: load_source(worker) };
    let remote = move |node| {
        let node = Arc::new(RemoteNode::new(node, peers.clone()));
        PeerClient { invoke: node.clone(), probe: node }
    };
    let parts = RouterDependencies {
        me: context.me,
        local: base.settings.roles.worker.then(local),
        peers: Arc::new(remote),
        view: context.view.clone(),
        catalog: context.catalog.clone(),
        entropy: Arc::new(OsEntropy),
    };
    Router::new(base.settings.tune.router.clone(), parts)
}

fn build_gateway(
    base: &NodeBase,
    context: &NodeContext,
    invoke: &Arc<CachingInvoke>,
    authenticator: Arc<Authenticator>,
    data: &FunctionData,
) -> Gateway {
    let parts = GatewayDependencies {
        invoke: invoke.clone(),
        catalog: context.catalog.clone(),
        view: context.view.clone(),
        health: Arc::new(base.health.clone()),
        node: context.name.as_str().into(),
        authenticator: base.trust.is_some().then_some(authenticator),
    };
    let gateway = Gateway::new(base.settings.tune.gateway.clone(), parts).with_clock(Arc::clone(&context.clock));
    let objects =
        SignedObjects::new(data.observed_objects.clone(), data.state(context).keys, Arc::clone(&context.clock));
    let gateway = gateway.with_objects(objects).with_calls(data.calls.clone());
    let gateway = gateway.with_webhooks(build_webhooks(base, context, &data.calls));
    let counted = Arc::new(CountedInvoke { next: invoke.clone(), calls: base.calls.clone() });
    let gateway = gateway.with_channels(data.channels.clone(), counted);
    let gateway = gateway.with_tickets(context.cluster, base.vault(), Arc::clone(&context.clock));
    let gateway = gateway.with_stats(base.calls.clone());
    match &base.traces {
        Some(traces) => gateway.with_traces(traces.one_in).with_call_sink(traces.clone()),
        None => gateway,
    }
}

fn readiness_check(health: &Health) -> Arc<dyn Fn() -> Result<(), String> + Send + Sync> {
    let health = health.clone();
    Arc::new(move || health.ready())
}
