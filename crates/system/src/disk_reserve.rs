//! The catalog shares its disk with artifacts, compiled code and unpacked programs, and Raft stops on a node whose disk
//! is full. So those leave it a reserve.

use std::path::Path;

/// On a small disk, the reserve is this part of it.
const SMALL_DISK_DIVISOR: u64 = 10;

/// The space of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// What is free for this process.
    pub free: u64,
    /// The size of the disk.
    pub total: u64,
}

impl DiskSpace {
    /// Reads the space of the disk with this file or folder; `None` if the system does not say. May block.
    pub fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { free: bytes(disk.f_bavail), total: bytes(disk.f_blocks) })
    }
}

/// The free space on a disk that is left to the catalog. None by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskReserve {
    /// In bytes. At most a tenth of the disk counts.
    pub bytes: u64,
}

impl DiskReserve {
    /// Whether something else may take `bytes` more of a disk with this space.
    pub fn allows(self, space: Option<DiskSpace>, bytes: u64) -> bool {
        let Some(DiskSpace { free, total }) = space else { return true };
        free >= self.bytes.min(total / SMALL_DISK_DIVISOR).saturating_add(bytes)
    }

    /// How much something else may take of a disk with this space.
    pub fn spare_bytes(self, space: Option<DiskSpace>) -> u64 {
        let Some(DiskSpace { free, total }) = space else { return u64::MAX };
        free.saturating_sub(self.bytes.min(total / SMALL_DISK_DIVISOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_at_most_a_tenth_of_the_disk() {
        let reserve = DiskReserve { bytes: 100 };
        let allows = |free, total, bytes| reserve.allows(Some(DiskSpace { free, total }), bytes);
        assert!(allows(110, 10_000, 10) && !allows(110, 10_000, 11));
        assert!(allows(60, 500, 10) && !allows(60, 500, 11));
        assert!(reserve.allows(None, u64::MAX), "the system does not say");
    }

    #[test]
    fn the_space_of_a_disk_is_read_from_the_system() {
        let root = DiskSpace::of(Path::new("/")).unwrap();
        assert!(root.free <= root.total);
        assert_eq!(DiskSpace::of(Path::new("/there is no such folder")), None);
    }
}
