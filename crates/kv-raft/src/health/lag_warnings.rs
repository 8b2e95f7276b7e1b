//! Warnings about replicas that are behind, cut off from their leader, or on a slow disk. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::Catalog;
use onrush_raft::GroupId;
use onrush_types::{ClusterView, NodeId, ReplicaReport};

use super::MemberReports;
use crate::StoreGroup;

/// A leader with a broken link can leave hundreds of nodes behind.
const MAX_NAMED_NODES: usize = 5;

const CHECK_LINK: &str = "Check that the node and the leader reach each other's peer port over TCP";
const CHECK_DISK: &str = "Check the node's disk, and what else writes to it";
const CHECK_LOAD: &str = "If that lasts, check the node's disk, processors and network";

/// What is wrong with a replica. Groups and nodes with the same problem share a warning.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LagProblem {
    state: &'static str,
    cause: String,
    remedy: &'static str,
}

/// One warning for each problem. Its first sentence is the finding, and the rest the remedy.
pub(super) fn describe_lag(catalog: &Catalog, view: &ClusterView, reports: &MemberReports) -> Vec<String> {
    let name = |node: NodeId| {
        let name = catalog.nodes.get(&node).map(|record| &record.name).or_else(|| Some(&view.get(node)?.name));
        name.map_or_else(|| format!("node {node}"), ToString::to_string)
    };

    let mut found = BTreeMap::<(LagProblem, NodeId), BTreeSet<u64>>::new();
    for (node, report) in reports {
        let slow_write_ms = report.replicas.iter().filter_map(|replica| replica.slow_write_ms).max();
        for replica in &report.replicas {
            let leader = find_leader(reports, replica.group).map(name);
            if let Some(problem) = find_problem(replica, slow_write_ms, leader) {
                found.entry((problem, *node)).or_default().insert(replica.group);
            }
        }
    }
    for node in view.alive().filter(|node| node.behind_at.is_some() && !reports.contains_key(&node.id)) {
        let cause = format!("it gossips, but does not answer {} over TCP", name(view.me));
        let problem = LagProblem { state: "is behind", cause, remedy: CHECK_LINK };
        found.entry((problem, node.id)).or_default().insert(GroupId::DEFAULT.0);
    }

    let mut shared = BTreeMap::<_, Vec<String>>::new();
    for ((problem, node), groups) in found {
        shared.entry((problem, groups)).or_default().push(name(node));
    }
    shared.iter().map(|((problem, groups), nodes)| describe_problem(problem, groups, nodes)).collect()
}

/// The leader of the highest term that has one.
fn find_leader(reports: &MemberReports, group: u64) -> Option<NodeId> {
    let replicas = reports.values().flat_map(|report| &report.replicas);
    let led = replicas.filter(|replica| replica.group == group && replica.has_quorum);
    led.max_by_key(|replica| replica.term)?.leader
}

/// `slow_write_ms` is the longest among the node's replicas, which share a disk.
fn find_problem(replica: &ReplicaReport, slow_write_ms: Option<u64>, leader: Option<String>) -> Option<LagProblem> {
    let state = |otherwise| if replica.is_behind { "is behind" } else { otherwise };
    if let Some(ms) = replica.slow_write_ms.and(slow_write_ms) {
        let cause = format!("it has a slow disk, on which a write takes {ms} ms or more");
        return Some(LagProblem { state: state("delays writes"), cause, remedy: CHECK_DISK });
    }
    if let Some(why) = replica.snapshot_refusal.as_ref().filter(|_| replica.is_behind) {
        let cause = format!("it refuses the leader's snapshot ({})", why.replace(". ", "; "));
        return Some(LagProblem { state: "is behind", cause, remedy: CHECK_DISK });
    }
    if replica.is_cut_off || (replica.is_behind && !replica.has_quorum) {
        let leader = leader.map(|name| format!(" {name}")).unwrap_or_default();
        let verb = if replica.has_quorum { "cannot connect to" } else { "does not hear" };
        let cause = format!("it {verb} the leader{leader}");
        return Some(LagProblem { state: state("is cut off"), cause, remedy: CHECK_LINK });
    }
    let cause = "it has not applied the latest changes yet".to_owned();
    replica.is_behind.then_some(LagProblem { state: "is behind", cause, remedy: CHECK_LOAD })
}

fn describe_problem(problem: &LagProblem, groups: &BTreeSet<u64>, nodes: &[String]) -> String {
    let LagProblem { state, cause, remedy } = problem;
    let groups: Vec<_> = groups.iter().map(|group| StoreGroup::name(GroupId(*group))).collect();
    let (named, others) = nodes.split_at(nodes.len().min(MAX_NAMED_NODES));
    let each = if nodes.len() > 1 { "each of " } else { "" };
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    format!("{each}{}{others} {state} in {}, since {cause}. {remedy}", named.join(", "), groups.join(", "))
}

#[cfg(test)]
mod tests {
    use onrush_types::MemberReport;

    use super::*;
    use crate::placement::tests::catalog;

    /// The findings about a cluster whose catalog n1 leads, with these replicas on n2 and the following nodes.
    fn findings(replicas: &[ReplicaReport]) -> Vec<String> {
        let reports = [following()].into_iter().chain(replicas.iter().cloned());
        let reports = reports.map(|replica| MemberReport { replicas: vec![replica], ..MemberReport::default() });
        let reports: MemberReports = (1..).map(NodeId).zip(reports).collect();
        let warnings = describe_lag(&catalog(9, 10), &ClusterView::empty(NodeId(1)), &reports);
        warnings.iter().map(|warning| warning.split_once(". ").unwrap().0.to_owned()).collect()
    }

    fn following() -> ReplicaReport {
        ReplicaReport { leader: Some(NodeId(1)), has_quorum: true, term: 2, ..ReplicaReport::default() }
    }

    #[test]
    fn a_warning_names_the_node_and_the_cause() {
        let unheard = ReplicaReport { is_behind: true, term: 9, ..ReplicaReport::default() };
        assert_eq!(
            findings(&vec![unheard; 7]),
            ["each of n2, n3, n4, n5, n6 and 2 more is behind in catalog, since it does not hear the leader n1"]
        );
        assert_eq!(
            findings(&[ReplicaReport { is_cut_off: true, ..following() }]),
            ["n2 is cut off in catalog, since it cannot connect to the leader n1"]
        );
        assert_eq!(
            findings(&[following(), ReplicaReport { slow_write_ms: Some(1_200), ..following() }]),
            ["n3 delays writes in catalog, since it has a slow disk, on which a write takes 1200 ms or more"]
        );
        assert_eq!(findings(&[following(), ReplicaReport::default()]), Vec::<String>::new(), "during an election");
    }
}
