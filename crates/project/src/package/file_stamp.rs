//! Tells from the metadata of a file that it has not changed, as Git does.

use std::{
    fs::Metadata,
    os::unix::fs::MetadataExt as _,
    time::{SystemTime, UNIX_EPOCH},
};

/// The coarsest resolution of times in a file system. A file that has changed this recently can change again, and keep
/// its times.
const SETTLE_SECONDS: i64 = 2;

/// Metadata that every write changes. Programs can restore the time of modification, but not the time of the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileStamp {
    pub(super) size: u64,
    pub(super) permissions: u32,
    device: u64,
    inode: u64,
    modified: Timestamp,
    changed: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Timestamp {
    seconds: i64,
    nanoseconds: i64,
}

impl FileStamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        Self {
            size: metadata.len(),
            permissions: metadata.mode() & 0o777,
            device: metadata.dev(),
            inode: metadata.ino(),
            modified: Timestamp { seconds: metadata.mtime(), nanoseconds: metadata.mtime_nsec() },
            changed: Timestamp { seconds: metadata.ctime(), nanoseconds: metadata.ctime_nsec() },
        }
    }

    /// Whether every write after `time` results in another stamp.
    pub(super) fn is_settled_at(&self, time: SystemTime) -> bool {
        let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed();
        self.modified.seconds.max(self.changed.seconds) < seconds - SETTLE_SECONDS
    }

    /// Adds it to the input of a digest.
    pub(super) fn append_to(&self, bytes: &mut Vec<u8>) {
        let Self { size, permissions, device, inode, modified, changed } = *self;
        let times = [modified.seconds, modified.nanoseconds, changed.seconds, changed.nanoseconds];
        bytes.extend_from_slice([size, permissions.into(), device, inode].map(u64::to_le_bytes).as_flattened());
        bytes.extend_from_slice(times.map(i64::to_le_bytes).as_flattened());
    }
}
