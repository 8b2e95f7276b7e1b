use onrush_catalog::{Catalog, Command, GroupHealth};

use super::*;
use crate::placement::tests::{apply, catalog, ids};

const KEYS: u64 = 1;

/// A cluster with keys. The first voter of each group leads it.
struct TestCluster {
    catalog: Catalog,
    voters: BTreeSet<NodeId>,
    reports: MemberReports,
    full_disks: BTreeSet<NodeId>,
}

impl TestCluster {
    fn new(nodes: u64, catalog_voters: &[u64], keys_voters: &[u64]) -> Self {
        let mut catalog = catalog(nodes, 10);
        apply(&mut catalog, Command::FormGroup { group: KEYS, founder: NodeId(1) });
        apply(&mut catalog, Command::ConfirmGroup { group: KEYS, founder: NodeId(1) });
        let replica = |node, group, voters: &[u64]| ReplicaReport {
            group,
            leader: Some(NodeId(voters[0])),
            has_quorum: true,
            voters: vec![ids(voters)],
            membership_index: 5,
            applied_index: 20,
            caught_up: if node == voters[0] { (1..=nodes).map(NodeId).collect() } else { BTreeSet::new() },
            ..ReplicaReport::default()
        };
        let report = |node| {
            let mut replicas = vec![replica(node, 0, catalog_voters)];
            replicas.extend(keys_voters.contains(&node).then(|| replica(node, KEYS, keys_voters)));
            (NodeId(node), MemberReport { replicas, ..MemberReport::default() })
        };
        Self {
            catalog,
            voters: ids(catalog_voters),
            reports: (1..=nodes).map(report).collect(),
            full_disks: BTreeSet::new(),
        }
    }

    fn report(&mut self, node: u64) -> &mut MemberReport {
        self.reports.get_mut(&NodeId(node)).unwrap()
    }

    fn with_down(mut self, nodes: &[u64]) -> Self {
        self.reports.retain(|node, _| !nodes.contains(&node.0));
        self
    }

    fn with_draining(mut self, nodes: &[u64]) -> Self {
        nodes.iter().for_each(|node| self.report(*node).is_draining = true);
        self
    }

    /// Node 1 leads the group, and is one entry ahead of these voters.
    fn with_lagging(mut self, group: usize, nodes: &[u64]) -> Self {
        let leader = &mut self.report(1).replicas[group];
        leader.applied_index += 1;
        leader.caught_up.retain(|node| !nodes.contains(&node.0));
        self
    }

    fn health(&self) -> ClusterHealth {
        let placement = Placement { catalog: &self.catalog, voters: &self.voters };
        ObservedCluster { placement, reports: &self.reports, full_disks: &self.full_disks }.assess()
    }

    fn node(&self, node: u64) -> NodeHealth {
        self.health().nodes[&NodeId(node)].clone()
    }

    fn stoppable(&self) -> Vec<u64> {
        self.health().nodes.iter().filter(|(_, health)| health.may_stop()).map(|(node, _)| node.0).collect()
    }
}

#[test]
fn any_one_node_may_stop_until_a_voter_is_down_or_draining() {
    let four = || TestCluster::new(4, &[1, 2, 3], &[1, 2, 3]);
    assert_eq!(four().stoppable(), [1, 2, 3, 4]);
    assert_eq!(four().with_down(&[4]).stoppable(), [1, 2, 3, 4]);
    assert_eq!(four().with_down(&[2]).stoppable(), [2, 4]);
    assert_eq!(four().with_draining(&[2]).stoppable(), [2, 4]);
    assert_eq!(
        four().with_down(&[2]).node(3).blockers,
        ["catalog, keys: the quorum needs this node, since n2 is down"]
    );
    assert_eq!(four().with_down(&[2]).with_draining(&[3]).stoppable(), [2, 4], "a dead node can still be removed");
}

#[test]
fn no_quorum_is_left_to_a_voter_whose_disk_is_full() {
    let cluster = TestCluster { full_disks: ids(&[3]), ..TestCluster::new(3, &[1, 2, 3], &[1, 2, 3]) };
    assert_eq!(cluster.stoppable(), [3]);
    assert_eq!(cluster.node(2).blockers, ["catalog, keys: the quorum needs this node, since the disk of n3 is full"]);
    assert_eq!(cluster.with_draining(&[1, 2]).node(2).pending, Vec::<String>::new(), "no vote moves to it");
}

#[test]
fn a_group_with_other_voters_than_the_catalog_counts_by_itself() {
    let cluster = TestCluster::new(4, &[1, 2, 3], &[4]);
    assert_eq!(cluster.node(4).blockers, ["keys: this node is the only voter"]);

    let cluster = TestCluster::new(4, &[2, 1, 3], &[2, 1, 4]).with_down(&[1, 4]);
    let health = cluster.health();
    assert_eq!(health.groups.iter().map(|group| group.has_quorum).collect::<Vec<_>>(), [true, false]);
    assert!(!health.has_quorum() && cluster.stoppable().is_empty(), "{health:?}");
}

#[test]
fn a_group_without_any_responding_replica_keeps_all_dead_nodes() {
    let cluster = TestCluster::new(5, &[1, 2, 3], &[4]).with_down(&[4, 5]);
    assert_eq!(cluster.stoppable(), [1, 2, 3]);
    assert!(!cluster.health().has_quorum());
}

#[test]
fn a_former_replica_does_not_speak_for_its_group() {
    let mut cluster = TestCluster::new(4, &[1, 2, 3], &[1, 2, 3]);
    let outdated = ReplicaReport { group: KEYS, voters: vec![ids(&[4])], membership_index: 2, ..Default::default() };
    cluster.report(4).replicas.push(outdated);
    cluster.report(3).replicas[1].applied_index = 13;
    let keys = GroupHealth {
        name: "keys",
        leader: Some(NodeId(1)),
        voters: [1, 2, 3].map(NodeId).into(),
        has_quorum: true,
        lag: 7,
    };
    assert_eq!(cluster.health().groups[1], keys);
}

#[test]
fn a_drained_node_is_done_once_it_has_handed_over_what_others_can_take() {
    let mut leader = TestCluster::new(4, &[1, 2, 3], &[1, 2, 3]).with_draining(&[1]);
    leader.report(1).running_calls = 2;
    let pending = ["handing over the leadership of catalog, keys", "moving its vote in catalog", "finishing 2 calls"];
    assert_eq!(leader.node(1).pending, pending);

    let followed = TestCluster::new(4, &[2, 3, 4], &[2, 1, 3]).with_draining(&[1]);
    assert_eq!(followed.node(1).pending, ["moving its vote in keys"]);
    assert!(TestCluster::new(4, &[2, 3, 4], &[2, 3, 4]).with_draining(&[1]).node(1).has_handed_over());
    assert!(TestCluster::new(3, &[1, 2, 3], &[1, 2, 3]).with_draining(&[3]).node(3).has_handed_over());
}

#[test]
fn a_drained_node_does_not_wait_for_a_group_that_cannot_grow() {
    let pending = |draining| {
        let mut cluster = TestCluster::new(5, &[1, 2, 3, 4, 5], &[1, 2, 3]).with_draining(draining);
        apply(&mut cluster.catalog, Command::SetVoters { wanted: 5 });
        cluster.node(2).pending
    };
    assert_eq!(pending(&[2]), ["moving its vote in keys"]);
    assert_eq!(pending(&[2, 5]), [""; 0]);
}

#[test]
fn one_of_two_voters_may_stop_after_it_has_lost_its_vote() {
    let node = TestCluster::new(2, &[1, 2], &[1, 2]).with_draining(&[2]).node(2);
    assert_eq!(node.blockers, ["catalog, keys: the quorum needs all 2 voters"]);
    assert_eq!(node.pending, ["moving its vote in catalog"]);
    assert_eq!(TestCluster::new(2, &[1], &[1, 2]).with_draining(&[2]).node(2).pending, ["moving its vote in keys"]);

    let stuck = TestCluster::new(3, &[1, 2, 3], &[1, 2, 3]).with_down(&[2]).with_draining(&[3]).node(3);
    assert!(!stuck.may_stop() && stuck.pending.is_empty(), "{stuck:?}");
}

#[test]
fn nothing_is_pending_for_a_node_that_only_an_operator_can_release() {
    let mut cluster = TestCluster::new(3, &[1, 2, 3], &[1, 3]).with_down(&[2]).with_draining(&[3]);
    cluster.report(3).running_calls = 1;
    let stuck = cluster.node(3);
    assert!(!stuck.may_stop() && stuck.pending.is_empty(), "{stuck:?}");

    let mut alone = TestCluster::new(1, &[1], &[1]).with_draining(&[1]);
    alone.report(1).running_calls = 2;
    assert_eq!(alone.node(1).pending, ["finishing 2 calls"]);
}

#[test]
fn no_voter_may_stop_until_a_smaller_number_of_voters_is_reached() {
    let mut cluster = TestCluster::new(4, &[1, 2, 3], &[1, 2, 3]);
    apply(&mut cluster.catalog, Command::SetVoters { wanted: 1 });
    assert_eq!(cluster.node(2).blockers, ["catalog: the number of voters is being reduced to 1"]);
    assert!(cluster.node(4).may_stop());
}

fn three_voters() -> TestCluster {
    TestCluster::new(3, &[1, 2, 3], &[1, 2, 3])
}

#[test]
fn no_quorum_is_left_to_a_voter_that_lacks_the_log() {
    for (group, name) in ["catalog", "keys"].into_iter().enumerate() {
        let cluster = three_voters().with_lagging(group, &[3]);
        assert_eq!(cluster.stoppable(), [3], "a voter without the log was counted");
        let blocker = format!("{name}: the quorum needs this node, since n3 has not caught up");
        assert_eq!(cluster.node(2).blockers, [blocker]);
        assert_eq!(cluster.health().warnings, [format!("a vote in {name} does not count, since n3 has not caught up")]);

        let cluster = cluster.with_down(&[2]);
        assert!(!cluster.health().has_quorum() && cluster.stoppable().is_empty());
    }
}

#[test]
fn a_drained_node_waits_for_a_voter_only_if_that_can_catch_up() {
    let mut cluster = three_voters().with_lagging(1, &[3]).with_draining(&[2]);
    assert_eq!(cluster.node(2).pending, ["waiting for other voters to catch up in keys"]);
    assert!(cluster.node(2).awaits_voters);

    cluster.report(3).replicas[1].snapshot_refusal = Some("no space".to_owned());
    let stuck = cluster.node(2);
    assert_eq!(stuck.blockers, ["keys: the quorum needs this node, since n3 cannot catch up (no space)"]);
    assert!(stuck.pending.is_empty() && !stuck.awaits_voters, "{stuck:?}");
}

#[test]
fn no_vote_is_expected_to_move_to_a_node_that_cannot_catch_up() {
    let mut cluster = TestCluster::new(4, &[1, 3, 4], &[1, 2, 3]).with_lagging(1, &[4]).with_draining(&[2]);
    assert_eq!(cluster.node(2).pending, ["moving its vote in keys"]);
    let refusal = Some("no space".to_owned());
    cluster.report(4).replicas.push(ReplicaReport { group: KEYS, snapshot_refusal: refusal, ..Default::default() });
    assert_eq!(cluster.node(2).pending, [""; 0]);
}

#[test]
fn under_a_leader_of_the_previous_release_the_applied_entries_show_which_voters_count() {
    let mut cluster = three_voters();
    cluster.report(1).replicas[1].caught_up.clear();
    assert_eq!(cluster.stoppable(), [1, 2, 3]);
    cluster.report(1).replicas[1].applied_index = 1_000;
    cluster.report(2).replicas[1].applied_index = 990;
    assert_eq!(cluster.stoppable(), [3]);
}

#[test]
fn a_leader_that_has_missed_its_successor_is_not_named() {
    for former in 1..=3 {
        let mut cluster = three_voters();
        let successor = NodeId(former % 3 + 1);
        for node in 1..=3 {
            let replica = &mut cluster.report(node).replicas[1];
            replica.term = if node == former { 1 } else { 2 };
            replica.leader = Some(if node == former { NodeId(former) } else { successor });
        }
        assert_eq!(cluster.health().groups[1].leader, Some(successor));
    }
}
