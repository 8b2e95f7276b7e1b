//! How far the replicas of each node are. Positions change with every write, so they are not part of the cluster view,
//! whose changes wake many tasks.

use std::collections::BTreeMap;

use chitchat::Chitchat;
use onrush_types::{NodeId, ReplicaPosition, ReplicaPositions};

use crate::node_metadata::parse_gossip_name;

/// `GROUP:INDEX:LEADER:CAN_LEAD` for each replica, separated by commas. The leader is 0 if there is none.
const POSITIONS: &str = "positions";

/// Publishes this node's positions with the next round, and returns the positions of the other live nodes.
pub(crate) fn exchange(
    gossip: &mut Chitchat,
    me: NodeId,
    own: &ReplicaPositions,
) -> BTreeMap<NodeId, ReplicaPositions> {
    gossip.self_node_state().set(POSITIONS, encode(own));

    // By generation, so that the newest incarnation of a node replaces the others.
    let mut live: Vec<_> = gossip.live_nodes().collect();
    live.sort_by_key(|id| id.generation_id);
    let positions = live.into_iter().filter_map(|id| {
        let node = parse_gossip_name(&id.node_id).filter(|node| *node != me)?;
        Some((node, parse(gossip.node_state(id)?.get(POSITIONS).unwrap_or_default())))
    });
    positions.collect()
}

fn encode(positions: &ReplicaPositions) -> String {
    let replicas = positions.iter().map(|(group, ReplicaPosition { applied_index, leader, can_lead })| {
        format!("{group}:{applied_index}:{}:{}", leader.map_or(0, |leader| leader.0), u8::from(*can_lead))
    });
    replicas.collect::<Vec<_>>().join(",")
}

/// Skips invalid replicas, and further fields that a newer node may send.
fn parse(text: &str) -> ReplicaPositions {
    let parse_replica = |text: &str| {
        let mut numbers = text.split(':').map(|number| number.parse::<u64>().ok());
        let group = numbers.next()??;
        let applied_index = numbers.next()??;
        let leader = Some(NodeId(numbers.next()??)).filter(|leader| leader.0 > 0);
        let can_lead = numbers.next()?? == 1;
        Some((group, ReplicaPosition { applied_index, leader, can_lead }))
    };
    text.split(',').filter_map(parse_replica).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_read_back_and_invalid_ones_are_skipped() {
        let following = ReplicaPosition { applied_index: 17, leader: Some(NodeId(3)), can_lead: true };
        let positions = ReplicaPositions::from([(0, following), (2, ReplicaPosition::default())]);
        assert_eq!(parse(&encode(&positions)), positions);
        assert_eq!(parse("1:x:0:0,,2:5,0:17:3:1:newer"), ReplicaPositions::from([(0, following)]));
    }
}
