//! Settings of a group's storage.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// Settings of a group's storage. The defaults suit a control plane: little data, synced writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct StorageConfig {
    /// Size of one write buffer of the database. The log fills up to four before they are flushed.
    pub write_buffer: ByteSize,
    /// Maximum size of the catalog's write buffers together. A group of stores keeps this much of its recent changes in
    /// memory, and up to three times as much if the disk is slow.
    pub write_buffers_total: ByteSize,
    /// Size of the cache of blocks that were read from disk.
    pub block_cache: ByteSize,
    /// Size at which old parts of the write-ahead log are flushed.
    pub wal_total: ByteSize,
    /// Maximum number of open files of one database. The entries of stores may also keep a 16th of the process's limit
    /// open, if that is more.
    pub open_files: u32,
    /// Maximum size of a snapshot from another node, without the entries that stores keep on disk. The
    /// [catalog](docs/reference/settings.md#catalog) is full at a quarter of it.
    ///
    /// A larger state could not be sent to a new node.
    pub max_snapshot: ByteSize,
    /// Size of the Raft log at which a snapshot replaces its older entries. The catalog's may grow to the size of its
    /// snapshot. A leader of stores keeps more for a follower that is behind, up to the size of their entries.
    pub max_log: ByteSize,
    /// Maximum size of one read of the log.
    ///
    /// The first entry is returned whatever its size.
    pub max_read: ByteSize,
    /// How long a starting node waits until another process has released the directory.
    #[serde(with = "humantime_serde")]
    pub lock_wait: Duration,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            write_buffer: ByteSize::mib(16),
            write_buffers_total: ByteSize::mib(32),
            block_cache: ByteSize::mib(16),
            wal_total: ByteSize::mib(64),
            open_files: 256,
            max_snapshot: ByteSize::gib(1),
            max_log: ByteSize::mib(64),
            max_read: ByteSize::mib(2),
            lock_wait: Duration::from_secs(2),
        }
    }
}
