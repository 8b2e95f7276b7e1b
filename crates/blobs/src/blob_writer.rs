//! A blob that is being written to the directory `tmp`. Its functions block.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::PathBuf,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use onrush_types::ArtifactRef;
use tokio::time::Instant;
use tracing::warn;

use crate::{
    blob_dir::{BlobDir, SpaceShortage},
    checksums::BlobHasher,
    metrics,
};

#[derive(Debug)]
pub(crate) enum WriteError {
    /// Nothing was written, so the write can be repeated.
    NoSpace(SpaceShortage),
    Disk(io::Error),
}

/// The part of a blob that has arrived.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReceivedPart {
    /// Its file, until the blob is complete or its transfer has failed.
    pub(crate) file: Weak<File>,
    pub(crate) bytes: u64,
}

/// A blob that is being written. If it is dropped without [`Self::commit`], its file is deleted.
pub(crate) struct BlobWriter {
    blobs: Arc<BlobDir>,
    path: PathBuf,
    file: Arc<File>,
    hasher: BlobHasher,
    size: u64,
    is_published: bool,
}

impl BlobWriter {
    pub(crate) fn create(blobs: Arc<BlobDir>) -> io::Result<Self> {
        let path = blobs.temporary_path();
        let file = Arc::new(File::options().read(true).write(true).create_new(true).open(&path)?);
        Ok(Self { blobs, path, file, hasher: BlobHasher::default(), size: 0, is_published: false })
    }

    pub(crate) fn write(&mut self, chunks: &[Bytes]) -> Result<(), WriteError> {
        let length = total_length(chunks);
        self.blobs.reserve(length).map_err(WriteError::NoSpace)?;
        self.size += length;
        for chunk in chunks {
            self.hasher.update(chunk);
            self.file.write_all(chunk).map_err(WriteError::Disk)?;
        }
        Ok(())
    }

    /// What can be read already.
    pub(crate) fn received(&self) -> ReceivedPart {
        ReceivedPart { file: Arc::downgrade(&self.file), bytes: self.size }
    }

    /// Digest and size of the bytes written so far.
    pub(crate) fn artifact(&self) -> ArtifactRef {
        self.hasher.artifact()
    }

    /// Makes the blob durable and visible: syncs the file, renames it, syncs the directory.
    pub(crate) fn commit(mut self) -> io::Result<ArtifactRef> {
        let artifact = self.artifact();
        let started = Instant::now();
        self.file.sync_all()?;
        metrics::record_sync(started.elapsed());
        self.blobs.publish(&self.path, artifact, self.hasher.checksums())?;
        self.is_published = true;
        Ok(artifact)
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        self.blobs.release(self.size);
        if self.is_published {
            return;
        }
        match fs::remove_file(&self.path) {
            // The file was renamed, but its directory could not be synced.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(()) => {}
            Err(error) => {
                warn!(path = %self.path.display(), %error, "failed to delete a temporary file; the next start will");
            }
        }
    }
}

pub(crate) fn total_length(chunks: &[Bytes]) -> u64 {
    chunks.iter().map(|chunk| chunk.len() as u64).sum()
}
