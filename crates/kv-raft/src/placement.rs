//! Which nodes hold a group. Every node knows it without asking.
//!
//! From cluster version 8, all groups have the catalog's voters. Before, each group is placed by rendezvous hashing
//! over the nodes that may vote, as the builds of that version do it.

use std::collections::BTreeSet;

use onrush_catalog::{Catalog, replica_nodes};
use onrush_raft::{GroupId, MembershipTarget};
use onrush_types::{ClusterView, Feature, NodeId, mix_bits};

/// Nodes with a replica beside the voters, in the placement by hash.
const SPARE_REPLICAS: usize = 2;

/// The placement of all groups.
#[derive(Clone, Copy)]
pub(crate) struct Placement<'a> {
    pub(crate) catalog: &'a Catalog,
    /// The catalog's voters.
    pub(crate) voters: &'a BTreeSet<NodeId>,
}

impl Placement<'_> {
    /// Whether the groups follow the catalog's voters.
    pub(crate) fn follows_catalog(self) -> bool {
        self.catalog.level().supports(Feature::OneMembership)
    }

    /// The nodes that should hold a group, the preferred ones first.
    pub(crate) fn replicas(self, group: GroupId) -> Vec<NodeId> {
        if !self.follows_catalog() {
            let mut nodes = self.ranked_by_hash(group);
            nodes.truncate(self.wanted_voters() + SPARE_REPLICAS);
            return nodes;
        }
        replica_nodes(self.catalog, self.voters)
    }

    /// The nodes that may vote in a group.
    pub(crate) fn eligible(self, group: GroupId) -> BTreeSet<NodeId> {
        if self.follows_catalog() {
            self.catalog_voters().collect()
        } else {
            self.replicas(group).into_iter().collect()
        }
    }

    /// The membership that a group with these members should have.
    pub(crate) fn target(
        self,
        group: GroupId,
        members: &BTreeSet<NodeId>,
        view: &ClusterView,
    ) -> Option<MembershipTarget> {
        let eligible = self.eligible(group);
        let mut target = MembershipTarget {
            nodes: self.replicas(group).into_iter().collect(),
            voters: eligible.len(),
            eligible,
            follows_other_group: self.follows_catalog(),
            removed: members.iter().copied().filter(|node| self.catalog.was_removed(*node)).collect(),
            // The catalog moves the votes of drained nodes and spreads them over zones, and the group follows.
            ..MembershipTarget::default()
        };
        if !self.follows_catalog() {
            target.voters = self.wanted_voters();
            target.drained = view.alive().filter(|node| node.is_drained()).map(|node| node.id).collect();
        }
        (!target.eligible.is_empty()).then_some(target)
    }

    /// All nodes that may vote, with the replicas of version 7 first.
    pub(crate) fn ranked_by_hash(self, group: GroupId) -> Vec<NodeId> {
        let mut nodes: Vec<_> = self.control_nodes().collect();
        nodes.sort_unstable_by_key(|node| (mix(group.0 ^ mix(node.0)), *node));
        nodes
    }

    /// The nodes with the role `control`, the oldest first.
    pub(crate) fn control_nodes(self) -> impl Iterator<Item = NodeId> {
        self.catalog.nodes.values().filter(|node| node.roles.control).map(|node| node.id)
    }

    /// Without removed nodes, which vote in the catalog's group for a moment longer.
    fn catalog_voters(self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().copied().filter(move |node| !self.catalog.was_removed(*node))
    }

    fn wanted_voters(self) -> usize {
        self.catalog.cluster.as_ref().map_or(1, |cluster| usize::from(cluster.voters))
    }
}

/// The first number of SplitMix64 with this seed: the same on every node, whatever build it runs.
const fn mix(seed: u64) -> u64 {
    mix_bits(seed.wrapping_add(0x9e37_79b9_7f4a_7c15))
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

    fn replicas(catalog: &Catalog, voters: &[u64], group: u64) -> BTreeSet<NodeId> {
        Placement { catalog, voters: &ids(voters) }.replicas(GroupId(group)).into_iter().collect()
    }

    #[test]
    fn all_groups_have_the_voters_of_the_catalog_however_many_nodes_join() {
        for (nodes, group) in [(3, 1), (10, 1), (10, 3), (60, 2)] {
            assert_eq!(replicas(&catalog(nodes, 8), &[1, 2, 3], group), ids(&[1, 2, 3]));
        }
    }

    #[test]
    fn a_single_voter_has_the_oldest_other_nodes_as_learners() {
        let mut catalog = catalog(6, 8);
        apply(&mut catalog, Command::RemoveNode { node: NodeId(1) });
        let placement = Placement { catalog: &catalog, voters: &ids(&[5]) };
        let target = placement.target(GroupId(1), &ids(&[1, 5, 9]), &ClusterView::empty(NodeId(5))).unwrap();
        assert_eq!((target.nodes, target.eligible, target.voters), (ids(&[2, 3, 5]), ids(&[5]), 1));
        assert_eq!(target.removed, ids(&[1]), "node 9 is newer than this catalog");
    }

    #[test]
    fn before_version_8_groups_are_where_the_released_build_expects_them() {
        let keys = replicas(&catalog(9, 7), &[1, 2, 3], 1);
        assert!(keys.len() == 5 && keys.is_disjoint(&ids(&[1, 2, 3])), "{keys:?}");
    }
}
