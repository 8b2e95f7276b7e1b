//! Who leads, and whether there is a quorum, as far as this node can tell.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use onrush_types::{NodeId, ReplicaReport, to_millis};
use openraft::{Instant as _, async_runtime::WatchReceiver as _};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{RaftGroup, StateMachine, raft_types::RaftMetrics};

/// This node's role in its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leadership {
    /// The leader, recently confirmed by a quorum.
    Leader,
    /// The leader by its own account, but not recently confirmed by a quorum.
    UnconfirmedLeader,
    /// A follower or learner of this leader.
    Follower(NodeId),
    /// No leader is known.
    NoLeader,
    /// openraft has stopped on this node.
    Stopped(String),
}

impl Leadership {
    pub(crate) fn from_metrics<S: StateMachine>(metrics: &RaftMetrics<S>, quorum_timeout: Duration) -> Self {
        if let Err(fatal) = &metrics.running_state {
            return Self::Stopped(fatal.to_string());
        }
        if metrics.state.is_leader() {
            let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
            let since_quorum = metrics.last_quorum_acked.map(|acked| acked.elapsed());
            let is_confirmed = since_quorum.is_some_and(|elapsed| elapsed < quorum_timeout);
            // A single voter is its own quorum and gets no acknowledgements.
            return if is_confirmed || voters == [metrics.id] { Self::Leader } else { Self::UnconfirmedLeader };
        }
        match metrics.current_leader {
            Some(leader) if leader != metrics.id => Self::Follower(NodeId(leader)),
            Some(_) | None => Self::NoLeader,
        }
    }
}

/// Where a proposal or a read is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaderRoute {
    Local,
    Remote(NodeId),
    Unknown,
    Stopped(String),
}

impl<S: StateMachine> RaftGroup<S> {
    /// This node's role, from openraft's latest metrics.
    pub fn leadership(&self) -> Leadership {
        // The borrow must end with this statement: openraft's core waits for it.
        Leadership::from_metrics(&self.raft.metrics().borrow_watched(), self.config.quorum_timeout())
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        match self.leadership() {
            Leadership::Leader => Some(self.member.node),
            Leadership::Follower(leader) => Some(leader),
            Leadership::UnconfirmedLeader | Leadership::NoLeader | Leadership::Stopped(_) => None,
        }
    }

    /// Whether proposals can succeed: this node is the confirmed leader, or had recent contact to one.
    pub fn has_quorum(&self) -> bool {
        match self.leadership() {
            Leadership::Leader => true,
            Leadership::Follower(_) => self.had_leader_contact(),
            Leadership::UnconfirmedLeader | Leadership::NoLeader | Leadership::Stopped(_) => false,
        }
    }

    /// Waits until there is a quorum; false after `limit`.
    pub async fn wait_for_quorum(&self, limit: Duration) -> bool {
        let mut contact = self.leader_contact.subscribe();
        let mut metrics = self.raft.metrics();
        let has_quorum = async {
            while !self.has_quorum() {
                tokio::select! {
                    changed = contact.changed() => if changed.is_err() { return },
                    changed = metrics.changed() => if changed.is_err() { return },
                }
            }
        };
        timeout(limit, has_quorum).await.is_ok()
    }

    /// Waits until this node has won an election. A quorum may not have confirmed that recently.
    pub async fn wait_until_elected(&self) {
        let mut role = self.raft.server_metrics();
        let has_stopped = role.wait_until(|role| role.state.is_leader()).await.is_err();
        if has_stopped {
            std::future::pending::<()>().await;
        }
    }

    /// The current term, which increases with each election.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// The current voters; during a membership change, those that are in both sets. Notifies on every change.
    pub fn voters(&self) -> watch::Receiver<Arc<BTreeSet<NodeId>>> {
        self.voters.subscribe()
    }

    /// The voters after the last complete change, for other groups to follow. Notifies on every change.
    pub fn settled_voters(&self) -> watch::Receiver<Arc<BTreeSet<NodeId>>> {
        self.settled_voters.subscribe()
    }

    /// What this replica knows about its group.
    pub fn report(&self) -> ReplicaReport {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = &metrics.membership_config;
        let to_nodes = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        ReplicaReport {
            group: self.member.group.0,
            leader: self.leader(),
            has_quorum: self.has_quorum(),
            voters: membership.membership().get_joint_config().iter().map(to_nodes).collect(),
            membership_index: membership.log_id().map_or(0, |id| id.index),
            applied_index: self.applied_index(),
            caught_up: self.find_caught_up(&metrics),
            snapshot_refusal: self.catch_up.recent_refusal(),
            term: metrics.current_term,
            is_behind: self.is_behind(),
            is_cut_off: self.is_cut_off(),
            slow_write_ms: self.write_latency.find_slow().map(to_millis),
        }
    }

    /// Whether a node's vote counts, even if only until a membership change is complete.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().any(|voter| voter == node.0)
    }

    /// Waits until this node's vote no longer counts; false after `limit`. The old voters are needed until a
    /// membership change is complete.
    pub async fn wait_until_not_voter(&self, limit: Duration) -> bool {
        let node = self.member.node.0;
        let mut metrics = self.raft.metrics();
        let not_voter = metrics.wait_until(|metrics| metrics.membership_config.voter_ids().all(|voter| voter != node));
        timeout(limit, not_voter).await.is_ok()
    }

    /// Stops this node from starting elections.
    pub fn stop_campaigning(&self) {
        *self.campaign_blocks.lock() += 1;
        self.raft.runtime_config().elect(false);
    }

    /// The vote on this node's disk: the term, the candidate, and whether it won. Votes are ordered by all three and
    /// never decrease. `None` before the first vote.
    #[cfg(any(test, feature = "test-util"))]
    pub fn vote(&self) -> Option<crate::Vote> {
        let vote = self.raft.metrics().borrow_watched().vote;
        (vote.leader_id.term > 0).then_some(vote)
    }

    /// The term of the last entry in this node's log.
    #[cfg(any(test, feature = "test-util"))]
    pub fn last_log_term(&self) -> Option<u64> {
        self.last_log().map(|last| last.leader_id.term)
    }

    /// Why a proposal finds no quorum, and what to do about it.
    pub fn no_quorum_reason(&self) -> String {
        let voters = self.voters.borrow().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match self.leadership() {
            Leadership::Stopped(why) => stopped_reason::<S>(&why),
            Leadership::Follower(leader) => {
                format!("node {leader}, the leader, does not answer; a majority of the voters ({voters}) must be up")
            }
            Leadership::Leader | Leadership::UnconfirmedLeader | Leadership::NoLeader => format!(
                "no quorum: a majority of the voters ({voters}) must be up and reach each other; try again then"
            ),
        }
    }

    /// Records that a leader's message was accepted.
    pub(crate) fn record_leader_contact(&self) {
        self.leader_contact.send_replace(Some(Instant::now()));
    }

    fn had_leader_contact(&self) -> bool {
        let timeout = self.config.leader_timeout();
        self.leader_contact.borrow().is_some_and(|last| last.elapsed() < timeout)
    }

    pub(crate) fn publish_voters(&self) {
        let membership = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        // During a change, both configurations must agree. Only members of both are certain to vote: to count new
        // voters early would call a cluster safe that still depends on its founder.
        let configs = membership.membership().get_joint_config();
        let is_in_all = |node: &u64| configs.iter().all(|config| config.contains(node));
        publish(&self.voters, membership.voter_ids().filter(is_in_all).map(NodeId).collect());
        publish(&self.settled_voters, configs.iter().take(1).flatten().copied().map(NodeId).collect());
    }

    /// Selects the node for the next attempt. `hint` is the leader that another node has named; it is used once.
    pub(crate) fn route_to_leader(&self, hint: &mut Option<NodeId>) -> LeaderRoute {
        let known_leader = match self.leadership() {
            Leadership::Leader if self.is_handing_over() => return LeaderRoute::Unknown,
            Leadership::Leader => return LeaderRoute::Local,
            Leadership::Stopped(why) => return LeaderRoute::Stopped(stopped_reason::<S>(&why)),
            Leadership::Follower(leader) => Some(leader),
            Leadership::UnconfirmedLeader | Leadership::NoLeader => None,
        };
        let hinted = hint.take().filter(|node| *node != self.member.node);
        let target = hinted.or(known_leader).or_else(|| self.next_voter());
        target.map_or(LeaderRoute::Unknown, LeaderRoute::Remote)
    }

    /// Another voter to ask while no leader is known, each in turn. It decides itself or names the leader.
    fn next_voter(&self) -> Option<NodeId> {
        let voters = self.voters.borrow().clone();
        let others: Vec<_> = voters.iter().filter(|node| **node != self.member.node).collect();
        let turn = self.next_probe.fetch_add(1, Ordering::Relaxed);
        others.get(turn.checked_rem(others.len())?).map(|node| **node)
    }
}

fn publish(known: &watch::Sender<Arc<BTreeSet<NodeId>>>, voters: BTreeSet<NodeId>) {
    known.send_if_modified(|known| {
        let changed = **known != voters;
        if changed {
            *known = Arc::new(voters);
        }
        changed
    });
}

pub(crate) fn stopped_reason<S: StateMachine>(why: &str) -> String {
    format!("the {} has stopped on this node: {why}", S::NAME)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use openraft::ServerState;
    use openraft_rt_tokio::TokioInstant;

    use super::*;
    use crate::counter::Counter;

    fn leader(voters: &[u64], millis_since_quorum_ack: Option<u64>) -> RaftMetrics<Counter> {
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.state = ServerState::Leader;
        metrics.current_leader = Some(1);
        let acked = |millis| (TokioInstant::now() - Duration::from_millis(millis)).into();
        metrics.last_quorum_acked = millis_since_quorum_ack.map(acked);
        let voters: BTreeSet<u64> = voters.iter().copied().collect();
        let membership = openraft::Membership::new_with_defaults(vec![voters], None);
        metrics.membership_config = Arc::new(openraft::StoredMembership::new(None, membership));
        metrics
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_needs_a_recent_confirmation_by_a_quorum() {
        let role = |metrics: &RaftMetrics<Counter>| Leadership::from_metrics(metrics, Duration::from_millis(800));
        assert_eq!(role(&leader(&[1, 2, 3], Some(700))), Leadership::Leader);
        assert_eq!(role(&leader(&[1, 2, 3], Some(900))), Leadership::UnconfirmedLeader);
        assert_eq!(role(&leader(&[1, 2, 3], None)), Leadership::UnconfirmedLeader, "just elected");
        assert_eq!(role(&leader(&[1], None)), Leadership::Leader, "its own quorum");
    }

    #[test]
    fn a_follower_names_its_leader_and_never_itself() {
        let role = |metrics: &RaftMetrics<Counter>| Leadership::from_metrics(metrics, Duration::ZERO);
        let mut metrics = RaftMetrics::new_initial(1);
        assert_eq!(role(&metrics), Leadership::NoLeader);
        metrics.current_leader = Some(2);
        assert_eq!(role(&metrics), Leadership::Follower(NodeId(2)));
        metrics.current_leader = Some(1);
        assert_eq!(role(&metrics), Leadership::NoLeader);
        metrics.running_state = Err(openraft::errors::Fatal::Stopped);
        assert_matches!(role(&metrics), Leadership::Stopped(_));
    }
}
