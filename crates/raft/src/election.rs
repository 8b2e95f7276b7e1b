//! A voter that refuses a candidate for its shorter log campaigns itself, and at once.

use openraft::{ServerState, async_runtime::WatchReceiver as _, errors::RaftError};

use crate::{
    RaftGroup, StateMachine,
    raft_types::{RaftHandle, TypeConfig, VoteReply, VoteRequest},
};

impl<S: StateMachine> RaftGroup<S> {
    /// Answers a candidate, and campaigns instead of one that cannot win.
    pub(crate) async fn answer_candidate(
        &self,
        mut request: VoteRequest<S>,
    ) -> Result<VoteReply<S>, RaftError<TypeConfig<S>>> {
        if self.is_handing_over() {
            // Waives this leader's own lease.
            request.leadership_transfer_from = Some(self.raft.metrics().borrow_watched().vote);
        }
        let reply = self.raft.vote(request.clone()).await?;
        if !reply.vote_granted && reply.last_log_id > request.last_log_id {
            let raft = self.raft.clone();
            let with_equal_log = VoteRequest::new(request.vote, reply.last_log_id);
            self.tasks.spawn(async move {
                if let Err(error) = campaign_instead::<S>(&raft, with_equal_log).await {
                    tracing::debug!(%error, "campaign failed, openraft has stopped");
                }
            });
        }
        Ok(reply)
    }
}

/// Without this, there is no leader until this node's own election timeout, since the candidate cannot win.
///
/// `with_equal_log` is the candidate's request as if its log were as long as this node's. A Raft node adopts a higher
/// term from every request (Ongaro and Ousterhout 2014, section 5.1). openraft does not adopt it from requests that it
/// refuses, and a campaign in a lower term than the candidate's would fail. So this node votes for the candidate
/// without telling it. While a leader's lease is valid, that vote is refused as well, and the leader stays.
async fn campaign_instead<S: StateMachine>(
    raft: &RaftHandle<S>,
    with_equal_log: VoteRequest<S>,
) -> Result<(), RaftError<TypeConfig<S>>> {
    // The followers of a leader refuse a campaign that begins too early.
    if raft.metrics().borrow_watched().state != ServerState::Leader && raft.vote(with_equal_log).await?.vote_granted {
        raft.trigger().elect(false).await.map_err(RaftError::Fatal)?;
    }
    Ok(())
}
