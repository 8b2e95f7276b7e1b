//! Key-value and object stores: this node's part of them, and what functions and operators see of the whole.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use onrush_blobs::StoreContext;
use onrush_catalog::{ArtifactError, CatalogStore as _};
use onrush_catalog_raft::Consensus;
use onrush_kv::Quota;
use onrush_kv_raft::{GroupHost, HostContext, ReplicatedStore, StoreGroup, StoredGroups};
use onrush_objects::{EmbeddedObjects, ObjectsContext, ObservedObjects};
use onrush_proto::{artifacts::ArtifactClient, stores::StoresClient};
use onrush_store_api::{ClusterState, PlatformHandle};
use onrush_system::DiskSpace;

use crate::{context::NodeContext, data_paths::data_paths, node_base::NodeBase, store_guard::VoterDisks};

/// How long a repair or a survey of copies waits for the catalog's quorum.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// The replicas of this node. They start with [`GroupHost::run`].
pub(crate) fn build_group_host(
    base: &NodeBase,
    context: &NodeContext,
    consensus: &Arc<Consensus>,
    stored: StoredGroups,
) -> Arc<GroupHost> {
    let detectors = Arc::clone(consensus);
    let host_context = HostContext {
        me: context.me,
        dir: data_paths(&base.dir).groups,
        versions: base.settings.tune.consensus.supported_versions(),
        catalog: context.catalog.clone(),
        current_catalog: Arc::clone(&context.current_catalog),
        voters: consensus.settled_voters(),
        commits: consensus.clone(),
        view: context.view.clone(),
        network: consensus.member_network(context.connect_peers()),
        registry: Arc::clone(consensus.groups()),
        peers: StoresClient::new(context.connect_for_calls()),
        clock: Arc::clone(&context.clock),
        call_accounting: onrush_workflows::ACCOUNTING,
        add_detector: Arc::new(move |group, detector| detectors.add_rollback_detector(group, detector)),
    };
    GroupHost::new(base.settings.tune.stores.clone(), host_context, stored)
}

/// The object stores, whose metadata is in a group of `host`.
pub(crate) async fn open_object_store(
    base: &NodeBase,
    context: &NodeContext,
    consensus: &Arc<Consensus>,
    host: &Arc<GroupHost>,
) -> anyhow::Result<Arc<EmbeddedObjects>> {
    let groups = Arc::clone(host);
    let tune = &base.settings.tune;
    let quota = Quota { content_bytes: tune.objects.max_namespace.0, ..tune.stores.quota() };
    let names = ReplicatedStore::with_quota(Arc::clone(host), StoreGroup::Objects, quota);
    let objects = ObjectsContext {
        metadata: VoterDisks::new(context, consensus).guard(names),
        has_metadata: Arc::new(move || groups.exists(StoreGroup::Objects)),
        vault: base.vault(),
        clock: Arc::clone(&context.clock),
        node: build_store_context(base, context, consensus, ArtifactClient::new(context.connect_peers()).for_objects()),
    };
    Ok(EmbeddedObjects::open(base.settings.tune.objects.clone(), data_paths(&base.dir).objects, objects).await?)
}

/// What a store of code or of objects needs from this node.
pub(crate) fn build_store_context(
    base: &NodeBase,
    context: &NodeContext,
    consensus: &Arc<Consensus>,
    peers: ArtifactClient,
) -> StoreContext {
    let dir = base.dir.path().to_owned();
    let store_space = Arc::clone(&base.store_space);
    let catalog_store = Arc::clone(consensus);
    StoreContext {
        me: context.me,
        view: context.view.clone(),
        voters: consensus.settled_voters(),
        catalog: context.catalog.clone(),
        refresh_catalog: Arc::new(move || refresh_catalog(Arc::clone(&catalog_store)).boxed()),
        peers: Arc::new(peers),
        disk_space: Arc::new(move || DiskSpace::of(&dir).map(|space| store_space.subtract_from(space))),
    }
}

async fn refresh_catalog(consensus: Arc<Consensus>) -> Result<(), ArtifactError> {
    let fresh =
        consensus.fresh(REFRESH_TIMEOUT).await.map_err(|error| ArtifactError::Unavailable(error.to_string()))?;
    let mut catalog = consensus.watch();
    let published = catalog.wait_for(|catalog| catalog.revision >= fresh.revision).await;
    published.map(drop).map_err(|_| ArtifactError::Unavailable("the node is stopping".to_owned()))
}

/// What functions and operators see.
pub(crate) fn build_cluster_state(
    host: &Arc<GroupHost>,
    disks: &VoterDisks,
    objects: &Arc<ObservedObjects>,
    context: &NodeContext,
    platform: PlatformHandle,
) -> ClusterState {
    ClusterState {
        keys: onrush_store_api::RecentKeys::wrap(
            disks.guard(ReplicatedStore::new(Arc::clone(host), StoreGroup::Keys)),
            Arc::clone(&context.clock),
        ),
        objects: Some(objects.clone()),
        clock: Arc::clone(&context.clock),
        platform,
    }
}
