//! Finds a leader that its followers cannot reach.
//!
//! Raft's own messages all go from the leader to the followers, so a leader whose port is blocked keeps its quorum,
//! while no other node can send it a proposal or a read. Voters therefore ping their leader, and report a failure in
//! their replies. A leader that a majority cannot reach hands over.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use onrush_types::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::{
    Leadership, RaftGroup, StateMachine,
    messages::{Empty, catalog_client::CatalogClient},
};

const PING_INTERVAL: Duration = Duration::from_secs(1);

/// After this many failed pings in a row, a leader counts as unreachable.
const MAX_FAILED_PINGS: u32 = 3;

/// Learners ping only in groups with at most this many members. All nodes of a cluster are members of its catalog.
const MAX_PINGING_MEMBERS: usize = 16;

#[derive(Default)]
pub(crate) struct Reachability {
    /// As a follower: the leader that this node cannot reach.
    unreachable_leader: Mutex<Option<NodeId>>,
    /// As the leader: the followers that cannot reach this node.
    blocked_followers: Mutex<BTreeSet<NodeId>>,
}

impl Reachability {
    pub(crate) fn is_unreachable(&self, leader: NodeId) -> bool {
        *self.unreachable_leader.lock() == Some(leader)
    }

    /// Records what a follower has reported in its latest reply.
    pub(crate) fn record_follower(&self, follower: NodeId, is_blocked: bool) {
        let mut blocked = self.blocked_followers.lock();
        if is_blocked {
            blocked.insert(follower);
        } else {
            blocked.remove(&follower);
        }
    }

    pub(crate) fn forget_followers(&self) {
        self.blocked_followers.lock().clear();
    }

    pub(crate) fn is_unreachable_for_most(&self, voters: &BTreeSet<NodeId>) -> bool {
        self.blocked_followers.lock().intersection(voters).count() * 2 > voters.len()
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// The leader whose heartbeats arrive here, while this node's requests do not reach it.
    pub fn unreachable_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| self.reachability.is_unreachable(*leader))
    }

    /// Pings the leader while this node gets its heartbeats.
    pub(crate) async fn watch_leader(&self) -> Infallible {
        let mut previous_leader = None;
        let mut failures = 0;
        loop {
            sleep(PING_INTERVAL).await;
            let leader = match self.leadership() {
                Leadership::Follower(leader) if self.has_quorum() && self.should_ping() => Some(leader),
                _ => None,
            };
            if leader != previous_leader {
                previous_leader = leader;
                failures = 0;
            }
            if let Some(leader) = leader {
                failures = if self.ping(leader).await { 0 } else { failures + 1 };
            }

            if failures == MAX_FAILED_PINGS {
                warn!(state = S::NAME, ?leader, "leader sends heartbeats, but its peer port cannot be reached");
            }
            *self.reachability.unreachable_leader.lock() = leader.filter(|_| failures >= MAX_FAILED_PINGS);
        }
    }

    fn should_ping(&self) -> bool {
        let members = self.raft.metrics().borrow_watched().membership_config.membership().nodes().count();
        members <= MAX_PINGING_MEMBERS || self.is_voter(self.member.node)
    }

    async fn ping(&self, leader: NodeId) -> bool {
        let Ok(channel) = self.network.channel(leader) else { return false };
        let limit = PING_INTERVAL.max(self.config.election_max);
        matches!(timeout(limit, CatalogClient::new(channel).ping(Empty {})).await, Ok(Ok(_)))
    }
}
