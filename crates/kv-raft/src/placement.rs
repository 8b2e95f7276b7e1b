//! Which nodes hold the groups: the catalog's voters. Every node knows it without asking.

use std::collections::BTreeSet;

use onrush_catalog::{Catalog, replica_nodes};
use onrush_raft::MembershipTarget;
use onrush_types::NodeId;

/// The placement of all groups.
#[derive(Clone, Copy)]
pub(crate) struct Placement<'a> {
    pub(crate) catalog: &'a Catalog,
    /// The catalog's voters.
    pub(crate) voters: &'a BTreeSet<NodeId>,
}

impl Placement<'_> {
    /// The nodes that should hold the groups, the preferred ones first. There are none before the cluster is converted,
    /// and the groups stay where they are.
    pub(crate) fn replicas(self) -> Vec<NodeId> {
        if self.catalog.is_converted() { replica_nodes(self.catalog, self.voters) } else { Vec::new() }
    }

    /// The membership that a group with these members should have.
    pub(crate) fn target(self, members: &BTreeSet<NodeId>) -> Option<MembershipTarget> {
        let nodes: BTreeSet<_> = self.replicas().into_iter().collect();
        let eligible: BTreeSet<_> = nodes.intersection(self.voters).copied().collect();
        (!eligible.is_empty()).then(|| MembershipTarget {
            nodes,
            voters: eligible.len(),
            eligible,
            follows_other_group: true,
            removed: members.iter().copied().filter(|node| self.catalog.was_removed(*node)).collect(),
            // The catalog moves the votes of drained nodes and spreads them over zones, and the group follows.
            ..MembershipTarget::default()
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use onrush_catalog::{Command, Proposal};
    use onrush_types::{ClusterId, ClusterVersion, RequestId, Roles};

    use super::*;

    pub(crate) fn apply(catalog: &mut Catalog, command: Command) {
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command });
    }

    /// Nodes 1 to `nodes`, all with the role `control`.
    pub(crate) fn catalog(nodes: u64, level: u8) -> Catalog {
        let mut catalog = Catalog::default();
        let peer = "127.0.0.1:7071".to_owned();
        for node in 1..=nodes {
            let name = format!("n{node}").parse().unwrap();
            let roles = Roles::default();
            let command = match node {
                1 => Command::FormCluster { cluster: ClusterId::new(), voters: 3, name, peer: peer.clone(), roles },
                _ => Command::AllocateNode { name, peer: peer.clone(), roles, token: None },
            };
            apply(&mut catalog, command);
        }
        apply(&mut catalog, Command::SetLevel { level: ClusterVersion(level), held: false });
        catalog
    }

    pub(crate) fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn the_groups_have_the_voters_of_the_catalog_however_many_nodes_join() {
        for nodes in [3, 10, 60] {
            let replicas = Placement { catalog: &catalog(nodes, 10), voters: &ids(&[1, 2, 3]) }.replicas();
            assert_eq!(replicas, [1, 2, 3].map(NodeId));
        }
    }

    #[test]
    fn a_single_voter_has_the_oldest_other_nodes_as_learners() {
        let mut catalog = catalog(6, 10);
        apply(&mut catalog, Command::RemoveNode { node: NodeId(1) });
        let target = Placement { catalog: &catalog, voters: &ids(&[5]) }.target(&ids(&[1, 5, 9])).unwrap();
        assert_eq!((target.nodes, target.eligible, target.voters), (ids(&[2, 3, 5]), ids(&[5]), 1));
        assert_eq!(target.removed, ids(&[1]), "node 9 is newer than this catalog");
    }

    #[test]
    fn no_group_moves_before_the_cluster_is_converted() {
        let placement = Placement { catalog: &catalog(5, 7), voters: &ids(&[1, 2, 3]) };
        assert!(placement.target(&ids(&[3, 4, 5])).is_none());
    }
}
