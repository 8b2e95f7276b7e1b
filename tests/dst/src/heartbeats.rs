//! Failure detection by heartbeats. It replaces gossip, whose library needs real sockets.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use onrush_catalog::{CatalogStore as _, CurrentCatalog as _};
use onrush_seams::DatagramSocket;
use onrush_types::{ClusterView, NodeId, NodeInfo, ReplicaPosition, ReplicaPositions, Revision};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{running_node::RunningNode, simulated_network::PEER_PORT};

pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// A node counts as dead after this long without a heartbeat.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(1_600);

struct Heartbeat {
    sender: NodeInfo,
    /// Counts the heartbeats of one process.
    sequence: u64,
    positions: ReplicaPositions,
    received_at: Instant,
}

impl Heartbeat {
    fn encode(sender: &NodeInfo, sequence: u64, positions: &ReplicaPositions) -> String {
        let NodeInfo { id, name, generation, alive, draining, ready, levels, roles, disk_full, .. } = sender;
        let mut words = vec![
            format!("{id} {name} {generation} {alive} {draining} {ready} {levels} {roles} {disk_full}"),
            encode_option(sender.behind_at.map(|revision| revision.0)),
            sequence.to_string(),
        ];
        words.extend(positions.iter().map(|(group, ReplicaPosition { applied_index, leader, can_lead })| {
            format!("{group} {applied_index} {} {can_lead}", encode_option(leader.map(|node| node.0)))
        }));
        words.join(" ")
    }

    /// All nodes are alike otherwise, so the rest is copied from this node.
    fn decode(bytes: &[u8], from: SocketAddr, own_info: &NodeInfo) -> Option<Self> {
        let mut words = str::from_utf8(bytes).ok()?.split(' ');
        let mut sender = NodeInfo {
            id: words.next()?.parse().ok()?,
            name: words.next()?.parse().ok()?,
            generation: words.next()?.parse().ok()?,
            alive: words.next()?.parse().ok()?,
            draining: words.next()?.parse().ok()?,
            ready: words.next()?.parse().ok()?,
            levels: words.next()?.parse().ok()?,
            roles: words.next()?.parse().ok()?,
            disk_full: words.next()?.parse().ok()?,
            behind_at: words.next()?.parse().ok().map(Revision),
            ..own_info.clone()
        };
        sender.addresses.peer = from;
        let sequence = words.next()?.parse().ok()?;

        let mut positions = ReplicaPositions::new();
        while let Some(group) = words.next() {
            let position = ReplicaPosition {
                applied_index: words.next()?.parse().ok()?,
                leader: words.next()?.parse().ok().map(NodeId),
                can_lead: words.next()?.parse().ok()?,
            };
            positions.insert(group.parse().ok()?, position);
        }
        Some(Self { sender, sequence, positions, received_at: Instant::now() })
    }

    fn is_alive(&self) -> bool {
        self.sender.alive && self.received_at.elapsed() < FAILURE_TIMEOUT
    }

    fn has_overtaken(&self, other: &Self) -> bool {
        self.sender.generation == other.sender.generation && self.sequence > other.sequence
    }
}

fn encode_option(number: Option<u64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

/// Sends heartbeats to all machines in use, and keeps the cluster view up to date with the heartbeats that it receives.
pub(crate) async fn run(
    node: &RunningNode,
    socket: Arc<dyn DatagramSocket>,
    view: watch::Sender<Arc<ClusterView>>,
) -> io::Result<()> {
    let RunningNode { cluster, own_info, .. } = node;
    let mut last_heartbeats: BTreeMap<NodeId, Heartbeat> = BTreeMap::new();
    let mut sequence = 0;
    let mut ticks = interval(HEARTBEAT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut buffer = [0; 512];
    loop {
        tokio::select! {
            biased;
            received = socket.recv_from(&mut buffer) => {
                let (size, from) = received?;
                let Some(heartbeat) = Heartbeat::decode(&buffer[..size], from, &own_info.borrow()) else { continue };
                if !last_heartbeats.get(&heartbeat.sender.id).is_some_and(|last| last.has_overtaken(&heartbeat)) {
                    last_heartbeats.insert(heartbeat.sender.id, heartbeat);
                }
            }
            _ = ticks.tick() => {
                let watches_lag = cluster.watches_lag.load(Ordering::Relaxed);
                let positions = if watches_lag { observe_lag(node, &last_heartbeats) } else { ReplicaPositions::new() };
                let own_info = own_info.borrow().clone();
                sequence += 1;
                let heartbeat = Heartbeat::encode(&own_info, sequence, &positions);
                for machine in cluster.machines.iter().filter(|machine| machine.is_in_use()) {
                    let address = SocketAddr::new(turmoil::lookup(machine.name.as_str()), PEER_PORT);
                    socket.send_to(heartbeat.as_bytes(), address).await?;
                }
                publish_view(&view, &own_info, &last_heartbeats);
            }
        }
    }
}

/// Does what a real node's lag monitor does. Returns the positions of this node's replicas.
fn observe_lag(node: &RunningNode, last_heartbeats: &BTreeMap<NodeId, Heartbeat>) -> ReplicaPositions {
    let peers = last_heartbeats.iter().filter(|(id, last)| **id != node.id() && last.is_alive());
    let peers = peers.map(|(id, last)| (*id, last.positions.clone())).collect();
    node.consensus.observe_peers(&peers);
    node.stores.observe_peers(&peers);

    let behind_at = node.consensus.is_behind().then(|| node.consensus.watch().borrow().revision);
    node.own_info.send_modify(|info| info.behind_at = behind_at);
    let mut positions = node.stores.positions();
    positions.extend([node.consensus.position()]);
    positions
}

fn publish_view(
    view: &watch::Sender<Arc<ClusterView>>,
    own_info: &NodeInfo,
    last_heartbeats: &BTreeMap<NodeId, Heartbeat>,
) {
    let mut nodes = BTreeMap::from([(own_info.id, Arc::new(own_info.clone()))]);
    for (id, last) in last_heartbeats.iter().filter(|(id, _)| **id != own_info.id) {
        nodes.insert(*id, Arc::new(NodeInfo { alive: last.is_alive(), ..last.sender.clone() }));
    }
    view.send_if_modified(|current| {
        let has_changed = current.nodes != nodes;
        if has_changed {
            *current = Arc::new(ClusterView { me: own_info.id, nodes });
        }
        has_changed
    });
}
