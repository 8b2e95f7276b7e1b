//! The rule by which the leader changes the membership. It is pure; [`keeper`] executes it, one change at a time.
//!
//! The checks of drains, removals and stops ask the same rule, with a situation that they build from reports.
//!
//! - A voter counts only while it is alive and has the log.
//! - Every target node is at least a learner, so that it has the log and can be promoted.
//! - Learners are promoted if they are eligible, alive and have caught up, in steps that keep the number of voters
//!   odd: with two voters one failure stops writes just as with one, but there are two nodes that can fail.
//! - A voter that is ineligible or drained, or has not counted for long, loses its vote only in the step that promotes
//!   its replacement. The number of voters falls only if a voter was removed from the cluster, if there are more than
//!   wanted, or if drained voters are so many that the group would stop with them.
//! - Voters are spread over zones. A healthy voter gives way only to a node in a zone with fewer voters.
//! - A leader never demotes itself, and a leader that drains, lags or is slow hands over before any other change.
//! - A change is not begun unless a majority of its new voters counts: it could never be completed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_types::{ClusterView, MembershipTarget, NodeId};
use tokio::time::Instant;

mod keeper;

/// What the failure detector knows.
#[derive(Debug, Clone, Default)]
pub struct Liveness {
    /// The nodes that are alive and can append to their logs.
    pub alive: BTreeSet<NodeId>,
    /// The nodes whose replicas are about to stop, for a moment or for good. They should not lead.
    pub draining: BTreeSet<NodeId>,
    /// The nodes that should lead instead of this one, which is behind or slow. Usually empty.
    pub better_leaders: BTreeSet<NodeId>,
}

impl Liveness {
    /// What gossip knows. A node with a full disk counts as dead, although it still serves calls.
    pub fn of(view: &ClusterView) -> Self {
        Self {
            alive: view.alive().filter(|node| !node.disk_full).map(|node| node.id).collect(),
            draining: view.alive().filter(|node| node.draining || node.disk_full).map(|node| node.id).collect(),
            better_leaders: BTreeSet::new(),
        }
    }

    /// Whether a member can acknowledge a write. No quorum may depend on any other.
    pub fn counts(&self, node: NodeId, caught_up: &BTreeSet<NodeId>) -> bool {
        self.alive.contains(&node) && caught_up.contains(&node)
    }

    /// Whether a member counts and stays, so that it can take over a vote, the leadership or a part in the quorum.
    pub fn can_take_over(&self, node: NodeId, caught_up: &BTreeSet<NodeId>) -> bool {
        self.counts(node, caught_up) && !self.draining.contains(&node)
    }
}

/// Everything that the rule depends on.
#[derive(Debug, Clone)]
pub struct MembershipSituation<'a> {
    /// `None` while the group has no target yet.
    pub target: Option<&'a MembershipTarget>,
    /// Raft's sets of voters: one, or two during a joint change.
    pub voters: &'a [BTreeSet<NodeId>],
    /// Voters and learners.
    pub members: &'a BTreeSet<NodeId>,
    /// The node that would make the change.
    pub leader: NodeId,
    /// Includes the leader.
    pub liveness: &'a Liveness,
    /// Members that have not counted for long enough to be replaced.
    pub long_dead: &'a BTreeSet<NodeId>,
    /// Members that have the log, with the leader.
    pub caught_up: &'a BTreeSet<NodeId>,
}

impl MembershipSituation<'_> {
    /// Whether the group still accepts writes once this node and all draining nodes have stopped.
    pub fn keeps_quorum_without(&self, node: NodeId) -> bool {
        self.has_quorum_of(|other| other != node && self.can_take_over(other))
    }

    /// Whether the chosen nodes are a majority in each set of voters.
    pub fn has_quorum_of(&self, is_chosen: impl Fn(NodeId) -> bool) -> bool {
        !self.voters.is_empty() && self.voters.iter().all(|voters| is_majority(voters, &is_chosen))
    }

    /// Whether another voter can take over the leadership.
    pub fn has_successor(&self) -> bool {
        self.hand_over_to(self.voters.iter().flatten()).is_some()
    }

    /// The nodes without a vote that can take one over.
    pub fn candidates(&self) -> Vec<NodeId> {
        let eligible = self.target.into_iter().flat_map(|target| &target.eligible).copied();
        let has_vote = |node: &NodeId| self.voters.iter().any(|voters| voters.contains(node));
        eligible.filter(|node| !has_vote(node) && self.can_take_over(*node)).collect()
    }

    /// Whether the leader is changing the voters, or is going to.
    pub fn will_change_voters(&self) -> bool {
        let [voters] = self.voters else { return true };
        self.target.and_then(|target| best_voters(self, target, voters)).is_some_and(|best| best != *voters)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.liveness.alive.contains(&node)
    }

    fn counts(&self, node: NodeId) -> bool {
        self.liveness.counts(node, self.caught_up)
    }

    fn can_take_over(&self, node: NodeId) -> bool {
        self.liveness.can_take_over(node, self.caught_up)
    }

    /// The change that makes one of these voters the leader; none if no voter can take over.
    fn hand_over_to<'n>(&self, voters: impl IntoIterator<Item = &'n NodeId>) -> Option<MembershipChange> {
        let is_removed = |node: &NodeId| self.target.is_some_and(|target| target.removed.contains(node));
        let is_successor = |node: &NodeId| *node != self.leader && self.can_take_over(*node) && !is_removed(node);
        let successors: Vec<_> = voters.into_iter().copied().filter(is_successor).collect();
        (!successors.is_empty()).then_some(MembershipChange::HandOver(successors))
    }
}

/// One step towards the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    AddLearners(BTreeSet<NodeId>),
    /// Replaces all voters. Former ones become learners.
    SetVoters(BTreeSet<NodeId>),
    RemoveLearners(BTreeSet<NodeId>),
    /// Makes one of these voters the leader.
    HandOver(Vec<NodeId>),
}

/// The largest odd number up to `count`, at least 1.
pub const fn odd_voter_count(count: usize) -> usize {
    if count == 0 { 1 } else { (count - 1) / 2 * 2 + 1 }
}

/// The next step; `None` if there is nothing to do, or nothing that can be done now.
pub(crate) fn next_change(now: &MembershipSituation<'_>) -> Option<MembershipChange> {
    let [voters] = now.voters else {
        // A leader failed between the two halves of a joint change. The second half completes what the first one
        // began.
        return now.voters.last().cloned().map(MembershipChange::SetVoters);
    };
    if !voters.contains(&now.leader) {
        // It has completed a joint change without itself. openraft lets it lead on, and fails if it removes itself.
        return now.hand_over_to(voters);
    }
    if now.liveness.draining.contains(&now.leader)
        && let Some(handover) = now.hand_over_to(voters)
    {
        return Some(handover);
    }
    if let Some(handover) = now.hand_over_to(voters.intersection(&now.liveness.better_leaders)) {
        return Some(handover);
    }

    let target = now.target?;
    let joined: BTreeSet<_> = target.nodes.difference(now.members).copied().collect();
    if !joined.is_empty() {
        return Some(MembershipChange::AddLearners(joined));
    }
    if let Some(change) = best_voters(now, target, voters).and_then(|best| step_towards(now, voters, best)) {
        return Some(change);
    }
    let is_obsolete = |node: &&NodeId| !target.nodes.contains(node) && !voters.contains(node);
    let obsolete: BTreeSet<NodeId> = now.members.iter().filter(is_obsolete).copied().collect();
    (!obsolete.is_empty()).then_some(MembershipChange::RemoveLearners(obsolete))
}

/// The best voters that are available now; none unless a majority of them counts.
fn best_voters(
    now: &MembershipSituation<'_>,
    target: &MembershipTarget,
    voters: &BTreeSet<NodeId>,
) -> Option<BTreeSet<NodeId>> {
    let is_drained = |node: &NodeId| target.drained.contains(node);
    let is_fit = |node: &NodeId| target.eligible.contains(node) && !now.long_dead.contains(node) && !is_drained(node);
    let mut current: Vec<_> = voters.difference(&target.removed).copied().collect();
    let is_stopping = |node: &NodeId| now.liveness.draining.contains(node);
    current.sort_by_key(|node| (!now.counts(*node), is_drained(node), is_stopping(node), *node != now.leader, *node));
    let (fit, unfit): (Vec<_>, Vec<_>) = current.into_iter().partition(is_fit);
    let candidates = now.candidates();

    let available = fit.len() + candidates.len();
    let is_settled = |node: &NodeId| fit.contains(node) || candidates.contains(node) || !now.is_alive(*node);
    let grown = match target.follows_other_group && target.eligible.iter().all(is_settled) {
        true => available,
        false => odd_voter_count(available),
    };
    let count = if available >= target.voters { target.voters } else { voters.len().max(grown) };
    let mut best: BTreeSet<_> =
        spread_over_zones(now, target, &fit, &candidates).into_iter().chain(unfit).take(count).collect();

    let staying: BTreeSet<_> = best.difference(&target.drained).copied().collect();
    if staying.len() * 2 <= best.len() && is_majority(&staying, |node| now.counts(node)) {
        best = staying;
    }
    is_majority(&best, |node| now.counts(node)).then_some(best)
}

/// Orders voters and candidates so that the first node of each zone precedes the second one of any zone. Within that,
/// voters precede candidates. A candidate without a zone could be in any, and comes last.
fn spread_over_zones(
    now: &MembershipSituation<'_>,
    target: &MembershipTarget,
    voters: &[NodeId],
    candidates: &[NodeId],
) -> Vec<NodeId> {
    let mut seen_in_zone = BTreeMap::<&str, usize>::new();
    let mut nodes = Vec::new();
    for node in voters.iter().chain(candidates) {
        let earlier = match target.zones.get(node) {
            Some(zone) => {
                let seen = seen_in_zone.entry(zone).or_default();
                *seen += 1;
                *seen - 1
            }
            None if voters.contains(node) => 0,
            None => usize::MAX,
        };
        nodes.push((earlier, *node));
    }
    // With a voter down or behind, fewer voters must keep those that count, and a rebalance can wait.
    if voters.iter().all(|node| now.counts(*node)) {
        nodes.sort_by_key(|(earlier, _)| *earlier);
    }
    nodes.into_iter().map(|(_, node)| node).collect()
}

fn is_majority(voters: &BTreeSet<NodeId>, is_chosen: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().filter(|node| is_chosen(**node)).count() * 2 > voters.len()
}

/// The change from `voters` to `best`. A leader that is not among them first hands over, for which it may have to
/// promote its successor.
fn step_towards(
    now: &MembershipSituation<'_>,
    voters: &BTreeSet<NodeId>,
    mut best: BTreeSet<NodeId>,
) -> Option<MembershipChange> {
    if !best.contains(&now.leader) {
        if let Some(handover) = now.hand_over_to(voters.intersection(&best)) {
            return Some(handover);
        }
        if best.is_subset(voters) {
            return None;
        }
        best.insert(now.leader);
    }
    (best != *voters).then_some(MembershipChange::SetVoters(best))
}

/// For how long each member has not counted, as observed by this leader.
#[derive(Debug, Default)]
pub(crate) struct DeadMembers {
    since: BTreeMap<NodeId, Instant>,
}

impl DeadMembers {
    pub(crate) fn update(&mut self, members: &BTreeSet<NodeId>, alive: &BTreeSet<NodeId>, now: Instant) {
        self.since.retain(|node, _| members.contains(node) && !alive.contains(node));
        for node in members.difference(alive) {
            self.since.entry(*node).or_insert(now);
        }
    }

    /// The members that have been dead for at least `limit`.
    pub(crate) fn dead_for(&self, limit: Duration, now: Instant) -> BTreeSet<NodeId> {
        let long_dead = self.since.iter().filter(|(_, since)| now.saturating_duration_since(**since) >= limit);
        long_dead.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests;
