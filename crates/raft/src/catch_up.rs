//! Which members have the log. Contact with the leader is not enough for a vote to count: a member that lacks entries
//! answers heartbeats, but cannot acknowledge a write.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_types::{NodeId, ReplicaReport};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{GroupConfig, RaftGroup, StateMachine, delayed_index::DelayedIndex, raft_types::RaftMetrics};

/// A member must have all entries that the leader had applied this many membership intervals ago.
const CAUGHT_UP_ROUNDS: u32 = 8;

/// How long a refused snapshot is reported. The leader sends it again well within this time.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(6);

#[derive(Default)]
pub(crate) struct CatchUp {
    /// As the leader: the applied index.
    applied: Mutex<DelayedIndex>,
    /// As a follower: the latest refusal of a snapshot.
    refusal: Mutex<Option<(Instant, String)>>,
}

impl CatchUp {
    pub(crate) fn forget_samples(&self) {
        *self.applied.lock() = DelayedIndex::default();
    }

    pub(crate) fn record_refusal(&self, why: &str) {
        *self.refusal.lock() = Some((Instant::now(), why.to_owned()));
    }

    pub(crate) fn recent_refusal(&self) -> Option<String> {
        let refusal = self.refusal.lock();
        refusal.as_ref().filter(|(refused, _)| refused.elapsed() < REFUSAL_LIFETIME).map(|(_, why)| why.clone())
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// The members that lack only few entries, and only recent ones: a short log may consist of large entries. Empty
    /// unless this node leads.
    pub(crate) fn find_caught_up(&self, metrics: &RaftMetrics<S>) -> BTreeSet<NodeId> {
        let Some(followers) = &metrics.replication else { return BTreeSet::new() };
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        let earlier = self.catch_up.applied.lock().sample(applied, self.config.membership_interval * CAUGHT_UP_ROUNDS);
        let required = earlier.max(applied.saturating_sub(self.config.caught_up_lag));

        let caught_up = followers.iter().filter(|(_, matched)| matched.is_some_and(|id| id.index >= required));
        caught_up.map(|(node, _)| NodeId(*node)).chain([self.member.node]).collect()
    }
}

/// The members that have the log, according to the `current` one of a group's replicas. If that is a follower, the
/// applied entries of the replicas have to show it.
pub fn reported_caught_up(current: &ReplicaReport, replicas: &BTreeMap<NodeId, &ReplicaReport>) -> BTreeSet<NodeId> {
    if !current.caught_up.is_empty() {
        return current.caught_up.clone();
    }
    let applied = replicas.values().map(|replica| replica.applied_index).max().unwrap_or(0);
    let required = applied.saturating_sub(GroupConfig::default().caught_up_lag);
    let has_log = |replica: &ReplicaReport| replica.applied_index >= required && replica.snapshot_refusal.is_none();
    replicas.iter().filter(|(_, replica)| has_log(replica)).map(|(node, _)| *node).collect()
}
