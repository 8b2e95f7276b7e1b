//! Bodies of replies.
//!
//! A body that is complete at once is sent with a length and in one write, and its call's permit is released before
//! the client has read a byte. Other bodies are streamed. A task of its own enforces the time limit of a stream,
//! because the server does not poll the body of a client that has stopped reading.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::{Response, header::CONTENT_LENGTH};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_channels::EventStream;
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};
use tokio_util::task::TaskTracker;

use crate::{call_log::CallLogEntry, metrics::InFlightRequest};

/// Maximum number of frames that are buffered before a body is streamed.
const MAX_BUFFERED_FRAMES: usize = 8;

/// A body whose available part has been read.
pub(crate) enum BufferedBody {
    Complete(Bytes),
    Partial { frames: VecDeque<Frame<Bytes>>, rest: Body },
}

/// Reads what is available without waiting, up to `limit` bytes.
pub(crate) async fn buffer_available(mut body: Body, limit: u64) -> Result<BufferedBody, BodyError> {
    if let Some(bytes) = body.as_whole() {
        return Ok(BufferedBody::Complete(bytes));
    }
    let mut frames = VecDeque::new();
    let mut size = 0;
    let is_complete = poll_fn(|cx| {
        while frames.len() < MAX_BUFFERED_FRAMES && size <= limit {
            if body.is_end_stream() {
                return Poll::Ready(Ok(true));
            }
            let frame = match Pin::new(&mut body).poll_frame(cx) {
                Poll::Pending => return Poll::Ready(Ok(false)),
                Poll::Ready(None) => return Poll::Ready(Ok(true)),
                Poll::Ready(Some(frame)) => frame?,
            };
            let is_trailers = frame.is_trailers();
            size += frame.data_ref().map_or(0, |data| data.len() as u64);
            frames.push_back(frame);
            if is_trailers {
                break;
            }
        }
        Poll::Ready(Ok::<_, BodyError>(false))
    })
    .await?;
    if !is_complete {
        return Ok(BufferedBody::Partial { frames, rest: body });
    }
    let mut chunks = frames.into_iter().filter_map(|frame| frame.into_data().ok());
    let first = chunks.next().unwrap_or_default();
    let joined: BytesMut = chunks.fold(BytesMut::new(), |mut joined, chunk| {
        if joined.is_empty() {
            joined.extend_from_slice(&first);
        }
        joined.extend_from_slice(&chunk);
        joined
    });
    Ok(BufferedBody::Complete(if joined.is_empty() { first } else { joined.freeze() }))
}

/// The time limit of a streamed reply.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StreamLimit {
    /// The call's deadline.
    Deadline(Instant),
    /// Maximum time without progress.
    Idle(Duration),
}

impl StreamLimit {
    pub(crate) fn expires_at(self, last_progress: Instant) -> Instant {
        match self {
            Self::Deadline(deadline) => deadline,
            Self::Idle(timeout) => last_progress + timeout,
        }
    }

    fn to_error(self) -> BodyError {
        let message = match self {
            Self::Deadline(_) => "the function's timeout passed before its reply was complete".to_owned(),
            Self::Idle(timeout) => format!("the reply made no progress for {timeout:?}"),
        };
        BodyError::new(Code::DeadlineExceeded, message)
    }
}

/// The body of a response.
pub(crate) struct ReplyBody {
    content: ReplyContent,
    /// Like `log`, dropped after the last byte, or when the client disconnects.
    _in_flight: Option<InFlightRequest>,
    log: Option<Box<CallLogEntry>>,
}

enum ReplyContent {
    Complete(Option<Bytes>),
    Stream {
        buffered: VecDeque<Frame<Bytes>>,
        rest: Arc<StreamedBody>,
        /// Ends the task that enforces the limit.
        _reader: oneshot::Sender<()>,
    },
    /// The events of a subscriber, without a time limit.
    Held(Box<EventStream>),
}

impl ReplyBody {
    pub(crate) fn complete(bytes: Bytes) -> Self {
        let bytes = Some(bytes).filter(|bytes| !bytes.is_empty());
        Self { content: ReplyContent::Complete(bytes), _in_flight: None, log: None }
    }

    /// The request is still counted and logged after the last byte.
    pub(crate) fn replace_content(&mut self, bytes: Bytes) {
        self.content = ReplyContent::Complete(Some(bytes));
    }

    /// The log does not call the request cancelled if the body is dropped before its end.
    pub(crate) fn count_as_complete(&mut self) {
        if let Some(log) = &mut self.log {
            log.set_complete();
        }
    }

    /// For a response that the gateway reads itself. Content in memory stays there, and its request ends.
    pub(crate) fn into_body(mut self) -> Body {
        match &mut self.content {
            ReplyContent::Complete(bytes) => Body::whole(bytes.take().unwrap_or_default()),
            ReplyContent::Stream { .. } | ReplyContent::Held(_) => Body::stream(self),
        }
    }

    pub(crate) fn held(events: EventStream) -> Self {
        Self { content: ReplyContent::Held(Box::new(events)), _in_flight: None, log: None }
    }

    /// A stream that ends at `limit`, even if it is not read.
    pub(crate) fn stream(
        buffered: VecDeque<Frame<Bytes>>,
        rest: Body,
        limit: StreamLimit,
        tasks: &TaskTracker,
    ) -> Self {
        let state = StreamState { body: Some(rest), last_progress: Instant::now(), reader: None, error: None };
        let rest = Arc::new(StreamedBody { state: Mutex::new(state) });
        let (reader, reader_gone) = oneshot::channel();
        tasks.spawn(enforce_limit(Arc::clone(&rest), limit, reader_gone));
        Self { content: ReplyContent::Stream { buffered, rest, _reader: reader }, _in_flight: None, log: None }
    }
}

/// Counts a request until the last byte of its response, and then logs it. `log` is `None` if the call goes on after
/// the response.
pub(crate) fn track_response(
    mut response: Response<ReplyBody>,
    mut in_flight: InFlightRequest,
    mut log: Option<Box<CallLogEntry>>,
) -> Response<ReplyBody> {
    let status = response.status();
    in_flight.set_status(status);
    if let Some(log) = &mut log {
        if log.is_head() {
            remove_body(&mut response);
        }
        log.finish_head(status, response.headers_mut());
        if matches!(response.body().content, ReplyContent::Stream { .. }) {
            let length = response.headers().get(CONTENT_LENGTH);
            log.declared_bytes = length.and_then(|length| length.to_str().ok()?.parse().ok());
        }
    }
    let body = response.body_mut();
    body._in_flight = Some(in_flight);
    body.log = log;
    response
}

/// hyper does this only for HTTP/1. Over HTTP/2, a body in reply to `HEAD` is a protocol error.
fn remove_body(response: &mut Response<ReplyBody>) {
    let body = std::mem::replace(response.body_mut(), ReplyBody::complete(Bytes::new()));
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
}

impl Drop for ReplyBody {
    fn drop(&mut self) {
        let is_complete = self.is_end_stream();
        let Some(log) = &mut self.log else { return };
        if is_complete {
            log.set_complete();
        } else if let ReplyContent::Stream { rest, .. } = &self.content
            && let Some(error) = rest.state.lock().error.take()
        {
            // The client had stopped reading when the stream ended, so the error was not sent.
            log.record_body_error(&error);
        }
    }
}

/// The part of a reply that the function has not sent yet. Shared by the reader and the task that enforces the limit.
struct StreamedBody {
    state: Mutex<StreamState>,
}

struct StreamState {
    body: Option<Body>,
    last_progress: Instant,
    reader: Option<Waker>,
    error: Option<BodyError>,
}

impl StreamedBody {
    fn poll_next_frame(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let mut state = self.state.lock();
        if let Some(error) = state.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        let Some(body) = &mut state.body else { return Poll::Ready(None) };
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        state.last_progress = Instant::now();
        if !matches!(frame, Some(Ok(_))) {
            state.body = None;
        }
        Poll::Ready(frame)
    }

    /// Ends the stream if its limit has passed. Otherwise returns when to check again; `None` once the stream has
    /// ended.
    fn expire(&self, limit: StreamLimit) -> Option<Instant> {
        let mut state = self.state.lock();
        state.body.as_ref()?;
        let expires_at = limit.expires_at(state.last_progress);
        if Instant::now() < expires_at {
            return Some(expires_at);
        }
        let body = state.body.take();
        state.error = Some(limit.to_error());
        let reader = state.reader.take();
        drop(state);
        // Dropping the body cancels the call, which may run much code: not under the lock.
        drop(body);
        if let Some(reader) = reader {
            reader.wake();
        }
        None
    }
}

async fn enforce_limit(stream: Arc<StreamedBody>, limit: StreamLimit, mut reader_gone: oneshot::Receiver<()>) {
    while let Some(next_check) = stream.expire(limit) {
        tokio::select! {
            _ = &mut reader_gone => return,
            () = tokio::time::sleep_until(next_check) => {}
        }
    }
}

impl HttpBody for ReplyBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = match &mut self.content {
            ReplyContent::Complete(bytes) => bytes.take().map(|bytes| Ok(Frame::data(bytes))),
            ReplyContent::Stream { buffered, rest, .. } => match buffered.pop_front() {
                Some(frame) => Some(Ok(frame)),
                None => ready!(rest.poll_next_frame(cx)),
            },
            ReplyContent::Held(events) => ready!(Pin::new(&mut **events).poll_frame(cx)).map(|Ok(frame)| Ok(frame)),
        };
        if let Some(log) = &mut self.log {
            match &frame {
                Some(Ok(frame)) => log.add_response_bytes(frame.data_ref().map_or(0, |data| data.len() as u64)),
                Some(Err(error)) => log.record_body_error(error),
                None => {}
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            ReplyContent::Complete(bytes) => bytes.is_none(),
            ReplyContent::Held(_) => false,
            ReplyContent::Stream { buffered, rest, .. } => {
                let state = rest.state.lock();
                buffered.is_empty() && state.error.is_none() && state.body.as_ref().is_none_or(HttpBody::is_end_stream)
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            ReplyContent::Complete(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64)),
            ReplyContent::Held(_) => SizeHint::default(),
            ReplyContent::Stream { buffered, rest, .. } => {
                let buffered: u64 = buffered.iter().filter_map(Frame::data_ref).map(|data| data.len() as u64).sum();
                let rest = rest.state.lock().body.as_ref().map(HttpBody::size_hint);
                match rest.and_then(|hint| hint.exact()) {
                    Some(exact) => SizeHint::with_exact(buffered + exact),
                    None => SizeHint::default(),
                }
            }
        }
    }
}
