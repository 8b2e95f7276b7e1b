//! The state of a group that is being restored or recovered. It is changed without proposals, and what exceeds the
//! memory goes to a scratch table.

use std::{io, path::Path};

use onrush_kv::{Accounting, Change, Entry, EntryKey, KeySpace, Write};
use onrush_proto::{FormatError, stores::decode_entries};
use onrush_raft::storage::{ScratchTable, StorageConfig};
use onrush_types::StoreName;

/// The size from which changes are moved to the scratch table.
const MAX_OVERLAY_BYTES: u64 = 32 << 20;

/// Why a part of a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum PartError {
    /// The part is damaged, or a newer build has written it.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The disk's error.
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// A group that does not run. Its methods block on the disk.
#[derive(Default)]
pub struct StoppedGroup {
    /// Copies of it stay valid while the group is changed.
    pub state: KeySpace,
    /// Without one, all changes stay in memory.
    scratch: Option<ScratchTable>,
}

impl StoppedGroup {
    /// For few changes of an existing state.
    pub const fn in_memory(state: KeySpace) -> Self {
        Self { state, scratch: None }
    }

    /// An empty group, whose scratch table is below `dir`.
    ///
    /// # Errors
    /// The disk's.
    pub fn create(dir: &Path) -> io::Result<Self> {
        Ok(Self { state: KeySpace::default(), scratch: Some(ScratchTable::create(dir, &StorageConfig::default())?) })
    }

    /// Adds a part of a backup.
    ///
    /// # Errors
    /// [`PartError`].
    pub fn add_part(&mut self, part: &[u8]) -> Result<(), PartError> {
        let (head, entries) = decode_entries(part)?;
        self.state.revision = self.state.revision.max(head.revision);
        self.state.time_ms = self.state.time_ms.max(head.time_ms);
        for entry in entries {
            let (EntryKey { store, key }, entry) = entry?;
            // The parts of older builds do not have the group's revision.
            self.state.revision = self.state.revision.max(entry.revision);
            self.state.insert(&store, &key, entry).map_err(io::Error::from)?;
        }
        Ok(self.limit_memory()?)
    }

    /// Drops the entries for which `keep` is false.
    ///
    /// # Errors
    /// The disk's.
    pub fn retain(&mut self, mut keep: impl FnMut(&EntryKey, &Entry) -> bool) -> io::Result<()> {
        self.state.clone().read(|before| {
            for (key, _) in before.entries().filter(|(key, entry)| !keep(key, entry)) {
                self.state.remove(&key.store, &key.key)?;
                self.limit_memory()?;
            }
            Ok(())
        })?
    }

    /// Sets and deletes keys, with one new revision. Unlike a proposal, this has no conditions and no quota, and does
    /// not touch the group's time.
    ///
    /// # Errors
    /// The disk's.
    pub fn write(&mut self, store: &StoreName, writes: impl IntoIterator<Item = Write>) -> io::Result<()> {
        let revision = self.state.revision + 1;
        for Write { key, change, .. } in writes {
            self.state.revision = revision;
            match change {
                Change::Set { value, expires_ms } => {
                    self.state.insert(store, &key, Entry { value, revision, expires_ms, content_bytes: 0 })?;
                }
                Change::Delete => self.state.remove(store, &key)?,
                Change::SetReference { .. } | Change::Add { .. } | Change::Check { .. } => {
                    unreachable!("restores only set and delete keys")
                }
            }
            self.limit_memory()?;
        }
        Ok(())
    }

    /// Charges all entries by these rules.
    ///
    /// # Errors
    /// The disk's.
    pub fn charge(&mut self, accounting: Accounting) -> io::Result<()> {
        self.state.set_accounting(accounting)?;
        self.state.clone().read(|before| {
            for (key, charge) in before.outdated_charges() {
                self.state.set_charge(&key.store, &key.key, charge)?;
                self.limit_memory()?;
            }
            Ok(())
        })?
    }

    fn limit_memory(&mut self) -> io::Result<()> {
        match &self.scratch {
            Some(scratch) if self.state.table.overlay_bytes() >= MAX_OVERLAY_BYTES => {
                scratch.flush(&mut self.state.table)
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::TryStreamExt as _;
    use onrush_kv::fake::proposal;

    use super::*;
    use crate::backup_parts;

    fn entry(key: &str, bytes: usize, revision: u64) -> (EntryKey, Entry) {
        let key = EntryKey::new(&proposal(0, Vec::new()).store, &key.parse().unwrap());
        (key, Entry { value: vec![7; bytes].into(), revision, expires_ms: None, content_bytes: 0 })
    }

    fn revisions(state: &KeySpace) -> Vec<String> {
        state.reader().entries().map(|(key, entry)| format!("{} {}", key.key, entry.revision)).collect()
    }

    #[tokio::test]
    async fn a_restored_group_has_the_entries_of_all_parts() {
        let entries = [entry("a", 1 << 20, 7), entry("b", 1, 3), entry("c", 0, 5)];
        // With the group's revision, and without it as in older builds.
        for (revision, expected) in [(9, 9), (0, 7)] {
            let state = KeySpace::restore(revision, 40, entries.clone(), []);
            let parts: Vec<_> = backup_parts(Arc::new(state)).try_collect().await.unwrap();
            assert_eq!(parts.len(), 2);
            let mut group = StoppedGroup::default();
            parts.iter().for_each(|part| group.add_part(part).unwrap());
            assert!(group.add_part(b"something else").is_err());

            assert_eq!(revisions(&group.state), ["a 7", "b 3", "c 5"]);
            assert_eq!((group.state.revision, group.state.time_ms), (expected, 40));
        }
    }

    #[test]
    fn writes_to_a_stopped_group_keep_the_revisions_of_other_keys() {
        let state = KeySpace::restore(7, 40, [entry("a", 1, 7), entry("b", 1, 3), entry("c", 1, 5)], []);
        let set = Write::new("c".parse().unwrap(), Change::Set { value: "x".into(), expires_ms: None });
        let delete = Write::new("b".parse().unwrap(), Change::Delete);
        let mut group = StoppedGroup::in_memory(state);
        group.write(&proposal(0, Vec::new()).store, [set, delete]).unwrap();
        assert_eq!(revisions(&group.state), ["a 7", "c 8"]);
    }

    #[test]
    fn a_large_group_is_not_kept_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let mut group = StoppedGroup::create(dir.path()).unwrap();
        let set = |number: u32| {
            let change = Change::Set { value: vec![7; 1 << 20].into(), expires_ms: None };
            Write::new(number.to_string().parse().unwrap(), change)
        };
        group.write(&proposal(0, Vec::new()).store, (0..80).map(set)).unwrap();
        group.retain(|key, _| key.key.as_str() != "0").unwrap();

        assert!(group.state.table.overlay_bytes() < MAX_OVERLAY_BYTES);
        assert!(group.state.reader().entries().count() == 79 && group.state.reader().matches_checksum());
    }
}
