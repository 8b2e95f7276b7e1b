//! Why a directory cannot be opened.

use std::{io, path::PathBuf};

use onrush_table::ReadError;

use crate::FormatError;

/// Why a directory cannot be opened, and what an operator can do.
#[derive(Debug, thiserror::Error)]
pub enum StorageOpenError {
    /// Another process has it open.
    #[error(
        "data directory {dir} is in use by another process; stop that one, or choose another --data-dir for this one"
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// It contains something else.
    #[error("{dir} is not a data directory of onrush ({why}); nothing was changed in it. Choose an empty --data-dir")]
    NotOurs {
        /// The directory.
        dir: PathBuf,
        /// What was found there.
        why: String,
    },
    /// Written by a newer build.
    #[error("{dir} was written by a newer onrush (format {found}, this one reads up to {known}); start the newer one")]
    Newer {
        /// The directory.
        dir: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format that this build reads.
        known: u32,
    },
    /// It cannot be read or written.
    #[error("data directory {dir} cannot be used: {cause}; {}", advice_for(cause))]
    Io {
        /// The directory.
        dir: PathBuf,
        /// The error of the operating system or of the database.
        cause: io::Error,
    },
    /// Its content is inconsistent: the disk has lost or changed something that this node had acknowledged.
    #[error(
        "data directory {dir} is damaged: {why}. A node must not continue without what it has acknowledged to \
         others. If the rest of the cluster is running, rejoin it as a new node: run `onrush node remove NAME` on \
         another node, move its whole --data-dir away and start it again. If this was the only copy, restore a backup"
    )]
    Damaged {
        /// The directory.
        dir: PathBuf,
        /// The inconsistency.
        why: String,
    },
}

fn advice_for(cause: &io::Error) -> &'static str {
    if cause.kind() == io::ErrorKind::StorageFull {
        return "free space, or enlarge the disk";
    }
    "check its owner, its permissions and the disk"
}

/// What is wrong on a disk, before the directory is known.
#[derive(Debug, thiserror::Error)]
pub enum StorageFault {
    /// The disk's own error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Content that is inconsistent.
    #[error("{0}")]
    Damaged(String),
    /// A record that cannot be decoded.
    #[error(transparent)]
    Format(#[from] FormatError),
}

impl From<ReadError> for StorageFault {
    fn from(error: ReadError) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl StorageFault {
    /// An inconsistency.
    pub fn damaged(why: impl Into<String>) -> Self {
        Self::Damaged(why.into())
    }

    pub(crate) fn at(self, dir: PathBuf) -> StorageOpenError {
        match self {
            // A checksum of the database itself.
            Self::Io(source) if source.kind() == io::ErrorKind::InvalidData => {
                StorageOpenError::Damaged { dir, why: source.to_string() }
            }
            Self::Io(cause) => StorageOpenError::Io { dir, cause },
            Self::Damaged(why) => StorageOpenError::Damaged { dir, why },
            Self::Format(FormatError::Newer { found, known, .. }) => StorageOpenError::Newer { dir, found, known },
            Self::Format(other @ (FormatError::Malformed { .. } | FormatError::Field { .. })) => {
                StorageOpenError::Damaged { dir, why: other.to_string() }
            }
        }
    }
}

/// The error on which openraft stops.
impl From<StorageFault> for io::Error {
    fn from(fault: StorageFault) -> Self {
        match fault {
            StorageFault::Io(error) => error,
            StorageFault::Damaged(_) | StorageFault::Format(_) => Self::new(io::ErrorKind::InvalidData, fault),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::*;

    #[test]
    fn a_full_disk_is_reported_once_and_not_as_a_matter_of_permissions() {
        let error = StorageFault::Io(io::Error::new(io::ErrorKind::StorageFull, "no space")).at("/data".into());
        assert_eq!(error.to_string(), "data directory /data cannot be used: no space; free space, or enlarge the disk");
        assert!(error.source().is_none());
    }
}
