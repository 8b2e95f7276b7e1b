use onrush_catalog::Command;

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
        let mut catalog = catalog(nodes, 8);
        apply(&mut catalog, Command::FormGroup { group: KEYS, founder: NodeId(1) });
        apply(&mut catalog, Command::ConfirmGroup { group: KEYS, founder: NodeId(1) });
        let replica = |group, voters: &[u64]| ReplicaReport {
            group,
            leader: Some(NodeId(voters[0])),
            has_quorum: true,
            voters: vec![ids(voters)],
            membership_index: 5,
            applied_index: 20,
        };
        let report = |node| {
            let mut replicas = vec![replica(0, catalog_voters)];
            replicas.extend(keys_voters.contains(&node).then(|| replica(KEYS, keys_voters)));
            (NodeId(node), Some(MemberReport { replicas, ..MemberReport::default() }))
        };
        Self {
            catalog,
            voters: ids(catalog_voters),
            reports: (1..=nodes).map(report).collect(),
            full_disks: BTreeSet::new(),
        }
    }

    fn report(&mut self, node: u64) -> &mut MemberReport {
        self.reports.get_mut(&NodeId(node)).unwrap().as_mut().unwrap()
    }

    fn with_down(mut self, nodes: &[u64]) -> Self {
        self.reports.retain(|node, _| !nodes.contains(&node.0));
        self
    }

    fn with_draining(mut self, nodes: &[u64]) -> Self {
        nodes.iter().for_each(|node| self.report(*node).is_draining = true);
        self
    }

    fn health(&self) -> ClusterHealth {
        assess(
            Placement { catalog: &self.catalog, voters: &self.voters },
            &self.reports,
            &BTreeSet::new(),
            &self.full_disks,
            &ClusterView::empty(NodeId(1)),
        )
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
    let pending = |draining| TestCluster::new(5, &[1, 2, 3, 4, 5], &[1, 2, 3]).with_draining(draining).node(2).pending;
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

#[test]
fn a_group_on_older_builds_has_a_quorum_if_it_answers_and_spares_one_node() {
    let mut cluster = TestCluster::new(5, &[1, 2, 3], &[4, 5]);
    cluster.reports.extend([(NodeId(4), None), (NodeId(5), None)]);
    let placement = Placement { catalog: &cluster.catalog, voters: &ids(&[4, 5]) };
    let assess = |reports: &MemberReports| {
        assess(placement, reports, &[GroupId(KEYS)].into(), &BTreeSet::new(), &ClusterView::empty(NodeId(1)))
    };
    assert!(assess(&cluster.reports).has_quorum() && assess(&cluster.reports).nodes[&NodeId(4)].may_stop());
    cluster.reports.remove(&NodeId(5));
    assert!(!assess(&cluster.reports).nodes[&NodeId(4)].may_stop());
}
