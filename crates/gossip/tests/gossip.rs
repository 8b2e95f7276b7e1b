//! Nodes gossip over loopback sockets.
#![allow(clippy::unwrap_used, reason = "a test")]

use std::{
    assert_matches, io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use onrush_gossip::{Config, GossipError, GossipHandle, GossipPeers, GossipSocket, NodeMetadata};
use onrush_seams::{DatagramSocket, Network as _, TokioNetwork};
use onrush_types::{ClusterId, ClusterView, NodeAddresses, NodeId, NodeInfo, Roles};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Long enough for busy machines; failure detection itself takes half a second at this interval.
const TIMEOUT: Duration = Duration::from_secs(20);

struct GossipingNode {
    gossip: GossipHandle,
    peer: SocketAddr,
    stop: CancellationToken,
    task: JoinHandle<Result<(), GossipError>>,
}

fn config() -> Config {
    Config { interval: Duration::from_millis(50), ..Config::default() }
}

fn metadata(id: u64, generation: u64, peer: SocketAddr) -> NodeMetadata {
    NodeMetadata {
        id: NodeId(id),
        name: format!("node-{id}").parse().unwrap(),
        addresses: NodeAddresses { gateway: peer, api: peer, peer },
        roles: Roles::default(),
        slots: 2,
        speed: 100,
        zone: None,
        version: "0.1.0".into(),
        levels: onrush_types::ClusterVersionRange::SUPPORTED,
        generation,
        lacks: Vec::new(),
    }
}

async fn bind(address: SocketAddr) -> (GossipSocket, SocketAddr) {
    let socket = GossipSocket::bind(Arc::new(TokioNetwork), address).await.unwrap();
    let peer = socket.datagrams.local_addr().unwrap();
    (socket, peer)
}

fn loopback() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
}

impl GossipingNode {
    async fn start(cluster: ClusterId, id: u64, seeds: &[String]) -> Self {
        let (socket, peer) = bind(loopback()).await;
        Self::start_on(cluster, metadata(id, 1, peer), seeds, socket).await
    }

    async fn start_on(cluster: ClusterId, metadata: NodeMetadata, seeds: &[String], socket: GossipSocket) -> Self {
        Self::start_with(config(), cluster, metadata, seeds, socket).await
    }

    async fn start_with(
        config: Config,
        cluster: ClusterId,
        metadata: NodeMetadata,
        seeds: &[String],
        socket: GossipSocket,
    ) -> Self {
        let peer = metadata.addresses.peer;
        let gossip = GossipHandle::join(config, metadata, cluster, seeds.to_vec(), socket).await.unwrap();
        let stop = CancellationToken::new();
        let task = tokio::spawn(gossip.clone().run(stop.clone()));
        Self { gossip, peer, stop, task }
    }

    /// Like `kill -9`: the node does not leave gossip.
    async fn kill(self) {
        self.task.abort();
        assert!(self.task.await.unwrap_err().is_cancelled());
    }

    async fn wait_for_view(&self, expected: &str, condition: impl Fn(&ClusterView) -> bool) {
        let mut view = self.gossip.view();
        let outcome = tokio::time::timeout(TIMEOUT, view.wait_for(|view| condition(view))).await;
        assert!(outcome.is_ok(), "waited in vain until {expected}: {:?}", self.gossip.view().borrow());
    }

    async fn wait_for_node(&self, id: u64, expected: &str, condition: impl Fn(&NodeInfo) -> bool) {
        self.wait_for_view(expected, |view| view.get(NodeId(id)).is_some_and(|node| condition(node))).await;
    }
}

async fn start_three(cluster: ClusterId) -> [GossipingNode; 3] {
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let seeds = [one.peer.to_string()];
    let two = GossipingNode::start(cluster, 2, &seeds).await;
    let three = GossipingNode::start(cluster, 3, &seeds).await;
    let nodes = [one, two, three];
    for node in &nodes {
        node.wait_for_view("all three are alive", |view| view.alive().count() == 3).await;
    }
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_find_each_other_and_detect_that_one_is_killed() {
    let [one, two, three] = start_three(ClusterId::new()).await;
    let info = one.gossip.view().borrow().get(NodeId(3)).cloned().unwrap();
    assert_eq!(info.addresses.peer, three.peer);
    assert_eq!((info.slots, info.name.as_str()), (2, "node-3"));
    three.kill().await;
    for node in [&one, &two] {
        node.wait_for_node(3, "node 3 is dead", |node| !node.alive).await;
        assert!(node.gossip.view().borrow().is_alive(NodeId(1)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_and_ready_reach_other_nodes_and_are_in_the_own_view_at_once() {
    let [one, two, three] = start_three(ClusterId::new()).await;
    two.gossip.set_ready(true);
    two.gossip.set_draining(true);
    let own = two.gossip.view().borrow().get(NodeId(2)).cloned().unwrap();
    assert!(own.ready && own.draining);
    for node in [&one, &three] {
        node.wait_for_node(2, "node 2 drains", |node| node.ready && node.draining).await;
    }
    two.gossip.set_draining(false);
    one.wait_for_node(2, "node 2 serves again", |node| node.ready && !node.draining).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_address_reaches_other_nodes() {
    let [one, two, three] = start_three(ClusterId::new()).await;
    let gateway = SocketAddr::from(([10, 0, 0, 3], 8080));
    three.gossip.set_addresses(NodeAddresses { gateway, api: three.peer, peer: three.peer });
    for node in [&one, &two] {
        node.wait_for_node(3, "node 3 has another address", |node| node.addresses.gateway == gateway).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_leaves_is_dead_at_once_and_a_later_start_replaces_it() {
    let cluster = ClusterId::new();
    let [one, two, three] = start_three(cluster).await;
    let peer = three.peer;
    let left_at = tokio::time::Instant::now();
    three.stop.cancel();
    three.task.await.unwrap().unwrap();
    drop(three.gossip);
    for node in [&one, &two] {
        node.wait_for_node(3, "node 3 left", |node| !node.alive && node.draining).await;
    }
    assert!(left_at.elapsed() < TIMEOUT);
    let (socket, _) = bind(peer).await;
    let restarted = GossipingNode::start_on(cluster, metadata(3, 2, peer), &[one.peer.to_string()], socket).await;
    for node in [&one, &two] {
        node.wait_for_node(3, "node 3 is back", |node| node.alive && !node.draining && node.generation == 2).await;
        assert_eq!(node.gossip.view().borrow().nodes.len(), 3);
    }
    restarted.wait_for_view("all three are alive", |view| view.alive().count() == 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clusters_that_share_a_seed_stay_separate() {
    let [one, two, _three] = start_three(ClusterId::new()).await;
    let second_cluster = GossipingNode::start(ClusterId::new(), 4, &[one.peer.to_string(), two.peer.to_string()]).await;
    let seeds = [second_cluster.peer.to_string(), one.peer.to_string()];
    let third_cluster = GossipingNode::start(ClusterId::new(), 5, &seeds).await;
    // After these rounds over the same sockets, everything sent before has arrived.
    for round in 0..10 {
        two.gossip.set_draining(round % 2 == 0);
        one.wait_for_node(2, "node 2 changes", |node| node.draining == (round % 2 == 0)).await;
    }
    assert_eq!(one.gossip.view().borrow().nodes.len(), 3);
    assert_eq!(second_cluster.gossip.view().borrow().nodes.len(), 1);
    assert_eq!(third_cluster.gossip.view().borrow().nodes.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_datagrams_are_ignored() {
    let [one, two, _three] = start_three(ClusterId::new()).await;
    let raw = TokioNetwork.datagrams(loopback()).await.unwrap();
    for length in 0..500_usize {
        let bytes: Vec<u8> = (0..length).map(|index| u8::try_from((index * 31 + length * 7) % 256).unwrap()).collect();
        raw.send_to(&bytes, one.peer).await.unwrap();
    }
    raw.send_to(&vec![0xff; 65_507], one.peer).await.unwrap();
    two.gossip.set_draining(true);
    one.wait_for_node(2, "node 2 drains", |node| node.draining).await;
    assert!(!one.task.is_finished());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchanged_view_is_not_published_again() {
    let [one, two, _three] = start_three(ClusterId::new()).await;
    let mut view = one.gossip.view();
    view.mark_unchanged();
    one.gossip.set_ready(false);
    // A full round trip with dozens of heartbeats changes only node 2.
    two.gossip.set_ready(true);
    one.wait_for_node(2, "node 2 is ready", |node| node.ready).await;
    let mut wakes = 0;
    while view.has_changed().unwrap() {
        view.mark_unchanged();
        wakes += 1;
    }
    assert_eq!(wakes, 1);
    let idle = tokio::time::timeout(Duration::from_secs(1), view.changed()).await;
    assert!(idle.is_err(), "twenty rounds without a change published a view");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_may_be_a_host_name() {
    let cluster = ClusterId::new();
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let two = GossipingNode::start(cluster, 2, &[format!("localhost:{}", one.peer.port())]).await;
    two.wait_for_node(1, "node 1 is alive", |node| node.alive).await;
}

#[tokio::test]
async fn members_that_share_no_seed_find_each_other() {
    let cluster = ClusterId::new();
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let two = GossipingNode::start(cluster, 2, &[]).await;
    // The test has one thread, so `run` has not read the members yet.
    let known = one.peer.to_string();
    two.gossip.contact_members(move || vec![known.clone()]);
    two.wait_for_node(1, "node 1 is alive", |node| node.alive).await;
    one.wait_for_node(2, "node 2 is alive", |node| node.alive).await;
}

#[tokio::test]
async fn a_new_node_is_seen_alive_among_departed_ones() {
    let cluster = ClusterId::new();
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let seeds = [one.peer.to_string()];
    for id in 2..10 {
        let departing = GossipingNode::start(cluster, id, &seeds).await;
        one.wait_for_node(id, "a worker is known", |_| true).await;
        departing.kill().await;
    }

    // No seed helps it, and its catalog arrives after the first round.
    let (socket, peer) = bind(loopback()).await;
    let config = Config { seed_refresh: Duration::from_secs(3_600), ..config() };
    let new = GossipingNode::start_with(config, cluster, metadata(42, 1, peer), &[], socket).await;
    new.gossip.set_ready(true);
    tokio::task::yield_now().await;
    new.gossip.contact_members(move || seeds.to_vec());
    one.wait_for_node(42, "the new node is alive", |node| node.alive && node.ready).await;
    new.wait_for_node(1, "node 1 is alive", |node| node.alive).await;
}

#[tokio::test]
async fn a_departed_node_stays_in_the_view_but_is_not_passed_on_for_long() {
    let cluster = ClusterId::new();
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let seeds = [one.peer.to_string()];
    let departed = GossipingNode::start(cluster, 2, &seeds).await;
    one.wait_for_node(2, "node 2 is alive", |node| node.alive).await;
    departed.kill().await;

    let until_not_passed_on = async {
        for id in 3..1_000 {
            let new = GossipingNode::start(cluster, id, &seeds).await;
            new.wait_for_node(1, "node 1 is alive", |node| node.alive).await;
            if new.gossip.view().borrow().get(NodeId(2)).is_none() {
                return;
            }
            new.kill().await;
        }
    };
    tokio::time::timeout(TIMEOUT, until_not_passed_on).await.unwrap();
    assert!(one.gossip.view().borrow().get(NodeId(2)).is_some_and(|node| !node.alive));
}

#[tokio::test]
async fn a_node_is_in_its_own_view_before_gossip_runs() {
    let (socket, peer) = bind(loopback()).await;
    let gossip = GossipHandle::join(config(), metadata(1, 1, peer), ClusterId::new(), vec![], socket).await.unwrap();
    let view = gossip.view().borrow().clone();
    assert!(view.is_alive(NodeId(1)) && !view.get(NodeId(1)).unwrap().ready);
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    let (_socket, peer) = bind(loopback()).await;
    let error = GossipSocket::bind(Arc::new(TokioNetwork), peer).await.err().unwrap();
    assert_matches!(error, GossipError::PortInUse(address) if address == peer);
    assert!(error.to_string().contains("in use"));
}

#[tokio::test]
async fn an_unreachable_advertised_address_is_refused() {
    let (socket, _) = bind(loopback()).await;
    let unreachable = metadata(1, 1, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 7071)));
    let error = GossipHandle::join(config(), unreachable, ClusterId::new(), vec![], socket).await.err().unwrap();
    assert!(error.to_string().contains("0.0.0.0:7071"), "{error}");
}

/// A socket that fails once its token is cancelled.
struct FailingSocket {
    inner: Arc<dyn onrush_seams::DatagramSocket>,
    fail: CancellationToken,
}

#[async_trait::async_trait]
impl onrush_seams::DatagramSocket for FailingSocket {
    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> std::io::Result<usize> {
        self.inner.send_to(bytes, to).await
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> std::io::Result<(usize, SocketAddr)> {
        tokio::select! {
            () = self.fail.cancelled() => Err(std::io::Error::other("the network interface is gone")),
            received = self.inner.recv_from(buffer) => received,
        }
    }
}

#[tokio::test]
async fn a_broken_socket_ends_gossip_with_its_reason() {
    let (mut socket, peer) = bind(loopback()).await;
    let fail = CancellationToken::new();
    socket.datagrams = Arc::new(FailingSocket { inner: socket.datagrams, fail: fail.clone() });
    let node = GossipingNode::start_on(ClusterId::new(), metadata(1, 1, peer), &[], socket).await;
    fail.cancel();
    let error = tokio::time::timeout(TIMEOUT, node.task).await.unwrap().unwrap().unwrap_err();
    assert!(matches!(&error, GossipError::Stopped(reason) if reason.contains("broken")), "{error}");
}

/// A socket behind a firewall.
struct BlockableSocket {
    socket: Arc<dyn DatagramSocket>,
    is_blocked: AtomicBool,
}

#[async_trait]
impl DatagramSocket for BlockableSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if self.is_blocked.load(Ordering::SeqCst) { Ok(bytes.len()) } else { self.socket.send_to(bytes, to).await }
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let received = self.socket.recv_from(buffer).await?;
            if !self.is_blocked.load(Ordering::SeqCst) {
                return Ok(received);
            }
        }
    }
}

/// The nodes to which a node can open connections.
struct Reachable(Vec<(SocketAddr, GossipHandle)>);

#[async_trait]
impl GossipPeers for Reachable {
    async fn exchange(&self, to: SocketAddr, frame: Vec<u8>) -> io::Result<Vec<u8>> {
        let (_, gossip) = self.0.iter().find(|(peer, _)| *peer == to).ok_or(io::ErrorKind::ConnectionRefused)?;
        Ok(gossip.answer_peer(frame).await)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_udp_has_the_same_view_as_the_others_through_one_connection() {
    let cluster = ClusterId::new();
    let one = GossipingNode::start(cluster, 1, &[]).await;
    let seeds = [one.peer.to_string()];
    let two = GossipingNode::start(cluster, 2, &seeds).await;
    let (GossipSocket { network, datagrams }, peer) = bind(loopback()).await;
    let firewall = Arc::new(BlockableSocket { socket: datagrams, is_blocked: AtomicBool::new(true) });
    let socket = GossipSocket { network, datagrams: firewall.clone() };
    let three = GossipingNode::start_on(cluster, metadata(3, 1, peer), &seeds, socket).await;
    three.gossip.fall_back_to(Arc::new(Reachable(vec![(one.peer, one.gossip.clone())])));

    for node in [&one, &two, &three] {
        node.wait_for_view("all three are alive", |view| view.alive().count() == 3).await;
    }
    three.gossip.set_draining(true);
    two.wait_for_node(3, "node 3 drains", |node| node.draining).await;
    two.kill().await;
    three.wait_for_view("only node 2 is dead", |view| view.alive().map(|node| node.id.0).eq([1, 3])).await;

    for is_blocked in [true, false] {
        firewall.is_blocked.store(is_blocked, Ordering::SeqCst);
        let mut rounds = tokio::time::interval(config().interval);
        let noticed = async {
            while three.gossip.is_udp_blocked() != is_blocked {
                rounds.tick().await;
            }
        };
        tokio::time::timeout(TIMEOUT, noticed).await.unwrap();
    }
    assert!(!one.gossip.is_udp_blocked());
}
