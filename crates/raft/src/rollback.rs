//! Whether a peer's disk lacks votes or entries that the peer has acknowledged: it is a copy, or was set back to an
//! older state.

use std::{collections::BTreeSet, sync::Arc};

use onrush_types::NodeId;
use openraft::metrics::RaftDataMetrics;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::raft_types::{LogId, RaftMetrics, Vote};

/// How far a disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogPosition {
    /// The latest vote.
    pub vote: Option<Vote>,
    /// The last log entry.
    pub last_log: Option<LogId>,
}

/// The peers that have voted for this node in its latest election. openraft does not report them.
#[derive(Debug, Default)]
pub(crate) struct GrantedVotes {
    vote: Vote,
    voters: BTreeSet<NodeId>,
}

impl GrantedVotes {
    pub(crate) fn record(&mut self, voter: NodeId, vote: Vote) {
        if vote > self.vote {
            *self = Self { vote, voters: BTreeSet::new() };
        }
        if vote == self.vote {
            self.voters.insert(voter);
        }
    }

    /// A node that has left the group may have deleted its vote. Only a leader knows the current voters, so a lost
    /// election does not count.
    fn is_forgotten(&self, voter: NodeId, found: &LogPosition, metrics: &RaftMetrics) -> bool {
        let has_won = metrics.state.is_leader() && metrics.vote.leader_id == self.vote.leader_id;
        let is_voter = metrics.membership_config.membership().voter_ids().any(|id| id == voter.0);
        has_won && is_voter && self.voters.contains(&voter) && found.vote < Some(self.vote)
    }
}

/// Detects peers whose disk was set back.
#[derive(Debug, Clone)]
pub struct RollbackDetector {
    metrics: watch::Receiver<RaftMetrics>,
    log: watch::Receiver<RaftDataMetrics<u64>>,
    granted_votes: Arc<Mutex<GrantedVotes>>,
}

impl RollbackDetector {
    pub(crate) fn new(
        metrics: watch::Receiver<RaftMetrics>,
        log: watch::Receiver<RaftDataMetrics<u64>>,
        granted_votes: Arc<Mutex<GrantedVotes>>,
    ) -> Self {
        Self { metrics, log, granted_votes }
    }

    /// Whether `peer` started from a disk at `found` although it had acknowledged more to this node.
    pub fn has_rolled_back(&self, peer: NodeId, found: &LogPosition) -> bool {
        let last_log = self.log.borrow().last_log;
        let metrics = self.metrics.borrow();
        lacks_acknowledged(peer, found, &metrics, last_log)
            || self.granted_votes.lock().is_forgotten(peer, found, &metrics)
    }
}

/// Compares the peer's position with the votes and entries that it has acknowledged to this leader, or that it has
/// sent here as a leader. A node that has followed a later leader since then may have dropped entries legitimately.
fn lacks_acknowledged(peer: NodeId, found: &LogPosition, metrics: &RaftMetrics, last_log: Option<LogId>) -> bool {
    let vote = Some(metrics.vote);
    let is_leader = metrics.state.is_leader();
    let acknowledged = if is_leader {
        metrics.replication.as_ref().and_then(|followers| followers.get(&peer.0).copied().flatten())
    } else {
        last_log.filter(|last| last.leader_id.node_id == peer.0)
    };
    let was_leader = metrics.vote.committed && metrics.vote.leader_id.node_id == peer.0;
    let has_acknowledged_vote = was_leader || (is_leader && acknowledged.is_some());
    has_acknowledged_vote && (found.vote < vote || (found.vote == vote && found.last_log < acknowledged))
}

#[cfg(test)]
mod tests {
    use openraft::ServerState;

    use super::*;
    use crate::raft_types::LeaderId;

    const PEER: NodeId = NodeId(3);

    fn entry(term: u64, leader: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(LeaderId::new(term, leader), index))
    }

    #[test]
    fn a_leader_detects_a_follower_without_acknowledged_entries() {
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.state = ServerState::Leader;
        metrics.vote = Vote::new_committed(5, 1);
        let lacks = |vote, last_log, metrics: &RaftMetrics| {
            lacks_acknowledged(PEER, &LogPosition { vote: Some(vote), last_log }, metrics, None)
        };
        assert!(!lacks(Vote::new_committed(4, 2), entry(4, 2, 7), &metrics), "it was away during this term");
        metrics.replication = Some([(3, entry(5, 1, 9))].into());
        assert!(lacks(Vote::new_committed(4, 2), entry(4, 2, 7), &metrics));
        assert!(lacks(Vote::new_committed(5, 1), entry(5, 1, 8), &metrics));
        assert!(!lacks(Vote::new_committed(5, 1), entry(5, 1, 9), &metrics));
        assert!(!lacks(Vote::new_committed(6, 2), entry(5, 1, 8), &metrics), "a later leader has truncated its log");
    }

    #[test]
    fn a_follower_detects_a_former_leader_without_entries_that_it_has_sent() {
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.state = ServerState::Follower;
        metrics.vote = Vote::new_committed(5, 3);
        let lacks = |vote, last_log| {
            lacks_acknowledged(PEER, &LogPosition { vote: Some(vote), last_log }, &metrics, entry(5, 3, 9))
        };
        assert!(lacks(Vote::new_committed(4, 3), entry(4, 3, 9)));
        assert!(lacks(Vote::new_committed(5, 3), entry(5, 3, 8)));
        assert!(!lacks(Vote::new_committed(5, 3), entry(5, 3, 10)));
    }
}
