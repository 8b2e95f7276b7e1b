//! The data directory of a node, which belongs to one node and is used by one process at a time.
//!
//! ```text
//! onrush.json        marks the directory, with its format
//! lock               held by the process that uses it
//! generation         incremented by each start, for gossip
//! time               the latest time of the cluster, to notice a clock that was set back
//! join-token         admits this node to a cluster, if an operator has put it there
//! joining.json       the request for admission, written before it is sent
//! identity.json      cluster, node id and name, written before Raft starts
//! incarnations.json  the latest starts of this node and of its peers
//! ephemeral.json     the directory is that of an ephemeral node, with the id that it had last
//! raft/              log, vote, catalog and snapshot
//! raft.started       Raft has run here: from now on an empty raft/ is a loss
//! ```

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use onrush_system::sync_dir;
use onrush_types::{ClusterId, Label, NodeId, RequestId};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

mod durable_file;
mod ephemeral;

/// The format of the directory and of each file in it.
const FORMAT: u32 = 1;

const MARKER_FILE: &str = "onrush.json";
const LOCK_FILE: &str = "lock";
/// An operator may put this file into an empty directory before the first start.
const JOIN_TOKEN_FILE: &str = "join-token";
const GENERATION_FILE: &str = "generation";
const JOINING_FILE: &str = "joining.json";
const IDENTITY_FILE: &str = "identity.json";
const RAFT_DIR: &str = "raft";
const STARTED_FILE: &str = "raft.started";

/// A node's identity. It lasts as long as the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    /// The cluster that it belongs to.
    pub cluster: ClusterId,
    /// Its id in the cluster.
    pub node: NodeId,
    /// The name under which it was registered first.
    pub name: Label,
    /// Set on the node that has formed the cluster.
    #[serde(rename = "founding")]
    pub formation: Option<ClusterFormation>,
    /// The cluster from whose data this node has made its own, by a recovery or a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<ClusterId>,
}

/// What a node needs to form its cluster, however often it is interrupted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterFormation {
    /// The id of the first command.
    pub request: RequestId,
    /// The wanted number of voters.
    pub voters: u8,
}

/// A request for admission that may have been sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingJoin {
    pub(crate) cluster: ClusterId,
    pub(crate) request: RequestId,
    pub(crate) name: Label,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// An operation failed.
    #[error("{}: {operation}: {cause}{}", path.display(), advice(cause))]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What was attempted.
        operation: &'static str,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Another process uses it.
    #[error(
        "{}: another process uses this data directory; stop it first or choose another with --data-dir",
        path.display()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// It contains something else.
    #[error(
        "{}: this is not a data directory of Onrush (it contains {found}); choose an empty or new one with --data-dir",
        path.display()
    )]
    NotOurs {
        /// The directory.
        path: PathBuf,
        /// One of the entries in it.
        found: String,
    },
    /// A file has content that no node writes.
    #[error(
        "{}: unreadable ({why}). Restore it from a backup, or run `onrush node remove` for this node on another one \
         and start it with an empty data directory: it gets a new id",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// Written by a newer build.
    #[error(
        "{}: written in format {found}, this onrush reads formats up to {FORMAT}: start a newer onrush",
        path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// Raft has run here, and its files are missing.
    #[error(
        "{}: node {node} has lost its log. Without what it has acknowledged, the cluster could lose writes, so it \
         must not continue: run `onrush node remove {node}` on another node, empty the data directory and start \
         again",
        path.display()
    )]
    LogLost {
        /// The directory.
        path: PathBuf,
        /// The node.
        node: NodeId,
    },
    /// Raft has run here, and the node's identity is missing.
    #[error(
        "{}: this file is missing, but the directory has a node's log. Restore the file, or run `onrush node remove` \
         for this node on another one and start it with an empty data directory",
        path.display()
    )]
    IdentityLost {
        /// The file.
        path: PathBuf,
    },
    /// The node has joined without `--ephemeral`, and is started with it.
    #[error(
        "--ephemeral: {} belongs to a lasting node, which may hold votes and copies. Run `onrush node remove` for it \
         and empty the directory, or start it without --ephemeral",
        path.display()
    )]
    NotEphemeral {
        /// The directory.
        path: PathBuf,
    },
    /// The node has joined with `--ephemeral`, and is started without it.
    #[error("{}: this is the directory of an ephemeral node; add --ephemeral, or empty it", path.display())]
    Ephemeral {
        /// The directory.
        path: PathBuf,
    },
}

#[derive(Serialize, Deserialize)]
struct VersionedFile<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
}

/// Only the format, so that a newer file is recognized before its other fields are parsed.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct DirectoryMarker {
    what: String,
}

/// A data directory that is locked by this process.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: fs::File,
}

impl DataDir {
    /// Locks a directory, which is created if it is missing.
    ///
    /// # Errors
    /// [`DataDirError`]: another process uses it, or it contains something else.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        create_directory(path).map_err(|cause| io_error(path, "creating it", cause))?;
        if durable_file::read(&path.join(MARKER_FILE))?.is_none() {
            refuse_foreign_entries(path)?;
        }
        let lock = durable_file::lock(&path.join(LOCK_FILE), path)?;
        let dir = Self { path: path.to_owned(), _lock: lock };
        if dir.read::<DirectoryMarker>(MARKER_FILE)?.is_none() {
            let what = "data directory of an Onrush node".to_owned();
            dir.write(MARKER_FILE, &DirectoryMarker { what })?;
        }
        Ok(dir)
    }

    /// Removes the permissions of users who are neither the directory's owner nor in its group.
    ///
    /// # Errors
    /// The operating system's.
    pub fn close_to_others(&self) -> Result<(), DataDirError> {
        let failed = |cause| io_error(&self.path, "closing it to other users", cause);
        let mode = fs::metadata(&self.path).map_err(failed)?.permissions().mode();
        if mode & 0o007 == 0 {
            return Ok(());
        }
        fs::set_permissions(&self.path, fs::Permissions::from_mode(mode & !0o007)).map_err(failed)
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The node's identity; `None` before it belongs to a cluster.
    ///
    /// # Errors
    /// An unreadable file.
    pub fn identity(&self) -> Result<Option<NodeIdentity>, DataDirError> {
        self.read(IDENTITY_FILE)
    }

    /// The identity in a directory that another process may use. The directory is neither locked nor changed.
    ///
    /// # Errors
    /// An unreadable file.
    pub fn identity_at(path: &Path) -> Result<Option<NodeIdentity>, DataDirError> {
        read_versioned(path.join(IDENTITY_FILE))
    }

    /// A generation for gossip: above all previous ones, even if the clock was set back.
    ///
    /// # Errors
    /// The disk's.
    pub fn next_generation(&self, now_ms: u64) -> Result<u64, DataDirError> {
        let path = self.path.join(GENERATION_FILE);
        let last = match durable_file::read(&path)? {
            None => 0,
            // The clock stands in for a damaged file, as for a missing one.
            Some(bytes) => String::from_utf8_lossy(&bytes).trim().parse().unwrap_or(0),
        };
        let next = now_ms.max(u64::saturating_add(last, 1));
        durable_file::write(&path, next.to_string().as_bytes())?;
        Ok(next)
    }

    /// Writes the identity, which also ends a pending request for admission.
    pub(crate) fn write_identity(&self, identity: &NodeIdentity) -> Result<(), DataDirError> {
        self.write(IDENTITY_FILE, identity)?;
        self.remove_pending_join()
    }

    pub(crate) fn pending_join(&self) -> Result<Option<PendingJoin>, DataDirError> {
        self.read(JOINING_FILE)
    }

    pub(crate) fn write_pending_join(&self, join: &PendingJoin) -> Result<(), DataDirError> {
        self.write(JOINING_FILE, join)
    }

    pub(crate) fn remove_pending_join(&self) -> Result<(), DataDirError> {
        durable_file::remove(&self.path.join(JOINING_FILE))
    }

    /// The directory of the Raft storage. Refused if Raft has run before and its files are missing.
    pub(crate) fn raft_dir(&self, node: NodeId) -> Result<PathBuf, DataDirError> {
        let raft = self.path.join(RAFT_DIR);
        let has_files = raft.read_dir().is_ok_and(|mut entries| entries.next().is_some());
        if !has_files && durable_file::read(&self.path.join(STARTED_FILE))?.is_some() {
            return Err(DataDirError::LogLost { path: self.path.clone(), node });
        }
        Ok(raft)
    }

    /// For a directory without an identity: refuses if it has had one.
    pub(crate) fn check_never_started(&self) -> Result<(), DataDirError> {
        match durable_file::read(&self.path.join(STARTED_FILE))? {
            Some(_) => Err(DataDirError::IdentityLost { path: self.path.join(IDENTITY_FILE) }),
            None => Ok(()),
        }
    }

    /// Records that Raft has run here. Before that, this node has acknowledged nothing.
    pub(crate) fn mark_raft_started(&self) -> Result<(), DataDirError> {
        let path = self.path.join(STARTED_FILE);
        if durable_file::read(&path)?.is_some() {
            return Ok(());
        }
        durable_file::write(&path, b"yes\n")
    }

    /// Reads one of the files; `None` if it is missing.
    pub(crate) fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, DataDirError> {
        read_versioned(self.path.join(name))
    }

    fn write<T: Serialize>(&self, name: &str, content: &T) -> Result<(), DataDirError> {
        write_versioned(&self.path.join(name), content)
    }
}

/// Replaces a file of the data directory atomically.
pub(crate) fn write_versioned<T: Serialize>(path: &Path, content: &T) -> Result<(), DataDirError> {
    let mut bytes = serde_json::to_vec_pretty(&VersionedFile { format: FORMAT, content })
        .map_err(|error| io_error(path, "encoding it", io::Error::other(error)))?;
    bytes.push(b'\n');
    durable_file::write(path, &bytes)
}

fn read_versioned<T: DeserializeOwned>(path: PathBuf) -> Result<Option<T>, DataDirError> {
    let Some(bytes) = durable_file::read(&path)? else { return Ok(None) };
    let damaged = |error: serde_json::Error| DataDirError::Damaged { path: path.clone(), why: error.to_string() };
    let FormatOnly { format } = serde_json::from_slice(&bytes).map_err(damaged)?;
    if format > FORMAT {
        return Err(DataDirError::Newer { path, found: format });
    }
    let file: VersionedFile<T> = serde_json::from_slice(&bytes).map_err(damaged)?;
    Ok(Some(file.content))
}

/// Creates a directory that other users cannot read, since it contains the functions' code and environment. Its name
/// is durable: a power cut soon after the first start must not take the whole directory.
fn create_directory(path: &Path) -> io::Result<()> {
    let missing = missing_directories(path);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    for parent in missing.into_iter().filter_map(Path::parent) {
        // The parent of a relative path may be empty.
        match sync_dir(if parent.as_os_str().is_empty() { Path::new(".") } else { parent }) {
            // Creating a directory needs no permission to read its parent, but syncing does.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// The directory and its parents, as far as they do not exist.
fn missing_directories(path: &Path) -> Vec<&Path> {
    path.ancestors().take_while(|dir| matches!(dir.try_exists(), Ok(false))).collect()
}

/// A directory without a marker must be empty, except for what an interrupted first start leaves behind.
fn refuse_foreign_entries(path: &Path) -> Result<(), DataDirError> {
    let entries = path.read_dir().map_err(|cause| io_error(path, "reading it", cause))?;
    for entry in entries {
        let name = entry.map_err(|cause| io_error(path, "reading it", cause))?.file_name();
        let name = name.to_string_lossy();
        // A mounted volume has a `lost+found`.
        let is_allowed = [LOCK_FILE, "lost+found", JOIN_TOKEN_FILE].contains(&&*name);
        if !is_allowed && !name.ends_with(durable_file::TEMPORARY_SUFFIX) {
            return Err(DataDirError::NotOurs { path: path.to_owned(), found: name.into_owned() });
        }
    }
    Ok(())
}

fn io_error(path: &Path, operation: &'static str, cause: io::Error) -> DataDirError {
    DataDirError::Io { path: path.to_owned(), operation, cause }
}

fn advice(cause: &io::Error) -> &'static str {
    match cause.kind() {
        io::ErrorKind::PermissionDenied => {
            ". Start the node as a user who may write there, or choose another directory with --data-dir"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests;
