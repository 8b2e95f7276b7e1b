//! The one path of every change of the catalog, whichever API has asked for it.
//!
//! 1. [`Change`] names the request by its id and by a fingerprint of what the client has sent.
//! 2. A repeated request gets its first outcome, and another request with the same id is refused.
//! 3. The work runs in a task of its own, so that it has its record in the audit log and is never half done.
//! 4. The command is proposed only while the client waits, and after a leader has answered.
//! 5. The reply is made from the outcome, not from what later changes have left.

mod successors; // programs start before calls move to them

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use onrush_catalog::{Catalog, ClientRequest, Command, Committed, Proposal, SeenFunction};
use onrush_proto::catalog::encode_command;
use onrush_types::{Code, Digest, Feature, NodeId, RequestId, Revision};
use sha2::{Digest as _, Sha256};
use tokio_util::sync::CancellationToken;

use super::{lost_outcome, tokens::spare_other_tokens};
use crate::{
    Api, ApiError,
    access::as_caller,
    audit::{self, AuditedChange},
};

tokio::task_local! {
    /// The fingerprint of a frontend's request, whose commands depend on the catalog that it has read.
    static SENT: Digest;
}

/// A request that changes the catalog.
#[derive(Debug, Clone)]
pub(super) struct Change {
    pub(super) id: RequestId,
    /// The first one is stored, and each of them identifies a repetition.
    pub(super) fingerprints: Vec<Digest>,
    /// The functions that must not be deployed or removed before the commit.
    pub(super) seen: Vec<SeenFunction>,
    /// What a repeated reply needs beside the catalog.
    pub(super) summary: String,
    abandoned: CancellationToken,
}

impl Change {
    /// A request whose client has sent these parts.
    pub(super) fn new(id: RequestId, parts: &[&[u8]]) -> Self {
        let fingerprints = vec![SENT.try_with(|sent| *sent).unwrap_or_else(|_| fingerprint(parts))];
        Self { id, fingerprints, seen: Vec::new(), summary: String::new(), abandoned: CancellationToken::new() }
    }

    /// A request whose client has sent all of this command, and nothing else.
    pub(super) fn of_command(id: RequestId, command: &Command) -> Self {
        Self::new(id, &[&encode_command(command)])
    }

    /// The outcome of the request, if the catalog has one. A refusal is an error.
    pub(super) fn find_outcome(&self, catalog: &Catalog) -> Result<Option<Committed>, ApiError> {
        catalog.requests.get(&self.id).map(|first| self.accept(first.clone())).transpose()
    }

    fn accept(&self, committed: Committed) -> Result<Committed, ApiError> {
        if committed.receipt.as_ref().is_some_and(|receipt| !self.fingerprints.contains(&receipt.fingerprint)) {
            return Err(self.reused());
        }
        let (revision, _) = committed.clone().accepted()?;
        audit::set_revision(revision);
        Ok(committed)
    }

    /// The refusal of an id that another request has used.
    pub(super) fn reused(&self) -> ApiError {
        let why = format!("request id {} was used for another change already; send each change with a new id", self.id);
        ApiError::new(Code::Conflict, why)
    }

    /// The error for a request whose result is no longer known.
    pub(super) fn superseded(&self, committed: &Committed, subject: impl std::fmt::Display) -> ApiError {
        let why = format!(
            "request {} took effect at revision {}, but {subject} has been changed or removed since",
            self.id, committed.revision
        );
        ApiError::new(Code::Conflict, why)
    }

    /// The command as it goes into the log.
    fn wrap(&self, catalog: &Catalog, command: Command) -> Command {
        match self.fingerprints.first() {
            Some(&fingerprint) if catalog.level().supports(Feature::RequestReceipts) => {
                let summary = self.summary.clone();
                Command::Requested(Box::new(ClientRequest { fingerprint, seen: self.seen.clone(), summary, command }))
            }
            Some(_) | None => command,
        }
    }
}

/// A hash of several parts, which differs if bytes move from one part to the next.
pub fn fingerprint(parts: &[&[u8]]) -> Digest {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    Digest(hash.finalize().into())
}

impl Api {
    /// Commits a command without a result of its own.
    pub async fn change(self: &Arc<Self>, request: RequestId, command: Command) -> Result<Revision, ApiError> {
        Ok(self.decide(Change::of_command(request, &command), command).await?.revision)
    }

    /// Answers a frontend's request to the end, even if its client disconnects. All its changes count as repeated
    /// only in a request with the same `sent`.
    pub async fn answer_to_end(
        self: &Arc<Self>,
        sent: Digest,
        answer: impl Future<Output = Response> + Send + 'static,
    ) -> Response {
        let api = Arc::clone(self);
        let work = async move {
            let response = SENT.scope(sent, answer).await;
            api.record_response(&response).await;
            Ok(response)
        };
        let task = self.tasks.spawn(as_caller(Arc::clone(self), work));
        task.await.unwrap_or_else(|error| Err(lost_outcome(&error))).unwrap_or_else(ApiError::into_response)
    }

    /// The catalog that a change starts from: one with its outcome, or else a fresh one.
    pub(super) async fn catalog_for(&self, change: &Change) -> Result<Arc<Catalog>, ApiError> {
        let known = self.catalog(false).await?;
        if known.requests.contains_key(&change.id) {
            return Ok(known);
        }
        Ok(self.deps.store.fresh(self.config.commit_timeout).await?)
    }

    /// Commits a command, and waits until the live nodes have it.
    pub(super) async fn decide(self: &Arc<Self>, change: Change, command: Command) -> Result<Committed, ApiError> {
        // These go on while nodes hang or leave, and calls do not see them.
        let is_about_nodes = matches!(
            command,
            Command::RemoveNode { .. }
                | Command::SetCordoned { .. }
                | Command::SetVoters { .. }
                | Command::SetLevel { .. }
        );
        let committed = self.commit_allowed(change, command).await?;
        if !is_about_nodes {
            self.await_spread(committed.revision).await;
        }
        Ok(committed)
    }

    /// Commits a command if the caller may execute it.
    pub(super) async fn commit_allowed(
        self: &Arc<Self>,
        change: Change,
        command: Command,
    ) -> Result<Committed, ApiError> {
        audit::about(AuditedChange::of(&command, change.id));
        self.allow_change(&command)?;
        self.run_change(change, |api, change| async move { api.commit(&change, command).await }).await
    }

    /// Runs the steps of a change in a task of its own. If the result is dropped, they no longer commit `change`.
    pub(super) async fn run_change<T: Send + 'static, F: Future<Output = Result<T, ApiError>> + Send + 'static>(
        self: &Arc<Self>,
        change: Change,
        steps: impl FnOnce(Arc<Self>, Change) -> F,
    ) -> Result<T, ApiError> {
        let _waiting = change.abandoned.clone().drop_guard();
        self.owned(Box::pin(steps(Arc::clone(self), change))).await
    }

    /// Proposes the command of a change, unless that has an outcome already or its client has gone.
    pub(super) async fn commit(&self, change: &Change, command: Command) -> Result<Committed, ApiError> {
        Box::pin(self.start_successors(change.id, &command)).await?;
        self.confirm_author().await?;
        // A wait for a leader ends here, before the client is checked for the last time.
        let catalog = self.catalog_for(change).await?;
        if let Some(first) = change.find_outcome(&catalog)? {
            return Ok(first);
        }
        // From cluster version 11 the catalog checks this again, atomically with the change.
        catalog.check_unchanged(&change.seen, &command).map_err(|refusal| ApiError::from(refusal).outdated())?;
        if change.abandoned.is_cancelled() {
            return Err(ApiError::new(Code::Conflict, "the client has disconnected, so the change was not committed"));
        }

        let is_time_confirmed = self.deps.clock.is_confirmed();
        let mut proposal = Proposal { request: change.id, at_ms: self.deps.clock.now_ms(), command };
        if !is_time_confirmed {
            spare_other_tokens(&mut proposal, &catalog);
        }
        let command = proposal.command.clone();
        proposal.command = change.wrap(&catalog, proposal.command);
        let committed = self.deps.store.commit(proposal, self.config.commit_timeout).await?;
        let is_current = |catalog: &Catalog| catalog.check_unchanged(&change.seen, &command).is_ok();
        change.accept(committed).map_err(|error| self.mark_outdated(error, is_current))
    }

    /// Waits briefly until all live nodes have a revision, so that a client's next request sees it through any of them.
    /// Returns those that lack it.
    pub(super) async fn await_spread(&self, revision: Revision) -> Vec<NodeId> {
        self.deps.control.laggards(revision, self.config.spread_timeout).await
    }
}

#[cfg(test)]
mod tests;
