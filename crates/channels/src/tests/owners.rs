//! Which nodes own channels after a start.

use onrush_types::{ClusterVersionRange, ClusterView, NodeAddresses, NodeInfo, Roles};
use tokio::sync::watch;

use super::*;
use crate::{discover_owners, owner_candidates};

/// What the first node sees while these nodes are alive.
fn view_of(alive: &[NodeId]) -> Arc<ClusterView> {
    let address = "127.0.0.1:1".parse().unwrap();
    let info = |id: NodeId| NodeInfo {
        id,
        name: format!("n{id}").parse().unwrap(),
        addresses: NodeAddresses { gateway: address, api: address, peer: address },
        roles: Roles::default(),
        slots: 1,
        speed: 100,
        zone: None,
        generation: 1,
        draining: false,
        ready: true,
        alive: alive.contains(&id),
        disk_full: false,
        disk_low: false,
        disk_bytes: 0,
        behind_at: None,
        version: String::new(),
        levels: ClusterVersionRange::SUPPORTED,
        lacks: Vec::new(),
    };
    Arc::new(ClusterView { me: NODES[0], nodes: NODES.map(|id| (id, Arc::new(info(id)))).into() })
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_just_started_leaves_channels_to_nodes_that_it_has_not_heard_yet() {
    let (gossip, mut view) = watch::channel(view_of(&NODES[..1]));
    tokio::spawn(async move {
        for heard in [2, 3] {
            sleep(SECOND).await;
            gossip.send_replace(view_of(&NODES[..heard]));
        }
    });
    discover_owners(&mut view, || NODES.to_vec()).await;
    assert_eq!(owner_candidates(&view.borrow(), |_| true), NODES, "the node takes the channels of others");
}

#[tokio::test(start_paused = true)]
async fn the_only_node_owns_all_channels_at_once_and_the_last_one_after_a_few_seconds() {
    for (members, seconds) in [(1, 0), (3, 4)] {
        let (_gossip, mut view) = watch::channel(view_of(&NODES[..1]));
        let started = Instant::now();
        discover_owners(&mut view, || NODES[..members].to_vec()).await;
        assert_eq!(started.elapsed().as_secs(), seconds);
        assert_eq!(owner_candidates(&view.borrow(), |_| true), NODES[..1]);
    }
}
