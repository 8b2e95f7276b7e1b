//! The entries of a group in a backup. It has several parts, each of which is a snapshot with some of the entries.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_kv::{Change, Entry, EntryKey, KeySpace, StoreError, Write};
use onrush_proto::{
    FormatError,
    group_snapshots::{GroupSnapshotsClient, LocalSnapshots},
    stores::{decode_key_space, encode_key_space},
};
use onrush_raft::{GroupId, StateMachine as _};
use onrush_types::{Code, StoreName};
use tokio::{task::spawn_blocking, time::Instant};

use crate::{
    GroupHost, StoreGroup,
    key_space_state::{KeySpaceState, VERSION},
};

/// A part ends after this many bytes of keys and values.
const PART_BYTES: usize = 1 << 20;

/// What an entry adds to its key and its value in a part, roughly.
const ENTRY_BYTES: usize = 64;

impl GroupHost {
    /// One state of a group, with every write that was acknowledged before. A node without a replica loads it into its
    /// memory. `None` if only older builds have a replica, which cannot send it.
    ///
    /// # Errors
    /// The group has no quorum.
    pub async fn snapshot(
        &self,
        group: StoreGroup,
        peers: &GroupSnapshotsClient,
    ) -> Result<Option<Arc<KeySpace>>, StoreError> {
        // The first request would create the group.
        if !self.exists(group) {
            return Ok(Some(Arc::default()));
        }
        self.wait_until_formed(group.id(), Instant::now() + self.config.timeout).await?;
        let mut failure = match self.read_replica(group.id()).await {
            Ok(state) => return Ok(Some(state)),
            Err(error) => Some(error),
        };

        let mut has_older_build = false;
        for node in self.context.other_replicas(group.id()) {
            match peers.read(node, group.id().0).await {
                Ok(Some(bytes)) => {
                    let state = spawn_blocking(move || decode_key_space(&bytes)).await.map_err(internal_error)?;
                    return Ok(Some(Arc::new(state.map_err(internal_error)?)));
                }
                Ok(None) => has_older_build = true,
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| !has_older_build).map_or(Ok(None), Err)
    }

    async fn read_replica(&self, group: GroupId) -> Result<Arc<KeySpace>, StoreError> {
        let missing = || StoreError::new(Code::Unavailable, "this node has no replica of the store");
        let hosted = self.hosted(group).filter(|hosted| hosted.can_serve()).ok_or_else(missing)?;
        let state = hosted.group.read(Instant::now() + self.config.timeout).await;
        state.map_err(|error| StoreError::new(error.code(), error.to_string()))
    }
}

#[async_trait]
impl LocalSnapshots for GroupHost {
    async fn encode_snapshot(&self, group: u64) -> Result<Bytes, StoreError> {
        let state = KeySpaceState::new(KeySpace::clone(&*self.read_replica(GroupId(group)).await?));
        spawn_blocking(move || state.encode_snapshot().into()).await.map_err(internal_error)
    }
}

fn internal_error(error: impl ToString) -> StoreError {
    StoreError::new(Code::Internal, error.to_string())
}

/// Encodes entries as parts of a backup, in the format that every build with stores reads. `revision` and `time_ms` are
/// the group's.
pub fn encode_backup_parts(
    revision: u64,
    time_ms: u64,
    entries: impl Iterator<Item = (EntryKey, Entry)>,
) -> impl Iterator<Item = Vec<u8>> {
    let mut entries = entries.fuse();
    std::iter::from_fn(move || {
        let mut part = Vec::new();
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some((key, entry)) = entries.next()
        {
            bytes += key.key.as_str().len() + entry.value.len() + ENTRY_BYTES;
            part.push((key, entry));
        }
        (!part.is_empty()).then(|| encode_key_space(VERSION, &KeySpace::restore(revision, time_ms, part, [])))
    })
}

/// The entries of a group from a backup.
#[derive(Debug, Default)]
pub struct GroupBackup {
    revision: u64,
    time_ms: u64,
    entries: Vec<(EntryKey, Entry)>,
}

impl GroupBackup {
    /// Adds a part of the backup.
    ///
    /// # Errors
    /// The part is damaged, or a newer build has written it.
    pub fn add_part(&mut self, part: &[u8]) -> Result<(), FormatError> {
        let part = decode_key_space(part)?;
        // The parts of older builds do not have the group's revision.
        let revisions = part.entries.values().map(|entry| entry.revision);
        self.revision = revisions.fold(self.revision.max(part.revision), u64::max);
        self.time_ms = self.time_ms.max(part.time_ms);
        self.entries.extend(part.entries.iter().map(|(key, entry)| (key.clone(), Entry::clone(entry))));
        Ok(())
    }

    /// Drops the entries for which `keep` is false.
    pub fn retain(&mut self, mut keep: impl FnMut(&EntryKey, &Entry) -> bool) {
        self.entries.retain(|(key, entry)| keep(key, entry));
    }

    /// The state with all entries.
    pub fn into_state(self) -> KeySpace {
        KeySpace::restore(self.revision, self.time_ms, self.entries, [])
    }
}

/// The state of a stopped group after writes that set or delete keys. Unlike a proposal, this has no conditions and no
/// quota, and does not touch the group's time.
pub fn apply_writes(state: KeySpace, store: &StoreName, writes: Vec<Write>) -> KeySpace {
    if writes.is_empty() {
        return state;
    }
    let revision = state.revision + 1;
    let mut changed = BTreeMap::new();
    for Write { key, change, .. } in writes {
        let entry = match change {
            Change::Set { value, expires_ms } => Some(Entry { value, revision, expires_ms, content_bytes: 0 }),
            Change::Delete => None,
            Change::SetReference { .. } | Change::Add { .. } => unreachable!("restores only set and delete keys"),
        };
        changed.insert(EntryKey::new(store, &key), entry);
    }

    let kept = state.entries.iter().filter(|(key, _)| !changed.contains_key(*key));
    let kept = kept.map(|(key, entry)| (key.clone(), Entry::clone(entry)));
    let written = changed.iter().filter_map(|(key, entry)| Some((key.clone(), entry.clone()?)));
    KeySpace::restore(revision, state.time_ms, kept.chain(written), [])
}

#[cfg(test)]
mod tests {
    use onrush_kv::fake::proposal;

    use super::*;

    fn entry(key: &str, bytes: usize, revision: u64) -> (EntryKey, Entry) {
        let key = EntryKey::new(&proposal(0, Vec::new()).store, &key.parse().unwrap());
        (key, Entry { value: vec![7; bytes].into(), revision, expires_ms: None, content_bytes: 0 })
    }

    fn revisions(state: &KeySpace) -> Vec<(&str, u64)> {
        state.entries.iter().map(|(key, entry)| (key.key.as_str(), entry.revision)).collect()
    }

    #[test]
    fn a_restored_group_has_the_entries_of_all_parts() {
        let entries = [entry("a", PART_BYTES, 7), entry("b", 1, 3), entry("c", 0, 5)];
        // With the group's revision, and without it as in older builds.
        for (revision, expected) in [(9, 9), (0, 7)] {
            let parts: Vec<_> = encode_backup_parts(revision, 40, entries.iter().cloned()).collect();
            assert_eq!(parts.len(), 2);
            let mut backup = GroupBackup::default();
            parts.iter().for_each(|part| backup.add_part(part).unwrap());
            assert!(backup.add_part(b"something else").is_err());

            let state = backup.into_state();
            assert_eq!(revisions(&state), [("a", 7), ("b", 3), ("c", 5)]);
            assert_eq!((state.revision, state.time_ms), (expected, 40));
        }
    }

    #[test]
    fn writes_to_a_stopped_group_keep_the_revisions_of_other_keys() {
        let state = KeySpace::restore(7, 40, [entry("a", 1, 7), entry("b", 1, 3), entry("c", 1, 5)], []);
        let set = Write::new("c".parse().unwrap(), Change::Set { value: "x".into(), expires_ms: None });
        let delete = Write::new("b".parse().unwrap(), Change::Delete);
        let state = apply_writes(state, &proposal(0, Vec::new()).store, vec![set, delete]);
        assert_eq!(revisions(&state), [("a", 7), ("c", 8)]);
    }
}
