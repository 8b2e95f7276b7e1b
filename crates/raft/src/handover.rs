//! Leadership transfer (Ongaro's dissertation, 3.10). openraft's own needs messages that the previous release
//! does not know.
//!
//! The leader stops proposing and sending heartbeats, waits until its successor has the whole log, and asks it to
//! campaign. A node refuses its vote while a leader's lease is valid. Among three voters the leader's own vote is
//! enough; with more, the leader first lets the followers' leases run out. A refused campaign would start an ordinary
//! election, which the same leader may win again and again.

use std::sync::atomic::Ordering;

use onrush_types::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::timeout;

use crate::{
    RaftGroup, StateMachine, describe_status,
    messages::{CampaignRequest, raft_client::RaftClient},
    raft_types::RaftMetrics,
};

/// The time limit for the election, in multiples of the longest election timeout: a lease, a timeout and a spare.
const ELECTION_TIMEOUTS: u32 = 3;

/// Suspends the leader's proposals, reads and heartbeats while it exists.
struct SuspendedLeader<'a, S: StateMachine>(&'a RaftGroup<S>);

impl<'a, S: StateMachine> SuspendedLeader<'a, S> {
    fn new(group: &'a RaftGroup<S>) -> Self {
        group.is_handing_over.store(true, Ordering::Relaxed);
        group.raft.runtime_config().heartbeat(false);
        Self(group)
    }
}

impl<S: StateMachine> Drop for SuspendedLeader<'_, S> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
        self.0.is_handing_over.store(false, Ordering::Relaxed);
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Returns once this node no longer leads. After an error it leads on.
    pub(crate) async fn hand_over(&self, successor: NodeId) -> Result<(), String> {
        let _suspended = SuspendedLeader::new(self);
        let mut metrics = self.raft.metrics();

        // The metrics lack the proposals that wait in openraft's inbox, for long if the disk is slow.
        let last = self.raft.with_raft_state(|state| state.log_ids.last().copied()).await;
        let last = last.map_err(|fatal| fatal.to_string())?;
        let has_whole_log = |metrics: &RaftMetrics<S>| {
            let matched = metrics.replication.as_ref().and_then(|followers| *followers.get(&successor.0)?);
            !metrics.state.is_leader() || matched >= last
        };
        if timeout(self.config.election_max, metrics.wait_until(has_whole_log)).await.is_err() {
            return Err(format!("node {successor} lacks the end of the log"));
        }

        let election = async {
            if self.needs_votes_of_followers() {
                let leases =
                    timeout(self.config.election_max, metrics.wait_until(|metrics| !metrics.state.is_leader()));
                // An error means that the leases have run out.
                drop(leases.await);
            }
            if metrics.borrow_watched().state.is_leader() {
                self.request_campaign(successor).await?;
            }
            let stepped_down = metrics.wait_until(|metrics| !metrics.state.is_leader()).await;
            stepped_down.map(drop).map_err(|_| "Raft has stopped".to_owned())
        };
        let elected = timeout(self.config.election_max * ELECTION_TIMEOUTS, election).await;
        elected.unwrap_or_else(|_| Err("no other node was elected in time".to_owned()))
    }

    /// Whether the votes of a successor and of this node are not a majority.
    fn needs_votes_of_followers(&self) -> bool {
        let voters = self.voters.borrow();
        let votes = 1 + usize::from(voters.contains(&self.member.node));
        votes * 2 <= voters.len()
    }

    async fn request_campaign(&self, successor: NodeId) -> Result<(), String> {
        let request = async {
            let channel = self.network.authenticated_channel(successor).await?;
            RaftClient::new(channel).campaign(CampaignRequest { group: self.member.group.0, term: self.term() }).await
        };
        request.await.map(drop).map_err(|status| describe_status(&status))
    }

    /// Whether this node is transferring its leadership, and so must neither propose nor confirm reads.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.is_handing_over.load(Ordering::Relaxed)
    }
}
