//! The disk of a machine. It has the log of the catalog and those of the key-value stores.

use onrush_catalog_raft::memory_disk::{DiskCounters, MemoryDisk, RefusedWrites, SpaceShortage};

/// All parts share every fault. Clones share the content.
#[derive(Clone, Default)]
pub(crate) struct MachineDisk {
    pub(crate) catalog: MemoryDisk,
    pub(crate) keys: MemoryDisk,
    pub(crate) calls: MemoryDisk,
}

impl MachineDisk {
    fn parts(&self) -> [&MemoryDisk; 3] {
        [&self.catalog, &self.keys, &self.calls]
    }

    /// Loses some of the writes that were not synced: `choose` gets their number and returns how many survive.
    pub(crate) fn cut_power_late(&self, choose: impl Fn(usize) -> usize) {
        self.parts().into_iter().for_each(|part| part.cut_power_late(&choose));
    }

    /// A copy of the disk as a power cut at this moment would leave it.
    pub(crate) fn after_power_cut(&self) -> Self {
        Self {
            catalog: self.catalog.after_power_cut(),
            keys: self.keys.after_power_cut(),
            calls: self.calls.after_power_cut(),
        }
    }

    /// Lets this many writes to each part succeed and all later ones fail; `None` lets all succeed again.
    pub(crate) fn fail_after(&self, writes: Option<u64>) {
        self.parts().into_iter().for_each(|part| part.fail_after(writes));
    }

    /// Fails all writes to a part after its next snapshot file.
    pub(crate) fn fail_after_snapshot(&self) {
        self.parts().into_iter().for_each(MemoryDisk::fail_after_snapshot);
    }

    /// Lets each part be full for a time; `None` ends that.
    pub(crate) fn set_shortage(&self, shortage: Option<SpaceShortage>) {
        self.parts().into_iter().for_each(|part| part.set_shortage(shortage));
    }

    pub(crate) fn is_full(&self) -> bool {
        self.parts().into_iter().any(MemoryDisk::is_full)
    }

    /// The sum of one kind of the writes that have found the disk full.
    pub(crate) fn refused_writes(&self, kind: fn(RefusedWrites) -> u64) -> u64 {
        self.parts().into_iter().map(|part| kind(part.refused_writes())).sum()
    }

    /// Refuses new tables of more bytes than this, while all other writes succeed.
    pub(crate) fn set_space_for_tables(&self, bytes: Option<u64>) {
        self.parts().into_iter().for_each(|part| part.set_space_for_tables(bytes));
    }

    /// Replaces the disk by an empty one.
    pub(crate) fn replace(&self) {
        self.set_shortage(None);
        self.set_space_for_tables(None);
        self.parts().into_iter().for_each(MemoryDisk::replace);
    }

    /// Replaces the content by that of another disk.
    pub(crate) fn set_to(&self, other: &Self) {
        self.parts().into_iter().zip(other.parts()).for_each(|(part, other)| part.set_to(other));
    }

    /// The events counted so far.
    pub(crate) fn counters(&self) -> DiskCounters {
        let counters = self.parts().map(MemoryDisk::counters);
        DiskCounters {
            truncations: counters.iter().map(|part| part.truncations).sum(),
            flushes: counters.iter().map(|part| part.flushes).sum(),
            installs: counters.iter().map(|part| part.installs).sum(),
        }
    }
}
