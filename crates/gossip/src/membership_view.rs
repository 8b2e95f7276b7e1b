//! Builds the view of the cluster from gossip's state. Pure.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use onrush_types::{ClusterView, NodeId, NodeInfo};
use tokio::time::Instant;

use crate::node_metadata::{MetadataSource, STATE, gossip_name, parse_metadata};

/// One incarnation of a node in gossip's state. Each start of a node is a new incarnation.
pub(crate) struct Incarnation<'a, M> {
    /// The node's name in gossip.
    pub(crate) gossip_name: &'a str,
    pub(crate) generation: u64,
    /// The verdict of the failure detector.
    pub(crate) alive: bool,
    pub(crate) metadata: &'a M,
}

impl<M> Incarnation<'_, M> {
    pub(crate) fn is_alive_in(&self, view: &ClusterView) -> bool {
        view.alive().any(|node| node.generation == self.generation && gossip_name(node.id) == self.gossip_name)
    }
}

/// The other nodes, and what operators must know about them.
#[derive(Debug)]
pub(crate) struct MembershipView {
    /// Without the own node.
    pub(crate) peers: BTreeMap<NodeId, Arc<NodeInfo>>,
    /// The first node with invalid metadata, and the reason.
    pub(crate) invalid: Option<(String, String)>,
    /// Another process gossips with the own node's id and a later generation.
    pub(crate) duplicate_id: bool,
    /// Number of nodes over the limit.
    pub(crate) dropped: usize,
}

/// The node that builds the view.
pub(crate) struct LocalNode {
    pub(crate) id: NodeId,
    pub(crate) generation: u64,
    /// Maximum number of other nodes in the view.
    pub(crate) max_peers: usize,
}

/// Builds the view. Of each node it shows the newest incarnation with valid metadata, which counts as alive only if
/// no newer incarnation is known. Nodes that did not change since `previous` keep their `Arc`.
pub(crate) fn build_view<'a, M: MetadataSource + 'a>(
    local: &LocalNode,
    previous: &ClusterView,
    incarnations: impl Iterator<Item = Incarnation<'a, M>>,
) -> MembershipView {
    let mut view = MembershipView { peers: BTreeMap::new(), invalid: None, duplicate_id: false, dropped: 0 };
    let mut newest_generations = BTreeMap::new();
    let mut nodes: BTreeMap<NodeId, NodeInfo> = BTreeMap::new();
    for incarnation in incarnations {
        let Incarnation { gossip_name, generation, alive, metadata } = incarnation;
        let newest = newest_generations.entry(gossip_name).or_insert(generation);
        *newest = generation.max(*newest);
        match parse_metadata(gossip_name, generation, alive, metadata) {
            Ok(info) if info.id == local.id => view.duplicate_id |= info.generation > local.generation,
            Ok(info) => match nodes.entry(info.id) {
                Entry::Vacant(vacant) => {
                    vacant.insert(info);
                }
                Entry::Occupied(mut known) => {
                    if known.get().generation < info.generation {
                        known.insert(info);
                    }
                }
            },
            // Heartbeats arrive before metadata, so a node without any yet is not invalid.
            Err(_) if metadata.value(STATE).is_none() => {}
            Err(reason) => {
                view.invalid.get_or_insert((gossip_name.to_owned(), reason));
            }
        }
    }
    for info in nodes.values_mut() {
        let newest = newest_generations.get(gossip_name(info.id).as_str());
        info.alive &= newest.is_none_or(|newest| *newest <= info.generation);
    }
    view.dropped = drop_excess_nodes(&mut nodes, local.max_peers);
    let share_unchanged = |info: NodeInfo| match previous.get(info.id) {
        Some(old) if **old == info => Arc::clone(old),
        Some(_) | None => Arc::new(info),
    };
    view.peers = nodes.into_iter().map(|(id, info)| (id, share_unchanged(info))).collect();
    view
}

/// The dead nodes that chitchat has dropped, and that stay in the view for the status and the log of events.
pub(crate) struct DeadNodes {
    keep: Duration,
    dropped_at: BTreeMap<NodeId, Instant>,
}

impl DeadNodes {
    pub(crate) const fn new(keep: Duration) -> Self {
        Self { keep, dropped_at: BTreeMap::new() }
    }

    /// Adds the dead nodes of `previous` that `view` lacks, until their time is over or the view is full.
    pub(crate) fn carry_over(
        &mut self,
        view: &mut MembershipView,
        previous: &ClusterView,
        local: &LocalNode,
        now: Instant,
    ) {
        let known = std::mem::take(&mut self.dropped_at);
        for node in previous.nodes.values().filter(|node| !node.alive && node.id != local.id) {
            let dropped_at = known.get(&node.id).copied().unwrap_or(now);
            let has_space = view.peers.len() < local.max_peers;
            if has_space && !view.peers.contains_key(&node.id) && now - dropped_at < self.keep {
                view.peers.insert(node.id, Arc::clone(node));
                self.dropped_at.insert(node.id, dropped_at);
            }
        }
    }
}

/// Drops nodes over the limit, dead ones first; returns their number.
fn drop_excess_nodes(nodes: &mut BTreeMap<NodeId, NodeInfo>, max_nodes: usize) -> usize {
    let excess = nodes.len().saturating_sub(max_nodes);
    if excess > 0 {
        let mut by_priority: Vec<_> = nodes.values().map(|info| (!info.alive, info.id)).collect();
        by_priority.sort_unstable();
        for (_, id) in by_priority.iter().skip(max_nodes) {
            nodes.remove(id);
        }
    }
    excess
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_metadata::tests::{metadata, node_info};

    type MetadataMap = BTreeMap<String, String>;

    fn view_of(
        max_peers: usize,
        previous: &ClusterView,
        incarnations: &[(&str, u64, bool, MetadataMap)],
    ) -> MembershipView {
        let local = LocalNode { id: NodeId(1), generation: 5, max_peers };
        let incarnations = incarnations.iter().map(|(gossip_name, generation, alive, metadata)| Incarnation {
            gossip_name,
            generation: *generation,
            alive: *alive,
            metadata,
        });
        build_view(&local, previous, incarnations)
    }

    fn empty() -> ClusterView {
        ClusterView::empty(NodeId(1))
    }

    #[test]
    fn the_newest_incarnation_wins_in_any_order() {
        let old = ("n2", 3, false, metadata(&node_info(2)));
        let new = ("n2", 4, true, metadata(&node_info(2)));
        for incarnations in [[old.clone(), new.clone()], [new, old]] {
            let view = view_of(9, &empty(), &incarnations);
            assert_eq!(view.peers.len(), 1);
            let node = &view.peers[&NodeId(2)];
            assert_eq!((node.generation, node.alive), (4, true));
        }
    }

    #[test]
    fn an_incarnation_is_dead_once_a_newer_one_is_known() {
        let incarnations = [("n2", 3, true, metadata(&node_info(2))), ("n2", 4, false, MetadataMap::new())];
        let view = view_of(9, &empty(), &incarnations);
        let node = &view.peers[&NodeId(2)];
        assert_eq!((node.generation, node.alive), (3, false));
        assert_eq!(view.invalid, None);
    }

    #[test]
    fn a_node_with_invalid_metadata_is_left_out_and_reported() {
        let mut invalid = metadata(&node_info(3));
        invalid.insert("slots".into(), "many".into());
        let incarnations = [("n2", 1, true, metadata(&node_info(2))), ("n3", 1, true, invalid)];
        let view = view_of(9, &empty(), &incarnations);
        assert_eq!(view.peers.keys().copied().collect::<Vec<_>>(), [NodeId(2)]);
        let (name, reason) = view.invalid.unwrap();
        assert!(name == "n3" && reason.contains("slots"), "{name} {reason}");
    }

    #[test]
    fn metadata_for_the_own_node_is_ignored_and_a_duplicate_id_is_detected() {
        let earlier_start = view_of(9, &empty(), &[("n1", 4, true, metadata(&node_info(1)))]);
        assert!(earlier_start.peers.is_empty() && !earlier_start.duplicate_id);
        let duplicate = view_of(9, &empty(), &[("n1", 6, true, metadata(&node_info(1)))]);
        assert!(duplicate.peers.is_empty() && duplicate.duplicate_id);
    }

    #[test]
    fn unchanged_nodes_are_shared_with_the_previous_view() {
        let incarnations = [("n2", 1, true, metadata(&node_info(2))), ("n3", 1, true, metadata(&node_info(3)))];
        let first = view_of(9, &empty(), &incarnations);
        let previous = ClusterView { me: NodeId(1), nodes: first.peers };
        let mut changed = incarnations.clone();
        changed[1].2 = false;
        let second = view_of(9, &previous, &changed);
        assert!(Arc::ptr_eq(&second.peers[&NodeId(2)], &previous.nodes[&NodeId(2)]));
        assert!(!second.peers[&NodeId(3)].alive);
    }

    #[test]
    fn a_dead_node_outlasts_its_gossip_for_a_limited_time() {
        let local = LocalNode { id: NodeId(1), generation: 5, max_peers: 9 };
        let nodes = view_of(9, &empty(), &[("n2", 1, false, metadata(&node_info(2)))]).peers;
        let mut previous = ClusterView { me: NodeId(1), nodes };
        let mut dead = DeadNodes::new(Duration::from_secs(60));
        let start = Instant::now();
        for (seconds, expected) in [(0, 1), (59, 1), (60, 0), (61, 0)] {
            let mut view = view_of(9, &previous, &[]);
            dead.carry_over(&mut view, &previous, &local, start + Duration::from_secs(seconds));
            assert_eq!(view.peers.len(), expected, "after {seconds} s");
            previous.nodes = view.peers;
        }
    }

    #[test]
    fn the_view_is_bounded_and_keeps_nodes_that_are_alive() {
        let incarnations = [
            ("n2", 1, false, metadata(&node_info(2))),
            ("n3", 1, true, metadata(&node_info(3))),
            ("n4", 1, true, metadata(&node_info(4))),
            ("n5", 1, true, metadata(&node_info(5))),
        ];
        let view = view_of(2, &empty(), &incarnations);
        assert_eq!(view.peers.keys().copied().collect::<Vec<_>>(), [NodeId(3), NodeId(4)]);
        assert_eq!(view.dropped, 2);
    }
}
