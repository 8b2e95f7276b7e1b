//! Sends the files of a backup to its client, in chunks.

use bytes::Bytes;
use futures::StreamExt as _;
use onrush_api::BackupStream;
use onrush_kv::StoreError;
use onrush_types::Code;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const CHUNK_BYTES: usize = 256 << 10;

/// Chunks that wait for the client.
const QUEUED_CHUNKS: usize = 8;

pub(super) struct BackupWriter(mpsc::Sender<Result<(String, Bytes), StoreError>>);

impl BackupWriter {
    /// A writer, and the stream of what it writes.
    pub(super) fn new() -> (Self, BackupStream) {
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        (Self(sender), ReceiverStream::new(receiver).boxed())
    }

    /// Appends to a file, which exists then even without bytes. Waits while the client is behind.
    pub(super) async fn write(&self, file: &str, mut bytes: Bytes) -> Result<(), StoreError> {
        loop {
            let chunk = bytes.split_to(bytes.len().min(CHUNK_BYTES));
            let sent = self.0.send(Ok((file.to_owned(), chunk))).await;
            sent.map_err(|_| StoreError::new(Code::Unavailable, "the client has gone"))?;
            if bytes.is_empty() {
                return Ok(());
            }
        }
    }

    /// Ends the backup with an error.
    pub(super) async fn fail(&self, error: StoreError) {
        let _is_sent = self.0.send(Err(error)).await.is_ok();
    }
}
