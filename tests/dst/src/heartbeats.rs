//! Failure detection by heartbeats. It replaces gossip, whose library needs real sockets.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use onrush_seams::DatagramSocket;
use onrush_types::{ClusterView, NodeId, NodeInfo};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{simulated_cluster::SimulatedCluster, simulated_network::PEER_PORT};

pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// A node counts as dead after this long without a heartbeat.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(1_600);

struct Heartbeat {
    sender: NodeInfo,
    /// Counts the heartbeats of one process.
    sequence: u64,
    received_at: Instant,
}

impl Heartbeat {
    fn encode(sender: &NodeInfo, sequence: u64) -> String {
        let NodeInfo { id, name, generation, alive, draining, ready, levels, roles, disk_full, .. } = sender;
        format!("{id} {name} {generation} {alive} {draining} {ready} {levels} {roles} {disk_full} {sequence}")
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
            ..own_info.clone()
        };
        sender.addresses.peer = from;
        Some(Self { sender, sequence: words.next()?.parse().ok()?, received_at: Instant::now() })
    }

    fn has_overtaken(&self, other: &Self) -> bool {
        self.sender.generation == other.sender.generation && self.sequence > other.sequence
    }
}

/// Sends heartbeats to all machines in use, and keeps the cluster view up to date with the heartbeats that it receives.
pub(crate) async fn run(
    cluster: &SimulatedCluster,
    socket: Arc<dyn DatagramSocket>,
    own_info: watch::Receiver<NodeInfo>,
    view: watch::Sender<Arc<ClusterView>>,
) -> io::Result<()> {
    let mut last_heartbeats: BTreeMap<NodeId, Heartbeat> = BTreeMap::new();
    let mut sequence = 0;
    let mut ticks = interval(HEARTBEAT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut buffer = [0; 256];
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
                let own_info = own_info.borrow().clone();
                sequence += 1;
                let heartbeat = Heartbeat::encode(&own_info, sequence);
                for machine in cluster.machines.iter().filter(|machine| machine.is_in_use()) {
                    let address = SocketAddr::new(turmoil::lookup(machine.name.as_str()), PEER_PORT);
                    socket.send_to(heartbeat.as_bytes(), address).await?;
                }
                publish_view(&view, &own_info, &last_heartbeats);
            }
        }
    }
}

fn publish_view(
    view: &watch::Sender<Arc<ClusterView>>,
    own_info: &NodeInfo,
    last_heartbeats: &BTreeMap<NodeId, Heartbeat>,
) {
    let mut nodes = BTreeMap::from([(own_info.id, Arc::new(own_info.clone()))]);
    for (id, last) in last_heartbeats.iter().filter(|(id, _)| **id != own_info.id) {
        let alive = last.sender.alive && last.received_at.elapsed() < FAILURE_TIMEOUT;
        nodes.insert(*id, Arc::new(NodeInfo { alive, ..last.sender.clone() }));
    }
    view.send_if_modified(|current| {
        let has_changed = current.nodes != nodes;
        if has_changed {
            *current = Arc::new(ClusterView { me: own_info.id, nodes });
        }
        has_changed
    });
}
