//! A reply whose body is streamed while its guest still runs.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::BodyError;
use onrush_runtime::CallLife;
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::{
    task::{AbortHandle, coop},
    time::Instant,
};
use wasmtime_wasi_http::{WasiBody, p2::body::HostOutgoingBody};

use crate::guest_failure::GuestFailure;

/// Terminates the guest when dropped, if its call is stopped.
pub(crate) struct AbortIfStopped {
    /// `None` if the guest has ended already.
    pub(crate) task: Option<AbortHandle>,
    pub(crate) life: Arc<CallLife>,
}

impl Drop for AbortIfStopped {
    fn drop(&mut self) {
        // An aborted task ends when its guest yields. The interrupter ends one that never yields.
        if let Some(task) = &self.task
            && self.life.is_stopped()
        {
            task.abort();
        }
    }
}

/// Shared by the driver of a guest and the reader of the reply's body.
pub(crate) struct ReplyState {
    progress: Mutex<ReplyProgress>,
}

struct ReplyProgress {
    /// How the guest ended.
    outcome: Option<Result<(), GuestFailure>>,
    reader: Option<Waker>,
    last_progress: Instant,
    open_bodies: Vec<HostOutgoingBody>,
}

impl ReplyState {
    pub(crate) fn new(now: Instant) -> Arc<Self> {
        let progress = ReplyProgress { outcome: None, reader: None, last_progress: now, open_bodies: Vec::new() };
        Arc::new(Self { progress: Mutex::new(progress) })
    }

    /// Records that the guest writes nothing more. Must be called before the guest's store is dropped, otherwise a
    /// truncated body looks complete.
    pub(crate) fn set_outcome(&self, outcome: Result<(), GuestFailure>) {
        let mut progress = self.progress.lock();
        progress.outcome.get_or_insert(outcome);
        let reader = progress.reader.take();
        drop(progress);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Keeps the bodies that a guest has left open when it returned, so that its reply ends with what it has written.
    pub(crate) fn keep_open_bodies(&self, bodies: Vec<HostOutgoingBody>) {
        self.progress.lock().open_bodies = bodies;
    }

    /// Records that the head was sent, or a part of the body was read.
    pub(crate) fn note_progress(&self) {
        self.progress.lock().last_progress = Instant::now();
    }

    pub(crate) fn last_progress(&self) -> Instant {
        self.progress.lock().last_progress
    }
}

/// The body of a reply that was not complete when its head was sent.
pub(crate) struct StreamedBody {
    /// Frames that were read before the head was sent.
    pub(crate) first_frames: VecDeque<Frame<Bytes>>,
    pub(crate) rest: WasiBody,
    pub(crate) state: Arc<ReplyState>,
    pub(crate) _guest: AbortIfStopped,
    /// Bytes that follow, if the guest has declared a length.
    pub(crate) remaining: Option<u64>,
}

impl StreamedBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(frame) = self.first_frames.pop_front() {
            return Poll::Ready(Some(Ok(frame)));
        }
        let has_ended = {
            let mut progress = self.state.progress.lock();
            progress.reader = Some(cx.waker().clone());
            progress.outcome.is_some()
        };
        match Pin::new(&mut self.rest).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => Poll::Ready(Some(Ok(frame))),
            Poll::Ready(Some(Err(error))) => Poll::Ready(Some(Err(self.body_error(&error)))),
            // The channel behind the body ends in the same way for a guest that has finished and for one that failed.
            Poll::Ready(None) => Poll::Ready(self.failure().map(Err)),
            // Nothing is buffered and the guest has ended, unless tokio only wants this task to yield.
            Poll::Pending if has_ended && coop::has_budget_remaining() => Poll::Ready(self.failure().map(Err)),
            Poll::Pending => Poll::Pending,
        }
    }

    fn failure(&self) -> Option<BodyError> {
        let failure = self.state.progress.lock().outcome.clone()?.err()?;
        Some(failure.to_invoke_error().into())
    }

    fn body_error(&self, error: &wasmtime_wasi_http::Error) -> BodyError {
        self.failure().unwrap_or_else(|| BodyError::new(Code::FunctionFailed, describe_abort(error)))
    }
}

/// WASI reports a body that the guest has dropped as a protocol error, without the guest's reason.
pub(crate) fn describe_abort(error: &wasmtime_wasi_http::Error) -> String {
    match error {
        wasmtime_wasi_http::Error::HttpProtocolError => {
            "the function aborted its reply, because its body failed or was not finished; see its log".to_owned()
        }
        other => format!("the function aborted its reply: {other}"),
    }
}

impl HttpBody for StreamedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = ready!(self.poll_next(cx));
        if let Some(Ok(frame)) = &frame {
            let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
            self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(bytes));
            self.state.note_progress();
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
