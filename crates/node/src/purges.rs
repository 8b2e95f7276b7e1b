//! Connects this node's purges to the other nodes, and its caches of routes to the rest of the node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_cache::{CacheDependencies, PeerState, PurgeCluster, PurgePeer, PurgePeers, Purges};
use onrush_catalog::Catalog;
use onrush_progress::Progress;
use onrush_proto::{peers::PeerChannels, purges::exchange_purges};
use onrush_types::{ClusterView, NodeId};
use onrush_worker::Worker;
use tokio::{sync::watch, time::timeout};
use tracing::warn;

use crate::{
    context::NodeContext,
    data_paths::data_paths,
    node_base::NodeBase,
    supervisor::{Stage, Supervisor},
    watchdog::tasks::Task,
};

/// How long a node that stops tries to record its purges.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);

struct ClusterPeers {
    me: NodeId,
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: watch::Receiver<Arc<Catalog>>,
    channels: PeerChannels,
}

#[async_trait]
impl PurgePeers for ClusterPeers {
    /// Gossip may lack a member that is down, and the catalog one that has just joined.
    fn list(&self) -> Vec<PurgePeer> {
        let catalog = Arc::clone(&self.catalog.borrow());
        let view = Arc::clone(&self.view.borrow());
        let members = catalog.nodes.values().map(|node| (node.id, &node.name));
        let living = view.alive().filter(|node| !catalog.was_removed(node.id)).map(|node| (node.id, &node.name));
        let nodes: BTreeMap<_, _> = members.chain(living).filter(|(id, _)| *id != self.me).collect();

        let find_state = |id| match view.get(id) {
            Some(node) if node.alive => PeerState::Alive,
            _ => PeerState::Unreachable,
        };
        nodes.into_iter().map(|(id, name)| PurgePeer { id, name: name.clone(), state: find_state(id) }).collect()
    }

    async fn send(&self, to: NodeId, message: Bytes) -> Result<Bytes, String> {
        exchange_purges(&self.channels, to, message).await.map_err(|status| status.message().to_owned())
    }
}

pub(crate) async fn open_purges(base: &NodeBase, context: &NodeContext) -> Arc<Purges> {
    let peers = ClusterPeers {
        me: context.me,
        view: context.view.clone(),
        catalog: context.catalog.clone(),
        channels: context.connect_peers(),
    };
    let cluster = PurgeCluster {
        me: context.me,
        name: context.name.clone(),
        peers: Arc::new(peers),
        clock: Arc::clone(&context.clock),
        file: data_paths(&base.dir).purges,
    };
    Purges::open(cluster).await
}

pub(crate) fn start_purges(base: &NodeBase, purges: &Arc<Purges>, supervisor: &mut Supervisor) {
    let progress = Progress::default();
    base.watchdog.watch([(Task::PURGES, progress.clone())]);
    let purges = Arc::clone(purges);
    let stop = supervisor.stop_of(Stage::Work);
    supervisor.spawn(Stage::Work, "purges", async move {
        stop.run_until_cancelled(purges.run(&progress)).await;
        if let Ok(Err(error)) = timeout(SAVE_TIMEOUT, purges.save()).await {
            warn!(%error, "purges not recorded on disk");
        }
        Ok(())
    });
}

pub(crate) fn build_cache_parts(purges: &Arc<Purges>, worker: &Arc<Worker>) -> CacheDependencies {
    let worker = Arc::clone(worker);
    CacheDependencies {
        purges: Arc::clone(purges),
        compress: |compression, response| Box::pin(onrush_filters::compress_response(compression, response)),
        log: Arc::new(move |target, text| worker.log_line(target, text)),
    }
}
