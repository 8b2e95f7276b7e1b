//! Adapters for streams of bytes.

use std::{io, ops::Range};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_types::ArtifactRef;
use tracing::error;

use crate::checksums::Sha256;

/// The bytes of a stream in this range. Fails if the stream ends before the range does.
pub(crate) fn slice(bytes: ByteStream, range: Range<u64>) -> ByteStream {
    let Range { start, end } = range;
    let next_chunk = move |(mut bytes, mut offset): (ByteStream, u64)| async move {
        while offset.max(start) < end {
            let chunk = bytes.try_next().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
            let index_of = |at: u64| usize::try_from(at.saturating_sub(offset)).unwrap_or(usize::MAX).min(chunk.len());
            let part = chunk.slice(index_of(start)..index_of(end));
            offset += chunk.len() as u64;
            if !part.is_empty() {
                return Ok(Some((part, (bytes, offset))));
            }
        }
        Ok(None)
    };
    stream::try_unfold((bytes, 0), next_chunk).boxed()
}

/// The bytes of a whole blob. The chunk that completes it is replaced by an error if the digest differs, so that no
/// reader takes wrong bytes for the blob.
pub(crate) fn verify_digest(bytes: ByteStream, artifact: ArtifactRef) -> ByteStream {
    let mut hasher = Sha256::default();
    let mut remaining = artifact.size;
    let check = move |chunk: io::Result<Bytes>| {
        let chunk = chunk?;
        hasher.update(&chunk);
        remaining -= chunk.len() as u64;
        if remaining == 0 && hasher.digest() != artifact.digest {
            error!(digest = %artifact.digest, "content from another node or the S3 service is damaged");
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the stored content does not match its sha256"));
        }
        Ok(chunk)
    };
    slice(bytes, 0..artifact.size).map(check).boxed()
}

/// After an error of `bytes`, continues with the stream that `reopen` returns for the number of bytes so far.
pub(crate) fn resume_after_error<R, F>(bytes: ByteStream, reopen: R) -> ByteStream
where
    R: FnOnce(u64) -> F + Send + 'static,
    F: Future<Output = Result<ByteStream, ArtifactError>> + Send,
{
    let next_chunk = |(mut bytes, offset, mut reopen): (ByteStream, u64, Option<R>)| async move {
        let chunk = match bytes.try_next().await {
            Ok(chunk) => chunk,
            Err(error) => {
                let reopen = reopen.take().ok_or(error)?;
                bytes = reopen(offset).await.map_err(io::Error::other)?;
                bytes.try_next().await?
            }
        };
        let offset = offset + chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        Ok(chunk.map(|chunk| (chunk, (bytes, offset, reopen))))
    };
    stream::try_unfold((bytes, 0, Some(reopen)), next_chunk).boxed()
}
