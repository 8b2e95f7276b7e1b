//! When a disk in memory is full.

use std::io;

/// What a write is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteTarget {
    /// The rows or the watermark.
    Log,
    SnapshotFile,
    /// A table that does not count yet: that of a conversion, or a received one.
    NewTable,
    KeptTable,
}

/// A time without free space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpaceShortage {
    /// It begins after this many of the writes that it concerns.
    pub writes_before: u64,
    /// It ends by itself after this many have failed.
    pub failures: u64,
    /// Whether the log still has space that it has preallocated.
    pub spares_log: bool,
}

impl SpaceShortage {
    pub(super) const fn is_active(self) -> bool {
        self.writes_before == 0 && self.failures > 0
    }

    pub(super) fn begin_write(&mut self, target: WriteTarget) -> io::Result<()> {
        if self.spares_log && target == WriteTarget::Log {
            return Ok(());
        }
        if self.is_active() {
            self.failures -= 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.writes_before = self.writes_before.saturating_sub(1);
        Ok(())
    }
}

/// The writes that have failed for a lack of space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RefusedWrites {
    /// To the log, the vote or the rows of a state.
    pub log: u64,
    /// Of the snapshot file.
    pub snapshot_file: u64,
    /// To the table of a conversion, or to a received one.
    pub new_table: u64,
    /// To the table that counts.
    pub flush: u64,
}

impl RefusedWrites {
    /// Of all kinds.
    pub const fn total(self) -> u64 {
        self.log + self.snapshot_file + self.new_table + self.flush
    }

    pub(super) const fn count(&mut self, target: WriteTarget) {
        match target {
            WriteTarget::Log => self.log += 1,
            WriteTarget::SnapshotFile => self.snapshot_file += 1,
            WriteTarget::NewTable => self.new_table += 1,
            WriteTarget::KeptTable => self.flush += 1,
        }
    }
}
