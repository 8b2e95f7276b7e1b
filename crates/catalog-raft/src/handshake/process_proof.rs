//! What a process shows of itself: the node's latest starts, and how far its disk was when it started.

use std::collections::BTreeMap;

use bytes::Bytes;
use onrush_proto::{FormatError, internal};
use onrush_raft::{GroupId, LeaderId, LogId, LogPosition, Vote};
use onrush_types::NodeId;
use uuid::Uuid;

use crate::incarnation::StartHistory;

/// Does not change while the process runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ProcessProof {
    pub(crate) node: NodeId,
    /// The address of its peer listener.
    pub(crate) peer: String,
    pub(crate) history: StartHistory,
    /// How far the log of each Raft group was, the catalog's included.
    pub(crate) positions: BTreeMap<GroupId, LogPosition>,
}

impl ProcessProof {
    pub(crate) fn to_message(&self) -> internal::ProcessProof {
        let incarnations = self.history.incarnations.iter().map(|id| Bytes::copy_from_slice(id.as_bytes()));
        let (vote, last_log) = write_position(self.position(GroupId::DEFAULT));
        let others = self.positions.iter().filter(|(group, _)| **group != GroupId::DEFAULT);
        let groups = others.map(|(group, position)| {
            let (vote, last_log) = write_position(*position);
            internal::GroupPosition { group: group.0, vote, last_log }
        });
        internal::ProcessProof {
            node: self.node.0,
            peer: self.peer.clone(),
            starts: self.history.starts,
            incarnations: incarnations.collect(),
            vote,
            last_log,
            groups: groups.collect(),
        }
    }

    /// How far the log of a group was; the default if the disk had none.
    pub(crate) fn position(&self, group: GroupId) -> LogPosition {
        self.positions.get(&group).copied().unwrap_or_default()
    }

    pub(crate) fn from_message(message: Option<internal::ProcessProof>) -> Result<Self, FormatError> {
        let invalid = |field| FormatError::Field { what: "ProcessProof", field };
        let message = message.ok_or_else(|| invalid("node"))?;
        let incarnations: Result<_, _> = message.incarnations.iter().map(|id| Uuid::from_slice(id)).collect();
        let incarnations = incarnations.map_err(|_| invalid("incarnations"))?;
        let history = StartHistory { starts: message.starts, incarnations };
        if history.incarnations.is_empty() {
            return Err(invalid("incarnations"));
        }
        let mut positions = BTreeMap::from([(GroupId::DEFAULT, read_position(message.vote, message.last_log))]);
        positions.extend(message.groups.into_iter().map(|position| {
            let internal::GroupPosition { group, vote, last_log } = position;
            (GroupId(group), read_position(vote, last_log))
        }));
        Ok(Self { node: NodeId(message.node), peer: message.peer, history, positions })
    }
}

fn write_position(position: LogPosition) -> (Option<internal::Vote>, Option<internal::LogId>) {
    let vote = position.vote.map(|vote| internal::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.node_id,
        committed: vote.committed,
    });
    let last_log = position.last_log.map(|last| internal::LogId {
        term: last.leader_id.term,
        node: last.leader_id.node_id,
        index: last.index,
    });
    (vote, last_log)
}

fn read_position(vote: Option<internal::Vote>, last_log: Option<internal::LogId>) -> LogPosition {
    let vote = vote.map(|vote| Vote { committed: vote.committed, ..Vote::new(vote.term, vote.node) });
    let last_log = last_log.map(|last| LogId::new(LeaderId { term: last.term, node_id: last.node }, last.index));
    LogPosition { vote, last_log }
}
