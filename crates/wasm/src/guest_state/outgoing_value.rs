//! The content of a new object, as guests write it with `wasi:blobstore`. It is stored while the guest writes, and the
//! object exists once the guest has finished the value.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use async_trait::async_trait;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use onrush_invoke::{Body, BodyError};
use onrush_kv::StoreError;
use onrush_store_api::{NewObject, recognize_type};
use onrush_types::Code;
use tokio::sync::mpsc::{self, error::TrySendError};
use wasmtime_wasi::{
    p2::{OutputStream, Pollable, StreamError, StreamResult},
    runtime::{AbortOnDropJoinHandle, spawn},
};

use super::container::Container;

/// Chunks of a value that wait for the disk.
const QUEUED_CHUNKS: usize = 16;

/// Maximum size of a chunk.
const CHUNK_BYTES: usize = 64 << 10;

/// Maximum number of values that an instance may write at the same time.
pub(crate) const MAX_OUTGOING_VALUES: usize = 16;

/// A value that a guest writes.
pub(crate) struct OutgoingValue {
    /// First, and so dropped before `chunks`: their end would complete the object.
    upload: Option<AbortOnDropJoinHandle<Result<(), StoreError>>>,
    chunks: mpsc::Sender<Bytes>,
    /// Until the guest says which object this is.
    content: Option<mpsc::Receiver<Bytes>>,
    has_object: Arc<AtomicBool>,
    has_writer: bool,
    /// One of [`MAX_OUTGOING_VALUES`].
    _slot: Arc<()>,
}

impl OutgoingValue {
    pub(super) fn new(slot: Arc<()>) -> Self {
        let (chunks, content) = mpsc::channel(QUEUED_CHUNKS);
        Self {
            upload: None,
            chunks,
            content: Some(content),
            has_object: Arc::default(),
            has_writer: false,
            _slot: slot,
        }
    }

    /// The stream for the content, at the first call only.
    pub(super) fn take_writer(&mut self) -> Option<ValueWriter> {
        let is_first = !std::mem::replace(&mut self.has_writer, true);
        is_first.then(|| ValueWriter { chunks: self.chunks.clone(), has_object: Arc::clone(&self.has_object) })
    }

    /// Says which object this is, and begins to store it.
    pub(super) fn store_as(&mut self, container: &Container, key: &str) -> Result<(), StoreError> {
        let name = container.object(key)?;
        let used = || StoreError::new(Code::BadRequest, "this outgoing-value was already passed to write-data");
        let content = ReceivedChunks(self.content.take().ok_or_else(used)?);
        let objects = Arc::clone(&container.objects);
        self.upload = Some(spawn(async move {
            let (content_type, body) = recognize_type(Body::stream(content)).await?;
            objects.put(&name, NewObject::new(content_type, body)).await.map(drop)
        }));
        self.has_object.store(true, Ordering::Release);
        Ok(())
    }

    /// Completes the object. Without this, nothing is stored.
    pub(super) async fn finish(self) -> Result<(), StoreError> {
        let Self { upload, chunks, .. } = self;
        drop(chunks);
        let unused = || StoreError::new(Code::BadRequest, "this outgoing-value was not passed to write-data");
        upload.ok_or_else(unused)?.await
    }
}

struct ReceivedChunks(mpsc::Receiver<Bytes>);

impl HttpBody for ReceivedChunks {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.0.poll_recv(cx).map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}

/// The guest's end of a value.
pub(super) struct ValueWriter {
    chunks: mpsc::Sender<Bytes>,
    has_object: Arc<AtomicBool>,
}

impl ValueWriter {
    fn has_object(&self) -> bool {
        self.has_object.load(Ordering::Acquire)
    }
}

#[async_trait]
impl Pollable for ValueWriter {
    /// Waits for space, unless it never comes.
    async fn ready(&mut self) {
        if self.has_object() {
            let _has_space = self.chunks.reserve().await.is_ok();
        }
    }
}

#[async_trait]
impl OutputStream for ValueWriter {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        if bytes.len() > CHUNK_BYTES {
            return Err(StreamError::trap("the guest has written more than check-write permits"));
        }
        self.chunks.try_send(bytes).map_err(|error| match error {
            TrySendError::Closed(_) => StreamError::Closed,
            TrySendError::Full(_) => StreamError::trap("the guest has written more than check-write permits"),
        })
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        if self.chunks.is_closed() {
            // `finish` says why.
            return Err(StreamError::Closed);
        }
        if self.chunks.capacity() > 0 {
            return Ok(CHUNK_BYTES);
        }
        if self.has_object() {
            return Ok(0);
        }
        let message = "pass the outgoing-value to write-data before you write more of it";
        Err(StreamError::LastOperationFailed(wasmtime::Error::msg(message)))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use onrush_kv::Consistency;
    use onrush_store_api::fake::FakeObjectStore;
    use onrush_types::StoreName;

    use super::*;

    fn container() -> Container {
        let store = StoreName::new("shop".parse().unwrap(), "photos".parse().unwrap());
        Container::new(Arc::new(FakeObjectStore::default()), store)
    }

    async fn size(container: &Container) -> Option<u64> {
        let name = container.object("a").unwrap();
        container.objects.head(&name, Consistency::Fresh).await.unwrap().map(|object| object.size)
    }

    #[tokio::test]
    async fn an_object_exists_once_its_value_is_finished() {
        let container = container();
        for is_named_first in [true, false] {
            let mut value = OutgoingValue::new(Arc::default());
            if is_named_first {
                value.store_as(&container, "a").unwrap();
            }
            let mut writer = value.take_writer().unwrap();
            assert!(value.take_writer().is_none());
            let length = if is_named_first { 3_000_000 } else { 100_000 };
            writer.blocking_write_and_flush(vec![7_u8; length].into()).await.unwrap();
            if !is_named_first {
                value.store_as(&container, "a").unwrap();
            }
            assert!(value.store_as(&container, "b").is_err());
            drop(writer);
            value.finish().await.unwrap();
            assert_eq!(size(&container).await, Some(length as u64));
        }
    }

    #[tokio::test]
    async fn an_unfinished_value_is_not_stored() {
        let container = container();
        let mut value = OutgoingValue::new(Arc::default());
        value.store_as(&container, "a").unwrap();
        let mut writer = value.take_writer().unwrap();
        writer.blocking_write_and_flush("half".into()).await.unwrap();
        drop((writer, value));
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(size(&container).await, None);
        assert!(OutgoingValue::new(Arc::default()).finish().await.is_err());
    }

    #[tokio::test]
    async fn a_value_without_an_object_is_limited() {
        let mut writer = OutgoingValue::new(Arc::default()).take_writer().unwrap();
        assert!(matches!(writer.check_write(), Err(StreamError::Closed)), "the value is gone");
        let mut value = OutgoingValue::new(Arc::default());
        let mut writer = value.take_writer().unwrap();
        let written = writer.blocking_write_and_flush(vec![7_u8; 3_000_000].into()).await;
        assert_matches!(written, Err(StreamError::LastOperationFailed(_)));
    }
}
