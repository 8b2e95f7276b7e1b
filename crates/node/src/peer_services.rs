//! The gRPC services that a member offers to the other nodes.

mod commands; // one-off commands, in both directions

use std::sync::Arc;

use bytes::Bytes;
use onrush_blobs::LocalArtifactStore;
use onrush_catalog_raft::{join_service, member_service};
use onrush_proto::{
    artifacts::ArtifactsService,
    channels::ChannelOwnerService,
    compiled_code::{CompiledCodePeers, CompiledCodeService},
    control::ControlService,
    group_snapshots::GroupSnapshotsService,
    purges::PurgesService,
    stores::StoresService,
    waiting_rooms::WaitingRoomsService,
    worker::{PermitsService, WorkerService},
};
use onrush_runtime::{CodePeers, Runtime};
use onrush_trust::CodeSeal;
use tonic::service::Routes;

pub(crate) use self::commands::RemoteCommands;
use self::commands::commands_service;
use crate::{
    compiled_code::{LocalCode, PeerCode},
    components::load_source,
    context::NodeContext,
    databases::pools_service,
    local_control::LocalControl,
    node_base::NodeBase,
    running_node::RunningNode,
    tcp_gossip::connect_tcp_gossip,
};

/// Serves all services for peers, and admits new nodes.
pub(crate) fn serve_peers(
    node: &RunningNode,
    context: &NodeContext,
    artifacts: &Arc<LocalArtifactStore>,
    local_control: &Arc<LocalControl>,
) {
    let RunningNode { base, consensus, worker, picture_host, .. } = node;
    let NodeContext { me, cluster, .. } = *context;
    base.introduction.enable_admission(
        consensus.clone(),
        context.view.clone(),
        Arc::clone(&context.clock),
        base.trust.clone(),
    );
    let artifacts = ArtifactsService::new(artifacts.clone(), cluster, me).with_objects(node.data.objects.content());
    let artifacts = if base.settings.roles.ephemeral { artifacts.only_as_cache() } else { artifacts };
    let purges = Arc::clone(&node.data.purges);
    let answer_purges = move |message: Bytes| {
        let purges = Arc::clone(&purges);
        async move { purges.answer_peer(&message).await }
    };
    let mut routes = consensus
        .add_services(Routes::new(join_service(base.introduction.clone())))
        .add_service(member_service(base.introduction.clone()))
        .add_service(GroupSnapshotsService::server(node.data.group_host.clone(), cluster, me))
        .add_service(artifacts.into_server())
        .add_service(connect_tcp_gossip(&node.gossip, context))
        .add_service(WorkerService::new(picture_host.clone(), load_source(worker), cluster, me).into_server())
        .add_service(PermitsService::server(worker.clone(), cluster, context.view.clone()))
        .add_service(ChannelOwnerService::server(node.data.channels.owner().clone(), cluster, me))
        .add_service(pools_service(node.data.databases.clone(), cluster, me))
        .add_service(commands_service(node.api.clone(), cluster, me))
        .add_service(PurgesService::server(answer_purges, cluster, me))
        .add_service(ControlService::server(local_control.clone(), cluster, me))
        .add_service(StoresService::server(node.data.group_host.clone(), cluster, me));
    if let Some(gateway) = &node.gateway {
        routes = routes.add_service(WaitingRoomsService::server(gateway.room_report_sink(), cluster, me));
    }
    let code = share_compiled_code(base, context, &node.runtimes);
    routes = routes.add_service(CompiledCodeService::server(code, cluster, me));
    let consensus = Arc::clone(consensus);
    base.peer_routes.replace(routes, context.catalog.clone(), move |node| consensus.is_voter(node));
}

/// Exchanges compiled code with other nodes. With `--insecure`, only the engine of scripts, whose hash is pinned: only
/// shared keys can prove where other code is from.
fn share_compiled_code(base: &NodeBase, context: &NodeContext, runtimes: &[Arc<dyn Runtime>]) -> Arc<LocalCode> {
    let seal = base.trust.as_ref().map(|trust| CodeSeal::new(trust.vault()));
    let mut runtimes = runtimes.to_vec();
    runtimes.retain(|runtime| seal.is_some() || runtime.kind() == onrush_types::RuntimeKind::Js);
    let peers: Arc<dyn CodePeers> = Arc::new(PeerCode {
        me: context.me,
        view: context.view.clone(),
        catalog: context.catalog.clone(),
        peers: CompiledCodePeers::new(context.connect_peers()),
        seal: seal.clone(),
    });
    runtimes.iter().for_each(|runtime| runtime.use_peers(Arc::clone(&peers)));
    Arc::new(LocalCode { runtimes, seal })
}
