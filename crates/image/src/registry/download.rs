//! Streams a layer, and continues where a broken connection has left off.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{Response, StatusCode, header::CONTENT_RANGE};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use onrush_types::ArtifactRef;

use super::{IDLE_TIMEOUT, Repository, retry::Retries};
use crate::{BlobStream, ImageError};

/// Progress renews the retries, so this bounds a registry that sends a few bytes on each connection.
const MAX_RESUMES: u32 = 20;

struct Download {
    repository: Arc<Repository>,
    layer: ArtifactRef,
    body: Incoming,
    /// Where in the layer the next byte of `body` is. Less than `delivered` if the registry has ignored `Range`.
    position: u64,
    delivered: u64,
    /// Since the last progress.
    retries: Option<Retries>,
    resumes: u32,
}

pub(crate) async fn download_layer(repository: Arc<Repository>, layer: ArtifactRef) -> Result<BlobStream, ImageError> {
    let body = repository.open_blob(layer.digest, 0).await?.into_body();
    let download = Download { repository, layer, body, position: 0, delivered: 0, retries: None, resumes: 0 };
    let chunks = stream::try_unfold(download, |mut download| async move {
        let chunk = download.next_chunk().await.map_err(io::Error::other)?;
        Ok(chunk.map(|chunk| (chunk, download)))
    });
    Ok(chunks.boxed())
}

impl Download {
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, ImageError> {
        loop {
            let cause = match tokio::time::timeout(IDLE_TIMEOUT, self.body.frame()).await {
                Ok(Some(Ok(frame))) => match self.take_new_bytes(&frame.into_data().unwrap_or_default()) {
                    Some(chunk) => return Ok(Some(chunk)),
                    None => continue,
                },
                _ if self.delivered >= self.layer.size => return Ok(None),
                Ok(Some(Err(error))) => error.to_string(),
                Ok(None) => "the response ended".to_owned(),
                Err(_) => format!("nothing arrived for {IDLE_TIMEOUT:?}"),
            };
            self.resume(&cause).await?;
        }
    }

    fn take_new_bytes(&mut self, data: &Bytes) -> Option<Bytes> {
        let known = usize::try_from(self.delivered - self.position).unwrap_or(usize::MAX);
        self.position += data.len() as u64;
        if self.position <= self.delivered {
            return None;
        }
        self.delivered = self.position;
        self.retries = None;
        Some(data.slice(known..))
    }

    async fn resume(&mut self, cause: &str) -> Result<(), ImageError> {
        let ArtifactRef { digest, size } = self.layer;
        let why = format!("layer sha256:{digest} broke off after {} of {size} bytes: {cause}", self.delivered);
        self.resumes += 1;
        if self.resumes > MAX_RESUMES {
            return Err(ImageError::Unavailable(why));
        }
        self.retries.get_or_insert_with(Retries::new).wait(ImageError::Unavailable(why.clone()).into()).await?;

        let response = self.repository.open_blob(digest, self.delivered).await.map_err(|error| error.about(&why))?;
        let start = first_byte(&response).filter(|start| *start <= self.delivered);
        self.position =
            start.ok_or_else(|| ImageError::Unavailable(format!("{why}; the registry sent a wrong range")))?;
        self.body = response.into_body();
        Ok(())
    }
}

fn first_byte(response: &Response<Incoming>) -> Option<u64> {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return Some(0);
    }
    let (_unit, range) = response.headers().get(CONTENT_RANGE)?.to_str().ok()?.split_once(' ')?;
    range.split_once('-')?.0.trim().parse().ok()
}
