//! The health of all groups, and which nodes their quorums depend on, from the reports of the nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_catalog::{Catalog, ClusterHealth, GroupHealth, NodeHealth};
use onrush_kv::Consistency;
use onrush_proto::stores::StoreOperation;
use onrush_raft::GroupId;
use onrush_types::{ClusterView, DEFAULT_NAMESPACE, MemberReport, NodeId, ReplicaReport};
use tokio::time::timeout;

use crate::{GroupHost, StoreGroup, placement::Placement};

/// The time limit for the read that shows whether a group on nodes with an older build has a quorum.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes that have responded, with their reports. Nodes with an older build have none.
pub type MemberReports = BTreeMap<NodeId, Option<MemberReport>>;

impl GroupHost {
    /// Assesses the catalog's group and those of the stores. Copies of objects are left to the caller.
    pub async fn assess(&self, reports: &MemberReports) -> ClusterHealth {
        let catalog = self.context.catalog.borrow().clone();
        let voters = self.context.voters.borrow().clone();
        let mut probed = BTreeSet::new();
        if reports.values().any(Option::is_none) {
            for group in used_groups(&catalog, reports) {
                if !replicas_of(group, reports).any(|(_, replica)| replica.has_quorum) && self.probe(group).await {
                    probed.insert(group);
                }
            }
        }
        let view = self.context.view.borrow().clone();
        let full_disks = view.alive().filter(|node| node.disk_full).map(|node| node.id).collect();
        assess(Placement { catalog: &catalog, voters: &voters }, reports, &probed, &full_disks, &view)
    }

    async fn probe(&self, group: GroupId) -> bool {
        let read = StoreOperation::Stores { namespace: DEFAULT_NAMESPACE.parse().ok() };
        matches!(timeout(PROBE_TIMEOUT, self.execute_anywhere(group, read, Consistency::Fresh)).await, Ok(Ok(_)))
    }
}

/// The groups of stores that may have data. One whose founder fails before it is formed gets another founder.
fn used_groups(catalog: &Catalog, reports: &MemberReports) -> Vec<GroupId> {
    let used = catalog.groups.iter().filter(|(_, record)| record.is_formed || reports.contains_key(&record.founder));
    used.map(|(group, _)| GroupId(*group)).collect()
}

fn replicas_of(group: GroupId, reports: &MemberReports) -> impl Iterator<Item = (NodeId, &ReplicaReport)> {
    reports.iter().filter_map(move |(node, report)| {
        Some((*node, report.as_ref()?.replicas.iter().find(|replica| replica.group == group.0)?))
    })
}

fn is_draining(node: NodeId, reports: &MemberReports) -> bool {
    reports.get(&node).and_then(Option::as_ref).is_some_and(|report| report.is_draining)
}

/// One group, as its most current replica knows it.
struct ObservedGroup<'a> {
    id: GroupId,
    reports: &'a MemberReports,
    /// The nodes whose disks are full. Their replicas go on only until the space that they have reserved is used up.
    full_disks: &'a BTreeSet<NodeId>,
    leader: Option<NodeId>,
    /// One set, or two during a joint change.
    voter_sets: Vec<BTreeSet<NodeId>>,
    /// The nodes that may vote.
    eligible: BTreeSet<NodeId>,
    /// The group takes the catalog's voters, and decides nothing about drained nodes itself.
    follows_catalog: bool,
    /// The nodes whose replica is in contact with the leader.
    in_contact: BTreeSet<NodeId>,
    /// Only nodes with an older build hold the group, and any of the eligible nodes may be a voter.
    is_unreported: bool,
}

impl<'a> ObservedGroup<'a> {
    fn new(
        id: GroupId,
        placement: Placement<'_>,
        reports: &'a MemberReports,
        full_disks: &'a BTreeSet<NodeId>,
        is_unreported: bool,
    ) -> Self {
        let is_catalog = id == GroupId::DEFAULT;
        let eligible = if is_catalog { placement.control_nodes().collect() } else { placement.eligible(id) };

        let replicas = || replicas_of(id, reports).filter(|_| !is_unreported);
        let rank = |(node, replica): &(NodeId, &ReplicaReport)| {
            (replica.has_quorum, replica.membership_index, replica.leader == Some(*node))
        };
        let current = replicas().max_by_key(rank).map(|(_, replica)| replica);
        let older_builds = reports.iter().filter(|(_, report)| report.is_none()).map(|(node, _)| *node);
        let in_contact = replicas().filter(|(_, replica)| replica.has_quorum).map(|(node, _)| node);
        Self {
            id,
            reports,
            full_disks,
            leader: current.filter(|replica| replica.has_quorum).and_then(|replica| replica.leader),
            voter_sets: current.map(|replica| replica.voters.clone()).unwrap_or_default(),
            eligible,
            follows_catalog: !is_catalog && placement.follows_catalog(),
            in_contact: in_contact.chain(older_builds).collect(),
            is_unreported,
        }
    }

    fn name(&self) -> &'static str {
        if self.id == GroupId::DEFAULT { "catalog" } else { StoreGroup::name(self.id) }
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.voter_sets.iter().flatten().copied().collect()
    }

    fn is_majority(&self, is_counted: impl Fn(NodeId) -> bool) -> bool {
        let holds =
            |voters: &BTreeSet<NodeId>| voters.iter().filter(|node| is_counted(**node)).count() * 2 > voters.len();
        !self.voter_sets.is_empty() && self.voter_sets.iter().all(holds)
    }

    fn has_quorum(&self) -> bool {
        self.is_unreported || (self.leader.is_some() && self.is_majority(|node| self.reports.contains_key(&node)))
    }

    fn health(&self) -> GroupHealth {
        let voters = self.voters();
        let applied = || {
            let replicas = replicas_of(self.id, self.reports).filter(|(node, _)| voters.contains(node));
            replicas.map(|(_, replica)| replica.applied_index)
        };
        let lag = applied().max().unwrap_or(0) - applied().min().unwrap_or(0);
        let has_quorum = self.has_quorum();
        let leader = self.leader.filter(|_| has_quorum);
        GroupHealth { name: self.name(), leader, voters: voters.into_iter().collect(), has_quorum, lag }
    }

    /// Why the group depends on a node; none if it does not. Nodes that drain or have a full disk are not counted
    /// on, unless the node is down already: then its removal takes nothing from the group.
    fn find_dependency(&self, node: NodeId, catalog: &Catalog) -> Option<String> {
        let is_up = self.reports.contains_key(&node);
        if !self.has_quorum() {
            let may_have_data = !is_up || replicas_of(self.id, self.reports).any(|(holder, _)| holder == node);
            return may_have_data.then(|| "there is no quorum, and this node may have the latest data".to_owned());
        }

        let is_leaving = |other: NodeId| is_up && !self.is_staying(other);
        let stays = |other: NodeId| other != node && self.in_contact.contains(&other) && !is_leaving(other);
        let voters = if self.is_unreported { self.eligible.clone() } else { self.voters() };
        let absent: Vec<_> = voters.iter().copied().filter(|other| *other != node && !stays(*other)).collect();
        let holds = if self.is_unreported { absent.is_empty() } else { self.is_majority(stays) };
        if !voters.contains(&node) {
            return None;
        }
        if holds {
            // The leader may choose this node as one of the voters that remain.
            let wanted = catalog.cluster.as_ref().map_or(usize::MAX, |cluster| usize::from(cluster.voters));
            let is_shrinking = self.id == GroupId::DEFAULT && is_up && voters.len() > wanted;
            return is_shrinking.then(|| format!("the number of voters is being reduced to {wanted}"));
        }

        let describe = |other: &NodeId| {
            let name =
                catalog.nodes.get(other).map_or_else(|| format!("node {other}"), |record| record.name.to_string());
            match self.reports.get(other) {
                None => format!("{name} is down"),
                Some(_) if self.full_disks.contains(other) => format!("the disk of {name} is full"),
                Some(_) if is_leaving(*other) => format!("{name} is draining"),
                Some(_) => format!("{name} has no contact to the leader"),
            }
        };
        Some(match (voters.len(), absent.is_empty()) {
            (1, _) => "this node is the only voter".to_owned(),
            (count, true) => format!("the quorum needs all {count} voters"),
            (_, false) => {
                let absent: Vec<_> = absent.iter().map(describe).collect();
                format!("the quorum needs this node, since {}", absent.join(" and "))
            }
        })
    }

    fn is_staying(&self, node: NodeId) -> bool {
        self.reports.contains_key(&node) && !is_draining(node, self.reports) && !self.full_disks.contains(&node)
    }

    /// Whether a draining node leads, and another voter can take over.
    fn will_move_leadership(&self, node: NodeId) -> bool {
        self.leader == Some(node) && self.voters().into_iter().any(|other| self.is_staying(other))
    }

    /// Whether a node without a vote could take one over.
    fn has_replacement(&self) -> bool {
        self.has_quorum() && self.eligible.difference(&self.voters()).any(|other| self.is_staying(*other))
    }

    /// Whether the leader is going to take the vote from a drained node. This mirrors the rule in `onrush-raft`.
    fn will_move_vote(&self, node: NodeId) -> bool {
        let voters = self.voters();
        let is_surplus = !self.eligible.contains(&node) && self.eligible.is_subset(&voters);
        let undrained = voters.iter().filter(|other| !is_draining(**other, self.reports)).count();
        let staying = voters.iter().filter(|other| self.is_staying(**other)).count();
        let will_shrink = !self.follows_catalog && undrained * 2 <= voters.len() && staying * 2 > undrained;
        // A following group keeps the catalog's voters, and may not grow while it waits for a drained one.
        let awaits_drained = self.eligible.difference(&voters).any(|other| is_draining(*other, self.reports));
        let is_kept = self.follows_catalog && self.eligible.contains(&node) && awaits_drained;
        let will_be_replaced = self.has_replacement() && !is_kept;
        self.has_quorum() && voters.contains(&node) && (will_be_replaced || is_surplus || will_shrink)
    }
}

/// `probed` are the groups that only nodes with an older build hold, and that have answered a read.
fn assess(
    placement: Placement<'_>,
    reports: &MemberReports,
    probed: &BTreeSet<GroupId>,
    full_disks: &BTreeSet<NodeId>,
    view: &ClusterView,
) -> ClusterHealth {
    let catalog = placement.catalog;
    let mut groups = vec![ObservedGroup::new(GroupId::DEFAULT, placement, reports, full_disks, false)];
    for group in used_groups(catalog, reports) {
        groups.push(ObservedGroup::new(group, placement, reports, full_disks, probed.contains(&group)));
    }

    let mut nodes = BTreeMap::new();
    for record in catalog.nodes.values() {
        // No group depends on an ephemeral node, even without a quorum.
        let groups = if record.is_ephemeral(view) { &[] } else { groups.as_slice() };
        nodes.insert(record.id, assess_node(record.id, groups, catalog, reports));
    }
    ClusterHealth {
        groups: groups.iter().map(ObservedGroup::health).collect(),
        missing_copies: None,
        lost_copies: None,
        warnings: Vec::new(),
        nodes,
    }
}

fn assess_node(node: NodeId, groups: &[ObservedGroup<'_>], catalog: &Catalog, reports: &MemberReports) -> NodeHealth {
    let report = reports.get(&node).and_then(Option::as_ref);
    let mut dependencies: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut has_successor = false;
    for group in groups {
        if let Some(reason) = group.find_dependency(node, catalog) {
            // The other groups follow the catalog's voters.
            has_successor |= group.has_replacement() || groups.first().is_some_and(ObservedGroup::has_replacement);
            dependencies.entry(reason).or_default().push(group.name());
        }
    }

    let draining = report.filter(|report| report.is_draining);
    let mut pending = draining.map(|_| list_handovers(node, groups, reports)).unwrap_or_default();
    // A leader that cannot hand over keeps sending asynchronous calls, and no end of a call lifts a blocker.
    let awaits_calls = dependencies.is_empty() || catalog.nodes.len() == 1;
    let running_calls = draining.map(|report| report.running_calls).filter(|calls| awaits_calls && *calls > 0);
    pending.extend(running_calls.map(|calls| format!("finishing {calls} calls")));

    NodeHealth {
        is_responding: reports.contains_key(&node),
        is_draining: draining.is_some(),
        blockers: dependencies.into_iter().map(|(reason, groups)| format!("{}: {reason}", groups.join(", "))).collect(),
        pending,
        has_successor,
        clock_offset_ms: report.map(|report| report.clock_offset_ms),
    }
}

/// What a drained node is still handing over.
fn list_handovers(node: NodeId, groups: &[ObservedGroup<'_>], reports: &MemberReports) -> Vec<String> {
    let names = |is_listed: &dyn Fn(&ObservedGroup<'_>) -> bool| {
        let names: Vec<_> = groups.iter().filter(|group| is_listed(group)).map(ObservedGroup::name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let leaderships = names(&|group| group.will_move_leadership(node));
    // A leader with an older build moves no votes.
    let votes = names(&|group| group.will_move_vote(node)).filter(|_| reports.values().all(Option::is_some));

    let mut pending = Vec::new();
    pending.extend(leaderships.map(|groups| format!("handing over the leadership of {groups}")));
    pending.extend(votes.map(|groups| format!("moving its vote in {groups}")));
    pending
}

#[cfg(test)]
mod tests;
