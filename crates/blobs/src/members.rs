//! The members of the cluster as holders of copies. The catalog says who they are. Gossip only says which of them are
//! leaving, so a node that restarts, or that this node has not heard of yet, keeps its copies.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_catalog::{Catalog, storage_nodes};
use onrush_types::{ClusterView, NodeId, stable_hash};
use tokio::time::Instant;

/// Whether a member should hold copies. Later variants hold some only if there are too few other members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemberStatus {
    Active,
    Cordoned,
    /// Drained by an operator. It stays so while it stops and after it has stopped.
    Drained,
    /// Dead for longer than `replace-after`.
    Lost,
}

/// What a copy on a member is worth.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemberKind {
    /// It counts.
    Storage,
    /// It does not count, but may be the last one, as on a former voter.
    Cache,
    /// It may vanish at any time, so surveys do not ask for it.
    Ephemeral,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) kind: MemberKind,
    /// A hash of the zone in the catalog.
    pub(crate) zone: Option<u64>,
    pub(crate) status: MemberStatus,
    pub(crate) is_voter: bool,
    /// By gossip, which may be wrong.
    pub(crate) is_alive: bool,
    pub(crate) is_stopping: bool,
}

impl Member {
    pub(crate) fn is_storage(&self) -> bool {
        self.kind == MemberKind::Storage
    }

    /// Whether a copy on this member can be relied on to stay in the cluster.
    pub(crate) fn is_lasting(&self) -> bool {
        self.is_storage() && self.status < MemberStatus::Drained
    }

    /// For a member that responds: whether its copies count, and it is neither drained nor stopping.
    pub(crate) fn is_staying(&self) -> bool {
        self.is_storage() && self.status != MemberStatus::Drained && !self.is_stopping
    }
}

/// What gossip has said about the members so far.
pub(crate) struct MemberTracker {
    me: NodeId,
    replace_after: Duration,
    history: BTreeMap<NodeId, MemberHistory>,
}

#[derive(Default)]
struct MemberHistory {
    is_drained: bool,
    dead_since: Option<Instant>,
}

impl MemberTracker {
    pub(crate) const fn new(me: NodeId, replace_after: Duration) -> Self {
        Self { me, replace_after, history: BTreeMap::new() }
    }

    /// Records the current state, and returns the members by id.
    pub(crate) fn update(
        &mut self,
        catalog: &Catalog,
        view: &ClusterView,
        voters: &BTreeSet<NodeId>,
        now: Instant,
    ) -> Vec<Member> {
        self.history.retain(|id, _| catalog.nodes.contains_key(id));
        let storage = storage_nodes(catalog, voters);
        let records = catalog.nodes.values().map(|record| (record.id, record.cordoned));
        // A process without a cluster has an empty catalog.
        let only_voters = voters.iter().filter(|_| catalog.nodes.is_empty()).map(|id| (*id, false));

        let to_member = |(id, is_cordoned)| {
            let info = view.get(id).filter(|info| info.alive);
            let is_alive = id == self.me || info.is_some();
            let history = self.history.entry(id).or_default();
            history.dead_since = if is_alive { None } else { history.dead_since.or(Some(now)) };
            if let Some(info) = info.filter(|info| !info.is_stopping()) {
                history.is_drained = info.is_drained();
            }

            let is_lost = history.dead_since.is_some_and(|since| now.duration_since(since) >= self.replace_after);
            let status = match (is_lost, history.is_drained, is_cordoned) {
                (true, _, _) => MemberStatus::Lost,
                (false, true, _) => MemberStatus::Drained,
                (false, false, true) => MemberStatus::Cordoned,
                (false, false, false) => MemberStatus::Active,
            };
            let is_stopping = info.is_some_and(|info| info.is_stopping());
            let record = catalog.nodes.get(&id);
            let kind = if storage.contains(&id) {
                MemberKind::Storage
            } else if record.is_some_and(|record| record.roles.ephemeral) {
                MemberKind::Ephemeral
            } else {
                MemberKind::Cache
            };
            let zone = record.and_then(|record| record.zone.as_ref()).map(|zone| stable_hash(zone.bytes()));
            Member { id, kind, zone, status, is_voter: voters.contains(&id), is_alive, is_stopping }
        };
        records.chain(only_voters).map(to_member).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use onrush_types::NodeInfo;

    use super::*;
    use crate::fake::{catalog_of, node_info};

    #[tokio::test]
    async fn only_a_drain_or_a_long_absence_takes_the_copies_from_a_member() {
        let serving = Some(node_info(2));
        let drained = Some(NodeInfo { draining: true, ..node_info(2) });
        let stopping = Some(NodeInfo { draining: true, ready: false, ..node_info(2) });
        let dead = Some(NodeInfo { alive: false, ..node_info(2) });
        let start = Instant::now();
        let mut tracker = MemberTracker::new(NodeId(1), Duration::from_secs(300));
        for (second, info, expected) in [
            (0, None, MemberStatus::Active),
            (1, serving.clone(), MemberStatus::Active),
            (2, stopping.clone(), MemberStatus::Active),
            (3, dead.clone(), MemberStatus::Active),
            (302, dead.clone(), MemberStatus::Active),
            (303, None, MemberStatus::Lost),
            (304, drained, MemberStatus::Drained),
            (305, stopping, MemberStatus::Drained),
            (306, dead, MemberStatus::Drained),
            (307, serving, MemberStatus::Active),
        ] {
            let nodes = info.map(|info| (info.id, Arc::new(info))).into_iter().collect();
            let view = ClusterView { me: NodeId(1), nodes };
            let now = start + Duration::from_secs(second);
            let members = tracker.update(&catalog_of(&[1, 2]), &view, &BTreeSet::new(), now);
            assert_eq!([members[0].status, members[1].status], [MemberStatus::Active, expected], "second {second}");
        }
    }
}
