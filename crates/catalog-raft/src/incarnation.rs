//! Which process acts as each node, as far as this node's disk knows.
//!
//! Each start of a node's process has a random id, its incarnation. A node stores those of its own latest starts, and
//! the latest incarnation of each peer. A disk without a start that other nodes have recorded is a copy, or was set
//! back.

use std::{collections::VecDeque, path::PathBuf};

use onrush_types::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{DataDir, DataDirError, data_dir::write_versioned};

pub(crate) const FILE: &str = "incarnations.json";

/// The number of starts that a node can prove. A peer that was away for more of them accepts the node without a proof.
const PROVABLE_STARTS: usize = 64;

const FORGOTTEN_TOGETHER: usize = 32;

/// A node's latest starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct StartHistory {
    /// The number of all starts.
    pub(crate) starts: u64,
    /// The incarnations of the latest starts, newest first.
    pub(crate) incarnations: VecDeque<Uuid>,
}

/// The latest start of a peer that this node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedStart {
    pub(crate) node: NodeId,
    /// The number of the start.
    pub(crate) starts: u64,
    pub(crate) incarnation: Uuid,
    /// The address of the process's peer listener.
    pub(crate) peer: String,
}

impl StartHistory {
    /// The incarnation of the running process.
    pub(crate) fn newest(&self) -> Uuid {
        self.incarnations.front().copied().unwrap_or_default()
    }

    /// Whether the disk with this history was used when the node was started as recorded.
    pub(crate) fn includes(&self, recorded: &RecordedStart) -> bool {
        let Some(age) = self.starts.checked_sub(recorded.starts) else { return false };
        let incarnation = usize::try_from(age).ok().and_then(|age| self.incarnations.get(age));
        incarnation.is_none_or(|incarnation| *incarnation == recorded.incarnation)
    }

    fn push(&mut self, incarnation: Uuid) {
        self.starts += 1;
        self.incarnations.push_front(incarnation);
        self.incarnations.truncate(PROVABLE_STARTS);
    }

    fn pop(&mut self) {
        self.starts = self.starts.saturating_sub(1);
        self.incarnations.pop_front();
    }
}

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct StoredIncarnations {
    own: StartHistory,
    peers: Vec<RecordedStart>,
}

/// [`StoredIncarnations`] on disk. Writes are synced and rare: one for each start of a member.
#[derive(Debug)]
pub(crate) struct IncarnationStore {
    path: PathBuf,
    content: Mutex<StoredIncarnations>,
}

impl IncarnationStore {
    pub(crate) fn open(dir: &DataDir) -> Result<Self, DataDirError> {
        let content = dir.read(FILE)?.unwrap_or_default();
        Ok(Self { path: dir.path().join(FILE), content: Mutex::new(content) })
    }

    /// Adds the start of this process. Must be called before any member learns of it.
    pub(crate) fn add_own_start(&self, incarnation: Uuid) -> Result<StartHistory, DataDirError> {
        self.update(|content| content.own.push(incarnation))?;
        Ok(self.content.lock().own.clone())
    }

    /// Removes the start of this process: other members refuse it, so it must not count as one of the node's.
    pub(crate) fn remove_own_start(&self) -> Result<(), DataDirError> {
        self.update(|content| content.own.pop())
    }

    pub(crate) fn peer(&self, node: NodeId) -> Option<RecordedStart> {
        self.content.lock().peers.iter().find(|start| start.node == node).cloned()
    }

    /// Replaces the latest start of a peer.
    pub(crate) fn record_peer(&self, start: RecordedStart) -> Result<(), DataDirError> {
        if self.content.lock().peers.contains(&start) {
            return Ok(());
        }
        self.update(|content| {
            content.peers.retain(|known| known.node != start.node);
            content.peers.push(start);
        })
    }

    /// Forgets former members, once there are enough of them to be worth a write. Returns them.
    pub(crate) fn forget_peers(&self, is_former: impl Fn(NodeId) -> bool) -> Result<Vec<NodeId>, DataDirError> {
        let peers: Vec<_> = self.content.lock().peers.iter().map(|start| start.node).collect();
        let former: Vec<_> = peers.into_iter().filter(|node| is_former(*node)).collect();
        if former.len() < FORGOTTEN_TOGETHER {
            return Ok(Vec::new());
        }
        self.update(|content| content.peers.retain(|start| !former.contains(&start.node)))?;
        Ok(former)
    }

    fn update(&self, change: impl FnOnce(&mut StoredIncarnations)) -> Result<(), DataDirError> {
        let mut content = self.content.lock();
        let mut changed = content.clone();
        change(&mut changed);
        write_versioned(&self.path, &changed)?;
        *content = changed;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(incarnations: &[u128]) -> StartHistory {
        let mut history = StartHistory::default();
        incarnations.iter().for_each(|id| history.push(Uuid::from_u128(*id)));
        history
    }

    fn recorded(history: &StartHistory) -> RecordedStart {
        let peer = "a:1".to_owned();
        RecordedStart { node: NodeId(2), starts: history.starts, incarnation: history.newest(), peer }
    }

    #[test]
    fn a_disk_without_a_recorded_start_is_detected() {
        let stopped = history(&[1, 2]);
        let original = history(&[1, 2, 3]);
        let copy = history(&[1, 2, 4]);
        assert!(original.includes(&recorded(&stopped)) && copy.includes(&recorded(&stopped)));
        assert!(!copy.includes(&recorded(&original)), "both were started after the copy was made");
        assert!(!stopped.includes(&recorded(&original)), "the disk was set back");
        let restarted = history(&[1, 2, 3, 5, 6]);
        assert!(restarted.includes(&recorded(&original)) && !restarted.includes(&recorded(&copy)));
    }

    #[test]
    fn a_peer_that_was_away_for_too_many_starts_accepts_any_history() {
        let first = recorded(&history(&[1]));
        let all: Vec<_> = (10..10 + PROVABLE_STARTS as u128).collect();
        assert!(!history(&all).includes(&first));
        let later: Vec<_> = (10..11 + PROVABLE_STARTS as u128).collect();
        assert!(history(&later).includes(&first));
    }

    #[test]
    fn a_refused_start_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = IncarnationStore::open(&DataDir::open(dir.path()).unwrap()).unwrap();
        let first = store.add_own_start(Uuid::from_u128(1)).unwrap();
        store.add_own_start(Uuid::from_u128(2)).unwrap();
        store.remove_own_start().unwrap();
        assert_eq!(store.content.lock().own, first);
    }
}
