//! Drives the guest of one call: polls it until it has finished, enforces the deadline, and sends the reply as soon as
//! there is one.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http_body::{Body as HttpBody, Frame};
use onrush_invoke::{Body, Deadline, InvokeError};
use onrush_runtime::{CallLife, Permit};
use tokio::{
    sync::oneshot,
    task::coop::unconstrained,
    time::{Instant, Sleep, sleep_until},
};
use wasmtime_wasi_http::WasiBody;

use crate::{
    guest_failure::GuestFailure,
    instance::ReplySlot,
    streamed_reply::{ReplyState, describe_abort},
};

/// How often a guest that makes progress is polled in a row for the rest of a small body.
const MAX_POLLS: u32 = 16;

/// A reply on its way from the guest to the caller.
pub(crate) enum DrivenReply {
    Complete(http::Response<Body>),
    /// The rest of the body follows the first frames.
    Streaming {
        response: http::Response<WasiBody>,
        first_frames: VecDeque<Frame<Bytes>>,
    },
}

impl DrivenReply {
    fn status(&self) -> http::StatusCode {
        match self {
            Self::Complete(response) => response.status(),
            Self::Streaming { response, .. } => response.status(),
        }
    }
}

pub(crate) type ReplySender = oneshot::Sender<Result<DrivenReply, InvokeError>>;

pub(crate) struct CallDriver {
    pub(crate) reply: ReplySlot,
    /// `None` once the caller has its reply.
    pub(crate) caller: Option<ReplySender>,
    pub(crate) state: Arc<ReplyState>,
    pub(crate) life: Arc<CallLife>,
    pub(crate) deadline: Deadline,
    /// With `streaming`, this timeout replaces the deadline once the head is sent.
    pub(crate) stream_idle: Option<Duration>,
    /// Maximum size of a body that is sent together with its head.
    pub(crate) max_complete: usize,
    /// Why the guest's reply was not sent, for the log of its function.
    pub(crate) refused_reply: Option<String>,
}

/// Why the driver has stopped.
pub(crate) enum DriveEnd {
    /// The guest has returned or failed.
    Finished(wasmtime::Result<()>),
    /// The guest was stopped because of its deadline, with an explanation.
    TimedOut(String),
}

impl CallDriver {
    /// Polls the guest until it has finished or its deadline passes. The guest yields after at most one tick, so that
    /// the deadline is checked even if it never waits. Each time that it yields, it gives its compute slot to others.
    pub(crate) async fn run(
        &mut self,
        mut guest: Pin<&mut impl Future<Output = wasmtime::Result<()>>>,
        permit: &mut dyn Permit,
    ) -> DriveEnd {
        let mut timer = pin!(None);
        poll_fn(|cx| {
            if let Some(reason) = self.timeout_reason() {
                return Poll::Ready(DriveEnd::TimedOut(reason));
            }
            match permit.poll_compute(cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(DriveEnd::TimedOut(error.to_string())),
                Poll::Pending => return self.poll_timeout(timer.as_mut(), cx),
            }
            let mut pending = PendingReply::default();
            for _ in 0..MAX_POLLS {
                if let Poll::Ready(result) = guest.as_mut().poll(cx) {
                    self.collect_reply(&mut pending);
                    // An incomplete reply of a failed guest is discarded. The caller gets the reason of the failure.
                    if result.is_ok() || pending.is_complete {
                        self.send_reply(pending, true);
                    }
                    return Poll::Ready(DriveEnd::Finished(result));
                }
                if !self.collect_reply(&mut pending) {
                    break;
                }
            }
            self.send_reply(pending, false);
            permit.pause();
            self.poll_timeout(timer.as_mut(), cx)
        })
        .await
    }

    /// Fails the call, unless the caller has a reply already.
    pub(crate) fn fail(&mut self, error: InvokeError) {
        self.send(Err(error));
    }

    fn refuse_reply(&mut self, reason: String) {
        self.fail(GuestFailure::Function(reason.clone()).to_invoke_error());
        self.refused_reply = Some(reason);
    }

    /// Takes the reply's head, and what is available of its body. Returns whether another poll of the guest may add to
    /// the reply.
    fn collect_reply(&mut self, pending: &mut PendingReply) -> bool {
        if self.caller.is_none() {
            return false;
        }
        let mut has_progress = false;
        if pending.response.is_none() {
            match self.reply.take() {
                Some(Ok(response)) => {
                    pending.response = Some(response);
                    has_progress = true;
                }
                Some(Err(reason)) => {
                    self.refuse_reply(format!("the function returned an error instead of a reply: {reason}"));
                    return false;
                }
                None => return false,
            }
        }
        has_progress |= pending.read_available(self.max_complete);
        has_progress && !pending.is_complete && pending.bytes <= self.max_complete
    }

    fn send_reply(&mut self, mut pending: PendingReply, has_finished: bool) {
        let Some(response) = pending.response.take() else { return };
        if let Some(error) = pending.error {
            return self.refuse_reply(describe_abort(&error));
        }
        let is_small = pending.bytes <= self.max_complete && pending.frames.iter().all(Frame::is_data);
        if is_small && (pending.is_complete || has_finished) && !pending.is_truncated(&response) {
            let body = Body::whole(concat_data(pending.frames));
            return self.send(Ok(DrivenReply::Complete(response.map(|_| body))));
        }
        // Starts the idle timeout, because the deadline has covered the time until here.
        self.state.note_progress();
        self.send(Ok(DrivenReply::Streaming { response, first_frames: pending.frames }));
    }

    fn send(&mut self, reply: Result<DrivenReply, InvokeError>) {
        if let Some(caller) = self.caller.take()
            && let Err(unheard) = caller.send(reply)
        {
            self.life.end.record_answer(unheard.as_ref().map(DrivenReply::status));
        }
    }

    /// Why the guest must be stopped now. `None` as long as it has time left.
    pub(crate) fn timeout_reason(&self) -> Option<String> {
        if Instant::now() < self.timeout_at() {
            return None;
        }
        Some(match self.stream_idle {
            Some(idle) if self.caller.is_none() => {
                format!("the streamed reply made no progress for {idle:?} ([tune.wasm] stream-idle)")
            }
            _ => "the function took longer than its timeout".to_owned(),
        })
    }

    fn timeout_at(&self) -> Instant {
        match self.stream_idle {
            Some(idle) if self.caller.is_none() => self.state.last_progress() + idle,
            _ => self.deadline.instant(),
        }
    }

    /// Waits for the timeout, while the guest waits for something else.
    fn poll_timeout(&self, mut timer: Pin<&mut Option<Sleep>>, cx: &mut Context<'_>) -> Poll<DriveEnd> {
        loop {
            let timeout_at = self.timeout_at();
            match timer.as_mut().as_pin_mut() {
                // Created only now, because most guests never wait.
                None => timer.set(Some(sleep_until(timeout_at))),
                Some(sleep) if sleep.deadline() > timeout_at => sleep.reset(timeout_at),
                Some(sleep) => {
                    ready!(sleep.poll(cx));
                    if let Some(reason) = self.timeout_reason() {
                        return Poll::Ready(DriveEnd::TimedOut(reason));
                    }
                    timer.set(None);
                }
            }
        }
    }
}

/// A reply that is held back for a moment, because its body may be complete soon.
#[derive(Default)]
struct PendingReply {
    response: Option<http::Response<WasiBody>>,
    frames: VecDeque<Frame<Bytes>>,
    bytes: usize,
    is_complete: bool,
    error: Option<wasmtime_wasi_http::Error>,
}

impl PendingReply {
    /// Reads frames that are available without waiting, until there are more than `max_bytes`. Returns whether there
    /// were any.
    fn read_available(&mut self, max_bytes: usize) -> bool {
        let Some(response) = &mut self.response else { return false };
        let frames_before = self.frames.len();
        let mut cx = Context::from_waker(Waker::noop());
        while !self.is_complete && self.error.is_none() && self.bytes <= max_bytes {
            // Without tokio's budget: if it is used up, an available frame would look like none, and the reply of a
            // guest that has finished would look empty.
            let frame = unconstrained(poll_fn(|cx| Pin::new(response.body_mut()).poll_frame(cx)));
            match pin!(frame).poll(&mut cx) {
                Poll::Ready(Some(Ok(frame))) => {
                    self.bytes += frame.data_ref().map_or(0, Bytes::len);
                    self.frames.push_back(frame);
                }
                Poll::Ready(Some(Err(error))) => self.error = Some(error),
                Poll::Ready(None) => self.is_complete = true,
                Poll::Pending => break,
            }
        }
        self.frames.len() > frames_before
    }

    /// Whether the head declares more bytes than there are.
    fn is_truncated(&self, response: &http::Response<WasiBody>) -> bool {
        content_length(response.headers()).is_some_and(|length| length > self.bytes as u64)
    }
}

pub(crate) fn content_length(headers: &http::HeaderMap) -> Option<u64> {
    headers.get(http::header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Joins the frames' data, without a copy if there is only one.
fn concat_data(frames: VecDeque<Frame<Bytes>>) -> Bytes {
    let mut pieces = frames.into_iter().filter_map(|frame| frame.into_data().ok());
    let first = pieces.next().unwrap_or_default();
    let Some(second) = pieces.next() else { return first };
    let mut all = BytesMut::from(first);
    all.extend_from_slice(&second);
    pieces.for_each(|piece| all.extend_from_slice(&piece));
    all.freeze()
}

#[cfg(test)]
mod tests {
    use futures::stream::{self, StreamExt};
    use http_body_util::{BodyExt, StreamBody};
    use tokio::time::sleep;

    use super::*;
    use crate::instance::GuestReply;

    type ReplyReceiver = oneshot::Receiver<Result<DrivenReply, InvokeError>>;

    fn driver(stream_idle: Option<Duration>) -> (CallDriver, ReplyReceiver) {
        let (caller, receiver) = oneshot::channel();
        let driver = CallDriver {
            reply: ReplySlot::default(),
            caller: Some(caller),
            state: ReplyState::new(Instant::now()),
            life: CallLife::new(),
            deadline: Deadline::after(Duration::from_secs(60)),
            stream_idle,
            max_complete: 1 << 10,
            refused_reply: None,
        };
        (driver, receiver)
    }

    /// A reply whose body never ends after its first frame.
    fn endless_reply() -> GuestReply {
        let half = stream::iter([Ok(Frame::data(Bytes::from_static(b"half")))]);
        Ok(http::Response::new(StreamBody::new(half.chain(stream::pending())).boxed_unsync()))
    }

    #[tokio::test]
    async fn an_unfinished_body_is_a_reply_only_if_the_guest_succeeded() {
        let (mut call, mut receiver) = driver(None);
        call.reply.set(endless_reply());
        let end = call.run(pin!(async { Ok(()) }), &mut ()).await;
        assert!(matches!(end, DriveEnd::Finished(Ok(()))));
        let Ok(Ok(DrivenReply::Complete(reply))) = receiver.try_recv() else { panic!("no complete reply") };
        assert_eq!(reply.body().as_whole().unwrap(), "half");

        let (mut call, mut receiver) = driver(None);
        call.reply.set(endless_reply());
        let end = call.run(pin!(async { Err(wasmtime::Error::msg("trapped")) }), &mut ()).await;
        assert!(matches!(end, DriveEnd::Finished(Err(_))));
        assert!(receiver.try_recv().is_err(), "the caller has no answer yet");
        call.fail(GuestFailure::Function("trapped".to_owned()).to_invoke_error());
        assert!(matches!(receiver.try_recv(), Ok(Err(error)) if error.message() == "trapped"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_idle_timeout_of_a_stream_starts_with_its_head() {
        let idle = Duration::from_secs(1);
        let (mut call, _receiver) = driver(Some(idle));
        let reply = call.reply.clone();
        let guest = async move {
            sleep(idle * 5).await;
            reply.set(endless_reply());
            sleep(idle / 2).await;
            Ok(())
        };
        let end = call.run(pin!(guest), &mut ()).await;
        assert!(matches!(end, DriveEnd::Finished(Ok(()))), "half of the idle timeout was left");
    }
}
