//! The entries of a group for a backup, in parts. Each part is a snapshot with some of the entries, in the format that
//! every build with stores reads, and only one is in memory at a time.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use onrush_kv::{Consistency, Entry, EntryKey, KeyReader, KeySpace, StoreError, stored_bytes};
use onrush_proto::{
    group_snapshots::{GroupSnapshotsClient, LocalSnapshots, PartStream},
    stores::encode_entries,
};
use onrush_raft::{GroupId, TransferPacer};
use onrush_types::Code;
use tokio::{task::spawn_blocking, time::Instant};

use crate::{GroupHost, StoreGroup, key_space_state::VERSION};

/// A part ends after this many bytes of keys and values.
const PART_BYTES: u64 = 1 << 20;

impl GroupHost {
    /// One state of a group, with every write that was acknowledged before.
    ///
    /// # Errors
    /// The group has no quorum.
    pub async fn backup(&self, group: StoreGroup, peers: &GroupSnapshotsClient) -> Result<PartStream, StoreError> {
        // The first request would create the group.
        if !self.exists(group) {
            return Ok(stream::empty().boxed());
        }
        self.wait_until_formed(group.id(), Instant::now() + self.config.timeout).await?;
        let mut failure = match self.read_replica(group.id()).await {
            Ok(state) => return Ok(backup_parts(state)),
            Err(error) => error,
        };
        for node in self.context.other_replicas(group.id()) {
            match peers.read(node, group.id().0).await {
                Ok(parts) => return Ok(parts),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn read_replica(&self, group: GroupId) -> Result<Arc<KeySpace>, StoreError> {
        let missing = || StoreError::new(Code::Unavailable, "this node has no replica of the store");
        let hosted = self.hosted(group).filter(|hosted| hosted.can_serve(Consistency::Fresh)).ok_or_else(missing)?;
        let state = hosted.group.read(Instant::now() + self.config.timeout).await;
        state.map_err(|error| StoreError::new(error.code(), error.to_string()))
    }
}

#[async_trait]
impl LocalSnapshots for GroupHost {
    async fn read_parts(&self, group: u64) -> Result<PartStream, StoreError> {
        self.read_replica(GroupId(group)).await.map(backup_parts)
    }
}

fn internal_error(error: impl ToString) -> StoreError {
    StoreError::new(Code::Internal, error.to_string())
}

/// The entries of a state that have not expired by its own time, so that a wrong clock on this node drops nothing. The
/// rate is limited. An empty state has no part.
pub fn backup_parts(state: Arc<KeySpace>) -> PartStream {
    let next = move |(after, mut pacer): (Option<EntryKey>, TransferPacer)| {
        let state = Arc::clone(&state);
        async move {
            let may_block = state.table.may_block();
            let read = move || state.read(|reader| read_part(reader, after.as_ref()));
            let part = if may_block { spawn_blocking(read).await.map_err(internal_error)? } else { read() };
            let Some((part, last)) = part.map_err(internal_error)? else { return Ok(None) };

            pacer.pace(part.len()).await;
            Ok(Some((part, (Some(last), pacer))))
        }
    };
    stream::try_unfold((None, TransferPacer::default()), next).boxed()
}

/// The part after a key, and its own last key.
fn read_part(state: KeyReader<'_>, after: Option<&EntryKey>) -> Option<(Bytes, EntryKey)> {
    let mut live = state.entries_after(after).filter(|(_, entry)| !entry.is_expired(state.time_ms));
    let mut entries = Vec::new();
    let mut bytes = 0;
    while bytes < PART_BYTES
        && let Some((key, entry)) = live.next()
    {
        bytes += stored_bytes(&key.key, &entry.value);
        entries.push((key, entry));
    }
    let last = entries.last()?.0.clone();
    Some((encode_backup_part(&state, entries), last))
}

/// A part with these entries, and with the revision and the time of `head`.
pub fn encode_backup_part(head: &KeySpace, entries: Vec<(EntryKey, Entry)>) -> Bytes {
    encode_entries(VERSION, head.revision, head.time_ms, entries.into_iter()).into()
}
