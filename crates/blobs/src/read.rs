//! Reads for clients: from this node's copy, or else from the backing store or other nodes. A read needs no space on
//! this node, fetches only its range, and continues from another source if one fails.

use std::{io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_catalog::{ArtifactError, ByteStream, MAX_RANGE_BYTES};
use onrush_types::ArtifactRef;
use tokio::time::timeout;

use crate::{
    arriving_blob::read_while_pulling,
    byte_streams::{resume_after_error, slice, verify_digest},
    checksums::BLOCK_BYTES,
    pull::{BlobSource, BlobSources},
    store::{LocalArtifactStore, StoreState},
};

/// Whether a read keeps a copy of a blob that is not on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadCaching {
    /// If the whole blob is read or it is small, and if there is space.
    KeepCopy,
    /// Never.
    PassThrough,
}

impl LocalArtifactStore {
    /// Reads a range of a blob, which must lie within its size. A stream with wrong bytes ends with an error before it
    /// is complete. The exception is a part of a blob from the backing store, which has no checksums for parts.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if no source has the blob.
    pub async fn stream(
        &self,
        artifact: ArtifactRef,
        range: Range<u64>,
        caching: ReadCaching,
    ) -> Result<ByteStream, ArtifactError> {
        let state = Arc::clone(&self.state);
        let is_whole = range == (0..artifact.size);
        let is_small = artifact.size <= BLOCK_BYTES as u64;
        // If this disk fails, the read continues elsewhere.
        if let Ok(Some(local)) = state.open_range(artifact, range.clone()).await {
            let reopen = move |offset: u64| async move {
                if is_whole {
                    // From the first byte, so that the digest is checked.
                    return Ok(slice(read_whole(state, artifact).await?, offset..artifact.size));
                }
                read_remote(state, artifact, range.start + offset..range.end).await
            };
            return Ok(resume_after_error(local, reopen));
        }
        if !is_whole && !is_small {
            return read_remote(state, artifact, range).await;
        }

        if caching == ReadCaching::KeepCopy
            && state.should_cache(artifact).await
            && let Ok(Some(cached)) = read_and_cache(&state, artifact, range.clone(), is_small).await
        {
            return Ok(cached);
        }
        let whole = read_whole(state, artifact).await?;
        if !is_small {
            return Ok(whole);
        }
        // Completely, so that the range is verified even if it ends before the blob.
        let chunks = whole.try_collect::<Vec<_>>().await;
        let chunks = chunks.map_err(|error| ArtifactError::Unavailable(error.to_string()))?;
        Ok(slice(stream::iter(chunks).map(Ok).boxed(), range))
    }
}

impl StoreState {
    /// Whether a copy can be stored without waiting for other pulls, and without evicting most of the cache.
    async fn should_cache(&self, artifact: ArtifactRef) -> bool {
        if self.pull_slots.available_permits() == 0 && self.pulls.find(&artifact.digest).is_none() {
            return false;
        }
        let can_evict = self.backing.is_some() && artifact.size <= self.blobs.usage().bytes / 2;
        can_evict || self.has_space(artifact.size).await
    }
}

/// Reads a small blob after it was pulled, or the whole of a large one during its pull.
async fn read_and_cache(
    state: &Arc<StoreState>,
    artifact: ArtifactRef,
    range: Range<u64>,
    is_small: bool,
) -> Result<Option<ByteStream>, ArtifactError> {
    if is_small {
        state.ensure_copy(artifact, Duration::MAX).await?;
        return state.open_range(artifact, range).await;
    }
    let arriving = read_while_pulling(state, artifact).await?;
    let state = Arc::clone(state);
    let reopen = move |offset| read_remote(state, artifact, offset..artifact.size);
    Ok(Some(verify_digest(resume_after_error(arriving, reopen), artifact)))
}

async fn read_whole(state: Arc<StoreState>, artifact: ArtifactRef) -> Result<ByteStream, ArtifactError> {
    Ok(verify_digest(read_remote(state, artifact, 0..artifact.size).await?, artifact))
}

/// Returns when the first bytes have arrived, so that a blob without a source is an error and not a broken stream.
async fn read_remote(
    state: Arc<StoreState>,
    artifact: ArtifactRef,
    range: Range<u64>,
) -> Result<ByteStream, ArtifactError> {
    let sources = BlobSources::new(&state, artifact.digest);
    let reader = RemoteReader { state, artifact, range, sources, has_progressed: false, open_stream: None };
    let Some((first, reader)) = reader.next_chunk().await? else { return Ok(stream::empty().boxed()) };
    let rest = stream::try_unfold(reader, RemoteReader::next_chunk).map_err(io::Error::other);
    Ok(stream::iter([Ok(first)]).chain(rest).boxed())
}

struct RemoteReader {
    state: Arc<StoreState>,
    artifact: ArtifactRef,
    /// What is still to be read.
    range: Range<u64>,
    sources: BlobSources,
    /// Whether one of `sources` has sent bytes.
    has_progressed: bool,
    /// The rest of the range, from a source that sends it in one response.
    open_stream: Option<ByteStream>,
}

impl RemoteReader {
    async fn next_chunk(mut self) -> Result<Option<(Bytes, Self)>, ArtifactError> {
        while !self.range.is_empty() {
            // The copies may have moved during a long read.
            if self.sources.current().is_err() && std::mem::take(&mut self.has_progressed) {
                self.sources = BlobSources::new(&self.state, self.artifact.digest);
            }
            let source = self.sources.current()?;
            match self.read_from(source).await {
                Ok(chunk) => {
                    self.range.start += chunk.len() as u64;
                    self.has_progressed = true;
                    return Ok(Some((chunk, self)));
                }
                Err(error) => self.sources.record_failure(error),
            }
        }
        Ok(None)
    }

    async fn read_from(&mut self, source: BlobSource) -> Result<Bytes, ArtifactError> {
        let Range { start, end } = self.range;
        let mut bytes = match (self.open_stream.take(), source, &self.state.backing) {
            (Some(bytes), _, _) => bytes,
            (None, BlobSource::BackingStore, Some(backing)) => {
                slice(backing.download(self.artifact, start..end).await?, 0..end - start)
            }
            (None, BlobSource::BackingStore, None) => return Err(ArtifactError::Missing(self.artifact.digest)),
            (None, BlobSource::Node(node), _) => {
                // Piece by piece, so that a slow client holds neither a permit nor the connection's window there.
                let piece = start..end.min(start + MAX_RANGE_BYTES);
                return self.state.links.peers.pull_range(node, self.artifact, piece).await;
            }
        };

        let next = timeout(self.state.config.idle, bytes.try_next()).await;
        let next = next.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let chunk = next.and_then(|chunk| chunk.ok_or_else(|| io::ErrorKind::UnexpectedEof.into()));
        let chunk = chunk.map_err(|error| ArtifactError::Unavailable(format!("the transfer broke off: {error}")))?;
        self.open_stream = Some(bytes);
        Ok(chunk)
    }
}
