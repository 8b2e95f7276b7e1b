//! Connects this node's channels to the cluster: who owns them, and what happens to subscribers in a drain.

use std::{collections::BTreeSet, sync::Arc};

use onrush_catalog::Catalog;
use onrush_channels::{Channels, discover_owners, owner_candidates};
use onrush_proto::{channels::ChannelClient, peers::PeerChannels};
use onrush_types::ClusterView;
use tokio::sync::watch;

use crate::{
    context::NodeContext,
    node_base::NodeBase,
    supervisor::{Stage, Supervisor},
};

pub(crate) fn build_channels(base: &NodeBase, context: &NodeContext) -> Arc<Channels> {
    let cluster = context.cluster;
    let network = Arc::clone(&context.network);
    let address_book = Arc::clone(&context.address_book);
    let peers = ChannelClient::new(context.me, move || {
        PeerChannels::for_prompt_readers(cluster, Arc::clone(&network), address_book.clone())
    });
    let max_held = base.settings.tune.gateway.server.held_limit(onrush_system::open_file_limit());
    let channels = Channels::new(context.me, Arc::new(peers), max_held);
    // Until its task runs, the node must not take itself for the owner of all channels.
    channels.set_owner_candidates(&[]);
    channels
}

pub(crate) fn start_channels(channels: &Arc<Channels>, context: &NodeContext, supervisor: &mut Supervisor) {
    let stop = supervisor.stop_of(Stage::Work);
    let owners = follow_members(Arc::clone(channels), context.view.clone(), context.catalog.clone());
    let removals = clear_emptied_namespaces(Arc::clone(channels), context.catalog.clone());
    let owned = Arc::clone(channels);
    supervisor.spawn(Stage::Work, "channels", async move {
        tokio::select! {
            () = stop.cancelled() => {}
            _ = async { tokio::join!(owners, removals, owned.run_sweeps()) } => {}
        }
        // Ends the streams of other gateways, for which the peer listener would wait.
        owned.set_owner_candidates(&[]);
        Ok(())
    });

    let stop = supervisor.stop_of(Stage::Ingress);
    let drains = close_when_drained(Arc::clone(channels), context.view.clone());
    let held = Arc::clone(channels);
    supervisor.spawn(Stage::Ingress, "subscribers", async move {
        tokio::join!(stop.run_until_cancelled(drains), stop.cancelled());
        held.stop_holding();
        held.close_gradually().await;
        Ok(())
    });
}

async fn follow_members(
    channels: Arc<Channels>,
    mut view: watch::Receiver<Arc<ClusterView>>,
    mut catalog: watch::Receiver<Arc<Catalog>>,
) {
    let lasting = || catalog.borrow().nodes.values().filter(|node| !node.roles.ephemeral).map(|node| node.id).collect();
    discover_owners(&mut view, lasting).await;
    loop {
        let nodes = Arc::clone(&view.borrow_and_update());
        let members = Arc::clone(&catalog.borrow_and_update());
        channels.set_owner_candidates(&owner_candidates(&nodes, |node| !members.was_removed(node)));
        tokio::select! {
            Ok(()) = view.changed() => {}
            Ok(()) = catalog.changed() => {}
            else => return,
        }
    }
}

/// A namespace that loses its last function loses its events too, so that the next preview of that name starts empty.
async fn clear_emptied_namespaces(channels: Arc<Channels>, mut catalog: watch::Receiver<Arc<Catalog>>) {
    let mut previous = Arc::clone(&catalog.borrow_and_update());
    while catalog.changed().await.is_ok() {
        let current = Arc::clone(&catalog.borrow_and_update());
        if !previous.retired.ptr_eq(&current.retired) {
            let removed = previous.functions.keys().filter(|name| !current.functions.contains_key(*name));
            for namespace in removed.map(|name| &name.namespace).collect::<BTreeSet<_>>() {
                if current.functions_in(namespace).next().is_none() {
                    channels.owner().clear_namespace(namespace);
                }
            }
        }
        previous = current;
    }
}

/// Closes subscribers once for each drain by an operator. Those that return to this node stay.
async fn close_when_drained(channels: Arc<Channels>, mut view: watch::Receiver<Arc<ClusterView>>) {
    let is_drained = |view: &Arc<ClusterView>| view.get(view.me).is_some_and(|node| node.is_drained());
    while view.wait_for(is_drained).await.is_ok() {
        channels.close_gradually().await;
        if view.wait_for(|view| !is_drained(view)).await.is_err() {
            return;
        }
    }
}
