//! The health of all groups, and which nodes their quorums depend on, from the reports of the nodes.

mod lag_warnings; // replicas that are behind, cut off or slow
mod observed_group; // one group, as the reports show it

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::{ClusterHealth, NodeHealth};
use onrush_raft::{GroupId, Liveness};
use onrush_types::{MemberReport, NodeId, ReplicaReport};

use self::{lag_warnings::describe_lag, observed_group::ObservedGroup};
use crate::{GroupHost, placement::Placement};

/// The nodes that have responded, with their reports.
pub type MemberReports = BTreeMap<NodeId, MemberReport>;

impl GroupHost {
    /// Assesses the catalog's group and those of the stores. Copies of objects are left to the caller.
    pub fn assess(&self, reports: &MemberReports) -> ClusterHealth {
        let view = self.context.view.borrow().clone();
        let full_disks = view.alive().filter(|node| node.disk_full).map(|node| node.id).collect();
        self.context.with_placement(|placement| {
            let mut health = ObservedCluster { placement, reports, full_disks: &full_disks }.assess();
            health.warnings.extend(describe_lag(placement.catalog, &view, reports));
            health
        })
    }

    /// Whether this node leads a group, or the `catalog`, in which another voter can take over now.
    pub fn has_leadership_to_hand_over(&self, catalog: ReplicaReport) -> bool {
        let me = self.context.me;
        let liveness = Liveness::of(&self.context.view.borrow());
        let mut led = self.report().into_iter().chain([catalog]).filter(|replica| replica.leader == Some(me));
        led.any(|replica| {
            let mut others = replica.voters.iter().flatten().filter(|node| **node != me);
            others.any(|node| liveness.can_take_over(*node, &replica.caught_up))
        })
    }
}

struct ObservedCluster<'a> {
    placement: Placement<'a>,
    reports: &'a MemberReports,
    /// The nodes whose disks are full. Their replicas go on only until the space that they have reserved is used up.
    full_disks: &'a BTreeSet<NodeId>,
}

impl<'a> ObservedCluster<'a> {
    fn is_up(&self, node: NodeId) -> bool {
        self.reports.contains_key(&node)
    }

    fn draining(&self) -> BTreeSet<NodeId> {
        self.reports.iter().filter(|(_, report)| report.is_draining).map(|(node, _)| *node).collect()
    }

    /// What gossip is going to tell the leaders.
    fn liveness(&self) -> Liveness {
        Liveness {
            alive: self.reports.keys().copied().filter(|node| !self.full_disks.contains(node)).collect(),
            draining: self.draining().union(self.full_disks).copied().collect(),
            ..Liveness::default()
        }
    }

    fn replicas_of(&self, group: GroupId) -> BTreeMap<NodeId, &'a ReplicaReport> {
        let find = |report: &'a MemberReport| report.replicas.iter().find(|replica| replica.group == group.0);
        self.reports.iter().filter_map(|(node, report)| Some((*node, find(report)?))).collect()
    }

    fn assess(&self) -> ClusterHealth {
        let catalog = self.placement.catalog;
        // A group whose founder fails before it is formed has no data, and gets another founder.
        let used = catalog.groups.iter().filter(|(_, record)| record.is_formed || self.is_up(record.founder));
        let ids = [GroupId::DEFAULT].into_iter().chain(used.map(|(group, _)| GroupId(*group)));
        let groups: Vec<_> = ids.map(|id| ObservedGroup::new(id, self)).collect();

        let mut nodes = BTreeMap::new();
        for record in catalog.nodes.values() {
            // No group depends on an ephemeral node, even without a quorum.
            let groups = if record.roles.ephemeral { &[] } else { groups.as_slice() };
            nodes.insert(record.id, self.assess_node(record.id, groups));
        }
        ClusterHealth {
            groups: groups.iter().map(ObservedGroup::health).collect(),
            missing_copies: None,
            lost_copies: None,
            warnings: groups.iter().flat_map(ObservedGroup::warnings).collect(),
            avoided_workers: self.reports.values().flat_map(|report| report.avoided_workers.clone()).collect(),
            nodes,
        }
    }

    fn assess_node(&self, node: NodeId, groups: &[ObservedGroup<'_>]) -> NodeHealth {
        let report = self.reports.get(&node);
        let mut dependencies: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut has_successor = false;
        for group in groups {
            if let Some(reason) = group.find_dependency(node) {
                // The other groups follow the catalog's voters.
                has_successor |= group.has_replacement() || groups.first().is_some_and(ObservedGroup::has_replacement);
                dependencies.entry(reason).or_default().push(group.name());
            }
        }

        let draining = report.filter(|report| report.is_draining);
        let mut pending = draining.map(|_| list_handovers(node, groups)).unwrap_or_default();
        // A leader that cannot hand over keeps sending asynchronous calls, and no end of a call lifts a blocker.
        let awaits_calls = dependencies.is_empty() || self.placement.catalog.nodes.len() == 1;
        let running_calls = draining.map(|report| report.running_calls).filter(|calls| awaits_calls && *calls > 0);
        pending
            .extend(running_calls.map(|calls| format!("finishing {calls} call{}", if calls == 1 { "" } else { "s" })));

        let blockers = dependencies.into_iter().map(|(reason, groups)| format!("{}: {reason}", groups.join(", ")));
        NodeHealth {
            is_responding: report.is_some(),
            is_draining: draining.is_some(),
            blockers: blockers.collect(),
            pending,
            has_successor,
            awaits_voters: groups.iter().any(|group| group.awaits_voters(node)),
            clock_offset_ms: report.map(|report| report.clock_offset_ms),
        }
    }
}

/// What a drained node is still handing over.
fn list_handovers(node: NodeId, groups: &[ObservedGroup<'_>]) -> Vec<String> {
    let names = |is_listed: &dyn Fn(&ObservedGroup<'_>) -> bool| {
        let names: Vec<_> = groups.iter().filter(|group| is_listed(group)).map(ObservedGroup::name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let leaderships = names(&|group| group.will_move_leadership(node));
    let votes = names(&|group| group.will_move_vote(node));
    let awaited = names(&|group| group.awaits_voters(node));

    let mut pending = Vec::new();
    pending.extend(leaderships.map(|groups| format!("handing over the leadership of {groups}")));
    pending.extend(votes.map(|groups| format!("moving its vote in {groups}")));
    pending.extend(awaited.map(|groups| format!("waiting for other voters to catch up in {groups}")));
    pending
}

#[cfg(test)]
mod tests;
