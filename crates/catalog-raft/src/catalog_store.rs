//! [`CatalogStore`] over Raft: writes and linearizable reads of the catalog.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_catalog::{Catalog, CatalogStore, CommitError, Committed, Outcome, Proposal};
use onrush_raft::ProposeError;
use onrush_types::{Code, CodedError, Revision};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::Consensus;

#[async_trait]
impl CatalogStore for Consensus {
    async fn commit(&self, proposal: Proposal, timeout: Duration) -> Result<Committed, CommitError> {
        let deadline = Instant::now() + timeout.min(self.config.longest_wait);
        if !proposal.command.is_allowed_before_conversion() {
            self.wait_until_converted(timeout / 2).await.map_err(CommitError::Unavailable)?;
        }
        if let Some(committed) = self.answer_locally(&proposal) {
            return Ok(committed);
        }
        if let Err(refusal) = self.check_catalog_size(&proposal).await {
            let revision = self.catalog.borrow().revision;
            return Ok(Committed::new(revision, Outcome::Refused(refusal)));
        }
        let committed = self.group.propose(vec![proposal], deadline).await;
        let committed = committed.map_err(|failure| to_commit_error(failure.error))?;
        let [outcome] = <[Committed; 1]>::try_from(committed.outcomes).map_err(|_| {
            CommitError::Internal("a log entry has another number of outcomes than proposals".to_owned())
        })?;
        if self.group.wait_until_applied(committed.index, deadline).await {
            return Ok(outcome);
        }
        Err(CommitError::OutcomeUnknown(format!(
            "the cluster has committed the change (entry {}), but this node has not applied it in time",
            committed.index
        )))
    }

    async fn check_limits(&self, proposal: &Proposal) -> Result<(), CodedError> {
        self.check_proposal_size(proposal)?;
        self.check_catalog_size(proposal).await
    }

    async fn fresh(&self, timeout: Duration) -> Result<Arc<Catalog>, CommitError> {
        let deadline = Instant::now() + timeout.min(self.config.longest_wait);
        self.group.read(deadline).await.map_err(to_commit_error)
    }

    fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.catalog.clone()
    }
}

impl Consensus {
    /// The outcome of a proposal that needs no agreement: it was answered before, the cluster version does not allow
    /// it yet, it is too large, or it violates a rule whatever the catalog contains. Other refusals depend on a
    /// catalog that may be newer elsewhere.
    fn answer_locally(&self, proposal: &Proposal) -> Option<Committed> {
        let catalog = self.catalog.borrow().clone();
        if let Some(first) = catalog.requests.get(&proposal.request) {
            return Some(first.clone());
        }
        let refusal = if let Err(refusal) = catalog.allows(&proposal.command) {
            Some(refusal)
        } else if let Err(refusal) = self.check_proposal_size(proposal) {
            Some(refusal)
        } else {
            match catalog.preview(proposal).outcome {
                Outcome::Refused(refusal) if refusal.code == Code::BadRequest => Some(refusal),
                Outcome::Done
                | Outcome::NodeAllocated(_)
                | Outcome::FunctionPut { .. }
                | Outcome::Published { .. }
                | Outcome::AliasPut { .. }
                | Outcome::RoutePut { .. }
                | Outcome::Refused(_) => None,
            }
        };
        refusal.map(|refusal| Committed::new(catalog.revision, Outcome::Refused(refusal)))
    }

    /// Waits until this node's catalog has this revision. Returns the revision that it has then, which is lower after
    /// `limit`.
    pub async fn await_revision(&self, revision: Revision, limit: Duration) -> Revision {
        let mut catalog = self.catalog.clone();
        // The caller compares the revisions.
        let _reached = timeout(limit, catalog.wait_for(|catalog| catalog.revision >= revision)).await.is_ok();
        self.catalog.borrow().revision
    }
}

fn to_commit_error(error: ProposeError) -> CommitError {
    match error {
        ProposeError::Unavailable(why) => CommitError::Unavailable(why),
        ProposeError::Overloaded(why) => CommitError::Overloaded(why),
        ProposeError::OutcomeUnknown(why) => CommitError::OutcomeUnknown(why),
        ProposeError::Internal(why) => CommitError::Internal(why),
    }
}
