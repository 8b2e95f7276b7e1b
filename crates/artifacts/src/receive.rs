//! Receives a blob: its chunks are hashed and written on blocking threads while the next ones arrive. An upload that
//! waits for its client holds no thread, so that there may be many slow ones. A blob that is smaller than one
//! batch is received first, and then stored in one step on a blocking thread.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt as _;
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_types::ArtifactRef;
use tokio::{sync::watch, task::spawn_blocking};

use crate::{
    StoreContent,
    blob_dir::{BlobDir, BlobWriter, ReceivedPart, WriteError},
};

/// Chunks are written together once they have this size. An upload has up to two such batches in memory.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Clone, Copy)]
pub(crate) struct StreamLimits {
    pub(crate) max_bytes: u64,
    /// Longest time between two chunks.
    pub(crate) idle_timeout: Duration,
    /// For messages.
    pub(crate) content: StoreContent,
}

/// A blob that is on this node's disk, synced.
pub(crate) struct ReceivedBlob {
    pub(crate) artifact: ArtifactRef,
    /// The content of a small blob that this node did not have before, so that other nodes probably lack it too.
    pub(crate) new_content: Option<Bytes>,
}

/// Writes a stream to a blob. On any error, or if the content differs from `expected`, nothing is stored. `progress`
/// learns what has arrived.
pub(crate) async fn receive_blob(
    blobs: &Arc<BlobDir>,
    bytes: ByteStream,
    expected: Option<ArtifactRef>,
    limits: StreamLimits,
    progress: &watch::Sender<ReceivedPart>,
) -> Result<ReceivedBlob, ArtifactError> {
    if let Some(wanted) = expected
        && wanted.size > limits.max_bytes
    {
        return Err(too_large(limits));
    }
    let blobs = Arc::clone(blobs);
    let needed = expected.map_or(0, |artifact| artifact.size);
    let mut stream = IncomingBlob { bytes, received: 0, has_ended: false, expected, limits };
    // A blob that is announced as large is refused before its first byte if the disk has no space for it.
    let is_large = needed > BATCH_BYTES as u64;
    let mut batch = if is_large { Vec::new() } else { stream.read_batch().await? };
    if stream.has_ended {
        return access_disk(move || store_small(&blobs, &batch, expected, limits.content)).await;
    }
    let mut writer = access_disk(move || create_writer(&blobs, needed, limits.content)).await?;
    if is_large {
        batch = stream.read_batch().await?;
    }
    while !batch.is_empty() {
        let written = access_disk(move || write_batch(writer, &batch, limits.content));
        (writer, batch) = tokio::try_join!(written, stream.read_batch())?;
        progress.send_replace(writer.received());
    }
    let artifact = access_disk(move || commit_expected(writer, expected)).await?;
    Ok(ReceivedBlob { artifact, new_content: None })
}

async fn access_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArtifactError> + Send + 'static,
) -> Result<T, ArtifactError> {
    let done = spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(ArtifactError::Internal(format!("the writer panicked: {error}"))))
}

/// A stream that is checked while it arrives.
struct IncomingBlob {
    bytes: ByteStream,
    received: u64,
    has_ended: bool,
    expected: Option<ArtifactRef>,
    limits: StreamLimits,
}

impl IncomingBlob {
    /// The next chunks; none after the end of the stream.
    async fn read_batch(&mut self) -> Result<Vec<Bytes>, ArtifactError> {
        let mut batch = Vec::new();
        let mut size = 0;
        while size < BATCH_BYTES && !self.has_ended {
            match self.read_chunk().await? {
                Some(chunk) => {
                    size += chunk.len();
                    batch.push(chunk);
                }
                None => self.has_ended = true,
            }
        }
        Ok(batch)
    }

    async fn read_chunk(&mut self) -> Result<Option<Bytes>, ArtifactError> {
        let Self { bytes, received, limits, .. } = self;
        let next = tokio::time::timeout(limits.idle_timeout, bytes.next()).await;
        let next = next.map_err(|_| {
            let idle = limits.idle_timeout;
            ArtifactError::Rejected(format!("the sender was silent for {idle:?} after {received} bytes"))
        })?;
        let failed = |error| ArtifactError::Rejected(format!("the stream failed after {received} bytes: {error}"));
        let Some(chunk) = next.transpose().map_err(failed)? else { return Ok(None) };
        *received = received.saturating_add(chunk.len() as u64);
        if *received > limits.max_bytes {
            return Err(too_large(*limits));
        }
        match self.expected {
            Some(wanted) if self.received > wanted.size => {
                let message = format!("the stream has more than the announced {} bytes", wanted.size);
                Err(ArtifactError::Rejected(message))
            }
            Some(_) | None => Ok(Some(chunk)),
        }
    }
}

/// Stores a blob of which `batch` has all chunks.
fn store_small(
    blobs: &Arc<BlobDir>,
    batch: &[Bytes],
    expected: Option<ArtifactRef>,
    content: StoreContent,
) -> Result<ReceivedBlob, ArtifactError> {
    let bytes = match batch {
        [chunk] => chunk.clone(),
        chunks => Bytes::from(chunks.concat::<u8>()),
    };
    let writer = create_writer(blobs, bytes.len() as u64, content)?;
    let writer = write_batch(writer, std::slice::from_ref(&bytes), content)?;
    let is_new = blobs.touch(writer.artifact().digest).is_none();
    let artifact = commit_expected(writer, expected)?;
    Ok(ReceivedBlob { artifact, new_content: is_new.then_some(bytes) })
}

fn create_writer(blobs: &Arc<BlobDir>, needed: u64, content: StoreContent) -> Result<BlobWriter, ArtifactError> {
    if !blobs.has_disk_space(needed) {
        return Err(no_disk_space(content));
    }
    blobs.create_blob().map_err(|error| disk_failed(&error))
}

fn write_batch(mut writer: BlobWriter, batch: &[Bytes], content: StoreContent) -> Result<BlobWriter, ArtifactError> {
    for chunk in batch {
        writer.write(chunk).map_err(|error| match error {
            WriteError::Full => store_full(content),
            WriteError::NoDiskSpace => no_disk_space(content),
            WriteError::Disk(error) => disk_failed(&error),
        })?;
    }
    Ok(writer)
}

fn commit_expected(writer: BlobWriter, expected: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
    let written = writer.artifact();
    match expected {
        Some(wanted) if wanted != written => Err(ArtifactError::Rejected(format!(
            "announced were {} bytes with sha256 {}, received were {} bytes with sha256 {}",
            wanted.size, wanted.digest, written.size, written.digest
        ))),
        Some(_) | None => writer.commit().map_err(|error| disk_failed(&error)),
    }
}

pub(crate) fn disk_failed(error: &std::io::Error) -> ArtifactError {
    ArtifactError::Internal(format!("this node cannot access its stored files: {error}"))
}

fn store_full(content: StoreContent) -> ArtifactError {
    let noun = content.noun();
    let section = content.section();
    let advice = content.advice();
    ArtifactError::Unavailable(format!("this node's {noun} store is full: {advice} or raise {section}.max-total"))
}

fn no_disk_space(content: StoreContent) -> ArtifactError {
    let section = content.section();
    let advice = content.advice();
    ArtifactError::Unavailable(format!(
        "this node's disk is almost full, and the rest is for the catalog ({section}.reserve): {advice} that are not \
         needed, or enlarge the disk"
    ))
}

fn too_large(limits: StreamLimits) -> ArtifactError {
    let StreamLimits { max_bytes, content, .. } = limits;
    let noun = content.noun();
    let section = content.section();
    ArtifactError::TooLarge(format!("an {noun} has at most {max_bytes} bytes ({section}.max-{noun})"))
}
