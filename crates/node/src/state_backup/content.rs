//! Copies code and the content of objects into a backup, and checks their sha256.
//!
//! What was sent cannot be taken back, so content is verified before its first byte is sent: small content in memory,
//! large content by reading it twice.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use onrush_catalog::{ArtifactError, ArtifactStore, ByteStream};
use onrush_kv::StoreError;
use onrush_objects::EmbeddedObjects;
use onrush_types::{ArtifactRef, Code, Digest};
use sha2::{Digest as _, Sha256};

use super::{ARTIFACTS, OBJECTS, writer::BackupWriter};

/// The largest content that is kept in memory.
const MAX_BUFFERED_BYTES: u64 = 16 << 20;

/// How often content is read before it counts as unreadable. A store replaces a damaged copy once it has noticed it.
const ATTEMPTS: usize = 3;

/// Where content is read.
#[derive(Clone, Copy)]
pub(super) enum ContentSource<'a> {
    Code(&'a dyn ArtifactStore),
    Objects(&'a EmbeddedObjects),
}

/// Why content is not in the backup.
#[derive(Debug)]
pub(super) enum ContentError {
    /// Nothing was sent, so the backup can continue without it.
    Unreadable(StoreError),
    /// A part was sent, or the client has gone.
    Interrupted(StoreError),
}

impl ContentSource<'_> {
    async fn open(self, content: ArtifactRef) -> Result<ByteStream, StoreError> {
        let failed = |error: ArtifactError| StoreError::new(error.code(), error.to_string());
        match self {
            Self::Code(store) => {
                store.open(content).await.map_err(failed)?;
                Ok(store.read(content.digest).await.map_err(failed)?.1)
            }
            Self::Objects(objects) => objects.stream_content(content).await,
        }
    }

    fn file_name(self, digest: Digest) -> String {
        match self {
            Self::Code(_) => format!("{ARTIFACTS}{digest}"),
            Self::Objects(_) => format!("{OBJECTS}{digest}"),
        }
    }
}

/// Sends content as a file of the backup. Without `verifies_first`, large content is read once, and damage interrupts
/// the backup.
pub(super) async fn write_content(
    writer: &BackupWriter,
    source: ContentSource<'_>,
    content: ArtifactRef,
    verifies_first: bool,
) -> Result<(), ContentError> {
    let mut prepared = prepare(source, content, verifies_first).await;
    for _ in 1..ATTEMPTS {
        if prepared.is_err() {
            prepared = prepare(source, content, verifies_first).await;
        }
    }
    let reader = prepared.map_err(ContentError::Unreadable)?;
    send(writer, &source.file_name(content.digest), reader).await.map_err(ContentError::Interrupted)
}

async fn prepare(source: ContentSource<'_>, content: ArtifactRef, verifies_first: bool) -> Result<Reader, StoreError> {
    let mut reader = Reader::open(source, content).await?;
    if content.size <= MAX_BUFFERED_BYTES {
        let mut chunks = Vec::new();
        while let Some(chunk) = reader.next().await? {
            chunks.push(Ok(chunk));
        }
        return Ok(Reader { chunks: Box::pin(stream::iter(chunks)), expected: content, hasher: None, bytes: 0 });
    }
    if verifies_first {
        while reader.next().await?.is_some() {}
        reader = Reader::open(source, content).await?;
    }
    Ok(reader)
}

async fn send(writer: &BackupWriter, file: &str, mut reader: Reader) -> Result<(), StoreError> {
    // So that there is a file even for an empty object.
    writer.write(file, Bytes::new()).await?;
    while let Some(chunk) = reader.next().await? {
        writer.write(file, chunk).await?;
    }
    Ok(())
}

/// Chunks of content that end with an error unless they have the expected sha256.
struct Reader {
    chunks: ByteStream,
    expected: ArtifactRef,
    /// None for chunks in memory that are verified already.
    hasher: Option<Sha256>,
    bytes: u64,
}

impl Reader {
    async fn open(source: ContentSource<'_>, expected: ArtifactRef) -> Result<Self, StoreError> {
        let chunks = source.open(expected).await?;
        Ok(Self { chunks, expected, hasher: Some(Sha256::new()), bytes: 0 })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        let chunk = self.chunks.next().await.transpose();
        let chunk = chunk.map_err(|error| StoreError::new(Code::Unavailable, error.to_string()))?;
        let Some(hasher) = &mut self.hasher else { return Ok(chunk) };
        let is_intact = match &chunk {
            Some(chunk) => {
                hasher.update(chunk);
                self.bytes += chunk.len() as u64;
                self.bytes <= self.expected.size
            }
            None => Digest(hasher.clone().finalize().into()) == self.expected.digest,
        };
        if !is_intact {
            return Err(StoreError::new(Code::Internal, format!("content {} is damaged", self.expected.digest)));
        }
        Ok(chunk)
    }
}
