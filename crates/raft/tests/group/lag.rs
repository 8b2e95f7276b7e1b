//! Replicas that are behind, cut off from their leader, or on a slow disk.

use onrush_raft::storage::memory_disk::WriteDelay;
use onrush_types::ReplicaPositions;

use super::*;

const GOSSIP_INTERVAL: Duration = Duration::from_millis(500);

/// Longer than any state takes to be detected.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// Three voters, of which the first leads. Each has its own links and its own disk.
struct Voters {
    nodes: Vec<TestNode>,
    networks: Vec<MemoryNetwork>,
    disk_delays: Vec<Arc<Mutex<Duration>>>,
    /// The nodes whose positions the others get.
    gossiping: Arc<Mutex<Vec<Arc<RaftGroup<Counter>>>>>,
}

impl Voters {
    async fn start() -> Self {
        let shared = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
        let (election_min, election_max) = (Duration::from_millis(1_500), Duration::from_secs(3));
        let config = GroupConfig { election_min, election_max, ..GroupConfig::default() };
        let mut voters =
            Self { nodes: Vec::new(), networks: Vec::new(), disk_delays: Vec::new(), gossiping: Arc::default() };
        for node in (1..=3).map(NodeId) {
            let network = MemoryNetwork { firewalled: Arc::default(), commit_delay: Arc::default(), ..shared.clone() };
            let delay = Arc::<Mutex<Duration>>::default();
            voters.disk_delays.push(Arc::clone(&delay));
            let delay = WriteDelay::new(move || *delay.lock());
            let storage = memory_disk::open_delayed(&MemoryDisk::new(), &config.storage, delay).unwrap();
            let member = GroupMember { group: GroupId::DEFAULT, node };
            let group = RaftGroup::start(member, config.clone(), storage, Arc::new(network.clone())).await.unwrap();
            voters.gossiping.lock().push(Arc::clone(&group));
            tokio::spawn(observe_peers(Arc::clone(&group), Arc::clone(&voters.gossiping)));
            voters.nodes.push(serve(group, &network));
            voters.networks.push(network);
        }
        voters.nodes[0].group.initialize().await.unwrap();
        wait_for_three_voters(&voters.nodes[0]).await;
        sleep(SETTLING_TIME).await;
        voters
    }

    /// Drops the requests of one node to another, both by index.
    fn block(&self, from: usize, to: usize) {
        self.networks[from].firewalled.lock().insert(self.nodes[to].group.member().node);
    }

    fn check_each(&self, check: impl Fn(&RaftGroup<Counter>) -> bool) -> Vec<bool> {
        self.nodes.iter().map(|node| check(&node.group)).collect()
    }
}

async fn observe_peers(group: Arc<RaftGroup<Counter>>, gossiping: Arc<Mutex<Vec<Arc<RaftGroup<Counter>>>>>) {
    loop {
        sleep(GOSSIP_INTERVAL).await;
        let peers = gossiping.lock().clone();
        let peers = peers.iter().filter(|peer| peer.member() != group.member());
        let positions = peers.map(|peer| (peer.member().node, ReplicaPositions::from([(0, peer.position())])));
        group.observe_peers(&positions.collect());
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_its_leader_is_cut_off_and_is_behind_once_it_has_missed_a_change() {
    let voters = Voters::start().await;
    voters.nodes[2].group.stop_campaigning();
    voters.block(0, 2);
    voters.block(2, 0);
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.check_each(RaftGroup::is_cut_off), [false, false, true]);
    assert_eq!(voters.check_each(RaftGroup::is_behind), [false; 3]);

    voters.nodes[0].add(1, 1).await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(voters.check_each(RaftGroup::is_behind), [false; 3], "the change is recent");
    sleep(Duration::from_secs(3)).await;
    assert_eq!(voters.check_each(RaftGroup::is_behind), [false, false, true]);
    assert_eq!(voters.nodes[1].group.current_peers(), [NodeId(1)].into());

    voters.networks.iter().for_each(|network| network.firewalled.lock().clear());
    sleep(TIMEOUT).await;
    assert_eq!(voters.check_each(|group| group.is_behind() || group.is_cut_off()), [false; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_connect_to_its_leader_is_cut_off_also_without_gossip() {
    let voters = Voters::start().await;
    voters.gossiping.lock().clear();
    voters.block(2, 0);
    voters.nodes[0].add(1, 1).await;
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.check_each(RaftGroup::is_cut_off), [false, false, true]);
    assert_eq!(voters.check_each(RaftGroup::is_behind), [false; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_connect_to_its_leader_writes_and_reads_through_a_peer() {
    let voters = Voters::start().await;
    voters.block(2, 0);
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.check_each(RaftGroup::is_cut_off), [false, false, true]);

    voters.nodes[2].add(1, 1).await;
    voters.nodes[0].add(2, 1).await;
    voters.nodes[2].group.read(Instant::now() + TIMEOUT).await.unwrap();
    assert_eq!(voters.nodes[2].group.applied_index(), voters.nodes[0].group.applied_index());
}

#[tokio::test(start_paused = true)]
async fn a_write_that_expires_on_its_way_from_a_peer_is_refused_although_its_batch_has_time_left() {
    let voters = Voters::start().await;
    voters.block(2, 0);
    sleep(SETTLING_TIME).await;
    let sender = &voters.nodes[2];
    sender.add(1, 1).await;

    *voters.networks[1].commit_delay.lock() = Duration::from_secs(1);
    let soon = Instant::now() + Duration::from_millis(500);
    let expiring = sender.group.propose(vec![Addition { request: 2, amount: 100 }], soon);
    let (expired, _) = tokio::join!(expiring, sender.add(3, 1));
    assert!(expired.is_err());
    sleep(SETTLING_TIME).await;
    assert_eq!(sender.total().await, 2, "the expired write took effect");
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_hangs_is_behind_also_without_gossip() {
    let voters = Voters::start().await;
    voters.gossiping.lock().clear();
    *voters.disk_delays[2].lock() = Duration::from_hours(1);
    voters.nodes[0].add(1, 1).await;
    sleep(SETTLING_TIME).await;
    let report = voters.nodes[2].group.report();
    assert!(report.is_behind && report.slow_write_ms.is_some(), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn a_busy_follower_that_keeps_up_is_not_behind() {
    let voters = Voters::start().await;
    *voters.disk_delays[2].lock() = Duration::from_millis(20);
    let mut has_trailed = false;
    for request in 1..=500 {
        voters.nodes[0].add(request, 1).await;
        has_trailed |= voters.nodes[2].group.applied_index() + 1 < voters.nodes[0].group.applied_index();
        assert_eq!(voters.check_each(RaftGroup::is_behind), [false; 3]);
        sleep(Duration::from_millis(20)).await;
    }
    assert!(has_trailed);
}

#[tokio::test(start_paused = true)]
async fn the_last_replica_of_a_group_without_a_quorum_is_neither_behind_nor_cut_off() {
    let mut voters = Voters::start().await;
    voters.block(0, 2);
    voters.block(2, 0);
    voters.nodes[0].add(1, 1).await;
    sleep(SETTLING_TIME).await;
    assert!(voters.nodes[2].group.is_behind());

    voters.gossiping.lock().clear();
    for node in voters.nodes.drain(..2) {
        node.stop(&voters.networks[0]).await;
    }
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.check_each(|group| group.is_behind() || group.is_cut_off()), [false]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_over_only_to_a_better_one_that_reaches_it() {
    let voters = Voters::start().await;
    voters.block(1, 0);
    sleep(SETTLING_TIME).await;
    voters.networks[0].better_leaders.lock().insert(NodeId(2));
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.nodes[2].group.leader(), Some(NodeId(1)));

    *voters.networks[0].better_leaders.lock() = [NodeId(3)].into();
    sleep(SETTLING_TIME).await;
    assert_eq!(voters.nodes[0].group.leader(), Some(NodeId(3)));
}

#[tokio::test(start_paused = true)]
async fn forwarded_writes_succeed_while_every_disk_is_slow() {
    let voters = Voters::start().await;
    // Each write waits twice.
    voters.disk_delays.iter().for_each(|delay| *delay.lock() = Duration::from_millis(300));
    for request in 1..=10 {
        let deadline = Instant::now() + config().longest_wait;
        let written = voters.nodes[1].group.propose(vec![Addition { request, amount: 1 }], deadline).await;
        assert_eq!(written.unwrap().outcomes, [request]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_elected_although_a_vote_takes_longer_than_the_election_timeout() {
    let mut voters = Voters::start().await;
    voters.disk_delays.iter().for_each(|delay| *delay.lock() = Duration::from_millis(1_100));
    voters.nodes.remove(0).stop(&voters.networks[0]).await;
    let elected =
        futures::future::select_all(voters.nodes.iter().map(|node| Box::pin(node.group.wait_until_elected())));
    timeout(TIMEOUT * 2, elected).await.expect("a leader");
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_hands_over_in_one_term_while_proposals_wait_for_its_disk() {
    let voters = Voters::start().await;
    let leader = Arc::clone(&voters.nodes[0].group);
    let term = leader.term();
    *voters.disk_delays[0].lock() = Duration::from_millis(100);
    let mut request = 0;
    while voters.nodes[1].group.leader().is_none_or(|leader| leader == NodeId(1)) {
        request += 1;
        assert!(request < 1_000, "node 1 still leads");
        if request == 20 {
            voters.networks[0].draining.lock().insert(NodeId(1));
        }
        let leader = Arc::clone(&leader);
        tokio::spawn(
            async move { leader.propose(vec![Addition { request, amount: 1 }], Instant::now() + TIMEOUT).await },
        );
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(voters.nodes[1].group.term(), term + 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_slow_disk_hands_over_only_to_a_voter_with_a_fast_one() {
    for (follower_delay_ms, stays) in [(0, false), (130, true)] {
        let voters = Voters::start().await;
        // Each write waits twice.
        for (delay, ms) in voters.disk_delays.iter().zip([300, follower_delay_ms, follower_delay_ms]) {
            *delay.lock() = Duration::from_millis(ms);
        }
        for request in 1..=3 {
            voters.nodes[0].add(request, 1).await;
        }
        sleep(SETTLING_TIME).await;
        assert_eq!(voters.nodes[1].group.leader() == Some(NodeId(1)), stays, "followers wait {follower_delay_ms} ms");
        assert!(voters.nodes[0].group.report().slow_write_ms.is_some());
    }
}
