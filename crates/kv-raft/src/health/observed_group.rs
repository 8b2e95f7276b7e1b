//! One group, as the reports of the nodes show it. What follows from that is decided by [`MembershipSituation`], the
//! rule that the group's leader applies.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::{Catalog, GroupHealth, catalog_membership};
use onrush_raft::{GroupId, Liveness, MembershipSituation, MembershipTarget, reported_caught_up};
use onrush_types::{NodeId, ReplicaReport};

use super::ObservedCluster;
use crate::StoreGroup;

/// Only the leader knows for how long members have been dead.
static NO_NODES: BTreeSet<NodeId> = BTreeSet::new();

pub(super) struct ObservedGroup<'a> {
    id: GroupId,
    cluster: &'a ObservedCluster<'a>,
    replicas: BTreeMap<NodeId, &'a ReplicaReport>,
    leader: Option<NodeId>,
    /// One set, or two during a joint change.
    voter_sets: Vec<BTreeSet<NodeId>>,
    voters: BTreeSet<NodeId>,
    target: Option<MembershipTarget>,
    liveness: Liveness,
    /// The responding members that have the log.
    caught_up: BTreeSet<NodeId>,
    /// The members that have the log and are in contact with the leader.
    following: BTreeSet<NodeId>,
    /// The nodes that are following, or will be without an operator.
    catching_up: BTreeSet<NodeId>,
}

impl<'a> ObservedGroup<'a> {
    pub(super) fn new(id: GroupId, cluster: &'a ObservedCluster<'a>) -> Self {
        let replicas = cluster.replicas_of(id);
        // A leader whose disk hangs still reports the quorum of its last term. The previous release reports no term.
        let term = replicas.values().filter(|replica| replica.has_quorum).map(|replica| replica.term).max();
        let has_quorum =
            |replica: &ReplicaReport| replica.has_quorum && (replica.term == 0 || Some(replica.term) == term);
        let rank = |(node, replica): &(&NodeId, &&ReplicaReport)| {
            (has_quorum(replica), replica.membership_index, replica.leader == Some(**node))
        };
        let current = replicas.iter().max_by_key(rank).map(|(_, replica)| *replica);
        let leader = current.filter(|replica| replica.has_quorum).and_then(|replica| replica.leader);
        let voter_sets = current.map(|replica| replica.voters.clone()).unwrap_or_default();
        let voters: BTreeSet<_> = voter_sets.iter().flatten().copied().collect();

        let mut caught_up = current.map(|current| reported_caught_up(current, &replicas)).unwrap_or_default();
        caught_up.retain(|node| cluster.is_up(*node));
        let is_in_contact = |node: &NodeId| replicas.get(node).is_some_and(|replica| has_quorum(replica));
        let following: BTreeSet<_> = caught_up.iter().copied().filter(is_in_contact).collect();
        let is_catching_up = |node: &NodeId| {
            let is_stuck = replicas.get(node).is_some_and(|replica| replica.snapshot_refusal.is_some());
            // A node without a vote may not have a replica yet.
            following.contains(node) || (!is_stuck && (is_in_contact(node) || !voters.contains(node)))
        };
        let catching_up = cluster.reports.keys().copied().filter(is_catching_up).collect();

        let target = if id == GroupId::DEFAULT {
            catalog_membership(cluster.placement.catalog, &voters, cluster.draining())
        } else {
            cluster.placement.target(&voters)
        };
        let mut liveness = cluster.liveness();
        liveness.alive.extend(leader.filter(|leader| cluster.is_up(*leader)));
        Self { id, cluster, replicas, leader, voter_sets, voters, target, liveness, caught_up, following, catching_up }
    }

    pub(super) fn name(&self) -> &'static str {
        StoreGroup::name(self.id)
    }

    fn situation<'s>(&'s self, caught_up: &'s BTreeSet<NodeId>) -> Option<MembershipSituation<'s>> {
        let situation = MembershipSituation {
            target: self.target.as_ref(),
            voters: &self.voter_sets,
            members: &self.voters,
            leader: self.leader?,
            liveness: &self.liveness,
            long_dead: &NO_NODES,
            caught_up,
        };
        situation.has_quorum_of(|node| self.caught_up.contains(&node)).then_some(situation)
    }

    /// None without a quorum.
    fn now(&self) -> Option<MembershipSituation<'_>> {
        self.situation(&self.following)
    }

    /// The situation once all nodes that can catch up have done so. None without a quorum.
    fn soon(&self) -> Option<MembershipSituation<'_>> {
        self.situation(&self.catching_up)
    }

    pub(super) fn health(&self) -> GroupHealth {
        let applied = || self.voters.iter().filter_map(|node| Some(self.replicas.get(node)?.applied_index));
        let lag = applied().max().unwrap_or(0) - applied().min().unwrap_or(0);
        let leader = self.now().map(|now| now.leader);
        let voters = self.voters.iter().copied().collect();
        GroupHealth { name: self.name(), leader, voters, has_quorum: leader.is_some(), lag }
    }

    /// The voters that hear the leader, but lack the log.
    fn lagging_voters(&self) -> impl Iterator<Item = NodeId> {
        let is_in_contact = |node: &NodeId| self.replicas.get(node).is_some_and(|replica| replica.has_quorum);
        self.voters.difference(&self.caught_up).copied().filter(is_in_contact)
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let applied = |node: NodeId| self.replicas.get(&node).map(|replica| replica.applied_index);
        // A new leader has not heard from all voters yet.
        let behind = self.lagging_voters().filter(move |node| applied(*node) < self.leader.and_then(applied));
        behind.map(|node| format!("a vote in {} does not count, since {}", self.name(), self.describe_absence(node)))
    }

    /// Why the group depends on a node; none if it does not.
    pub(super) fn find_dependency(&self, node: NodeId) -> Option<String> {
        let is_up = self.cluster.is_up(node);
        let Some(now) = self.now() else {
            let may_have_data = !is_up || self.replicas.contains_key(&node);
            return may_have_data.then(|| "there is no quorum, and this node may have the latest data".to_owned());
        };
        if !self.voters.contains(&node) {
            return None;
        }

        // The removal of a node that is down takes nothing from the group, even if others drain.
        if now.keeps_quorum_without(node) || (!is_up && now.has_quorum_of(|other| self.following.contains(&other))) {
            // The leader may choose this node as one of the voters that remain.
            let wanted = self.target.as_ref().map_or(usize::MAX, |target| target.voters);
            let is_shrinking = self.id == GroupId::DEFAULT && is_up && self.voters.len() > wanted;
            return is_shrinking.then(|| format!("the number of voters is being reduced to {wanted}"));
        }

        let others = self.voters.iter().copied().filter(|other| *other != node);
        let absent = others.filter(|other| !self.liveness.can_take_over(*other, &self.following));
        let absent: Vec<_> = absent.map(|other| self.describe_absence(other)).collect();
        Some(match (self.voters.len(), absent.is_empty()) {
            (1, _) => "this node is the only voter".to_owned(),
            (count, true) => format!("the quorum needs all {count} voters"),
            (_, false) => format!("the quorum needs this node, since {}", absent.join(" and ")),
        })
    }

    /// Why no quorum may depend on a voter.
    fn describe_absence(&self, node: NodeId) -> String {
        let name = node_name(self.cluster.placement.catalog, node);
        let Some(report) = self.cluster.reports.get(&node) else { return format!("{name} is down") };
        let refusal = self.replicas.get(&node).and_then(|replica| replica.snapshot_refusal.as_ref());
        if self.cluster.full_disks.contains(&node) {
            format!("the disk of {name} is full")
        } else if let Some(why) = refusal.filter(|_| !self.caught_up.contains(&node)) {
            format!("{name} cannot catch up ({why})")
        } else if self.lagging_voters().any(|lagging| lagging == node) {
            format!("{name} has not caught up")
        } else if report.is_draining {
            format!("{name} is draining")
        } else {
            format!("{name} has no contact to the leader")
        }
    }

    /// Whether the quorum needs a node only until other voters have caught up.
    pub(super) fn awaits_voters(&self, node: NodeId) -> bool {
        self.voters.contains(&node)
            && self.now().is_some_and(|now| !now.keeps_quorum_without(node))
            && self.soon().is_some_and(|soon| soon.keeps_quorum_without(node))
    }

    /// Whether a draining node leads, and another voter is going to take over.
    pub(super) fn will_move_leadership(&self, node: NodeId) -> bool {
        self.soon().is_some_and(|soon| soon.leader == node && soon.has_successor())
    }

    /// Whether a node without a vote could take one over.
    pub(super) fn has_replacement(&self) -> bool {
        self.soon().is_some_and(|soon| !soon.candidates().is_empty())
    }

    /// Whether a drained node votes, and the leader is going to change the voters.
    pub(super) fn will_move_vote(&self, node: NodeId) -> bool {
        self.voters.contains(&node) && self.soon().is_some_and(|soon| soon.will_change_voters())
    }
}

fn node_name(catalog: &Catalog, node: NodeId) -> String {
    catalog.nodes.get(&node).map_or_else(|| format!("node {node}"), |record| record.name.to_string())
}
