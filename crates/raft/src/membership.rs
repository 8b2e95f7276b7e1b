//! The rule by which the leader changes the membership. It is pure; [`keeper`] executes it, one change at a time.
//!
//! - Every target node is at least a learner, so that it has the log and can be promoted.
//! - Learners are promoted if they are eligible, alive and have caught up, in steps that keep the number of voters
//!   odd: with two voters one failure stops writes just as with one, but there are two nodes that can fail.
//! - A voter that is ineligible, drained or dead for long loses its vote only in the step that promotes its
//!   replacement. The number of voters falls only if a voter was removed from the cluster, if there are more than
//!   wanted, or if drained voters are so many that the group would stop with them.
//! - Voters are spread over zones. A healthy voter gives way only to a node in a zone with fewer voters.
//! - A leader never demotes itself, and a leader that drains hands over before any other change.
//! - A change whose new voters lack an alive majority is not begun: it could never be completed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_types::{ClusterView, NodeId};
use tokio::time::Instant;

mod keeper;

/// What the membership should become, as far as nodes are alive.
#[derive(Debug, Clone, Default)]
pub struct MembershipTarget {
    /// All nodes that should have the log.
    pub nodes: BTreeSet<NodeId>,
    /// Those of them that may vote.
    pub eligible: BTreeSet<NodeId>,
    /// The wanted number of voters.
    pub voters: usize,
    /// Whether the eligible nodes are the voters of another group. While one of them is dead, that group needs all
    /// others anyway, so an even number of voters costs no availability and puts each write on a further disk.
    pub follows_other_group: bool,
    /// Members that were removed from the cluster. They lose their vote even without a replacement.
    pub removed: BTreeSet<NodeId>,
    /// Nodes that may leave for good, and so should not vote.
    pub drained: BTreeSet<NodeId>,
    /// The zones of the nodes that have one.
    pub zones: BTreeMap<NodeId, String>,
}

/// What the failure detector knows.
#[derive(Debug, Clone, Default)]
pub struct Liveness {
    /// The nodes that are alive and can append to their logs.
    pub alive: BTreeSet<NodeId>,
    /// The nodes whose replicas are about to stop, for a moment or for good. They should not lead.
    pub draining: BTreeSet<NodeId>,
}

impl Liveness {
    /// What gossip knows. A node with a full disk counts as dead, although it still serves calls.
    pub fn of(view: &ClusterView) -> Self {
        Self {
            alive: view.alive().filter(|node| !node.disk_full).map(|node| node.id).collect(),
            draining: view.alive().filter(|node| node.draining || node.disk_full).map(|node| node.id).collect(),
        }
    }
}

/// Everything that the rule depends on.
#[derive(Debug, Clone)]
pub(crate) struct MembershipSituation<'a> {
    /// `None` while the group has no target yet.
    pub(crate) target: Option<&'a MembershipTarget>,
    /// Raft's sets of voters: one, or two during a joint change.
    pub(crate) voters: &'a [BTreeSet<NodeId>],
    /// Voters and learners.
    pub(crate) members: &'a BTreeSet<NodeId>,
    pub(crate) leader: NodeId,
    /// Includes the leader.
    pub(crate) liveness: &'a Liveness,
    /// Dead for long enough to be replaced.
    pub(crate) long_dead: &'a BTreeSet<NodeId>,
    /// Members whose log is nearly as long as the leader's.
    pub(crate) caught_up: &'a BTreeSet<NodeId>,
}

impl MembershipSituation<'_> {
    fn is_alive(&self, node: NodeId) -> bool {
        self.liveness.alive.contains(&node)
    }

    /// Whether a member can take over a vote or the leadership.
    fn can_take_over(&self, node: NodeId) -> bool {
        self.is_alive(node) && self.caught_up.contains(&node) && !self.liveness.draining.contains(&node)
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

/// The best voters that are available now; none if they lack an alive majority.
fn best_voters(
    now: &MembershipSituation<'_>,
    target: &MembershipTarget,
    voters: &BTreeSet<NodeId>,
) -> Option<BTreeSet<NodeId>> {
    let is_drained = |node: &NodeId| target.drained.contains(node);
    let is_fit = |node: &NodeId| target.eligible.contains(node) && !now.long_dead.contains(node) && !is_drained(node);
    let mut current: Vec<_> = voters.difference(&target.removed).copied().collect();
    let is_stopping = |node: &NodeId| now.liveness.draining.contains(node);
    current.sort_by_key(|node| (!now.is_alive(*node), is_drained(node), is_stopping(node), *node != now.leader, *node));
    let (fit, unfit): (Vec<_>, Vec<_>) = current.into_iter().partition(is_fit);
    let candidates: Vec<_> =
        target.eligible.difference(voters).copied().filter(|node| now.can_take_over(*node)).collect();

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
    if staying.len() * 2 <= best.len() && has_alive_majority(now, &staying) {
        best = staying;
    }
    has_alive_majority(now, &best).then_some(best)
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
    // With a voter down, fewer voters must keep the live ones, and a rebalance can wait.
    if voters.iter().all(|node| now.is_alive(*node)) {
        nodes.sort_by_key(|(earlier, _)| *earlier);
    }
    nodes.into_iter().map(|(_, node)| node).collect()
}

fn has_alive_majority(now: &MembershipSituation<'_>, voters: &BTreeSet<NodeId>) -> bool {
    voters.iter().filter(|node| now.is_alive(**node)).count() * 2 > voters.len()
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

/// For how long each member has been dead, as observed by this leader.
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
