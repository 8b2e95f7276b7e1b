//! Bodies as streams for the store of the content. They end at a limit, and keep the reason of a failure. An upload
//! ends with its client.

use std::{io, sync::Arc, time::Duration};

use futures::StreamExt as _;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use onrush_catalog::ByteStream;
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use tokio_util::sync::CancellationToken;

/// Uploads of up to this size are received before the space of their namespace is checked.
pub(crate) const SMALL_UPLOAD: u64 = 1 << 20;

/// Enough for a write that is in the log already, so that its event need not wait for the recovery.
const ABANDONED_WRITE_TIMEOUT: Duration = Duration::from_millis(200);

/// A body that is being uploaded.
pub(crate) struct UploadBody {
    pub(crate) bytes: ByteStream,
    pub(crate) failure: UploadFailure,
    /// Notified once the body has announced or sent more than [`SMALL_UPLOAD`].
    pub(crate) large: Arc<Notify>,
}

/// Why a body ended early, if it did. The store reports only that the stream failed.
#[derive(Clone, Default)]
pub(crate) struct UploadFailure(Arc<Mutex<Option<StoreError>>>);

impl UploadFailure {
    pub(crate) fn take(&self) -> Option<StoreError> {
        self.0.lock().take()
    }
}

/// The bytes of a body of up to `limit` bytes.
///
/// # Errors
/// The body says that it is larger.
pub(crate) fn read_body(body: Body, limit: u64) -> Result<UploadBody, StoreError> {
    if body.size_hint().lower() > limit {
        return Err(too_large(limit));
    }
    let failure = UploadFailure::default();
    let failure_of_stream = failure.clone();
    let large = Arc::new(Notify::new());
    if body.size_hint().lower() > SMALL_UPLOAD {
        large.notify_one();
    }
    let large_of_stream = Arc::clone(&large);
    let mut received = 0_u64;
    let bytes = body.into_data_stream().map(move |chunk| {
        let chunk = chunk.map_err(|error| StoreError::new(error.code, error.message)).and_then(|chunk| {
            received = received.saturating_add(chunk.len() as u64);
            if received > SMALL_UPLOAD {
                large_of_stream.notify_one();
            }
            if received > limit { Err(too_large(limit)) } else { Ok(chunk) }
        });
        chunk.map_err(|error| {
            let text = error.to_string();
            *failure_of_stream.0.lock() = Some(error);
            io::Error::other(text)
        })
    });
    Ok(UploadBody { bytes: bytes.boxed(), failure, large })
}

/// Runs the write of an object's name. If the client has gone, a write that is not decided soon is dropped, because it
/// may be waiting for a leader and would then undo later writes.
pub(crate) async fn write_unless_abandoned<T>(
    abandoned: &CancellationToken,
    write: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    if abandoned.is_cancelled() {
        return Err(client_gone());
    }
    let give_up = async {
        abandoned.cancelled().await;
        sleep(ABANDONED_WRITE_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        written = write => written,
        () = give_up => Err(StoreError::new(Code::OutcomeUnknown, "the client has disconnected during the write")),
    }
}

pub(crate) fn client_gone() -> StoreError {
    StoreError::new(Code::BadRequest, "the client has disconnected, so nothing was changed")
}

fn too_large(limit: u64) -> StoreError {
    StoreError::new(Code::TooLarge, format!("the object is larger than the limit of {limit} bytes"))
}
