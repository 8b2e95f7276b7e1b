//! Deletes the entries that contradict a snapshot, before it is installed.
//!
//! openraft 0.10.2 stops for good, also after a restart, if it meets them during the install: on a short log of a
//! higher term, and on a long one whose commit index lags behind a committed membership. It handles both in an append.

use openraft::{errors::RaftError, raft::AppendError};

use crate::{
    RaftGroup, StateMachine,
    group::MAX_PENDING_APPENDS,
    raft_types::{AppendRequest, LogId, TypeConfig, Vote},
};

impl<S: StateMachine> RaftGroup<S> {
    /// `snapshot` is the last entry in the snapshot of the leader with this `vote`.
    pub(crate) async fn delete_stale_entries(
        &self,
        vote: Vote,
        snapshot: LogId,
    ) -> Result<(), RaftError<TypeConfig<S>>> {
        // An entry that was appended meanwhile would be taken for the stale one at its index.
        let _appends = self.pending_appends.acquire_many(MAX_PENDING_APPENDS.into()).await;
        let mut index = snapshot.index;
        loop {
            // An append truncates the log at the previous entry, if that is another one.
            let prev_log_id = Some(LogId { index, ..snapshot });
            let append = AppendRequest::<S> { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
            let Err(AppendError::Conflict { .. }) = self.raft.append_entries(append).await? else { return Ok(()) };

            // The log now ends before the snapshot does. Terms never fall within a log, so a higher one is stale.
            match self.raft.with_raft_state(|state| state.log_ids.last().copied()).await? {
                Some(last) if last.leader_id > snapshot.leader_id => index = last.index,
                Some(_) | None => return Ok(()),
            }
        }
    }
}
