//! Whether this replica is behind, or cut off from its leader. Every rule about lag uses these two states.
//!
//! A replica is *behind* if others have had a committed entry for [`LAG_LIMIT`] that it has not applied. It learns of
//! such entries from the leader's appends, which arrive even while its own disk hangs, and from the positions of its
//! peers, which arrive even without a link to the leader. Only live peers count, so the most advanced live replica is
//! never behind, and a lost quorum alone makes no replica behind.
//!
//! A replica is *cut off* if the group has a leader that it does not hear or cannot reach.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_types::{NodeId, ReplicaPosition, ReplicaPositions};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{RaftGroup, StateMachine, delayed_index::DelayedIndex};

/// How long a replica may lack a committed entry, or a leader that others have. Longer than an election, and than a
/// busy follower needs.
const LAG_LIMIT: Duration = Duration::from_secs(3);

pub(crate) struct LagDetector {
    /// The last index that others have had for [`LAG_LIMIT`].
    required_index: AtomicU64,
    is_cut_off: AtomicBool,
    observed: Mutex<Observations>,
}

struct Observations {
    /// When the last append of a leader arrived, whether or not the disk took it.
    last_append: Option<Instant>,
    /// The last index that is known to be committed.
    committed: DelayedIndex,
    /// Since when a peer leads, while this replica has no leader.
    leader_missed_since: Option<Instant>,
    peers: BTreeMap<NodeId, ReplicaPosition>,
}

impl Default for LagDetector {
    fn default() -> Self {
        let observed = Observations {
            last_append: None,
            committed: DelayedIndex::from_zero(),
            leader_missed_since: None,
            peers: BTreeMap::new(),
        };
        Self { required_index: AtomicU64::new(0), is_cut_off: AtomicBool::new(false), observed: Mutex::new(observed) }
    }
}

impl LagDetector {
    pub(crate) fn record_append(&self) {
        self.observed.lock().last_append = Some(Instant::now());
    }

    fn find_peers(&self, is_wanted: impl Fn(NodeId, &ReplicaPosition) -> bool) -> BTreeSet<NodeId> {
        let observed = self.observed.lock();
        observed.peers.iter().filter(|(node, peer)| is_wanted(**node, peer)).map(|(node, _)| *node).collect()
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// What the other nodes need to know of this replica.
    pub fn position(&self) -> ReplicaPosition {
        ReplicaPosition {
            applied_index: self.applied_index(),
            leader: self.reachable_leader(),
            can_lead: self.write_latency.is_fast() && !self.is_behind(),
        }
    }

    /// Compares this replica with the positions of the other live nodes. Call it about twice a second, also without
    /// any position. It needs none of the replica's own tasks, which may hang or have stopped.
    pub fn observe_peers(&self, nodes: &BTreeMap<NodeId, ReplicaPositions>) {
        let group = self.member.group.0;
        let peers: BTreeMap<_, _> =
            nodes.iter().filter_map(|(node, positions)| Some((*node, *positions.get(&group)?))).collect();
        let has_leading_peer = peers.iter().any(|(node, peer)| peer.leader == Some(*node));
        let misses_leader = has_leading_peer && self.reachable_leader().is_none();
        let is_leader_unreachable = self.unreachable_leader().is_some();

        let mut observed = self.lag.observed.lock();
        let hears_leader = observed.last_append.is_some_and(|last| last.elapsed() < self.config.leader_timeout());
        let leader_commit = if hears_leader { self.leader_commit.load(Ordering::Relaxed) } else { 0 };
        let committed = peers.values().map(|peer| peer.applied_index).fold(leader_commit, u64::max);
        let required = observed.committed.sample(committed, LAG_LIMIT).min(committed);
        self.lag.required_index.store(required, Ordering::Relaxed);

        let since = misses_leader.then(|| observed.leader_missed_since.unwrap_or_else(Instant::now));
        let is_cut_off = is_leader_unreachable || since.is_some_and(|since| since.elapsed() >= LAG_LIMIT);
        self.lag.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        observed.leader_missed_since = since;
        observed.peers = peers;
    }

    /// Whether others have had a committed entry for a few seconds that this replica has not applied.
    pub fn is_behind(&self) -> bool {
        self.applied_index() < self.lag.required_index.load(Ordering::Relaxed)
    }

    /// Whether this replica lacks so much that a read or a proposal here would wait for long, even if it is not
    /// [behind](Self::is_behind) yet.
    pub fn is_far_behind(&self) -> bool {
        let lag = self.leader_commit.load(Ordering::Relaxed).saturating_sub(self.applied_index());
        self.is_receiving() || (lag > self.config.caught_up_lag && self.has_quorum())
    }

    /// Whether this replica is receiving the table of a snapshot.
    pub fn is_receiving(&self) -> bool {
        Arc::strong_count(&self.receiving) > 1
    }

    /// Whether the group has a leader that this replica does not hear or cannot reach.
    pub fn is_cut_off(&self) -> bool {
        self.lag.is_cut_off.load(Ordering::Relaxed)
    }

    /// The peers that are known to have every entry that is a few seconds old.
    pub fn current_peers(&self) -> BTreeSet<NodeId> {
        let required = self.lag.required_index.load(Ordering::Relaxed);
        self.lag.find_peers(|_, peer| peer.applied_index >= required)
    }

    /// The peers that claim to lead: usually one, and two for a moment after an election.
    pub fn leading_peers(&self) -> BTreeSet<NodeId> {
        self.lag.find_peers(|node, peer| peer.leader == Some(node))
    }

    /// The peers that should lead instead of this node: those in `preferred`, and the fit ones if this replica is
    /// behind or has a slow disk. A handover to a peer without a link to this node would fail.
    pub(crate) fn find_better_leaders(&self, preferred: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let is_unfit = self.is_behind() || self.write_latency.find_slow().is_some();
        self.lag.find_peers(|node, peer| {
            peer.leader == Some(self.member.node) && (preferred.contains(&node) || (is_unfit && peer.can_lead))
        })
    }

    /// A peer that reaches the leader, if this node does not.
    pub(crate) fn find_relay(&self, leader: NodeId) -> Option<NodeId> {
        if !self.reachability.is_unreachable(leader) {
            return None;
        }
        self.lag.find_peers(|node, peer| node != leader && peer.leader == Some(leader)).pop_first()
    }

    fn reachable_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| self.has_quorum() && !self.reachability.is_unreachable(*leader))
    }
}
