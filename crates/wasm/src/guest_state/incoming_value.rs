//! The content of an object, as guests read it with `wasi:blobstore`.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_store_api::{ObjectInfo, ObjectStore};
use wasmtime_wasi::p2::{InputStream, Pollable, StreamError, StreamResult};

use super::bucket::MAX_RESULT_BYTES;

/// An object or a part of it, which is not read yet.
pub(crate) struct IncomingValue {
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) object: ObjectInfo,
    pub(super) range: Range<u64>,
}

impl IncomingValue {
    pub(super) const fn size(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// All bytes at once.
    pub(super) async fn read_whole(self) -> Result<Vec<u8>, StoreError> {
        let bytes = self.open().await?.collect(MAX_RESULT_BYTES).await;
        Ok(bytes.map_err(|error| StoreError::new(error.code, error.message))?.into())
    }

    /// The bytes as a stream.
    pub(super) async fn open(self) -> Result<Body, StoreError> {
        self.objects.read(&self.object, Some(self.range)).await
    }
}

/// A body as a stream of `wasi:io`.
pub(super) struct ValueReader {
    body: Body,
    /// What the guest has not read yet.
    chunk: Bytes,
    /// After the last chunk: an error, if the object was not complete.
    end: Option<Result<(), String>>,
}

impl ValueReader {
    pub(super) const fn new(body: Body) -> Self {
        Self { body, chunk: Bytes::new(), end: None }
    }
}

#[async_trait]
impl Pollable for ValueReader {
    async fn ready(&mut self) {
        while self.chunk.is_empty() && self.end.is_none() {
            match self.body.frame().await {
                None => self.end = Some(Ok(())),
                Some(Err(error)) => self.end = Some(Err(error.message)),
                Some(Ok(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
            }
        }
    }
}

#[async_trait]
impl InputStream for ValueReader {
    fn read(&mut self, size: usize) -> StreamResult<Bytes> {
        if !self.chunk.is_empty() || size == 0 {
            let length = size.min(self.chunk.len());
            return Ok(self.chunk.split_to(length));
        }
        match &self.end {
            None => Ok(Bytes::new()),
            Some(Ok(())) => Err(StreamError::Closed),
            Some(Err(message)) => Err(StreamError::LastOperationFailed(wasmtime::Error::msg(message.clone()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[tokio::test]
    async fn a_stream_ends_after_the_last_byte() {
        let mut reader = ValueReader::new(Body::stream(Body::from("0123")));
        assert!(reader.read(9).unwrap().is_empty(), "nothing has arrived yet");
        assert_eq!(reader.blocking_read(3).await.unwrap(), "012");
        assert_eq!(reader.blocking_read(3).await.unwrap(), "3");
        assert_matches!(reader.blocking_read(3).await, Err(StreamError::Closed));
    }
}
