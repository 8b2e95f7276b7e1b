//! Placement of blobs on the storage nodes of the cluster, by rendezvous hashing and across zones.

use std::collections::BTreeMap;

use onrush_catalog::Catalog;
use onrush_types::{Digest, NodeId, mix_bits};

use crate::{StoreContent, members::Member};

/// The members, and how many of them should hold each blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) members: Vec<Member>,
    /// The number of copies before an upload is acknowledged: as many as a majority has voters.
    pub(crate) quorum: usize,
    /// A blob with fewer copies is reported.
    pub(crate) min_copies: usize,
    /// The number of holders of each blob.
    pub(crate) copies: usize,
    /// Whether all voters are holders, and an upload must reach a majority of them. That holds for code, so that a
    /// cluster can be recovered from any one of them.
    pub(crate) is_held_by_voters: bool,
}

impl Placement {
    pub(crate) fn new(members: Vec<Member>, catalog: &Catalog, content: StoreContent, copies: usize) -> Self {
        // While a leader hands over, there may be more voters than wanted.
        let max_voters = catalog.cluster.as_ref().map_or(usize::MAX, |cluster| cluster.voters.into());
        let voters = members.iter().filter(|member| member.is_voter).count().min(max_voters);
        let quorum = voters / 2 + 1;
        let min_copies = copies.max(quorum).min(members.iter().filter(|member| member.is_storage()).count());
        let is_code = content == StoreContent::Code;
        Self {
            members,
            quorum,
            min_copies,
            copies: if is_code { min_copies.max(voters) } else { min_copies },
            is_held_by_voters: is_code,
        }
    }

    pub(crate) fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The members whose copies count.
    pub(crate) fn storage(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_storage())
    }

    pub(crate) fn is_storage(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(Member::is_storage)
    }

    /// All members, in the order in which they should hold a blob. Those that only cache come last.
    pub(crate) fn rank(&self, digest: Digest) -> Vec<&Member> {
        let mut ranking: Vec<_> = self.members.iter().collect();
        let class = |member: &Member| (member.kind, member.status, self.is_held_by_voters && !member.is_voter);
        ranking.sort_by_cached_key(|member| (class(member), rendezvous_weight(digest, &[member.id])));

        // The first member of each zone precedes the second one of any zone.
        let mut seen_in_zone = BTreeMap::<u64, usize>::new();
        let mut spread = Vec::with_capacity(ranking.len());
        for member in ranking {
            let mut earlier = 0;
            if let Some(zone) = member.zone {
                let seen = seen_in_zone.entry(zone).or_default();
                earlier = *seen;
                *seen += 1;
            }
            spread.push((earlier, member));
        }
        spread.sort_by_key(|(earlier, member)| (class(member), *earlier));
        spread.into_iter().map(|(_, member)| member).collect()
    }

    /// The members that should hold a blob.
    pub(crate) fn holders(&self, digest: Digest) -> impl Iterator<Item = &Member> {
        self.rank(digest).into_iter().take(self.copies)
    }

    pub(crate) fn is_holder(&self, node: NodeId, digest: Digest) -> bool {
        self.holders(digest).any(|holder| holder.id == node)
    }

    /// Whether each blob has the same holders in both placements.
    pub(crate) fn has_same_holders(&self, other: &Self) -> bool {
        let rank_key =
            |member: &Member| (member.id, member.status, member.zone, self.is_held_by_voters && member.is_voter);
        self.copies == other.copies && self.storage().map(rank_key).eq(other.storage().map(rank_key))
    }

    /// Whether the placements differ at most in members that only cache.
    pub(crate) fn has_same_storage(&self, other: &Self) -> bool {
        self.has_same_holders(other) && self.storage().eq(other.storage())
    }

    /// The members that `me` asks for a blob, in this order:
    ///
    /// 1. the holders, in an order that differs from node to node to spread the load,
    /// 2. all other members that are alive,
    /// 3. those that gossip does not report as alive: it may be wrong, and it knows no nodes yet right after the start.
    pub(crate) fn rank_sources(&self, digest: Digest, me: NodeId) -> Vec<NodeId> {
        let mut ranking = self.rank(digest);
        if let Some(holders) = ranking.get_mut(..self.copies) {
            holders.sort_by_key(|holder| rendezvous_weight(digest, &[me, holder.id]));
        }
        ranking.sort_by_key(|member| !member.is_alive);
        ranking.into_iter().map(|member| member.id).filter(|id| *id != me).collect()
    }
}

/// The same on every node, whatever Rust release has compiled it: a number of the generator SplitMix64, whose seed is
/// the beginning of the digest. SHA-256 has mixed that already.
///
/// While nodes compute different weights, as during an upgrade from a build with another function, a blob is on more
/// nodes than necessary. It is never on fewer: each node pulls the blobs that it should hold, and deletes only those
/// without references, or objects that it has found on all nodes that should hold them.
fn rendezvous_weight(digest: Digest, ids: &[NodeId]) -> u64 {
    let seed = digest.0.iter().take(8).rev().fold(0_u64, |seed, byte| (seed << 8) | u64::from(*byte));
    ids.iter().fold(seed, |seed, id| splitmix64(seed, id.0))
}

/// The number at `position`, from 1, of the generator with this seed.
fn splitmix64(seed: u64, position: u64) -> u64 {
    mix_bits(seed.wrapping_add(position.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{
        fake::catalog_of,
        members::{MemberKind, MemberStatus},
    };

    /// Nodes 1 to 3 vote.
    fn members(count: u64) -> Vec<Member> {
        let status = MemberStatus::Active;
        let member = |id| Member {
            id: NodeId(id),
            kind: MemberKind::Storage,
            zone: None,
            status,
            is_voter: id <= 3,
            is_alive: true,
            is_stopping: false,
        };
        (1..=count).map(member).collect()
    }

    fn place_objects(members: Vec<Member>) -> Placement {
        Placement::new(members, &catalog_of(&[]), StoreContent::Objects, 3)
    }

    fn holders(placement: &Placement, digest: [u8; 32]) -> BTreeSet<NodeId> {
        placement.holders(Digest(digest)).map(|holder| holder.id).collect()
    }

    proptest! {
        #[test]
        fn losing_a_node_moves_only_its_own_blobs(digest: [u8; 32], count in 4_u64..40, gone: prop::sample::Index) {
            let mut members = members(count);
            let before = holders(&place_objects(members.clone()), digest);
            let gone = members.remove(gone.index(members.len())).id;
            let after = holders(&place_objects(members), digest);
            prop_assert_eq!(after.len(), 3);
            prop_assert!(before.iter().filter(|id| **id != gone).all(|id| after.contains(id)));
        }

        #[test]
        fn a_drained_node_gets_no_blobs_while_there_are_others(digest: [u8; 32], drained in 0_usize..5) {
            let mut members = members(5);
            members[drained].status = MemberStatus::Drained;
            let drained = members[drained].id;
            prop_assert!(!place_objects(members).is_holder(drained, Digest(digest)));
        }

        #[test]
        fn nodes_that_only_cache_change_no_holder(digest: [u8; 32], storage in 1_usize..6) {
            let mut members = members(30);
            members[0].status = MemberStatus::Lost;
            let before = place_objects(members[..storage].to_vec());
            for member in &mut members[storage..] {
                member.kind = if member.id.0 % 2 == 0 { MemberKind::Cache } else { MemberKind::Ephemeral };
                member.is_voter = false;
            }
            let after = place_objects(members);
            prop_assert_eq!(holders(&after, digest), holders(&before, digest));
            prop_assert!(after.has_same_storage(&before));
        }

        #[test]
        fn holders_are_in_as_many_zones_as_possible(digest: [u8; 32], zones in prop::collection::vec(0_u64..4, 3..12)) {
            let mut members = members(zones.len() as u64);
            for (member, zone) in members.iter_mut().zip(&zones) {
                member.zone = Some(*zone);
            }
            let used: BTreeSet<_> = place_objects(members).holders(Digest(digest)).map(|holder| holder.zone).collect();
            prop_assert_eq!(used.len(), BTreeSet::from_iter(zones).len().min(3));
        }

        #[test]
        fn code_is_on_all_voters(digest: [u8; 32], copies in 1_usize..6) {
            let holders = holders(&Placement::new(members(9), &catalog_of(&[]), StoreContent::Code, copies), digest);
            prop_assert_eq!(holders.len(), copies.max(3));
            prop_assert!(holders.is_superset(&[1, 2, 3].map(NodeId).into()));
        }
    }

    #[test]
    fn builds_agree_on_the_weight_of_a_node() {
        let mut digest = [7; 32];
        digest[..8].copy_from_slice(&1_234_567_u64.to_le_bytes());
        let weights = [1, 2, 3].map(|id| rendezvous_weight(Digest(digest), &[NodeId(id)]));
        // The published test values of SplitMix64.
        assert_eq!(weights, [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423]);
    }

    #[test]
    fn blobs_are_spread_evenly() {
        let placement = place_objects(members(10));
        let mut shares = BTreeMap::<_, u32>::new();
        for seed in 0..1_000_u32 {
            let mut digest = [0; 32];
            digest[..4].copy_from_slice(&seed.to_le_bytes());
            holders(&placement, digest).into_iter().for_each(|id| *shares.entry(id).or_default() += 1);
        }
        assert!(shares.len() == 10 && shares.values().all(|share| (220..380).contains(share)), "{shares:?}");
    }

    #[test]
    fn sources_begin_with_the_holders_and_end_with_dead_members() {
        let mut members = members(9);
        members[3].is_alive = false;
        let placement = place_objects(members);
        let order = placement.rank_sources(Digest([9; 32]), NodeId(1));
        assert_eq!((order.len(), order.last()), (8, Some(&NodeId(4))));
        let mut expected = holders(&placement, [9; 32]);
        expected.retain(|id| ![1, 4].contains(&id.0));
        assert_eq!(order[..expected.len()].iter().copied().collect::<BTreeSet<_>>(), expected);
    }
}
