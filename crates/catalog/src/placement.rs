//! Placement: which nodes hold data, which serve calls, and how a function's cluster-wide cap is divided among them.
//! Router and worker compute it independently; the division is exact while their cluster views agree.

use std::{cmp::Reverse, collections::BTreeSet};

use onrush_types::{ClusterView, Feature, FunctionName, MembershipTarget, NodeId, NodeInfo, mix_bits, stable_hash};

use crate::Catalog;

/// With fewer voters, other nodes with the role `control` make up this number of replicas, so that `recover` has a
/// survivor.
pub const MIN_REPLICAS: usize = 3;

/// The nodes with replicas of the stores: the voters, then the oldest spare nodes with the role `control`. Removed
/// nodes are left out, although they vote for a moment longer.
pub fn replica_nodes(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let mut nodes: Vec<_> = voters.iter().copied().filter(|node| !catalog.was_removed(*node)).collect();
    let spares = catalog.nodes.values().filter(|node| node.roles.control && !voters.contains(&node.id));
    let missing = MIN_REPLICAS.saturating_sub(nodes.len());
    nodes.extend(spares.map(|node| node.id).take(missing));
    nodes
}

/// The nodes whose copies of objects and code count. All others only cache.
pub fn storage_nodes(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    // The conversion is going to give every member the role.
    let has_roles = catalog.level().supports(Feature::StorageRole);
    let holders = catalog.nodes.values().filter(|node| node.roles.has_storage() || !has_roles);
    holders.map(|node| node.id).chain(replica_nodes(catalog, voters)).collect()
}

/// Whether calls may be sent to this node. Gossip alone is not enough: a removed node gossips until it learns of that.
pub fn serves(node: &NodeInfo, catalog: &Catalog) -> bool {
    let is_member =
        catalog.nodes.get(&node.id).map_or_else(|| !catalog.was_removed(node.id), |record| !record.cordoned);
    node.alive && node.ready && node.roles.worker && !node.draining && is_member
}

/// All nodes to which calls may be sent, by id.
pub fn serving(view: &ClusterView, catalog: &Catalog) -> Vec<NodeId> {
    view.nodes.values().filter(|node| serves(node, catalog)).map(|node| node.id).collect()
}

/// The min(cap, nodes) nodes that have a share of a cluster-wide cap. Its permits are dealt to them in turn. They are
/// chosen by rendezvous hashing, so that few shares move when a node joins or leaves.
pub fn cap_holders(cap: u32, function: &FunctionName, nodes: &[NodeId]) -> Vec<NodeId> {
    let mut holders = nodes.to_vec();
    holders.sort_by_cached_key(|node| Reverse((weight(function, *node), *node)));
    holders.truncate(cap as usize);
    holders
}

/// Node `me`'s share of a cluster-wide cap.
pub fn share_of_cap(cap: u32, function: &FunctionName, nodes: &[NodeId], me: NodeId) -> u32 {
    let holders = cap_holders(cap, function, nodes);
    let Some(rank) = holders.iter().position(|node| *node == me) else { return 0 };
    u32::try_from((cap as usize - rank).div_ceil(holders.len())).unwrap_or(cap)
}

/// The node that owns a key: the first of `nodes` by rendezvous hashing. Only the keys of a node that joins or leaves
/// move, and all nodes agree on the next owner when the first one is unavailable.
pub fn owner_of(key: &[u8; 32], nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    // The key is a hash already, so one word of it is enough: in a large cluster this loop runs for each call.
    let word = key.first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
    nodes.into_iter().max_by_key(|node| (mix_bits(word ^ mix_bits(node.0)), *node))
}

/// All builds have to compute the same value: do not change it.
fn weight(function: &FunctionName, node: NodeId) -> u64 {
    let name = function.namespace.as_str().bytes().chain([0]).chain(function.name.as_str().bytes());
    stable_hash(name.chain([0]).chain(node.0.to_le_bytes()))
}

/// The membership of the catalog's own group: all nodes get the log, and those with the role `control` may vote.
pub fn catalog_membership(
    catalog: &Catalog,
    members: &BTreeSet<NodeId>,
    drained: BTreeSet<NodeId>,
) -> Option<MembershipTarget> {
    let cluster = catalog.cluster.as_ref()?;
    let eligible = catalog.nodes.values().filter(|node| node.roles.control).map(|node| node.id);
    Some(MembershipTarget {
        nodes: catalog.nodes.keys().copied().collect(),
        eligible: eligible.collect(),
        voters: usize::from(cluster.voters),
        follows_other_group: false,
        removed: members.iter().copied().filter(|node| catalog.was_removed(*node)).collect(),
        drained,
        zones: catalog.nodes.values().filter_map(|node| Some((node.id, node.zone.clone()?))).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command,
        upgrade::tests::{apply, formed, view},
    };

    fn function(name: &str) -> FunctionName {
        FunctionName::new("default".parse().unwrap(), name.parse().unwrap())
    }

    proptest::proptest! {
        #[test]
        fn the_shares_add_up_to_the_cap(cap in 1_u32..500, nodes in 1_u64..60, name in "[a-z]{1,8}") {
            let nodes: Vec<_> = (1..=nodes).map(NodeId).collect();
            let shares: Vec<_> = nodes.iter().map(|me| share_of_cap(cap, &function(&name), &nodes, *me)).collect();
            proptest::prop_assert_eq!(shares.iter().sum::<u32>(), cap);
            let held: Vec<_> = shares.iter().filter(|share| **share > 0).collect();
            proptest::prop_assert!(held.iter().max().unwrap().abs_diff(**held.iter().min().unwrap()) <= 1);
        }
    }

    #[test]
    fn a_node_that_leaves_moves_only_its_own_share() {
        let nodes: Vec<_> = (1..=5).map(NodeId).collect();
        let owner = |name: &str, nodes: &[NodeId]| {
            *nodes.iter().find(|me| share_of_cap(1, &function(name), nodes, **me) == 1).unwrap()
        };
        let mut owners = std::collections::BTreeSet::new();
        for index in 0..100 {
            let name = format!("f-{index}");
            let before = owner(&name, &nodes);
            owners.insert(before);
            let fewer: Vec<_> = nodes.iter().copied().filter(|node| *node != NodeId(3)).collect();
            if before != NodeId(3) {
                assert_eq!(owner(&name, &fewer), before);
            }
        }
        assert_eq!(owners.len(), 5);
    }

    #[test]
    fn a_node_that_leaves_moves_only_its_own_keys() {
        let nodes = || (1..=5).map(NodeId);
        let keys = (0..1_000_u64).map(|index| {
            let mut key = [0; 32];
            key[..8].copy_from_slice(&index.to_le_bytes());
            key
        });
        let mut owned = std::collections::BTreeMap::<_, u32>::new();
        for key in keys {
            let owner = owner_of(&key, nodes()).unwrap();
            *owned.entry(owner).or_default() += 1;
            let without = |gone: NodeId| owner_of(&key, nodes().filter(|node| *node != gone)).unwrap();
            let next = without(owner);
            assert_ne!(next, owner);
            assert!(nodes().filter(|gone| *gone != owner).all(|gone| without(gone) == owner));
        }
        assert!(owned.len() == 5 && owned.values().all(|count| (140..260).contains(count)), "{owned:?}");
        assert_eq!(owner_of(&[0; 32], []), None);
    }

    #[test]
    fn removed_nodes_do_not_serve_although_they_gossip() {
        let mut catalog = formed();
        apply(&mut catalog, Command::RemoveNode { node: NodeId(2) }).unwrap();
        let seen = view([1; 3]).nodes[&NodeId(1)].clone();
        let gossips = |id| NodeInfo { id: NodeId(id), ..NodeInfo::clone(&seen) };
        let served: Vec<_> = (1..=4).filter(|id| serves(&gossips(*id), &catalog)).collect();
        assert_eq!(served, [1, 3, 4], "2 was removed; 4 has just joined, and this catalog has not applied that yet");
    }

    #[test]
    fn a_node_that_does_not_serve_has_no_share() {
        assert_eq!(share_of_cap(8, &function("f"), &[NodeId(1)], NodeId(2)), 0);
        assert_eq!(share_of_cap(8, &function("f"), &[], NodeId(2)), 0);
    }
}
