//! Which members have the log. Contact with the leader is not enough for a vote to count: a member that lacks entries
//! answers heartbeats, but cannot acknowledge a write.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use onrush_types::{NodeId, ReplicaReport};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{GroupConfig, RaftGroup, StateMachine, raft_types::RaftMetrics};

/// A member must have all entries that the leader had applied this many membership intervals ago.
const CAUGHT_UP_ROUNDS: u32 = 8;

/// How long a refused snapshot is reported. The leader sends it again well within this time.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(6);

#[derive(Default)]
pub(crate) struct CatchUp {
    /// As the leader: recent samples of the applied index, the oldest first.
    applied: Mutex<VecDeque<(Instant, u64)>>,
    /// As a follower: the latest refusal of a snapshot.
    refusal: Mutex<Option<(Instant, String)>>,
}

impl CatchUp {
    /// Records the applied index, and returns its value of `age` ago, or the oldest known value.
    fn sample_applied(&self, index: u64, age: Duration) -> u64 {
        let mut samples = self.applied.lock();
        samples.push_back((Instant::now(), index));
        while samples.get(1).is_some_and(|(taken, _)| taken.elapsed() >= age) {
            samples.pop_front();
        }
        samples.front().map_or(index, |(_, earlier)| *earlier)
    }

    pub(crate) fn forget_samples(&self) {
        self.applied.lock().clear();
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
    pub(crate) fn find_caught_up(&self, metrics: &RaftMetrics) -> BTreeSet<NodeId> {
        let Some(followers) = &metrics.replication else { return BTreeSet::new() };
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        let earlier = self.catch_up.sample_applied(applied, self.config.membership_interval * CAUGHT_UP_ROUNDS);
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
