//! Tells a group the size of its smallest voter's disk, of which its default quotas are a share. The first time, that
//! moves the group from memory to the disk.

use std::{collections::BTreeSet, sync::Arc};

use onrush_kv::KeySpace;
use onrush_types::{ClusterView, NodeId};

use super::HostedGroup;
use crate::HostContext;

/// Smaller changes than this part are ignored: some file systems report a size that varies.
const TOLERANCE_DIVISOR: u64 = 32;

impl HostedGroup {
    /// The size that the leader should propose; 0 for none.
    pub(super) fn changed_disk_bytes(&self, current: u64) -> u64 {
        // The catalog's voters, since a new group starts with only one of them.
        changed_disk_bytes(current, &self.context.voters.borrow(), &self.context.view.borrow()).unwrap_or_default()
    }
}

/// The size that the first proposals of a new group carry, so that it starts on disk; 0 for other groups. It is the
/// smallest known disk, since the group has nothing to copy.
pub(super) fn first_disk_bytes(state: &KeySpace, context: &HostContext) -> u64 {
    if state.revision > 0 || state.is_on_disk() {
        return 0;
    }
    let voters = Arc::clone(&context.voters.borrow());
    disk_bytes_of_new_group(&voters, &context.view.borrow())
}

fn disk_bytes_of_new_group(voters: &BTreeSet<NodeId>, view: &ClusterView) -> u64 {
    let sizes = voters.iter().filter_map(|id| view.get(*id)).map(|node| node.disk_bytes);
    sizes.filter(|bytes| *bytes > 0).min().unwrap_or(1)
}

/// A voter that gossip does not know may have the smallest disk, so the size does not grow then. A group stays in
/// memory until each voter has the space for a second copy of it.
fn changed_disk_bytes(current: u64, voters: &BTreeSet<NodeId>, view: &ClusterView) -> Option<u64> {
    let known = || voters.iter().filter_map(|id| view.get(*id)).filter(|node| node.disk_bytes > 0);
    let smallest = known().map(|node| node.disk_bytes).min()?;
    if smallest > current && known().count() < voters.len() {
        return None;
    }
    if current == 0 && known().any(|node| node.disk_low) {
        return None;
    }
    (smallest.abs_diff(current) > current / TOLERANCE_DIVISOR).then_some(smallest)
}

#[cfg(test)]
pub(super) mod tests {
    use onrush_types::{ClusterVersionRange, NodeAddresses, NodeInfo, Roles};

    use super::*;

    pub(crate) fn node(id: u64, disk_bytes: u64, disk_low: bool) -> (NodeId, Arc<NodeInfo>) {
        let address = "127.0.0.1:1".parse().unwrap();
        let node = NodeInfo {
            id: NodeId(id),
            name: "n".parse().unwrap(),
            addresses: NodeAddresses { gateway: address, api: address, peer: address },
            roles: Roles::default(),
            slots: 1,
            speed: 100,
            zone: None,
            generation: 1,
            draining: false,
            ready: true,
            alive: true,
            disk_full: false,
            disk_low,
            disk_bytes,
            behind_at: None,
            version: "0".to_owned(),
            levels: ClusterVersionRange::SUPPORTED,
            lacks: Vec::new(),
        };
        (node.id, Arc::new(node))
    }

    #[test]
    fn a_new_group_starts_on_disk_whatever_is_known_of_the_voters() {
        let mut view = ClusterView::empty(NodeId(1));
        view.nodes.extend([node(1, 1_000, true), node(2, 0, false)]);
        for (voter, expected) in [(1, 1_000), (2, 1)] {
            let voters = [voter, 3].map(NodeId).into();
            assert_eq!(disk_bytes_of_new_group(&voters, &view), expected, "{voter}");
        }
    }

    #[test]
    fn the_size_is_that_of_the_smallest_voter_and_grows_only_when_all_are_known() {
        for (current, second_voter, expected) in [
            (0, Some((900, false)), Some(900)),
            (0, Some((900, true)), None),
            (0, None, None),
            (500, Some((2_000, true)), Some(1_000)),
            (500, None, None),
            (2_000, None, Some(1_000)),
            (990, Some((2_000, false)), None),
        ] {
            let mut view = ClusterView::empty(NodeId(1));
            view.nodes.extend([node(1, 1_000, false), node(3, 1, true)]);
            view.nodes.extend(second_voter.map(|(bytes, is_low)| node(2, bytes, is_low)));
            let voters = [1, 2].map(NodeId).into();
            assert_eq!(changed_disk_bytes(current, &voters, &view), expected, "{current} {second_voter:?}");
        }
    }
}
