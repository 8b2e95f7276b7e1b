//! The budget of a node's disk, in bytes and in inodes. Raft stops on a full disk, and then nothing can be deleted, so
//! everything else stops earlier:
//!
//! 1. Files (objects, code and logs) leave a [`DiskReserve`].
//! 2. Stores stop growing at [`DiskLevel::Low`], and still accept deletes.
//! 3. At [`DiskLevel::Full`], no quorum counts on the node.

use std::path::Path;

/// On a small disk, the reserve is this part of it.
const SMALL_DISK_DIVISOR: u64 = 10;

/// The inodes that files leave, or a quarter of all if that is less.
const RESERVED_INODES: u64 = 8_192;

/// With less, a database may be unable to write its next file.
const FULL_BYTES: u64 = 16 << 20;
const FULL_INODES: u64 = 16;

/// What stores leave beside the space for their snapshots: a twelfth of the disk, within these bounds.
const MIN_STORE_RESERVE: u64 = 24 << 20;
const MAX_STORE_RESERVE: u64 = 256 << 20;

/// The space of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes that are free for this process.
    pub free: u64,
    /// The size of the disk in bytes.
    pub total: u64,
    /// `None` if the file system has no fixed number, such as btrfs.
    pub inodes: Option<Inodes>,
}

/// How many files and directories a disk can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Inodes {
    /// Those that are free for this process.
    pub free: u64,
    /// Used and free.
    pub total: u64,
}

/// How close a disk is to stopping Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskLevel {
    /// Stores may grow.
    Normal,
    /// The rest is for deletes, snapshots and the catalog.
    Low,
    /// Raft is about to stop.
    Full,
}

impl DiskSpace {
    /// Reads the space of the disk with this file or folder; `None` if the system does not say. May block.
    pub fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        let inodes = (disk.f_files > 0).then_some(Inodes { free: disk.f_favail, total: disk.f_files });
        Some(Self { free: bytes(disk.f_bavail), total: bytes(disk.f_blocks), inodes })
    }

    /// The free bytes below which stores stop growing. `snapshot_bytes` is the size of the largest one, whose next
    /// snapshot is written beside the last, while its log may be as large.
    pub fn store_reserve(self, snapshot_bytes: u64) -> u64 {
        let log_bytes = snapshot_bytes.min(64 << 20);
        (self.total / 12).clamp(MIN_STORE_RESERVE, MAX_STORE_RESERVE) + snapshot_bytes + log_bytes
    }

    /// A disk leaves the `previous` level only with some space to spare, so that its level does not flap.
    pub fn level(self, snapshot_bytes: u64, previous: DiskLevel) -> DiskLevel {
        let free_inodes = self.inodes.map_or(u64::MAX, |inodes| inodes.free);
        let factor = if previous == DiskLevel::Full { 2 } else { 1 };
        if self.free < factor * FULL_BYTES || free_inodes < factor * FULL_INODES {
            return DiskLevel::Full;
        }

        let margin = if previous == DiskLevel::Normal { 0 } else { FULL_BYTES / 4 };
        let is_low = self.free < self.store_reserve(snapshot_bytes) + margin
            || self.inodes.is_some_and(|inodes| inodes.free < inodes.reserve() / 2);
        if is_low { DiskLevel::Low } else { DiskLevel::Normal }
    }
}

impl Inodes {
    /// How many further files may be stored.
    pub fn spare(self) -> u64 {
        self.free.saturating_sub(self.reserve())
    }

    fn reserve(self) -> u64 {
        RESERVED_INODES.min(self.total / 4)
    }
}

/// The free space that files leave to the catalog and the stores. No bytes by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskReserve {
    /// In bytes. At most a tenth of the disk counts.
    pub bytes: u64,
}

impl DiskReserve {
    /// Whether one more file of this size may be stored on a disk with this space.
    pub fn allows(self, space: Option<DiskSpace>, bytes: u64) -> bool {
        let Some(DiskSpace { free, total, .. }) = space else { return true };
        free >= self.bytes.min(total / SMALL_DISK_DIVISOR).saturating_add(bytes) && self.spare_files(space) > 0
    }

    /// How many bytes files may take of a disk with this space.
    pub fn spare_bytes(self, space: Option<DiskSpace>) -> u64 {
        let Some(DiskSpace { free, total, .. }) = space else { return u64::MAX };
        free.saturating_sub(self.bytes.min(total / SMALL_DISK_DIVISOR))
    }

    /// How many files and directories may be added to a disk with this space.
    pub fn spare_files(self, space: Option<DiskSpace>) -> u64 {
        space.and_then(|space| space.inodes).map_or(u64::MAX, Inodes::spare)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        DiskLevel::{Full, Low, Normal},
        *,
    };

    #[test]
    fn the_reserve_is_at_most_a_tenth_of_the_disk() {
        let reserve = DiskReserve { bytes: 100 };
        let allows = |free, total, bytes| reserve.allows(Some(DiskSpace { free, total, inodes: None }), bytes);
        assert!(allows(110, 10_000, 10) && !allows(110, 10_000, 11));
        assert!(allows(60, 500, 10) && !allows(60, 500, 11));
        assert!(reserve.allows(None, u64::MAX), "the system does not say");
    }

    #[test]
    fn files_run_out_of_inodes_before_stores_and_stores_before_raft() {
        for (free, total, takes_files, level) in [
            (76, 300, true, Normal),
            (75, 300, false, Normal),
            (36, 300, false, Low),
            (15, 300, false, Full),
            (8_193, 1_000_000, true, Normal),
            (8_192, 1_000_000, false, Normal),
            (4_000, 1_000_000, false, Low),
        ] {
            let space = DiskSpace { free: 1 << 40, total: 1 << 40, inodes: Some(Inodes { free, total }) };
            let found = (DiskReserve::default().allows(Some(space), 1), space.level(0, Normal));
            assert_eq!(found, (takes_files, level), "{free} of {total}");
        }
    }

    #[test]
    fn stores_leave_space_for_their_snapshot() {
        for (free_mib, total_mib, snapshot_mib, previous, level) in [
            (26, 300, 0, Normal, Normal),
            (26, 300, 0, Low, Low),
            (60, 300, 20, Normal, Low),
            (15, 300, 0, Low, Full),
            (31, 300, 0, Full, Full),
            (32, 300, 0, Full, Normal),
            (512, 100_000, 100, Normal, Normal),
            (512, 100_000, 256, Normal, Low),
        ] {
            let space = DiskSpace { free: free_mib << 20, total: total_mib << 20, inodes: None };
            assert_eq!(space.level(snapshot_mib << 20, previous), level, "{free_mib} of {total_mib}, {snapshot_mib}");
        }
    }

    #[test]
    fn the_space_of_a_disk_is_read_from_the_system() {
        let root = DiskSpace::of(Path::new("/")).unwrap();
        assert!(root.free <= root.total && root.inodes.is_none_or(|inodes| inodes.free <= inodes.total));
        assert_eq!(DiskSpace::of(Path::new("/there is no such folder")), None);
    }
}
