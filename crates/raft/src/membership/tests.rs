use super::*;

/// A group whose leader is node 1 at first.
struct TestGroup {
    target: MembershipTarget,
    voters: Vec<BTreeSet<NodeId>>,
    members: BTreeSet<NodeId>,
    leader: NodeId,
    liveness: Liveness,
    long_dead: BTreeSet<NodeId>,
    caught_up: BTreeSet<NodeId>,
}

fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// Nodes 1 to `nodes`, all eligible.
fn target(nodes: u64, voters: usize) -> MembershipTarget {
    let nodes: BTreeSet<NodeId> = (1..=nodes).map(NodeId).collect();
    MembershipTarget { eligible: nodes.clone(), nodes, voters, ..MembershipTarget::default() }
}

fn without(mut target: MembershipTarget, node: u64) -> MembershipTarget {
    target.removed.insert(NodeId(node));
    target.nodes.remove(&NodeId(node));
    target.eligible.remove(&NodeId(node));
    target
}

fn with_ineligible(mut target: MembershipTarget, node: u64) -> MembershipTarget {
    target.eligible.remove(&NodeId(node));
    target
}

impl TestGroup {
    /// All members are alive and have caught up.
    fn new(target: MembershipTarget, voters: &[u64], members: &[u64]) -> Self {
        let members = ids(members);
        Self {
            target,
            voters: vec![ids(voters)],
            leader: NodeId(1),
            liveness: Liveness { alive: members.clone(), ..Liveness::default() },
            caught_up: members.clone(),
            members,
            long_dead: BTreeSet::new(),
        }
    }

    fn with_dead(mut self, dead: &[u64]) -> Self {
        self.liveness.alive = self.liveness.alive.difference(&ids(dead)).copied().collect();
        self
    }

    fn with_long_dead(mut self, dead: &[u64]) -> Self {
        self.long_dead = ids(dead);
        self.with_dead(dead)
    }

    fn with_late(mut self, late: &[u64]) -> Self {
        self.caught_up = self.caught_up.difference(&ids(late)).copied().collect();
        self
    }

    fn with_stopping(mut self, stopping: &[u64]) -> Self {
        self.liveness.draining = ids(stopping);
        self
    }

    fn with_drained(mut self, drained: &[u64]) -> Self {
        self.target.drained = ids(drained);
        self.with_stopping(drained)
    }

    /// Makes all changes, with learners that catch up immediately. Returns each set of voters on the way.
    fn settle(&mut self) -> Vec<BTreeSet<NodeId>> {
        let mut history = Vec::new();
        for _ in 0..30 {
            match self.next() {
                None => return history,
                Some(MembershipChange::AddLearners(nodes)) => {
                    self.members.extend(&nodes);
                    self.caught_up.extend(&nodes);
                    self.liveness.alive.extend(&nodes);
                }
                Some(MembershipChange::SetVoters(voters)) => {
                    assert!(voters.contains(&self.leader), "the leader has demoted itself");
                    history.push(voters.clone());
                    self.voters = vec![voters];
                }
                Some(MembershipChange::RemoveLearners(nodes)) => self.members.retain(|node| !nodes.contains(node)),
                Some(MembershipChange::HandOver(successors)) => self.leader = successors[0],
            }
        }
        panic!("the membership does not settle: {history:?}");
    }

    fn next(&self) -> Option<MembershipChange> {
        next_change(&MembershipSituation {
            target: Some(&self.target),
            voters: &self.voters,
            members: &self.members,
            leader: self.leader,
            liveness: &self.liveness,
            long_dead: &self.long_dead,
            caught_up: &self.caught_up,
        })
    }
}

fn set_voters(wanted: &[u64]) -> Option<MembershipChange> {
    Some(MembershipChange::SetVoters(ids(wanted)))
}

fn hand_over(successors: &[u64]) -> Option<MembershipChange> {
    Some(MembershipChange::HandOver(successors.iter().copied().map(NodeId).collect()))
}

/// The target of a group that follows these voters.
fn following(voters: &[u64]) -> MembershipTarget {
    MembershipTarget {
        nodes: ids(voters),
        eligible: ids(voters),
        voters: voters.len(),
        follows_other_group: true,
        ..MembershipTarget::default()
    }
}

#[test]
fn all_new_nodes_become_learners_together() {
    let group = TestGroup::new(target(3, 3), &[1], &[1]);
    assert_eq!(group.next(), Some(MembershipChange::AddLearners(ids(&[2, 3]))));
}

#[test]
fn alive_learners_that_have_caught_up_are_promoted_to_an_odd_number_of_voters() {
    let three = || TestGroup::new(target(3, 3), &[1], &[1, 2, 3]);
    assert_eq!(TestGroup::new(target(1, 3), &[1], &[1]).next(), None);
    assert_eq!(TestGroup::new(target(2, 3), &[1], &[1, 2]).next(), None, "two voters are no better than one");
    assert_eq!(three().next(), set_voters(&[1, 2, 3]));
    assert_eq!(three().with_late(&[3]).next(), None);
    assert_eq!(three().with_dead(&[3]).next(), None);
    assert_eq!(TestGroup::new(target(4, 3), &[1, 2, 3], &[1, 2, 3, 4]).next(), None, "enough");
    assert_eq!(TestGroup::new(target(5, 5), &[1, 2, 3], &[1, 2, 3, 4, 5]).next(), set_voters(&[1, 2, 3, 4, 5]));
    assert_eq!(TestGroup::new(target(4, 5), &[1, 2, 3], &[1, 2, 3, 4]).next(), None);
    assert_eq!(TestGroup::new(target(3, 3), &[1, 2], &[1, 2, 3]).next(), set_voters(&[1, 2, 3]), "odd again");
    assert_eq!(TestGroup::new(target(3, 1), &[1], &[1, 2, 3]).next(), None);
}

#[test]
fn an_ineligible_node_is_not_promoted_and_is_replaced_as_a_voter() {
    assert_eq!(TestGroup::new(with_ineligible(target(3, 3), 3), &[1], &[1, 2, 3]).next(), None);
    let voters = [1, 2, 3];
    assert_eq!(TestGroup::new(with_ineligible(target(3, 3), 3), &voters, &voters).next(), None, "no replacement");
    assert_eq!(TestGroup::new(with_ineligible(target(4, 3), 3), &voters, &[1, 2, 3, 4]).next(), set_voters(&[1, 2, 4]));
}

#[test]
fn a_voter_that_is_dead_for_long_is_replaced_if_possible() {
    let group = || TestGroup::new(target(4, 3), &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(group().with_dead(&[2]).next(), None, "not yet");
    assert_eq!(group().with_long_dead(&[2]).next(), set_voters(&[1, 3, 4]));
    assert_eq!(group().with_long_dead(&[2]).with_late(&[4]).next(), None);
    let without_spare = TestGroup::new(target(3, 3), &[1, 2, 3], &[1, 2, 3]).with_long_dead(&[2]);
    assert_eq!(without_spare.next(), None, "the number of voters does not shrink");
}

#[test]
fn two_dead_voters_are_replaced_in_one_step() {
    let members: Vec<u64> = (1..=7).collect();
    let group = TestGroup::new(target(7, 5), &[1, 2, 3, 4, 5], &members).with_long_dead(&[2, 3]);
    assert_eq!(group.next(), set_voters(&[1, 4, 5, 6, 7]));
}

#[test]
fn a_removed_voter_loses_its_vote_and_then_the_log() {
    let removed = without(target(3, 3), 3);
    assert_eq!(TestGroup::new(removed.clone(), &[1, 2, 3], &[1, 2, 3]).next(), set_voters(&[1, 2]));
    let removal = Some(MembershipChange::RemoveLearners(ids(&[3])));
    assert_eq!(TestGroup::new(removed, &[1, 2], &[1, 2, 3]).next(), removal);
    let with_spare = without(target(4, 3), 3);
    let replaced = TestGroup::new(with_spare, &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(replaced.next(), set_voters(&[1, 2, 4]), "replaced in one step");
}

#[test]
fn a_removed_leader_hands_over_before_it_loses_its_vote() {
    let mut group = TestGroup::new(without(target(4, 3), 1), &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(group.next(), hand_over(&[2, 3]));
    assert_eq!(group.settle(), [ids(&[2, 3, 4])]);
}

#[test]
fn a_leader_without_a_vote_only_hands_over() {
    let group = || TestGroup::new(following(&[2, 3, 4, 5]), &[2, 3, 4], &[1, 2, 3, 4]);
    assert_eq!(group().next(), hand_over(&[2, 3, 4]));
    assert_eq!(group().with_late(&[2, 3, 4]).next(), None, "it neither adds node 5 nor removes itself");
}

#[test]
fn a_stopping_leader_hands_over_and_keeps_its_vote() {
    let group = || TestGroup::new(target(4, 3), &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(group().with_stopping(&[1, 2]).next(), hand_over(&[3]));
    assert_eq!(group().with_stopping(&[1]).with_dead(&[2]).with_late(&[3]).next(), None, "no successor");
    assert_eq!(group().with_stopping(&[1]).settle(), []);
}

#[test]
fn a_drained_voter_is_replaced_if_possible() {
    let four = || TestGroup::new(target(4, 3), &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(four().with_drained(&[1]).settle(), [ids(&[2, 3, 4])]);
    assert_eq!(four().with_drained(&[2]).with_late(&[4]).settle(), []);
    assert_eq!(four().with_drained(&[2, 4]).settle(), [], "a drained node is not promoted");
    let single = TestGroup::new(target(2, 1), &[1], &[1, 2]);
    assert_eq!(single.with_drained(&[1]).settle(), [ids(&[1, 2]), ids(&[2])]);
}

#[test]
fn drained_voters_give_up_their_votes_if_the_group_would_stop_with_them() {
    let three = || TestGroup::new(target(3, 3), &[1, 2, 3], &[1, 2, 3]);
    assert_eq!(three().with_drained(&[3]).settle(), []);
    assert_eq!(three().with_drained(&[1, 3]).settle(), [ids(&[2])]);
    assert_eq!(three().with_drained(&[1, 2, 3]).settle(), []);
    assert_eq!(three().with_drained(&[1, 3]).with_dead(&[2]).settle(), []);
    assert_eq!(TestGroup::new(target(2, 3), &[1, 2], &[1, 2]).with_drained(&[1]).settle(), [ids(&[2])]);
}

#[test]
fn a_voter_that_is_no_longer_wanted_stays_until_its_replacement_has_caught_up() {
    let group = || TestGroup::new(following(&[4, 5, 6]), &[1, 2, 3], &[1, 2, 3, 4, 5, 6]);
    assert_eq!(group().with_late(&[4, 5, 6]).next(), None);
    assert_eq!(group().with_dead(&[4, 5, 6]).next(), None);
    assert_eq!(group().with_late(&[5, 6]).next(), set_voters(&[1, 2, 4]));
    let to_one = TestGroup::new(following(&[4]), &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(to_one.with_late(&[4]).next(), None, "it does not shrink first");
}

#[test]
fn a_group_that_is_formed_while_a_voter_is_dead_gets_the_other_ones() {
    let group = || TestGroup::new(following(&[1, 2, 3]), &[1], &[1, 2, 3]);
    assert_eq!(group().with_dead(&[3]).next(), set_voters(&[1, 2]));
    assert_eq!(group().with_late(&[3]).next(), None, "three are available in a moment");
}

#[test]
fn any_group_reaches_any_wanted_voters_without_a_moment_of_fewer() {
    let subsets = || (1_u64..64).map(|bits| (1..=6).filter(|node| bits >> (node - 1) & 1 == 1).collect::<Vec<u64>>());
    for from in subsets().filter(|from| from.contains(&1)) {
        for to in subsets() {
            let mut group = TestGroup::new(following(&to), &from, &from);
            let history = group.settle();
            assert_eq!((&group.voters[0], &group.members), (&ids(&to), &ids(&to)), "from {from:?}");
            assert!(history.iter().all(|voters| voters.len() >= from.len().min(to.len())), "{from:?}: {history:?}");
        }
    }
}

#[test]
fn a_change_that_could_not_be_completed_is_not_begun() {
    let removed = TestGroup::new(without(target(3, 3), 3), &[1, 2, 3], &[1, 2, 3]);
    assert_eq!(removed.with_dead(&[2]).next(), None, "{{1, 2}} needs both");
    let single = TestGroup::new(without(target(2, 1), 1), &[1], &[1, 2]);
    assert_eq!(single.with_late(&[2]).next(), None, "there is no successor");
}

#[test]
fn with_fewer_wanted_voters_dead_ones_are_demoted_first() {
    let all = [1, 2, 3, 4, 5];
    assert_eq!(TestGroup::new(target(5, 3), &all, &all).next(), set_voters(&[1, 2, 3]));
    assert_eq!(TestGroup::new(target(5, 3), &all, &all).with_dead(&[2]).next(), set_voters(&[1, 3, 4]));
}

#[test]
fn no_change_leaves_the_quorum_to_a_voter_that_lacks_the_log() {
    let three = [1, 2, 3];
    assert_eq!(TestGroup::new(without(target(3, 3), 2), &three, &three).with_late(&[3]).next(), None);
    let five = [1, 2, 3, 4, 5];
    assert_eq!(TestGroup::new(target(5, 3), &five, &five).with_late(&[2, 3]).next(), set_voters(&[1, 4, 5]));
    assert_eq!(TestGroup::new(following(&three), &five, &five).with_late(&[2, 3]).next(), None);
    assert_eq!(
        TestGroup::new(target(4, 5), &[1, 2, 3, 4], &five[..4]).with_drained(&[2, 3]).with_late(&[4]).next(),
        None
    );
}

#[test]
fn with_fewer_wanted_voters_stopping_ones_are_demoted_before_healthy_ones() {
    let all = [1, 2, 3, 4, 5];
    let group = TestGroup::new(target(5, 3), &all, &all).with_stopping(&[2, 3]);
    assert_eq!(group.next(), set_voters(&[1, 4, 5]));
}

#[test]
fn an_interrupted_joint_change_is_completed_first() {
    let mut group = TestGroup::new(target(4, 3), &[1, 2, 3], &[1, 2, 3]);
    group.voters.push(ids(&[1, 2]));
    assert_eq!(group.next(), set_voters(&[1, 2]));
}

#[test]
fn the_number_of_voters_is_odd() {
    for (count, odd) in [(0, 1), (1, 1), (2, 1), (3, 3), (4, 3), (9, 9)] {
        assert_eq!(odd_voter_count(count), odd, "up to {count}");
    }
}

#[test]
fn the_time_of_death_is_reset_when_a_member_returns() {
    let members = ids(&[1, 2]);
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    let mut dead = DeadMembers::default();
    dead.update(&members, &ids(&[1]), at(0));
    dead.update(&members, &ids(&[1]), at(200));
    assert_eq!(dead.dead_for(Duration::from_secs(200), at(200)), ids(&[2]));
    dead.update(&members, &ids(&[1, 2]), at(201));
    dead.update(&members, &ids(&[1]), at(202));
    assert_eq!(dead.dead_for(Duration::from_secs(200), at(400)), ids(&[]));
}

/// Nodes 1 to 3 vote. Each letter is the zone of a node, and `-` stands for none.
fn in_zones(zones: &str, voters: usize) -> TestGroup {
    let mut target = target(zones.len() as u64, voters);
    let zones = (1..).map(NodeId).zip(zones.chars()).filter(|(_, zone)| *zone != '-');
    target.zones = zones.map(|(node, zone)| (node, zone.to_string())).collect();
    let members: Vec<_> = target.nodes.iter().map(|node| node.0).collect();
    TestGroup::new(target, &[1, 2, 3], &members)
}

#[test]
fn a_vote_moves_only_to_a_zone_with_fewer_voters() {
    for (zones, voters, expected) in [
        ("aabbc", 3, &[1, 3, 5][..]),
        ("aaabc", 3, &[1, 4, 5]),
        ("aabb-", 3, &[1, 2, 3]),
        ("---abc", 3, &[1, 2, 3]),
        ("abcdabc", 3, &[1, 2, 3]),
        ("aaaabbc", 5, &[1, 2, 5, 6, 7]),
    ] {
        let mut group = in_zones(zones, voters);
        group.settle();
        assert_eq!(group.voters, [ids(expected)], "{zones}");
    }
    assert_eq!(in_zones("aabc", 3).with_dead(&[3]).next(), None, "not while a voter is down");
}
