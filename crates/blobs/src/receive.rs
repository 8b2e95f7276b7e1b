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
    blob_dir::{BlobDir, SpaceShortage},
    blob_writer::{BlobWriter, ReceivedPart, WriteError, total_length},
    store::StoreState,
};

/// Chunks are written together once they have this size. An upload has up to two such batches in memory.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Clone, Copy)]
struct StreamLimits {
    max_bytes: u64,
    /// Longest time between two chunks.
    idle_timeout: Duration,
    /// For messages.
    content: StoreContent,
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
    state: &StoreState,
    bytes: ByteStream,
    expected: Option<ArtifactRef>,
    progress: &watch::Sender<ReceivedPart>,
) -> Result<ReceivedBlob, ArtifactError> {
    let StoreState { config, content, .. } = state;
    let limits = StreamLimits { max_bytes: config.max_artifact.0, idle_timeout: config.idle, content: *content };
    let announced = expected.map_or(0, |artifact| artifact.size);
    if announced > limits.max_bytes {
        return Err(too_large(limits));
    }
    // A blob that is announced as large is refused before its first byte if there is no space for it.
    if announced > BATCH_BYTES as u64 {
        ensure_space(state, announced).await?;
    }

    let mut stream = IncomingBlob { bytes, received: 0, has_ended: false, expected, limits };
    let mut batch = stream.read_batch().await?;
    if stream.has_ended {
        return receive_small(state, &batch, expected).await;
    }

    let blobs = Arc::clone(&state.blobs);
    let mut writer = access_disk(move || BlobWriter::create(blobs)).await?.map_err(|error| disk_failed(&error))?;
    while !batch.is_empty() {
        (writer, batch) = tokio::try_join!(write_batch(state, writer, batch), stream.read_batch())?;
        progress.send_replace(writer.received());
    }
    let artifact = access_disk(move || commit_expected(writer, expected)).await??;
    Ok(ReceivedBlob { artifact, new_content: None })
}

/// Runs blocking work on a blocking thread.
pub(crate) async fn access_disk<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ArtifactError> {
    let done = spawn_blocking(work).await;
    done.map_err(|error| ArtifactError::Internal(format!("a task of the store has failed: {error}")))
}

/// Returns when there is space for this many bytes, after evicting cached copies if necessary.
async fn ensure_space(state: &StoreState, bytes: u64) -> Result<(), ArtifactError> {
    let blobs = Arc::clone(&state.blobs);
    match access_disk(move || blobs.check_space(bytes)).await? {
        Ok(()) => Ok(()),
        Err(shortage) => handle_write_error(state, WriteError::NoSpace(shortage), bytes).await,
    }
}

/// `Ok` if space was freed, so that the write of this many bytes can be repeated.
async fn handle_write_error(state: &StoreState, error: WriteError, bytes: u64) -> Result<(), ArtifactError> {
    match error {
        WriteError::Disk(error) => Err(disk_failed(&error)),
        WriteError::NoSpace(_) if state.free_space(bytes).await => Ok(()),
        WriteError::NoSpace(shortage) => Err(no_space(state.content, shortage)),
    }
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
async fn receive_small(
    state: &StoreState,
    batch: &[Bytes],
    expected: Option<ArtifactRef>,
) -> Result<ReceivedBlob, ArtifactError> {
    let bytes = match batch {
        [chunk] => chunk.clone(),
        chunks => Bytes::from(chunks.concat::<u8>()),
    };
    loop {
        let blobs = Arc::clone(&state.blobs);
        let content = bytes.clone();
        match access_disk(move || store_small(&blobs, content, expected)).await? {
            Ok(outcome) => return outcome,
            Err(error) => handle_write_error(state, error, bytes.len() as u64).await?,
        }
    }
}

/// The inner error is that of the commit.
fn store_small(
    blobs: &Arc<BlobDir>,
    bytes: Bytes,
    expected: Option<ArtifactRef>,
) -> Result<Result<ReceivedBlob, ArtifactError>, WriteError> {
    let mut writer = BlobWriter::create(Arc::clone(blobs)).map_err(WriteError::Disk)?;
    writer.write(std::slice::from_ref(&bytes))?;
    let new_content = blobs.touch(writer.artifact().digest).is_none().then_some(bytes);
    Ok(commit_expected(writer, expected).map(|artifact| ReceivedBlob { artifact, new_content }))
}

async fn write_batch(
    state: &StoreState,
    mut writer: BlobWriter,
    mut batch: Vec<Bytes>,
) -> Result<BlobWriter, ArtifactError> {
    loop {
        let written;
        (written, writer, batch) = access_disk(move || (writer.write(&batch), writer, batch)).await?;
        match written {
            Ok(()) => return Ok(writer),
            Err(error) => handle_write_error(state, error, total_length(&batch)).await?,
        }
    }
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

fn no_space(content: StoreContent, shortage: SpaceShortage) -> ArtifactError {
    let noun = content.noun();
    let section = content.section();
    let advice = content.advice();
    ArtifactError::Unavailable(match shortage {
        SpaceShortage::StoreFull => format!("this node's {noun} store is full: raise {section}.max-total, or {advice}"),
        SpaceShortage::NoInodes => format!(
            "this node's disk is almost out of inodes, and the rest is for the catalog: enlarge the disk, or {advice}"
        ),
        SpaceShortage::DiskFull => format!(
            "this node's disk is almost full, and the rest is for the catalog ({section}.reserve): enlarge the disk, \
             or {advice}"
        ),
    })
}

fn too_large(limits: StreamLimits) -> ArtifactError {
    let StreamLimits { max_bytes, content, .. } = limits;
    let noun = content.noun();
    let section = content.section();
    ArtifactError::TooLarge(format!("an {noun} has at most {max_bytes} bytes ({section}.max-{noun})"))
}
