use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
    time::Duration,
};

use onrush_raft::{
    GroupConfig, GroupError, GroupId, GroupMember, GroupRegistry, Liveness, MembershipTarget, PeerChannel, PeerNetwork,
    RaftGroup, box_channel, storage::memory_disk::WriteDelay,
};
use onrush_types::ClusterVersionRange;
use parking_lot::Mutex;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes};

use super::*;
use crate::Config;

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
struct MemoryNetwork {
    nodes: Arc<Mutex<BTreeMap<NodeId, Routes>>>,
    /// A member whose link is so slow that no heartbeat passes beside a table.
    congested: Arc<Mutex<Weak<RaftGroup<KeySpaceState>>>>,
}

impl PeerNetwork for MemoryNetwork {
    fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        if self.congested.lock().upgrade().is_some_and(|group| group.member().node == peer && group.is_receiving()) {
            return Err(Status::unavailable("congested"));
        }
        self.nodes.lock().get(&peer).cloned().map(box_channel).ok_or_else(|| Status::unavailable("down"))
    }
}

struct Member {
    group: Arc<RaftGroup<KeySpaceState>>,
    disk: MemoryDisk,
    running: JoinHandle<Result<(), GroupError>>,
}

/// Node 1 votes, or nodes 1 to 3 once they all run. Other nodes are learners.
async fn start(node: u64, network: &MemoryNetwork, write_time: Duration) -> Member {
    start_on(MemoryDisk::new(), node, network, write_time).await
}

async fn start_on(disk: MemoryDisk, node: u64, network: &MemoryNetwork, write_time: Duration) -> Member {
    let config: GroupConfig =
        Config { snapshot_every: 20, ..Config::default() }.group_config(ClusterVersionRange::SUPPORTED);
    let storage = memory_disk::open_delayed(&disk, &config.storage, WriteDelay::new(move || write_time)).unwrap();
    let member = GroupMember { group: GroupId(1), node: NodeId(node) };
    let group = RaftGroup::start(member, config, storage, Arc::new(network.clone())).await.unwrap();

    let registry = Arc::new(GroupRegistry::default());
    registry.add(&group);
    let (raft, catalog) = registry.services(4 << 20);
    network.nodes.lock().insert(member.node, Routes::new(raft).add_service(catalog));

    let nodes = |network: &MemoryNetwork| network.nodes.lock().keys().copied().collect::<BTreeSet<_>>();
    let for_target = network.clone();
    let for_liveness = network.clone();
    let target = move |_: &BTreeSet<NodeId>| {
        let nodes = nodes(&for_target);
        let eligible: BTreeSet<_> = if nodes.len() == 3 { nodes.clone() } else { [NodeId(1)].into() };
        Some(MembershipTarget { nodes, voters: eligible.len(), eligible, ..MembershipTarget::default() })
    };
    let liveness = move || Liveness { alive: nodes(&for_liveness), ..Liveness::default() };
    tokio::spawn(Arc::clone(&group).maintain_membership(target, liveness, CancellationToken::new()));
    let running = tokio::spawn(Arc::clone(&group).run(CancellationToken::new()));
    Member { group, disk, running }
}

impl Member {
    /// A leader with a table of 2 MB, whose log lacks the first entries.
    async fn lead(network: &MemoryNetwork) -> Self {
        let leader = start(1, network, Duration::ZERO).await;
        leader.group.initialize().await.unwrap();
        assert!(leader.group.wait_for_quorum(TIMEOUT).await);
        leader.propose(move_to_disk()).await;
        for key in 0..100 {
            leader.propose(proposal(1, vec![set(key, vec![7; 20_000])])).await;
        }
        leader
    }

    async fn propose(&self, proposal: Proposal) {
        self.group.propose(vec![proposal], Instant::now() + TIMEOUT).await.unwrap();
        sleep(Duration::from_millis(10)).await;
    }

    fn state(&self) -> Arc<KeySpace> {
        Arc::clone(&self.group.view().borrow())
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_catches_up_under_writes_with_one_snapshot() {
    let network = MemoryNetwork::default();
    let leader = Member::lead(&network).await;
    // The install takes as long as several snapshots of the leader.
    let slow = start(2, &network, Duration::from_millis(400)).await;
    let mut was_far_behind = false;
    for round in 0..600 {
        was_far_behind |= slow.group.is_far_behind();
        leader.propose(proposal(1, vec![set(round % 200, "later"), delete((round + 100) % 200)])).await;
    }

    assert!(slow.group.wait_until_applied(leader.group.applied_index(), Instant::now() + TIMEOUT).await);
    assert!(slow.state() == leader.state() && slow.state().reader().matches_checksum());
    assert_eq!(slow.disk.counters().installs, 1);
    assert!(was_far_behind && !slow.group.is_far_behind());
}

#[tokio::test(start_paused = true)]
async fn a_voter_does_not_campaign_while_it_receives_a_table_for_many_election_timeouts() {
    let network = MemoryNetwork::default();
    let leader = Member::lead(&network).await;
    let _second = start(2, &network, Duration::ZERO).await;
    let third = start(3, &network, Duration::ZERO).await;
    leader.group.voters().wait_for(|voters| voters.len() == 3).await.unwrap();

    // It misses more than the state is worth.
    third.group.shutdown().await;
    for round in 0..400 {
        leader.propose(proposal(1, vec![set(round % 100, vec![8; 20_000])])).await;
    }
    let term = leader.group.term();
    let third = start_on(third.disk, 3, &network, Duration::from_millis(250)).await;
    *network.congested.lock() = Arc::downgrade(&third.group);

    assert!(third.group.wait_until_applied(leader.group.applied_index(), Instant::now() + TIMEOUT).await);
    assert_eq!((leader.group.term(), third.disk.counters().installs), (term, 2));
}

#[tokio::test(start_paused = true)]
async fn a_table_without_the_rows_of_its_checksum_is_not_installed() {
    let network = MemoryNetwork::default();
    let leader = Member::lead(&network).await;
    leader.disk.lose_table_rows(|key| key.ends_with(b"key-000007"));
    for _ in 0..30 {
        leader.propose(proposal(1, Vec::new())).await;
    }

    let follower = start(2, &network, Duration::ZERO).await;
    assert!(!follower.group.wait_until_applied(1, Instant::now() + Duration::from_secs(2)).await);
    assert!(follower.disk.counters().installs == 0 && !follower.running.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_member_without_space_for_the_table_delays_no_write_and_gets_it_later() {
    let network = MemoryNetwork::default();
    let leader = Member::lead(&network).await;
    let disk = MemoryDisk::new();
    disk.set_space_for_tables(Some(1 << 20));
    let follower = start_on(disk, 2, &network, Duration::ZERO).await;
    for key in 100..300 {
        leader.propose(proposal(1, vec![set(key, "later")])).await;
    }
    assert!(follower.group.applied_index() == 0 && !follower.running.is_finished());

    follower.disk.set_space_for_tables(None);
    assert!(follower.group.wait_until_applied(leader.group.applied_index(), Instant::now() + TIMEOUT).await);
    assert!(follower.state() == leader.state());
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_stops_the_replica_and_changes_nothing() {
    for is_write in [false, true] {
        let leader = Member::lead(&MemoryNetwork::default()).await;
        let before = leader.state();
        leader.disk.set_tables_failing(true);

        let create = proposal(1, vec![Write { condition: onrush_kv::Condition::Absent, ..set(0, "new") }]);
        if is_write {
            assert!(leader.group.propose(vec![create], Instant::now() + TIMEOUT).await.is_err());
        } else {
            assert!(before.read(|reader| reader.get(&create.store, &create.writes[0].key, 0)).is_err());
        }
        assert_eq!(leader.state().revision, before.revision);
        let error = timeout(TIMEOUT, leader.running).await.unwrap().unwrap().unwrap_err();
        assert!(error.to_string().contains("its table cannot be read"), "{error}");
    }
}
