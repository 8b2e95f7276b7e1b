//! Raft's stored records to and from protobuf, so that openraft's types are neither on disk nor on the wire.
//!
//! All conversions are total: bytes from a disk or a peer become a value or a [`FormatError`], never a panic.

use std::collections::BTreeSet;

use onrush_types::ClusterVersion;

use crate::{
    FormatError, StateMachine,
    logged_commands::LoggedCommands,
    messages::{self, entry},
    raft_types::{Entry, EntryPayload, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, Vote},
};

/// A type with a protobuf message.
pub(crate) trait ProtobufRecord: Sized {
    type Message;

    fn to_message(&self) -> Self::Message;

    /// # Errors
    /// A field that is missing, or has a value that no build writes.
    fn from_message(message: Self::Message) -> Result<Self, FormatError>;
}

impl ProtobufRecord for LogId {
    type Message = messages::LogId;

    fn to_message(&self) -> messages::LogId {
        messages::LogId { term: self.leader_id.term, node: self.leader_id.node_id, index: self.index }
    }

    fn from_message(message: messages::LogId) -> Result<Self, FormatError> {
        Ok(Self::new(LeaderId { term: message.term, node_id: message.node }, message.index))
    }
}

impl ProtobufRecord for Vote {
    type Message = messages::Vote;

    fn to_message(&self) -> messages::Vote {
        messages::Vote { term: self.leader_id.term, node: self.leader_id.node_id, committed: self.committed }
    }

    fn from_message(message: messages::Vote) -> Result<Self, FormatError> {
        Ok(match message.committed {
            true => Self::new_committed(message.term, message.node),
            false => Self::new(message.term, message.node),
        })
    }
}

impl ProtobufRecord for Membership {
    type Message = messages::Membership;

    fn to_message(&self) -> messages::Membership {
        let voter_set = |voters: &BTreeSet<u64>| messages::VoterSet { voters: voters.iter().copied().collect() };
        messages::Membership {
            configs: self.get_joint_config().iter().map(voter_set).collect(),
            nodes: self.nodes().map(|(node, _)| *node).collect(),
        }
    }

    fn from_message(message: messages::Membership) -> Result<Self, FormatError> {
        // openraft never writes an empty set of voters, and it could never reach a quorum.
        if message.configs.iter().any(|set| set.voters.is_empty()) {
            return Err(invalid_field("Membership", "configs"));
        }
        let configs = message.configs.into_iter().map(|set| set.voters.into_iter().collect()).collect();
        Ok(Self::new_with_defaults(configs, message.nodes))
    }
}

impl ProtobufRecord for StoredMembership {
    type Message = messages::StoredMembership;

    fn to_message(&self) -> messages::StoredMembership {
        let log_id = self.log_id().as_ref().map(ProtobufRecord::to_message);
        messages::StoredMembership { log_id, membership: Some(self.membership().to_message()) }
    }

    fn from_message(message: messages::StoredMembership) -> Result<Self, FormatError> {
        let membership = read_required(message.membership, "StoredMembership", "membership")?;
        Ok(Self::new(read_optional(message.log_id)?, membership))
    }
}

impl<S: StateMachine> ProtobufRecord for Entry<S> {
    type Message = messages::Entry;

    fn to_message(&self) -> messages::Entry {
        let payload = match &self.payload {
            EntryPayload::Blank => entry::Payload::Blank(messages::Empty {}),
            EntryPayload::Normal(commands) => {
                entry::Payload::Batch(messages::CommandBatch { commands: commands.encoded().to_vec() })
            }
            EntryPayload::Membership(membership) => entry::Payload::Membership(membership.to_message()),
        };
        messages::Entry { log_id: Some(self.log_id.to_message()), payload: Some(payload) }
    }

    fn from_message(message: messages::Entry) -> Result<Self, FormatError> {
        let payload = match message.payload.ok_or_else(|| invalid_field("Entry", "payload"))? {
            entry::Payload::Blank(messages::Empty {}) => EntryPayload::Blank,
            entry::Payload::Batch(batch) => EntryPayload::Normal(LoggedCommands::decode(batch.commands)?),
            entry::Payload::Membership(membership) => EntryPayload::Membership(Membership::from_message(membership)?),
        };
        Ok(Self { log_id: read_required(message.log_id, "Entry", "log_id")?, payload })
    }
}

/// A snapshot's description as it is written into the file itself: without the size and checksum of that file.
pub(crate) fn write_snapshot_meta(meta: &SnapshotMeta) -> messages::SnapshotMeta {
    messages::SnapshotMeta {
        last_log: meta.last_log_id.as_ref().map(ProtobufRecord::to_message),
        membership: Some(meta.last_membership.to_message()),
        ..messages::SnapshotMeta::default()
    }
}

/// Reads a snapshot's description. Size and checksum have no place in openraft's type.
pub(crate) fn read_snapshot_meta(message: messages::SnapshotMeta) -> Result<SnapshotMeta, FormatError> {
    Ok(SnapshotMeta {
        last_log_id: read_optional(message.last_log)?,
        last_membership: read_required(message.membership, "SnapshotMeta", "membership")?,
    })
}

/// The lowest version that supports all commands of an entry.
pub(crate) fn required_version<S: StateMachine>(entry: &Entry<S>) -> ClusterVersion {
    let EntryPayload::Normal(commands) = &entry.payload else { return ClusterVersion::FIRST };
    commands.iter().map(S::required_version).max().unwrap_or(ClusterVersion::FIRST)
}

pub(crate) fn to_u64(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

/// Reads a field that may be absent.
pub(crate) fn read_optional<T: ProtobufRecord>(message: Option<T::Message>) -> Result<Option<T>, FormatError> {
    message.map(T::from_message).transpose()
}

/// Reads a field that must be present.
pub(crate) fn read_required<T: ProtobufRecord>(
    message: Option<T::Message>,
    what: &'static str,
    field: &'static str,
) -> Result<T, FormatError> {
    T::from_message(message.ok_or_else(|| invalid_field(what, field))?)
}

pub(crate) const fn invalid_field(what: &'static str, field: &'static str) -> FormatError {
    FormatError::Field { what, field }
}

#[cfg(test)]
pub(crate) mod tests;
