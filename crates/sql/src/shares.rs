//! How a database's `connections` are divided among the voters. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{DatabaseName, NodeId, stable_hash};

/// What gossip says about a voter, from the best to the worst for sending it a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoterState {
    /// It is alive.
    Serving,
    /// It is drained, or its process is shutting down.
    Stopping,
    /// It is dead, or only out of reach.
    Suspected,
}

/// The nodes that have connections, or may still have some.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The catalog's voters.
    pub voters: BTreeMap<NodeId, VoterState>,
    /// Other live nodes that can be voters. One may have been a voter until just now.
    pub spares: Vec<NodeId>,
}

/// Connections by node. It lists only nodes that have some.
pub(crate) type Shares = BTreeMap<NodeId, u32>;

impl Members {
    /// Equal shares for all voters. Those of dead voters stay unused, because they may only be out of reach.
    pub(crate) fn regular_shares(&self, database: &DatabaseName, connections: u32) -> Shares {
        divide(database, connections, self.voters.keys().copied())
    }

    pub(crate) fn has_serving_holder(&self, shares: &Shares) -> bool {
        shares.keys().any(|node| self.voters.get(node) == Some(&VoterState::Serving))
    }

    /// What a node may use of its share. A voter that stops leaves it unused, because once it is removed, the others
    /// can no longer ask what it still holds.
    pub(crate) fn usable_share(&self, node: NodeId, shares: &Shares) -> Option<u32> {
        let is_leaving = self.voters.get(&node) == Some(&VoterState::Stopping) && self.has_serving_holder(shares);
        shares.get(&node).copied().filter(|_| !is_leaving)
    }

    /// The regular shares, unless they leave the database without a serving holder, which takes fewer connections than
    /// voters. Then they move away from voters that are stopping, or whose process is known to have `exited`.
    pub(crate) fn shares(&self, database: &DatabaseName, connections: u32, exited: &BTreeSet<NodeId>) -> Shares {
        let regular = self.regular_shares(database, connections);
        if self.has_serving_holder(&regular) {
            return regular;
        }
        let remaining = self.voters.iter().filter(|(node, state)| match state {
            VoterState::Serving => true,
            VoterState::Stopping => false,
            VoterState::Suspected => !exited.contains(node),
        });
        let moved = divide(database, connections, remaining.map(|(node, _)| *node));
        if self.has_serving_holder(&moved) { moved } else { regular }
    }
}

/// Rendezvous hashing assigns the remainder, so that small databases spread over the nodes. All builds have to compute
/// the same shares.
fn divide(database: &DatabaseName, connections: u32, nodes: impl Iterator<Item = NodeId>) -> Shares {
    let name = || database.namespace.as_str().bytes().chain([0]).chain(database.name.as_str().bytes());
    let mut nodes: Vec<_> = nodes.map(|node| (stable_hash(name().chain(node.0.to_le_bytes())), node)).collect();
    nodes.sort_unstable();
    let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    let share = |rank: u32| connections / count + u32::from(rank < connections % count);
    (0..count.min(connections)).zip(nodes).map(|(rank, (_, node))| (node, share(rank))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> DatabaseName {
        DatabaseName::new("shop".parse().unwrap(), "db".parse().unwrap())
    }

    fn serving(count: u64) -> Members {
        Members { voters: (1..=count).map(|id| (NodeId(id), VoterState::Serving)).collect(), spares: Vec::new() }
    }

    proptest::proptest! {
        #[test]
        fn the_shares_add_up_to_the_limit(connections in 1_u32..100, voters in 1_u64..8) {
            let shares = serving(voters).regular_shares(&database(), connections);
            proptest::prop_assert_eq!(shares.values().sum::<u32>(), connections);
            proptest::prop_assert!(shares.values().max().unwrap() - shares.values().min().unwrap() <= 1);
        }
    }

    #[test]
    fn the_only_connection_moves_when_its_holder_has_exited_but_not_on_suspicion() {
        let mut members = serving(3);
        let regular = members.regular_shares(&database(), 1);
        let holder = *regular.keys().next().unwrap();
        let exited = BTreeSet::from([holder]);
        assert_eq!(members.shares(&database(), 1, &exited), regular, "it is back");

        members.voters.insert(holder, VoterState::Suspected);
        assert_eq!(members.shares(&database(), 1, &BTreeSet::new()), regular);
        assert!(!members.shares(&database(), 1, &exited).contains_key(&holder));
        assert_eq!(members.shares(&database(), 3, &exited).get(&holder), Some(&1), "the other holders suffice");
    }

    #[test]
    fn a_single_node_keeps_its_connections_while_it_stops() {
        let members = Members { voters: [(NodeId(1), VoterState::Stopping)].into(), spares: Vec::new() };
        assert_eq!(members.usable_share(NodeId(1), &members.shares(&database(), 5, &BTreeSet::new())), Some(5));
    }
}
