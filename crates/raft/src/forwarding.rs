//! Proposals and reads through the leader on another node. A node that hears the leader but cannot reach it sends them
//! through a peer.

use bytes::Bytes;
use onrush_types::{NodeId, to_millis};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::Status;

use crate::{
    RaftGroup, StateMachine,
    messages::{CommitRequest, ReadIndexRequest, catalog_client::CatalogClient},
    pending_proposal::CommittedBatch,
    status::CallFailure,
};

impl<S: StateMachine> RaftGroup<S> {
    /// Sends a proposal to the leader, which decides or refuses it, but does not forward it again. It refuses one that
    /// arrives after `expiry`, when the first of its callers gives up.
    pub(crate) async fn forward_proposal(
        &self,
        leader: NodeId,
        commands: &[S::Command],
        expiry: Instant,
        deadline: Instant,
    ) -> Result<CommittedBatch<S>, CallFailure> {
        let recipient = self.find_relay(leader).unwrap_or(leader);
        let channel = self.network.channel(recipient).map_err(|status| CallFailure::not_sent(status.message()))?;
        let client = CatalogClient::new(channel).max_decoding_message_size(self.config.max_message_bytes());
        let due = deadline.min(Instant::now() + self.config.forward_timeout);
        // A relay may keep the commands until its time is over, and has to pass their expiry on to the leader.
        let decided_by = if recipient == leader { deadline } else { expiry };
        let request = CommitRequest {
            commands: commands.iter().map(|command| Bytes::from(S::encode_command(command))).collect(),
            timeout_ms: to_millis(decided_by.saturating_duration_since(Instant::now())),
            group: self.member.group.0,
            relay: recipient != leader,
        };
        let send = self.proposals.leader_clocks.send(recipient, expiry.min(due), move |dated| {
            let mut client = client.clone();
            let request = dated.map(|()| request.clone());
            async move { client.commit(request).await }
        });
        let reply = tokio::select! {
            biased;
            reply = send => reply.map_err(|status| self.classify_failure(&status))?.into_inner(),
            _ = timeout_at(deadline, self.wait_until_lost(leader, due)) => {
                return Err(CallFailure::Unknown { why: no_reply(leader) });
            }
        };
        let outcomes: Result<Vec<_>, _> = reply.outcomes.into_iter().map(S::decode_outcome).collect();
        match outcomes {
            Ok(outcomes) if outcomes.len() == commands.len() => Ok(CommittedBatch { outcomes, index: reply.index }),
            Ok(_) => {
                Err(CallFailure::Unknown { why: format!("node {leader} replied with another number of outcomes") })
            }
            Err(error) => Err(CallFailure::Unknown { why: format!("invalid reply of node {leader}: {error}") }),
        }
    }

    /// Waits until `due`, and then for as long as this node is in contact with the leader. Another attempt would only
    /// add to the work of slow disks.
    async fn wait_until_lost(&self, leader: NodeId, due: Instant) {
        sleep_until(due).await;
        while self.leader() == Some(leader) && self.has_quorum() && !self.is_cut_off() {
            sleep(self.config.heartbeat).await;
        }
    }

    /// Asks the leader for the index that a linearizable read must have applied.
    pub(crate) async fn request_read_index(&self, leader: NodeId, deadline: Instant) -> Result<u64, CallFailure> {
        let recipient = self.find_relay(leader).unwrap_or(leader);
        let channel = self.network.channel(recipient).map_err(|status| CallFailure::not_sent(status.message()))?;
        let deadline = deadline.min(Instant::now() + self.config.forward_timeout);
        let request = ReadIndexRequest { group: self.member.group.0, relay: recipient != leader };
        match timeout_at(deadline, CatalogClient::new(channel).read_index(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().index),
            Ok(Err(status)) => Err(self.classify_failure(&status)),
            Err(_) => Err(CallFailure::not_sent(&no_reply(leader))),
        }
    }

    fn classify_failure(&self, status: &Status) -> CallFailure {
        if self.network.is_removal_refusal(status) {
            self.removed.send_replace(true);
        }
        CallFailure::classify(status, &*self.network)
    }
}

fn no_reply(leader: NodeId) -> String {
    format!("node {leader}, the leader, did not answer in time")
}
