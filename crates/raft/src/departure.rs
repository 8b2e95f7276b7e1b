//! The departure of a member from its group, after which it may delete its state.
//!
//! A node that deletes its log and its vote forgets its promises, and may be added to the group again later under the
//! same id. A member that has missed the departure still counts it as a voter, and the two could form a majority of
//! the old voters. So the node keeps one log id from after its departure. It follows no leader and votes for no
//! candidate that is older than that id, and it does not campaign before its own log has reached it.

use std::{fmt, str::FromStr};

use onrush_types::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::{
    LeaderId, LogId, LogPosition, RaftGroup, StateMachine, Vote,
    linearizable_read::ReadIndexFailure,
    messages::{MembersReply, ReadIndexRequest, catalog_client::CatalogClient},
    records::{ProtobufRecord as _, read_required},
    status::CallFailure,
};

/// A committed log entry at which a node was not a member of its group. Written `TERM NODE INDEX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Departure(LogId);

impl Departure {
    /// How far a disk with this departure counts as being, so that peers do not take the deletion for a rollback.
    pub fn raise(self, position: LogPosition) -> LogPosition {
        let vote = Vote::new_committed(self.0.leader_id.term, self.0.leader_id.node_id);
        let vote = if position.vote > Some(vote) { position.vote } else { Some(vote) };
        LogPosition { vote, last_log: position.last_log.max(Some(self.0)) }
    }

    /// Whether a log that ends here lacks the departure.
    pub(crate) fn is_after_log(self, last_log: Option<LogId>) -> bool {
        last_log < Some(self.0)
    }

    /// Whether a leader with this vote was replaced before the departure.
    pub(crate) fn is_after_leader(self, vote: &Vote) -> bool {
        vote.leader_id < self.0.leader_id
    }
}

impl fmt::Display for Departure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.0.leader_id.term, self.0.leader_id.node_id, self.0.index)
    }
}

impl FromStr for Departure {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers: Result<Vec<u64>, _> = text.split_whitespace().map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[term, node, index]) => Ok(Self(LogId::new(LeaderId { term, node_id: node }, index))),
            Ok(_) | Err(_) => Err(format!("invalid departure {text:?}: expected TERM NODE INDEX")),
        }
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Asks the leader whether this node has left the group. `peers` are tried in order, and so are the leaders that
    /// they name. None if this node is a member, or if no leader answers.
    pub async fn confirm_departure(&self, peers: &[NodeId]) -> Option<Departure> {
        for peer in peers {
            let mut reply = self.request_members(*peer).await;
            if let Err(CallFailure::NotProcessed { leader: Some(leader), .. }) = reply {
                reply = self.request_members(leader).await;
            }
            if let Ok(MembersReply { nodes, applied }) = reply {
                let applied = read_required(applied, "MembersReply", "applied").ok()?;
                return (!nodes.contains(&self.member.node.0)).then_some(Departure(applied));
            }
        }
        None
    }

    async fn request_members(&self, peer: NodeId) -> Result<MembersReply, CallFailure> {
        let channel = self.network.channel(peer).map_err(|status| CallFailure::not_sent(status.message()))?;
        let request = ReadIndexRequest { group: self.member.group.0, relay: false };
        let reply = timeout(self.config.forward_timeout, CatalogClient::new(channel).members(request)).await;
        let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
        reply.map(tonic::Response::into_inner).map_err(|status| CallFailure::classify(&status, &*self.network))
    }

    /// The committed members, as of a moment after this call.
    pub(crate) async fn read_members_as_leader(&self) -> Result<MembersReply, ReadIndexFailure> {
        let index = self.read_index_as_leader().await?;
        let mut metrics = self.raft.metrics();
        let is_committed = |metrics: &crate::raft_types::RaftMetrics<S>| {
            metrics.last_applied.is_some_and(|applied| applied.index >= index)
                && metrics.last_applied >= *metrics.membership_config.log_id()
        };
        let deadline = Instant::now() + self.config.forward_timeout;
        let Ok(Ok(metrics)) = tokio::time::timeout_at(deadline, metrics.wait_until(is_committed)).await else {
            return Err(ReadIndexFailure::Unconfirmed("the membership is changing".to_owned()));
        };
        let nodes = metrics.membership_config.nodes().map(|(id, _)| *id).collect();
        Ok(MembersReply { nodes, applied: metrics.last_applied.map(|id| id.to_message()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_departure_reads_back_and_raises_only_older_positions() {
        let departure: Departure = "5 2 90\n".parse().unwrap();
        assert_eq!(departure.to_string(), "5 2 90");
        assert!("5 2".parse::<Departure>().is_err() && "".parse::<Departure>().is_err());

        let raised = departure.raise(LogPosition::default());
        assert_eq!(raised, LogPosition { vote: Some(Vote::new_committed(5, 2)), last_log: Some(departure.0) });
        let later = LogPosition {
            vote: Some(Vote::new(6, 1)),
            last_log: Some(LogId::new(LeaderId { term: 5, node_id: 2 }, 91)),
        };
        assert_eq!(departure.raise(later), later);
    }
}
