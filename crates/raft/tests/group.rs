//! Three nodes with a replicated counter over a network in memory: elections, restarts, snapshots, and a second group.
#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "a test")]

#[path = "group/lag.rs"]
mod lag;
#[path = "group/recovery.rs"]
mod recovery;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use onrush_raft::{
    Departure, GroupConfig, GroupId, GroupMember, GroupRegistry, Leadership, Liveness, LogPosition, MembershipTarget,
    PeerChannel, PeerNetwork, RaftGroup, box_channel,
    counter::{Addition, Counter},
    storage::{
        Table,
        memory_disk::{self, MemoryDisk},
    },
};
use onrush_types::NodeId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, service::Routes};
use tower::ServiceExt as _;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// The gRPC services of all running nodes. A channel calls them directly, after a delay.
#[derive(Clone, Default)]
struct MemoryNetwork {
    services: Arc<Mutex<BTreeMap<NodeId, Routes>>>,
    round_trip: Duration,
    draining: Arc<Mutex<BTreeSet<NodeId>>>,
    better_leaders: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Nodes that get no requests, while their own are answered.
    firewalled: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Forwarded proposals arrive this late, also if their sender has given up.
    commit_delay: Arc<Mutex<Duration>>,
    /// The wanted members; nodes 1 to 3 if there are none.
    wanted: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl PeerNetwork for MemoryNetwork {
    fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        let services = self.services.lock().get(&peer).cloned();
        let services = services.ok_or_else(|| Status::unavailable(format!("node {peer} is down")))?;
        let round_trip = if self.firewalled.lock().contains(&peer) { Duration::from_hours(1) } else { self.round_trip };
        let commit_delay = *self.commit_delay.lock();
        Ok(box_channel(tower::service_fn(move |request: http::Request<Body>| {
            let services = services.clone();
            async move {
                if !commit_delay.is_zero() && request.uri().path().ends_with("/Commit") {
                    let deliver = async move {
                        sleep(commit_delay).await;
                        services.oneshot(request).await
                    };
                    return tokio::spawn(deliver).await.unwrap();
                }
                sleep(round_trip).await;
                services.oneshot(request).await
            }
        })))
    }
}

impl MemoryNetwork {
    fn liveness(&self) -> Liveness {
        let alive = self.services.lock().keys().copied().collect();
        Liveness { alive, draining: self.draining.lock().clone(), better_leaders: self.better_leaders.lock().clone() }
    }

    fn target(&self) -> MembershipTarget {
        let wanted = self.wanted.lock().clone();
        let nodes = if wanted.is_empty() { (1..=3).map(NodeId).collect() } else { wanted };
        MembershipTarget { eligible: nodes.clone(), voters: nodes.len(), nodes, ..MembershipTarget::default() }
    }
}

struct TestNode {
    group: Arc<RaftGroup<Counter>>,
    registry: Arc<GroupRegistry>,
    stop: CancellationToken,
}

/// Small limits, so that a node which was away gets a snapshot.
fn config() -> GroupConfig {
    GroupConfig { snapshot_every: 20, keep_behind_snapshot: 5, ..GroupConfig::default() }
}

async fn start_group(
    group: GroupId,
    node: NodeId,
    disk: &MemoryDisk,
    network: &MemoryNetwork,
) -> Arc<RaftGroup<Counter>> {
    let config = config();
    let storage = memory_disk::open(disk, &config.storage).unwrap();
    let member = GroupMember { group, node };
    RaftGroup::start(member, config, storage, Arc::new(network.clone())).await.unwrap()
}

async fn start_node(node: NodeId, disk: &MemoryDisk, network: &MemoryNetwork) -> TestNode {
    serve(start_group(GroupId::DEFAULT, node, disk, network).await, network)
}

/// Starts a node that has deleted its state.
async fn start_departed(node: NodeId, departure: Departure, network: &MemoryNetwork) -> TestNode {
    let mut storage = memory_disk::open(&MemoryDisk::new(), &config().storage).unwrap();
    storage.departure = Some(departure);
    let member = GroupMember { group: GroupId::DEFAULT, node };
    serve(RaftGroup::start(member, config(), storage, Arc::new(network.clone())).await.unwrap(), network)
}

fn serve(group: Arc<RaftGroup<Counter>>, network: &MemoryNetwork) -> TestNode {
    let node = group.member().node;
    let registry = Arc::new(GroupRegistry::default());
    registry.add(&group);
    let (raft, catalog) = registry.services(MAX_MESSAGE_BYTES);
    network.services.lock().insert(node, Routes::new(raft).add_service(catalog));
    let stop = CancellationToken::new();
    tokio::spawn(Arc::clone(&group).run(stop.clone()));
    let operator = network.clone();
    let target = move |_: &BTreeSet<NodeId>| Some(operator.target());
    let failure_detector = network.clone();
    let liveness = move || failure_detector.liveness();
    tokio::spawn(Arc::clone(&group).maintain_membership(target, liveness, stop.clone()));
    TestNode { group, registry, stop }
}

impl TestNode {
    async fn add(&self, request: u64, amount: u64) -> u64 {
        let deadline = Instant::now() + TIMEOUT;
        let committed = self.group.propose(vec![Addition { request, amount }], deadline).await.unwrap();
        committed.outcomes[0]
    }

    /// A linearizable read.
    async fn total(&self) -> u64 {
        self.group.read(Instant::now() + TIMEOUT).await.unwrap().total
    }

    async fn stop(self, network: &MemoryNetwork) {
        network.services.lock().remove(&self.group.member().node);
        self.stop.cancel();
        self.group.shutdown().await;
    }
}

async fn wait_for_three_voters(node: &TestNode) {
    let mut voters = node.group.voters();
    timeout(TIMEOUT, voters.wait_for(|voters| voters.len() == 3)).await.expect("three voters").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_survives_restarts_and_catches_up_by_snapshot() {
    let network = MemoryNetwork::default();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let first = start_node(NodeId(1), &disks[0], &network).await;
    first.group.initialize().await.unwrap();
    let second = start_node(NodeId(2), &disks[1], &network).await;
    let third = start_node(NodeId(3), &disks[2], &network).await;
    wait_for_three_voters(&first).await;
    assert_eq!(first.add(1, 5).await, 5);
    assert_eq!(second.add(2, 3).await, 8, "a follower forwards to the leader");
    assert_eq!(third.add(1, 5).await, 5, "a repeated request returns its first outcome");
    assert_eq!(third.total().await, 8);

    third.stop(&network).await;
    disks[2].cut_power();
    for request in 10..60 {
        first.add(request, 1).await;
    }
    let third = start_node(NodeId(3), &disks[2], &network).await;
    assert_eq!(third.total().await, 58);
    assert!(disks[2].counters().installs > 0, "it lacked more entries than the leader keeps");

    for node in [first, second, third] {
        node.stop(&network).await;
    }
    disks.iter().for_each(MemoryDisk::cut_power);
    let first = start_node(NodeId(1), &disks[0], &network).await;
    let _second = start_node(NodeId(2), &disks[1], &network).await;
    assert_eq!(first.total().await, 58, "two of three nodes are a quorum");
    assert_eq!(first.add(100, 1).await, 59);
}

#[tokio::test(start_paused = true)]
async fn the_leader_reports_a_voter_as_caught_up_only_while_it_lacks_no_old_entry() {
    let network = MemoryNetwork::default();
    let first = start_node(NodeId(1), &MemoryDisk::new(), &network).await;
    first.group.initialize().await.unwrap();
    let second = start_node(NodeId(2), &MemoryDisk::new(), &network).await;
    let third = start_node(NodeId(3), &MemoryDisk::new(), &network).await;
    wait_for_three_voters(&first).await;
    first.add(1, 5).await;
    let caught_up = |node: &TestNode| node.group.report().caught_up.iter().map(|node| node.0).collect::<Vec<_>>();
    sleep(Duration::from_secs(3)).await;
    assert_eq!((caught_up(&first), caught_up(&second)), (vec![1, 2, 3], vec![]));

    third.group.stop_campaigning();
    network.firewalled.lock().insert(NodeId(3));
    first.add(2, 1).await;
    assert_eq!(caught_up(&first), [1, 2, 3], "the entry is recent");
    sleep(Duration::from_secs(3)).await;
    assert_eq!(caught_up(&first), [1, 2]);

    network.firewalled.lock().clear();
    sleep(TIMEOUT).await;
    assert_eq!(caught_up(&first), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn distant_nodes_accept_changes_and_reads() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(150), ..MemoryNetwork::default() };
    let first = start_node(NodeId(1), &MemoryDisk::new(), &network).await;
    first.group.initialize().await.unwrap();
    let second = start_node(NodeId(2), &MemoryDisk::new(), &network).await;
    let _third = start_node(NodeId(3), &MemoryDisk::new(), &network).await;
    wait_for_three_voters(&first).await;
    assert_eq!(first.add(1, 5).await, 5);
    assert_eq!(second.add(2, 3).await, 8);
    assert_eq!(second.total().await, 8);
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_take_effect_after_its_caller_has_given_up() {
    let network = MemoryNetwork::default();
    let [first, second, _third] = start_three(&[(); 3].map(|()| MemoryDisk::new()), &network).await;
    assert_eq!(second.add(1, 1).await, 1);
    let addition = |request| vec![Addition { request, amount: 10 }];

    *network.commit_delay.lock() = Duration::from_secs(10);
    second.group.propose(addition(2), Instant::now() + Duration::from_secs(5)).await.unwrap_err();
    sleep(TIMEOUT).await;
    assert_eq!(first.total().await, 1, "the proposal has arrived after its deadline");

    let dropped = timeout(Duration::from_millis(100), second.group.propose(addition(3), Instant::now() + TIMEOUT));
    dropped.await.unwrap_err();
    *network.commit_delay.lock() = Duration::ZERO;
    sleep(TIMEOUT).await;
    assert_eq!(first.total().await, 1, "the proposal was sent again without a caller");
    assert_eq!(second.add(4, 1).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_on_one_node_are_independent() {
    let network = MemoryNetwork::default();
    let node = start_node(NodeId(1), &MemoryDisk::new(), &network).await;
    node.group.initialize().await.unwrap();
    let other = start_group(GroupId(7), NodeId(1), &MemoryDisk::new(), &network).await;
    node.registry.add(&other);
    other.initialize().await.unwrap();
    tokio::spawn(Arc::clone(&other).run(node.stop.clone()));
    assert_eq!(node.add(1, 5).await, 5);
    let deadline = Instant::now() + TIMEOUT;
    let committed = other.propose(vec![Addition { request: 1, amount: 2 }], deadline).await.unwrap();
    assert_eq!(committed.outcomes, [2]);
    other.shutdown().await;
    node.registry.remove(GroupId(7));
    assert_eq!(node.total().await, 5);
}

/// Starts nodes 1 to 3 on these disks, with node 1 as the leader.
async fn start_three(disks: &[MemoryDisk; 3], network: &MemoryNetwork) -> [TestNode; 3] {
    let first = start_node(NodeId(1), &disks[0], network).await;
    first.group.initialize().await.unwrap();
    let second = start_node(NodeId(2), &disks[1], network).await;
    let third = start_node(NodeId(3), &disks[2], network).await;
    wait_for_three_voters(&first).await;
    [first, second, third]
}

#[tokio::test(start_paused = true)]
async fn a_draining_leader_hands_over_faster_than_an_election_timeout() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let [first, second, _third] = start_three(&[(); 3].map(|()| MemoryDisk::new()), &network).await;
    // A new leader hands over once its own lease has run out.
    let lease_end = Instant::now() + config().election_max;

    let mut longest = Duration::ZERO;
    let mut request = 0;
    while first.group.leadership() == Leadership::Leader {
        if Instant::now() > lease_end {
            network.draining.lock().insert(NodeId(1));
        }
        request += 1;
        assert!(request < 2_000, "node 1 still leads");
        let started = Instant::now();
        assert_eq!(second.add(request, 1).await, request);
        longest = longest.max(started.elapsed());
    }
    assert!(longest < config().election_min, "a write took {longest:?}");
    assert_eq!(first.add(0, 0).await, request);
    assert!(first.group.is_voter(NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn a_handover_takes_one_term_also_from_a_new_leader_and_among_many_voters() {
    for size in 2..=6 {
        let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
        let ids: BTreeSet<_> = (1..=size).map(NodeId).collect();
        network.wanted.lock().clone_from(&ids);
        let mut nodes = BTreeMap::new();
        for id in &ids {
            nodes.insert(*id, start_node(*id, &MemoryDisk::new(), &network).await);
        }
        let first = &nodes[&NodeId(1)].group;
        first.initialize().await.unwrap();
        timeout(TIMEOUT, first.settled_voters().wait_for(|voters| **voters == ids)).await.unwrap().unwrap();

        // Each successor drains as soon as it leads.
        for successor in ids.iter().rev() {
            let term = nodes.values().map(|node| node.group.term()).max().unwrap();
            *network.draining.lock() = ids.iter().copied().filter(|id| id != successor).collect();
            let deadline = Instant::now() + TIMEOUT;
            while nodes[successor].group.leadership() != Leadership::Leader {
                assert!(Instant::now() < deadline, "node {successor} of {size} does not lead");
                sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(nodes[successor].group.term(), term + 1, "node {successor} of {size}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_deleted_its_state_forms_no_majority_with_a_member_that_missed_its_departure() {
    // The outdated member was the leader, or a follower.
    for outdated in [0, 2] {
        let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
        let disks = [(); 3].map(|()| MemoryDisk::new());
        let mut nodes = Vec::from(start_three(&disks, &network).await);
        nodes[0].add(1, 5).await;
        let outdated_id = nodes[outdated].group.member().node;
        nodes.remove(outdated).stop(&network).await;
        let departing = nodes.remove(0);
        let staying = nodes.remove(0);
        let departing_id = departing.group.member().node;
        let staying_id = staying.group.member().node;

        assert_eq!(departing.group.confirm_departure(&[staying_id]).await, None, "it is still a voter");
        *network.wanted.lock() = [staying_id].into();
        let departure = timeout(TIMEOUT, async {
            loop {
                if let Some(departure) = departing.group.confirm_departure(&[staying_id]).await {
                    return departure;
                }
            }
        });
        let departure = departure.await.unwrap();
        departing.stop(&network).await;
        assert_eq!(staying.add(2, 3).await, 8);

        // The two others are cut off from the only voter.
        let separate = MemoryNetwork { round_trip: network.round_trip, ..MemoryNetwork::default() };
        let emptied = start_departed(departing_id, departure, &separate).await;
        let returned = start_node(outdated_id, &disks[outdated], &separate).await;
        let addition = vec![Addition { request: 3, amount: 100 }];
        assert!(returned.group.propose(addition, Instant::now() + TIMEOUT).await.is_err(), "node {outdated_id}");

        // Both join again.
        let services: BTreeMap<_, _> =
            [&network, &separate].iter().flat_map(|part| part.services.lock().clone()).collect();
        network.services.lock().clone_from(&services);
        separate.services.lock().clone_from(&services);
        network.wanted.lock().clear();
        wait_for_three_voters(&staying).await;
        assert_eq!(emptied.total().await, 8);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_is_cut_by_its_size() {
    let disk = MemoryDisk::new();
    let mut config = GroupConfig::default();
    config.storage.max_log = bytesize::ByteSize::kib(128);
    let storage = memory_disk::open::<Counter>(&disk, &config.storage).unwrap();
    let member = GroupMember { group: GroupId::DEFAULT, node: NodeId(1) };
    let network = MemoryNetwork::default();
    *network.wanted.lock() = [NodeId(1)].into();
    let node = serve(RaftGroup::start(member, config, storage, Arc::new(network.clone())).await.unwrap(), &network);
    node.group.initialize().await.unwrap();

    // Far fewer entries than `snapshot_every`.
    for _ in 0..60 {
        let additions = vec![Addition { request: 1, amount: 1 }; 1_000];
        node.group.propose(additions, Instant::now() + TIMEOUT).await.unwrap();
    }
    let log_bytes = || disk.rows(Table::Log).iter().map(|(_, row)| row.len()).sum::<usize>();
    let cut = async {
        while log_bytes() > 200 << 10 {
            node.total().await;
            tokio::time::advance(Duration::from_millis(100)).await;
        }
    };
    timeout(TIMEOUT, cut).await.unwrap_or_else(|_| panic!("the log has {} bytes", log_bytes()));
    assert!(disk.snapshot().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_its_followers_cannot_reach_hands_over() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let [first, second, third] = start_three(&[(); 3].map(|()| MemoryDisk::new()), &network).await;
    assert_eq!(first.add(1, 1).await, 1);
    assert_eq!(first.group.leadership(), Leadership::Leader);

    network.firewalled.lock().insert(NodeId(1));
    let replaced = async {
        while second.group.leader().is_none_or(|leader| leader == NodeId(1)) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(15), replaced).await.expect("another leader");
    assert_eq!((second.add(2, 1).await, third.total().await), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_has_lost_its_log_elects_no_leader() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let [first, second, third] = start_three(&disks, &network).await;
    assert_eq!(third.total().await, 0);
    third.stop(&network).await;
    assert_eq!(first.add(1, 5).await, 5);
    first.stop(&network).await;
    second.stop(&network).await;

    let _emptied = start_node(NodeId(2), &MemoryDisk::new(), &network).await;
    let third = start_node(NodeId(3), &disks[2], &network).await;
    assert!(!third.group.wait_for_quorum(TIMEOUT).await, "node 3 lacks an acknowledged write");
    let _first = start_node(NodeId(1), &disks[0], &network).await;
    assert_eq!(third.total().await, 5);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_detects_a_forgotten_vote_before_any_entry_is_acknowledged() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(10), ..MemoryNetwork::default() };
    let [first, second, third] = start_three(&[(); 3].map(|()| MemoryDisk::new()), &network).await;
    first.add(1, 1).await;
    let vote = first.group.vote().unwrap();
    let last_log = Some(onrush_raft::LogId::new(vote.leader_id, first.group.applied_index()));
    let before = LogPosition { vote: Some(vote), last_log };
    first.stop(&network).await;

    let (leader, voter) = tokio::select! {
        () = second.group.wait_until_elected() => (&second.group, &third.group),
        () = third.group.wait_until_elected() => (&third.group, &second.group),
    };
    let after = LogPosition { vote: voter.vote(), last_log: None };
    let detector = leader.rollback_detector();
    assert!(detector.has_rolled_back(voter.member().node, &before), "it could follow the former leader again");
    assert!(!detector.has_rolled_back(voter.member().node, &after));
    assert!(!detector.has_rolled_back(NodeId(1), &before), "node 1 has not voted");
}

#[tokio::test(start_paused = true)]
async fn lost_entries_are_detected_after_further_elections() {
    let network = MemoryNetwork::default();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let [first, second, third] = start_three(&disks, &network).await;
    first.add(1, 1).await;
    assert_eq!((second.total().await, third.total().await), (1, 1));
    let without_entries = LogPosition { vote: first.group.vote(), last_log: None };
    let former_leader = first.group.rollback_detector();
    first.stop(&network).await;
    assert_eq!(second.add(2, 1).await, 2);

    assert!(former_leader.has_rolled_back(NodeId(3), &without_entries));
    for follower in [&second, &third] {
        assert!(follower.group.rollback_detector().has_rolled_back(NodeId(1), &without_entries));
    }
}
