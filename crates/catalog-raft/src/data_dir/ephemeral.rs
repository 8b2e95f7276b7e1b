//! The data directory of an ephemeral node, which joins as a new node at each start and keeps only its caches.

use std::{fs, io, path::Path};

use onrush_types::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

use super::{DataDir, DataDirError, IDENTITY_FILE, JOINING_FILE, RAFT_DIR, STARTED_FILE, durable_file, io_error};
use crate::incarnation;

const FILE: &str = "ephemeral.json";

#[derive(Serialize, Deserialize)]
struct EphemeralMarker {
    /// Sent with the next request for admission, so that the cluster can refuse a node that an operator has removed.
    previous: Option<PreviousNode>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct PreviousNode {
    cluster: ClusterId,
    node: NodeId,
}

impl DataDir {
    /// Deletes the membership of the last start. `entries` are the files of other components that belong to it.
    ///
    /// # Errors
    /// The directory is that of a lasting node, or the disk fails.
    pub fn reset_ephemeral(&self, entries: &[&str]) -> Result<(), DataDirError> {
        if self.has_membership()? && !self.contains(FILE)? {
            return Err(DataDirError::NotEphemeral { path: self.path.clone() });
        }
        let identity = self.identity().ok().flatten();
        let last = identity.map(|identity| PreviousNode { cluster: identity.cluster, node: identity.node });
        self.write(FILE, &EphemeralMarker { previous: last.or(self.read_previous()) })?;

        let own_entries = [IDENTITY_FILE, JOINING_FILE, incarnation::FILE, STARTED_FILE, RAFT_DIR];
        for name in own_entries.iter().chain(entries) {
            let path = self.path.join(name);
            remove_entry(&path).map_err(|cause| io_error(&path, "removing it", cause))?;
        }
        Ok(())
    }

    /// Checks that a node without `--ephemeral` may use the directory.
    ///
    /// # Errors
    /// An ephemeral node has joined with it, or the disk fails.
    pub fn check_lasting(&self) -> Result<(), DataDirError> {
        if self.has_membership()? && self.contains(FILE)? {
            return Err(DataDirError::Ephemeral { path: self.path.clone() });
        }
        durable_file::remove(&self.path.join(FILE))
    }

    /// The id that this ephemeral node last had in a cluster.
    pub(crate) fn previous_node(&self, cluster: ClusterId) -> Option<NodeId> {
        self.read_previous().filter(|previous| previous.cluster == cluster).map(|previous| previous.node)
    }

    fn read_previous(&self) -> Option<PreviousNode> {
        self.read::<EphemeralMarker>(FILE).ok().flatten()?.previous
    }

    fn has_membership(&self) -> Result<bool, DataDirError> {
        Ok(self.contains(IDENTITY_FILE)? || self.contains(RAFT_DIR)?)
    }

    fn contains(&self, name: &str) -> Result<bool, DataDirError> {
        let path = self.path.join(name);
        path.try_exists().map_err(|cause| io_error(&path, "reading it", cause))
    }
}

fn remove_entry(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
