//! What functions keep in the cluster: this node's part of stores, objects, asynchronous calls, workflows, channels,
//! databases and purges.

use std::sync::Arc;

use onrush_async_calls::CallQueue;
use onrush_cache::Purges;
use onrush_catalog_raft::Consensus;
use onrush_channels::Channels;
use onrush_kv_raft::{GroupHost, StoredGroups};
use onrush_objects::{EmbeddedObjects, ObservedObjects};
use onrush_sql::Databases;
use onrush_store_api::{ClusterState, PlatformHandle};
use onrush_workflows::Workflows;

use crate::{
    calls::build_call_queue,
    channels::build_channels,
    context::NodeContext,
    databases::build_databases,
    node_base::NodeBase,
    purges::open_purges,
    store_guard::VoterDisks,
    stores::{build_cluster_state, build_group_host, open_object_store},
    usage::NodeUsage,
    workflows::build_workflows,
};

pub(crate) struct FunctionData {
    /// The replicas of key-value stores.
    pub(crate) group_host: Arc<GroupHost>,
    disks: VoterDisks,
    pub(crate) objects: Arc<EmbeddedObjects>,
    /// Functions and clients change objects here, so that triggers learn of it.
    pub(crate) observed_objects: Arc<ObservedObjects>,
    pub(crate) calls: Arc<CallQueue>,
    pub(crate) workflows: Arc<Workflows>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) databases: Arc<Databases>,
    pub(crate) purges: Arc<Purges>,
    pub(crate) usage: Arc<NodeUsage>,
    /// The API connects to it, and then serves the requests of functions.
    platform: PlatformHandle,
}

impl FunctionData {
    pub(crate) async fn open(
        base: &NodeBase,
        context: &NodeContext,
        consensus: &Arc<Consensus>,
        stored: StoredGroups,
    ) -> anyhow::Result<Self> {
        let group_host = build_group_host(base, context, consensus, stored);
        let objects = open_object_store(base, context, consensus, &group_host).await?;
        let disks = VoterDisks::new(context, consensus);
        let calls = build_call_queue(base, context, &group_host, &disks, &objects)?;
        let workflows = build_workflows(base, context, &group_host, &calls);
        let observed_objects = ObservedObjects::new(objects.clone(), calls.clone(), Arc::clone(&context.clock));
        let channels = build_channels(base, context);
        Ok(Self {
            usage: NodeUsage::open(base, context, consensus, &group_host).await?,
            group_host,
            disks,
            objects,
            observed_objects,
            calls,
            workflows,
            channels,
            databases: build_databases(base, context)?,
            purges: open_purges(base, context).await,
            platform: PlatformHandle::default(),
        })
    }

    /// What functions and operators see.
    pub(crate) fn state(&self, context: &NodeContext) -> ClusterState {
        build_cluster_state(&self.group_host, &self.disks, &self.observed_objects, context, self.platform.clone())
    }
}
