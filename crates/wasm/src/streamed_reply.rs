//! A reply whose body is streamed while its guest still runs.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::BodyError;
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::{
    task::{AbortHandle, coop},
    time::Instant,
};
use wasmtime_wasi_http::WasiBody;

use crate::guest_failure::GuestFailure;

/// Terminates the guest when dropped, unless it was disarmed or the guest has asked to outlive its caller.
pub(crate) struct AbortOnDrop {
    task: Option<AbortHandle>,
    reply: Arc<ReplyState>,
}

impl AbortOnDrop {
    /// `task` is `None` if the guest has ended already.
    pub(crate) fn new(task: Option<AbortHandle>, reply: Arc<ReplyState>) -> Self {
        Self { task, reply }
    }

    /// Lets the guest run to its end.
    pub(crate) fn disarm(&mut self) {
        self.task = None;
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some(task) = self.task.take()
            && !self.reply.outlives_caller.load(Ordering::Relaxed)
        {
            // An aborted task ends when its guest yields. One that never yields is interrupted because of this flag.
            self.reply.abandoned.store(true, Ordering::Relaxed);
            task.abort();
        }
    }
}

/// Shared by the driver of a guest and the reader of the reply's body.
pub(crate) struct ReplyState {
    progress: Mutex<ReplyProgress>,
    abandoned: AtomicBool,
    outlives_caller: AtomicBool,
}

struct ReplyProgress {
    /// How the guest ended.
    outcome: Option<Result<(), GuestFailure>>,
    reader: Option<Waker>,
    last_progress: Instant,
}

impl ReplyState {
    pub(crate) fn new(now: Instant) -> Arc<Self> {
        let progress = ReplyProgress { outcome: None, reader: None, last_progress: now };
        Arc::new(Self {
            progress: Mutex::new(progress),
            abandoned: AtomicBool::new(false),
            outlives_caller: AtomicBool::new(false),
        })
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

    /// Records that the head was sent, or a part of the body was read.
    pub(crate) fn note_progress(&self) {
        self.progress.lock().last_progress = Instant::now();
    }

    pub(crate) fn last_progress(&self) -> Instant {
        self.progress.lock().last_progress
    }

    /// Lets the guest run until it ends or times out, even if its caller goes away.
    pub(crate) fn outlive_caller(&self) {
        self.outlives_caller.store(true, Ordering::Relaxed);
    }

    /// Whether the caller has gone.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Relaxed)
    }
}

/// The body of a reply that was not complete when its head was sent.
pub(crate) struct StreamedBody {
    /// Frames that were read before the head was sent.
    pub(crate) first_frames: VecDeque<Frame<Bytes>>,
    pub(crate) rest: WasiBody,
    pub(crate) state: Arc<ReplyState>,
    pub(crate) guest: AbortOnDrop,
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
        match &frame {
            Some(Ok(frame)) => {
                let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
                self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(bytes));
                self.state.note_progress();
                if self.remaining == Some(0) {
                    // Readers that know the length stop here and drop the body.
                    self.guest.disarm();
                }
            }
            Some(Err(_)) => {}
            None => self.guest.disarm(),
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
