//! Whether a peer's disk lacks votes or entries that the peer has acknowledged: it is a copy, or was set back to an
//! older state.
//!
//! The position of a disk never decreases, so what a peer has shown once holds in all later terms.

use std::{collections::BTreeMap, fmt, sync::Arc};

use onrush_types::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;

use crate::{
    RaftGroup, StateMachine,
    raft_types::{AppendRequest, LogId, Membership, RaftMetrics, Vote},
};

/// How far a disk is. The vote is compared first, because a later leader may truncate the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Default)]
pub struct LogPosition {
    /// The latest vote.
    pub vote: Option<Vote>,
    /// The last log entry.
    pub last_log: Option<LogId>,
}

impl LogPosition {
    /// The minimum for the sender of a request, and for a follower that has accepted it.
    pub(crate) fn of_append<S: StateMachine>(request: &AppendRequest<S>) -> Self {
        Self { vote: Some(request.vote), last_log: request.last_log_id() }
    }
}

/// What each member has shown this process about its disk. openraft forgets it at each election.
#[derive(Debug, Default)]
pub(crate) struct PeerPromises(Mutex<BTreeMap<NodeId, Promise>>);

#[derive(Debug, Clone, Copy, Default)]
struct Promise {
    /// The most that the peer has acknowledged as a follower, or sent as a leader.
    position: LogPosition,
    /// Its latest vote for this node.
    granted: Option<Vote>,
}

impl PeerPromises {
    /// A position without an entry does not count: a node that never got one leaves without a departure.
    pub(crate) fn record(&self, peer: NodeId, position: LogPosition) {
        let mut promises = self.0.lock();
        let promise = promises.entry(peer).or_default();
        if position.last_log.is_some() && position > promise.position {
            promise.position = position;
        }
    }

    pub(crate) fn record_vote(&self, peer: NodeId, vote: Vote) {
        let mut promises = self.0.lock();
        let promise = promises.entry(peer).or_default();
        if Some(vote) > promise.granted {
            promise.granted = Some(vote);
        }
    }

    /// Records what this node's own disk shows about the leader that it followed before its start.
    pub(crate) fn record_last_leader(&self, own: LogPosition) {
        let Some(vote) = own.vote.filter(|vote| vote.committed) else { return };
        let last_log = own.last_log.filter(|last| last.leader_id == vote.leader_id);
        self.0.lock().entry(NodeId(vote.leader_id.node_id)).or_default().position = LogPosition { last_log, ..own };
    }

    pub(crate) fn retain_members(&self, membership: &Membership) {
        self.0.lock().retain(|peer, _| membership.get_node(&peer.0).is_some());
    }

    fn is_broken<S: StateMachine>(&self, peer: NodeId, found: &LogPosition, metrics: &RaftMetrics<S>) -> bool {
        let Some(promise) = self.0.lock().get(&peer).copied() else { return false };
        // A node that has left the group may have deleted its vote. Only a leader knows the current voters, so a lost
        // election does not count.
        let granted = promise.granted.filter(|vote| vote.leader_id == metrics.vote.leader_id);
        let is_voter = metrics.membership_config.membership().voter_ids().any(|id| id == peer.0);
        *found < promise.position || (metrics.state.is_leader() && is_voter && found.vote < granted)
    }
}

/// Detects peers whose disk was set back.
#[derive(Clone)]
pub struct RollbackDetector(Arc<PromiseCheck>);

type PromiseCheck = dyn Fn(NodeId, &LogPosition) -> bool + Send + Sync;

impl RollbackDetector {
    /// Whether `peer` started from a disk at `found` although it had acknowledged more to this node.
    pub fn has_rolled_back(&self, peer: NodeId, found: &LogPosition) -> bool {
        (self.0)(peer, found)
    }
}

impl fmt::Debug for RollbackDetector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RollbackDetector")
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Compares what peers have on disk with what they have acknowledged.
    pub fn rollback_detector(&self) -> RollbackDetector {
        let metrics = self.raft.metrics();
        let promises = Arc::clone(&self.promises);
        RollbackDetector(Arc::new(move |peer, found| promises.is_broken(peer, found, &metrics.borrow_watched())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Departure, counter::Counter, raft_types::LeaderId};

    const PEER: NodeId = NodeId(3);

    /// With a vote for node 3, and a log that it has written.
    fn position(term: u64, log_term: u64, index: u64) -> LogPosition {
        let last_log = Some(LogId::new(LeaderId { term: log_term, node_id: PEER.0 }, index));
        LogPosition { vote: Some(Vote::new_committed(term, PEER.0)), last_log }
    }

    fn is_refused(promises: &PeerPromises, found: LogPosition) -> bool {
        promises.is_broken(PEER, &found, &RaftMetrics::<Counter>::new_initial(1))
    }

    #[test]
    fn a_disk_must_have_the_highest_position_that_its_node_has_shown() {
        let promises = PeerPromises::default();
        assert!(!is_refused(&promises, position(4, 4, 7)), "it was away");
        promises.record(PEER, position(5, 5, 9));
        promises.record(PEER, position(5, 5, 8));

        assert!(is_refused(&promises, position(4, 4, 12)));
        assert!(is_refused(&promises, position(5, 5, 8)));
        assert!(!is_refused(&promises, position(5, 5, 9)));
        assert!(!is_refused(&promises, position(6, 5, 8)), "a later leader has truncated its log");
    }

    #[test]
    fn a_node_that_has_left_the_group_is_accepted_by_one_that_has_missed_that() {
        let promises = PeerPromises::default();
        promises.record(PEER, position(5, 5, 9));
        promises.record_vote(PEER, Vote::new(8, 1));

        let departure: Departure = "5 3 10".parse().unwrap();
        assert!(!is_refused(&promises, departure.raise(LogPosition::default())));
        assert!(is_refused(&promises, LogPosition::default()));
    }

    #[test]
    fn a_restarted_follower_knows_only_the_entries_that_its_leader_has_written() {
        let promises = PeerPromises::default();
        promises.record_last_leader(position(5, 5, 9));
        assert!(is_refused(&promises, position(5, 5, 8)));

        promises.record_last_leader(position(5, 4, 9));
        assert!(is_refused(&promises, position(4, 4, 9)));
        assert!(!is_refused(&promises, position(5, 4, 8)));
    }
}
