//! Bodies as streams of messages, in both directions. Nothing is read ahead, so HTTP/2's flow control slows a sender
//! down to the pace of its reader.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::Stream;
use http_body::{Body as HttpBody, Frame};
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;
use tokio::sync::oneshot;
use tonic::Status;

use super::{
    CHUNK_LIMIT, HEADER_BYTES_LIMIT, WHOLE_BODY_LIMIT,
    wire::{decode_body_error, decode_headers, encode_body_error, encode_headers},
};
use crate::internal as pb;

/// The content of one message of a body.
pub(super) enum BodyPart {
    Data(Bytes),
    Trailers(pb::Trailers),
    Error(BodyError),
}

/// A message type that can contain a part of a body.
pub(super) trait BodyMessage: Sized + Send + 'static {
    fn from_part(part: BodyPart) -> Self;
    /// `None` if the message is not part of a body.
    fn into_part(self) -> Option<BodyPart>;
}

macro_rules! impl_body_message {
    ($frame:ident, $part:path) => {
        impl BodyMessage for pb::$frame {
            fn from_part(part: BodyPart) -> Self {
                use $part as Part;
                let part = match part {
                    BodyPart::Data(data) => Part::Data(data),
                    BodyPart::Trailers(trailers) => Part::Trailers(trailers),
                    BodyPart::Error(error) => Part::Error(encode_body_error(&error)),
                };
                Self { part: Some(part) }
            }

            fn into_part(self) -> Option<BodyPart> {
                use $part as Part;
                match self.part? {
                    Part::Head(_) => None,
                    Part::Data(data) => Some(BodyPart::Data(data)),
                    Part::Trailers(trailers) => Some(BodyPart::Trailers(trailers)),
                    Part::Error(error) => Some(BodyPart::Error(decode_body_error(error))),
                }
            }
        }
    };
}
impl_body_message!(CallFrame, pb::call_frame::Part);
impl_body_message!(ReplyFrame, pb::reply_frame::Part);

/// Splits a body into parts. The last one is the body's last frame or its error.
pub(super) struct BodySplitter {
    body: Body,
    /// What is left of a frame that is larger than a chunk.
    rest: Bytes,
    ended: bool,
}

impl BodySplitter {
    pub(super) fn new(body: Body) -> Self {
        Self { body, rest: Bytes::new(), ended: false }
    }

    pub(super) fn poll_part(&mut self, cx: &mut Context<'_>) -> Poll<Option<BodyPart>> {
        loop {
            if !self.rest.is_empty() {
                let length = self.rest.len().min(CHUNK_LIMIT);
                return Poll::Ready(Some(BodyPart::Data(self.rest.split_to(length))));
            }
            if self.ended {
                return Poll::Ready(None);
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                None => self.drop_body(),
                Some(Err(error)) => {
                    self.drop_body();
                    return Poll::Ready(Some(BodyPart::Error(error)));
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        self.rest = data;
                        if self.body.is_end_stream() {
                            self.drop_body();
                        }
                    }
                    Err(frame) => {
                        self.drop_body();
                        return Poll::Ready(frame.into_trailers().ok().map(|trailers| encode_trailers(&trailers)));
                    }
                },
            }
        }
    }

    /// Drops the body, and the permits that it holds, right after its last frame.
    fn drop_body(&mut self) {
        self.ended = true;
        self.body = Body::empty();
    }

    /// Returns the parts that are ready, up to the size of a whole body, and whether they are the complete body.
    pub(super) fn take_ready(&mut self) -> (VecDeque<BodyPart>, bool) {
        let mut cx = Context::from_waker(std::task::Waker::noop());
        let mut parts = VecDeque::new();
        let mut size = 0;
        while size <= WHOLE_BODY_LIMIT {
            match self.poll_part(&mut cx) {
                Poll::Ready(None) => return (parts, true),
                Poll::Ready(Some(part)) => {
                    if let BodyPart::Data(data) = &part {
                        size += data.len();
                    }
                    parts.push_back(part);
                }
                Poll::Pending => break,
            }
        }
        (parts, false)
    }
}

fn encode_trailers(trailers: &http::HeaderMap) -> BodyPart {
    match encode_headers(trailers) {
        Ok(headers) => BodyPart::Trailers(pb::Trailers { headers }),
        Err(size) => {
            let why = format!("the trailers have {size} bytes; the limit is {HEADER_BYTES_LIMIT}");
            BodyPart::Error(BodyError::new(Code::TooLarge, why))
        }
    }
}

/// A body that arrives as a stream of messages.
pub(super) struct ReceivedBody<S, G> {
    /// Data that came with the head.
    first: Bytes,
    frames: Option<S>,
    /// Converts the status of a broken connection.
    convert_status: fn(Status) -> BodyError,
    /// Dropped with the body, to stop the stream in the other direction.
    _guard: G,
}

impl<S, G> ReceivedBody<S, G> {
    pub(super) fn new(first: Bytes, frames: S, convert_status: fn(Status) -> BodyError, guard: G) -> Self {
        Self { first, frames: Some(frames), convert_status, _guard: guard }
    }
}

impl<F: BodyMessage, S: Stream<Item = Result<F, Status>> + Unpin, G: Unpin> HttpBody for ReceivedBody<S, G> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = &mut *self;
        if !this.first.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.first)))));
        }
        let Some(frames) = &mut this.frames else {
            return Poll::Ready(None);
        };
        let frame = match ready!(Pin::new(frames).poll_next(cx)) {
            None => None,
            Some(Err(status)) => Some(Err((this.convert_status)(status))),
            Some(Ok(message)) => Some(match message.into_part() {
                Some(BodyPart::Data(data)) => Ok(Frame::data(data)),
                Some(BodyPart::Trailers(trailers)) => decode_headers(trailers.headers, "Trailers")
                    .map(Frame::trailers)
                    .map_err(|error| BodyError::new(Code::Internal, error.to_string())),
                Some(BodyPart::Error(error)) => Err(error),
                None => Err(BodyError::new(Code::Internal, "unexpected message in a body")),
            }),
        };
        if !matches!(frame, Some(Ok(_))) {
            this.frames = None;
        }
        Poll::Ready(frame)
    }
}

/// The messages of a streamed call: its head, then its body. If the caller is dropped, the stream ends with an error,
/// so that the worker does not take the body for complete.
pub(super) struct CallFrames {
    head: Option<pb::CallHead>,
    body: Option<BodySplitter>,
    /// Receives an error of the body, so that the caller gets it instead of the worker's reaction to it.
    body_failed: Option<oneshot::Sender<BodyError>>,
    /// Closed when the caller is dropped or has its whole reply.
    caller: oneshot::Receiver<()>,
}

impl CallFrames {
    pub(super) fn new(
        head: pb::CallHead,
        body: Body,
        body_failed: oneshot::Sender<BodyError>,
        caller: oneshot::Receiver<()>,
    ) -> Self {
        Self { head: Some(head), body: Some(BodySplitter::new(body)), body_failed: Some(body_failed), caller }
    }
}

impl Stream for CallFrames {
    type Item = pb::CallFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<pb::CallFrame>> {
        let this = &mut *self;
        if let Some(head) = this.head.take() {
            return Poll::Ready(Some(pb::CallFrame { part: Some(pb::call_frame::Part::Head(head)) }));
        }
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        if Pin::new(&mut this.caller).poll(cx).is_ready() {
            this.body = None;
            let cancelled = BodyError::new(Code::Unavailable, "the caller cancelled the call");
            return Poll::Ready(Some(pb::CallFrame::from_part(BodyPart::Error(cancelled))));
        }
        let part = ready!(body.poll_part(cx));
        if let Some(BodyPart::Error(error)) = &part
            && let Some(body_failed) = this.body_failed.take()
        {
            // The receiver is dropped once the reply's head has arrived. After that, the reply reports the error.
            body_failed.send(error.clone()).ok();
        }
        if !matches!(part, Some(BodyPart::Data(_))) {
            // Drops the body, and the permits that it holds, right after its last frame.
            this.body = None;
        }
        Poll::Ready(part.map(pb::CallFrame::from_part))
    }
}
