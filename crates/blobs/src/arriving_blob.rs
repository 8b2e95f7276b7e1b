//! Reads a blob while it is pulled from another node.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_types::ArtifactRef;
use tokio::{sync::watch, task::spawn_blocking};
use tokio_util::task::AbortOnDropHandle;

use crate::{blob_writer::ReceivedPart, pull::start_pull, receive::disk_failed, store::StoreState};

/// The size of the chunks.
const CHUNK_BYTES: u64 = 256 << 10;

/// The bytes of a blob, which are not verified: the pull may change to another source after wrong ones. Returns when
/// the first ones have arrived.
pub(crate) async fn read_while_pulling(
    state: &Arc<StoreState>,
    artifact: ArtifactRef,
) -> Result<ByteStream, ArtifactError> {
    let (outcome, received) = start_pull(state, artifact);
    let mut reader = ArrivingBlob {
        state: Arc::clone(state),
        artifact,
        range: 0..artifact.size,
        received,
        // Goes on while the client is slow.
        pull: AbortOnDropHandle::new(tokio::spawn(outcome)),
        stored: None,
    };
    while reader.stored.is_none() && reader.received.borrow().bytes == 0 {
        reader.wait().await?;
    }
    Ok(stream::try_unfold(reader, ArrivingBlob::next_chunk).boxed())
}

struct ArrivingBlob {
    state: Arc<StoreState>,
    artifact: ArtifactRef,
    /// What is still to be read.
    range: Range<u64>,
    received: watch::Receiver<ReceivedPart>,
    pull: AbortOnDropHandle<Result<(), ArtifactError>>,
    /// The complete blob, after the pull.
    stored: Option<Arc<File>>,
}

impl ArrivingBlob {
    async fn next_chunk(mut self) -> io::Result<Option<(Bytes, Self)>> {
        while !self.range.is_empty() {
            let Some((file, end)) = self.find_readable() else {
                self.wait().await.map_err(io::Error::other)?;
                continue;
            };
            let start = self.range.start;
            let length = usize::try_from((end - start).min(CHUNK_BYTES)).map_err(io::Error::other)?;
            // Allocated here, for the reason that `local_read.rs` gives.
            let mut chunk = vec![0; length];
            let read = spawn_blocking(move || file.read_exact_at(&mut chunk, start).map(|()| Bytes::from(chunk)));
            let chunk = read.await.map_err(io::Error::other)??;
            self.range.start += chunk.len() as u64;
            return Ok(Some((chunk, self)));
        }
        Ok(None)
    }

    /// The file, and up to where the range can be read now.
    fn find_readable(&self) -> Option<(Arc<File>, u64)> {
        if let Some(file) = &self.stored {
            return Some((Arc::clone(file), self.range.end));
        }
        let received = self.received.borrow();
        // The last byte waits for the commit, because the end of the reader cancels the pull.
        let end = received.bytes.min(self.artifact.size.saturating_sub(1));
        // There is no file between two attempts to pull the blob.
        received.file.upgrade().filter(|_| end > self.range.start).map(|file| (file, end))
    }

    /// Waits until more of the blob has arrived, or all of it is stored.
    async fn wait(&mut self) -> Result<(), ArtifactError> {
        tokio::select! {
            Ok(()) = self.received.changed() => Ok(()),
            pulled = &mut self.pull => {
                pulled.map_err(|error| ArtifactError::Internal(format!("the pull panicked: {error}")))??;
                let path = self.state.blobs.path(self.artifact.digest);
                let opened = spawn_blocking(move || File::open(path)).await;
                let opened = opened.unwrap_or_else(|error| Err(io::Error::other(error)));
                self.stored = Some(Arc::new(opened.map_err(|error| disk_failed(&error))?));
                Ok(())
            }
        }
    }
}
