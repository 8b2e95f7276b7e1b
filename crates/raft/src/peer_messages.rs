//! Raft's requests and replies to and from protobuf.

use openraft::raft::AppendError;

use crate::{
    FormatError, GroupId, StateMachine,
    messages::{self, append_reply},
    raft_types::{AppendRequest, AppendResult, Entry, LogId, SnapshotMeta, Vote, VoteReply, VoteRequest},
    records::{ProtobufRecord, invalid_field, read_optional, read_required, required_version, write_snapshot_meta},
    storage::SnapshotFile,
};

impl<S: StateMachine> ProtobufRecord for AppendRequest<S> {
    type Message = messages::AppendRequest;

    fn to_message(&self) -> messages::AppendRequest {
        messages::AppendRequest {
            vote: Some(self.vote.to_message()),
            prev: self.prev_log_id.as_ref().map(ProtobufRecord::to_message),
            entries: self.entries.iter().map(ProtobufRecord::to_message).collect(),
            leader_commit: self.leader_commit.as_ref().map(ProtobufRecord::to_message),
            version: self.entries.iter().map(required_version::<S>).max().map_or(0, |version| u32::from(version.0)),
            group: GroupId::DEFAULT.0,
        }
    }

    fn from_message(message: messages::AppendRequest) -> Result<Self, FormatError> {
        let entries = message.entries.into_iter().map(Entry::<S>::from_message).collect::<Result<Vec<_>, _>>()?;
        let prev_log_id: Option<LogId> = read_optional(message.prev)?;
        // openraft does not check for gaps, which would leave a hole in the log.
        let mut next_index = prev_log_id.map_or(Some(0), |prev| prev.index.checked_add(1));
        for entry in &entries {
            if next_index != Some(entry.log_id.index) {
                return Err(invalid_field("AppendRequest", "entries"));
            }
            next_index = entry.log_id.index.checked_add(1);
        }
        let vote = read_required(message.vote, "AppendRequest", "vote")?;
        Ok(Self { vote, prev_log_id, entries, leader_commit: read_optional(message.leader_commit)? })
    }
}

/// A follower accepts a whole request, so its reply need not repeat a log id.
pub(crate) fn write_append_result<S: StateMachine>(result: &AppendResult<S>) -> append_reply::Result {
    match result {
        Ok(_) => append_reply::Result::Success(messages::Empty {}),
        Err(AppendError::Conflict { .. }) => append_reply::Result::Conflict(messages::Empty {}),
        Err(AppendError::HigherVote(vote)) => append_reply::Result::HigherVote(vote.to_message()),
    }
}

/// What a follower's reply means for this request.
pub(crate) fn read_append_result<S: StateMachine>(
    reply: messages::AppendReply,
    request: &AppendRequest<S>,
) -> Result<AppendResult<S>, FormatError> {
    match (reply.result, request.prev_log_id) {
        (Some(append_reply::Result::Success(_)), _) => Ok(Ok(request.last_log_id())),
        (Some(append_reply::Result::Conflict(_)), Some(log_id)) => {
            Ok(Err(AppendError::Conflict { log_id, hint: None }))
        }
        (Some(append_reply::Result::HigherVote(vote)), _) => {
            Ok(Err(AppendError::HigherVote(Vote::from_message(vote)?)))
        }
        (Some(append_reply::Result::Conflict(_) | append_reply::Result::Partial(_)) | None, _) => {
            Err(invalid_field("AppendReply", "result"))
        }
    }
}

impl<S: StateMachine> ProtobufRecord for VoteRequest<S> {
    type Message = messages::VoteRequest;

    fn to_message(&self) -> messages::VoteRequest {
        let last_log = self.last_log_id.as_ref().map(ProtobufRecord::to_message);
        messages::VoteRequest { vote: Some(self.vote.to_message()), last_log, group: GroupId::DEFAULT.0 }
    }

    fn from_message(message: messages::VoteRequest) -> Result<Self, FormatError> {
        Ok(Self::new(read_required(message.vote, "VoteRequest", "vote")?, read_optional(message.last_log)?))
    }
}

impl<S: StateMachine> ProtobufRecord for VoteReply<S> {
    type Message = messages::VoteReply;

    fn to_message(&self) -> messages::VoteReply {
        let last_log = self.last_log_id.as_ref().map(ProtobufRecord::to_message);
        messages::VoteReply { vote: Some(self.vote.to_message()), granted: self.vote_granted, last_log }
    }

    fn from_message(message: messages::VoteReply) -> Result<Self, FormatError> {
        let vote: Vote = read_required(message.vote, "VoteReply", "vote")?;
        Ok(Self::new(vote, read_optional(message.last_log)?, message.granted))
    }
}

/// A snapshot's description with the size and checksum of its file, for the recipient.
pub(crate) fn describe_snapshot(meta: &SnapshotMeta, file: &SnapshotFile) -> messages::SnapshotMeta {
    messages::SnapshotMeta { size: file.size(), crc32c: file.crc32c(), ..write_snapshot_meta(meta) }
}

#[cfg(test)]
mod tests;
