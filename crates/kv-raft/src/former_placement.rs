//! Where cluster version 7 has left a group: it placed each one by rendezvous hashing. Needed to find the group until
//! it has moved to the catalog's voters, and to recover it.

use onrush_catalog::Catalog;
use onrush_raft::GroupId;
use onrush_types::{ClusterVersion, NodeId, mix_bits};

const VERSION: ClusterVersion = ClusterVersion(7);

/// Nodes with a replica beside the group's voters.
const SPARE_REPLICAS: usize = 2;

/// All nodes that may vote, with the former replicas first.
pub(crate) fn rank_nodes(catalog: &Catalog, group: GroupId) -> Vec<NodeId> {
    let mut nodes: Vec<_> = catalog.nodes.values().filter(|node| node.roles.control).map(|node| node.id).collect();
    nodes.sort_unstable_by_key(|node| (mix(group.0 ^ mix(node.0)), *node));
    nodes
}

/// Whether a node's replica is a leftover: a replaced member kept it, and may lack the entry that removes it.
pub(crate) fn was_replaced(catalog: &Catalog, group: GroupId, node: NodeId) -> bool {
    let voters = catalog.cluster.as_ref().map_or(1, |cluster| usize::from(cluster.voters));
    let mut replicas = rank_nodes(catalog, group).into_iter().take(voters + SPARE_REPLICAS);
    catalog.level() <= VERSION && !replicas.any(|replica| replica == node)
}

/// The first number of SplitMix64 with this seed.
const fn mix(seed: u64) -> u64 {
    mix_bits(seed.wrapping_add(0x9e37_79b9_7f4a_7c15))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::tests::catalog;

    #[test]
    fn version_7_has_the_keys_of_nine_nodes_on_five_that_are_not_the_first() {
        let holders = |level| {
            let catalog = catalog(9, level);
            (1..=9).filter(|node| !was_replaced(&catalog, GroupId(1), NodeId(*node))).collect::<Vec<_>>()
        };
        assert!(holders(7).len() == 5 && holders(7)[0] > 3, "{:?}", holders(7));
        assert_eq!(holders(8).len(), 9);
    }
}
