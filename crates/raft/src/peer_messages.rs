//! Raft's requests and replies to and from protobuf.

use crate::{
    FormatError, GroupId, StateMachine,
    messages::{self, append_reply},
    raft_types::{AppendReply, AppendRequest, Entry, LogId, SnapshotMeta, Vote, VoteReply, VoteRequest},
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

impl ProtobufRecord for AppendReply {
    type Message = messages::AppendReply;

    fn to_message(&self) -> messages::AppendReply {
        let result = match self {
            Self::Success => append_reply::Result::Success(messages::Empty {}),
            Self::PartialSuccess(matching) => {
                append_reply::Result::Partial(matching.as_ref().map(ProtobufRecord::to_message).unwrap_or_default())
            }
            Self::Conflict => append_reply::Result::Conflict(messages::Empty {}),
            Self::HigherVote(vote) => append_reply::Result::HigherVote(vote.to_message()),
        };
        messages::AppendReply { result: Some(result), leader_unreachable: false }
    }

    fn from_message(message: messages::AppendReply) -> Result<Self, FormatError> {
        Ok(match message.result.ok_or_else(|| invalid_field("AppendReply", "result"))? {
            append_reply::Result::Success(messages::Empty {}) => Self::Success,
            // The empty id is also that of a cluster's very first entry. Reporting less than was stored is safe.
            append_reply::Result::Partial(matching) if matching == messages::LogId::default() => {
                Self::PartialSuccess(None)
            }
            append_reply::Result::Partial(matching) => Self::PartialSuccess(Some(LogId::from_message(matching)?)),
            append_reply::Result::Conflict(messages::Empty {}) => Self::Conflict,
            append_reply::Result::HigherVote(vote) => Self::HigherVote(Vote::from_message(vote)?),
        })
    }
}

impl ProtobufRecord for VoteRequest {
    type Message = messages::VoteRequest;

    fn to_message(&self) -> messages::VoteRequest {
        let last_log = self.last_log_id.as_ref().map(ProtobufRecord::to_message);
        messages::VoteRequest { vote: Some(self.vote.to_message()), last_log, group: GroupId::DEFAULT.0 }
    }

    fn from_message(message: messages::VoteRequest) -> Result<Self, FormatError> {
        Ok(Self::new(read_required(message.vote, "VoteRequest", "vote")?, read_optional(message.last_log)?))
    }
}

impl ProtobufRecord for VoteReply {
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
