//! Reads and verifies the files of this node. No block is passed on before it has matched its checksum, and a damaged
//! file starts a repair.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    ops::Range,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_types::{ArtifactRef, Digest};
use rustix::{
    buffer::spare_capacity,
    io::{pread, retry_on_intr},
};
use tracing::warn;

use crate::{
    blob_dir::{BlobDir, BlobInfo, QUICKLY_HASHED_BYTES, Verification},
    checksums::{BLOCK_BYTES, BlockChecksums},
    receive::{access_disk, disk_failed},
    store::StoreState,
};

/// How long a verification is trusted when another node relies on the copy: to acknowledge an upload, or to delete its
/// own copy.
const CONFIRMATION_AGE: Duration = Duration::from_secs(10);
/// The same for a large blob, also when it is opened. The other node's request may time out, and its next one must
/// find the result.
const LARGE_CONFIRMATION_AGE: Duration = Duration::from_secs(60 * 60);

/// A lock for each blob that is being verified, so that concurrent uses of a large one read it once.
#[derive(Default)]
pub(crate) struct VerificationTable(Mutex<BTreeMap<Digest, Weak<tokio::sync::Mutex<()>>>>);

impl VerificationTable {
    fn lock_for(&self, digest: Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lock) = locks.get(&digest).and_then(Weak::upgrade) {
            return lock;
        }
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::default();
        locks.insert(digest, Arc::downgrade(&lock));
        lock
    }
}

/// A range of a blob on this node.
pub(crate) struct LocalBlob {
    /// Of the whole blob.
    pub(crate) size: u64,
    pub(crate) bytes: ByteStream,
}

impl StoreState {
    /// Finds a blob on this node. Its content is verified, unless that was done less than `max_age` ago.
    pub(crate) async fn find_verified(
        self: &Arc<Self>,
        digest: Digest,
        max_age: Duration,
    ) -> Result<Option<BlobInfo>, ArtifactError> {
        let Some(known) = self.blobs.find(digest) else { return Ok(None) };
        if known.verified_at.is_some_and(|time| time.elapsed() < max_age) {
            return Ok(Some(known));
        }
        let guard = self.verifications.lock_for(digest).lock_owned().await;
        if let Some(verified) = self.blobs.find(digest).filter(|blob| blob.verified_at != known.verified_at) {
            return Ok(Some(verified));
        }

        let state = Arc::clone(self);
        // Continues if the caller is cancelled, so the lock and the handling of the result belong to it.
        let verify = move || {
            let _guard = guard;
            match state.blobs.verify(digest).map_err(|error| disk_failed(&error))? {
                Verification::Intact(blob) => Ok(Some(blob)),
                Verification::Absent => Ok(None),
                Verification::Damaged => {
                    state.metrics.damaged.increment(1);
                    state.repair_request.notify_one();
                    Ok(None)
                }
            }
        };
        access_disk(verify).await?
    }

    /// The size of a copy that other nodes can rely on. Counts as a use, so that the copy stays.
    pub(crate) async fn confirm_copy(self: &Arc<Self>, digest: Digest) -> Option<u64> {
        let size = self.blobs.touch(digest)?.size;
        let mut max_age = CONFIRMATION_AGE;
        if size > QUICKLY_HASHED_BYTES {
            let blobs = Arc::clone(&self.blobs);
            let has_file = access_disk(move || blobs.has_file(ArtifactRef { digest, size })).await.ok()?;
            max_age = if has_file { LARGE_CONFIRMATION_AGE } else { Duration::ZERO };
        }
        let verified = self.find_verified(digest, max_age).await;
        verified
            .inspect_err(|error| warn!(%digest, %error, "failed to verify a stored copy"))
            .ok()?
            .map(|blob| blob.size)
    }

    /// Opens a range of the local copy and records the use; `None` if there is no intact copy.
    pub(crate) async fn open_range(
        self: &Arc<Self>,
        artifact: ArtifactRef,
        range: Range<u64>,
    ) -> Result<Option<ByteStream>, ArtifactError> {
        self.blobs.touch(artifact.digest);
        let Some(LocalBlob { size, bytes }) = self.open_local(artifact.digest, range).await? else { return Ok(None) };
        self.check_size(artifact, size)?;
        Ok(Some(bytes))
    }

    /// Opens the part of `range` that lies within the local copy, and reads its first chunk. `None` if there is no
    /// intact copy.
    pub(crate) async fn open_local(
        self: &Arc<Self>,
        digest: Digest,
        range: Range<u64>,
    ) -> Result<Option<LocalBlob>, ArtifactError> {
        let Some(blob) = self.blobs.find(digest) else { return Ok(None) };
        if let Ok(opened) = self.open_with_checksums(digest, blob, range.clone()).await {
            return Ok(Some(opened));
        }
        // The checksums are unknown or do not match, so the digest decides.
        let Some(blob) = self.find_verified(digest, Duration::ZERO).await? else { return Ok(None) };
        self.open_with_checksums(digest, blob, range).await.map(Some)
    }

    async fn open_with_checksums(
        self: &Arc<Self>,
        digest: Digest,
        blob: BlobInfo,
        range: Range<u64>,
    ) -> Result<LocalBlob, ArtifactError> {
        let size = blob.size;
        let blobs = Arc::clone(&self.blobs);
        let chunk_bytes = self.config.chunk.0.next_multiple_of(BLOCK_BYTES as u64);
        let range = range.start.min(size)..range.end.min(size);
        let buffer = allocate_chunk(&range, size, chunk_bytes);
        let open = move || BlockReader::open(&blobs, digest, &blob, range, chunk_bytes)?.read_chunk(buffer);
        let (first, reader) = access_disk(open).await?.map_err(|error| disk_failed(&error))?;

        let state = Arc::clone(self);
        let rest = stream::try_unfold(reader, move |reader| Arc::clone(&state).read_next(digest, reader));
        Ok(LocalBlob { size, bytes: stream::iter([Ok(first)]).chain(rest).boxed() })
    }

    async fn read_next(
        self: Arc<Self>,
        digest: Digest,
        reader: BlockReader,
    ) -> io::Result<Option<(Bytes, BlockReader)>> {
        if reader.range.is_empty() {
            return Ok(None);
        }
        let buffer = allocate_chunk(&reader.range, reader.size, reader.chunk_bytes);
        let read = access_disk(move || reader.read_chunk(buffer)).await.map_err(io::Error::other)?;
        if read.is_err() {
            self.find_verified(digest, Duration::ZERO).await.map_err(io::Error::other)?;
        }
        read.map(Some)
    }
}

/// Reads whole blocks of a file and checks them. Its functions block.
struct BlockReader {
    file: File,
    size: u64,
    checksums: BlockChecksums,
    /// What is still to be read.
    range: Range<u64>,
    chunk_bytes: u64,
}

impl BlockReader {
    fn open(blobs: &BlobDir, digest: Digest, blob: &BlobInfo, range: Range<u64>, chunk_bytes: u64) -> io::Result<Self> {
        let checksums = blobs.load_checksums(digest, blob).ok_or_else(|| io::Error::other("no checksums are known"))?;
        let file = File::open(blobs.path(digest))?;
        Ok(Self { file, size: blob.size, checksums, range, chunk_bytes })
    }

    fn read_chunk(mut self, buffer: Vec<u8>) -> io::Result<(Bytes, Self)> {
        if self.range.is_empty() {
            return Ok((Bytes::new(), self));
        }
        let Range { start, end } = first_blocks(&self.range, self.size, self.chunk_bytes);
        let index_of = |offset: u64| usize::try_from(offset - start).map_err(io::Error::other);

        let blocks = read_exactly(&self.file, start, index_of(end)?, buffer)?;
        if !self.checksums.matches(start, &blocks) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the block at byte {start} is damaged")));
        }

        let chunk_end = end.min(self.range.end);
        let chunk = Bytes::from(blocks).slice(index_of(self.range.start)?..index_of(chunk_end)?);
        self.range.start = chunk_end;
        Ok((chunk, self))
    }
}

/// The whole blocks that hold the first chunk of a range, in a blob of this size.
fn first_blocks(range: &Range<u64>, size: u64, chunk_bytes: u64) -> Range<u64> {
    let block = BLOCK_BYTES as u64;
    let start = range.start / block * block;
    start..(start + chunk_bytes).min(range.end.next_multiple_of(block)).min(size)
}

/// Not for a blocking thread: a burst starts hundreds of those, and the allocator keeps 3 MiB for each that allocates
/// a chunk.
fn allocate_chunk(range: &Range<u64>, size: u64, chunk_bytes: u64) -> Vec<u8> {
    let blocks = first_blocks(range, size, chunk_bytes);
    Vec::with_capacity(usize::try_from(blocks.end.saturating_sub(blocks.start)).unwrap_or_default())
}

/// Unlike `read_exact_at`, this needs no buffer that was filled with zeros first. `bytes` must be empty.
fn read_exactly(file: &File, offset: u64, length: usize, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    bytes.reserve_exact(length);
    while bytes.len() < length {
        let position = offset + bytes.len() as u64;
        if retry_on_intr(|| pread(file, spare_capacity(&mut bytes), position))? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    bytes.truncate(length);
    Ok(bytes)
}
