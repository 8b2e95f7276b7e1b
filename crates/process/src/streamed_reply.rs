//! Replies that a process streams: from the body of its request to the body of the response, as fast as the caller
//! reads.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, BodyError, EVENT_ANSWERED, EVENT_OUTCOME, InvokeError};
use onrush_types::Code;
use tokio::sync::{mpsc, oneshot};

use crate::{http_event, runtime_api::describe_error};

/// A reply of this type begins with its status and headers as JSON, which this many zero bytes separate from the body.
const WITH_HEAD: &str = "application/vnd.awslambda.http-integration-response";
const SEPARATOR_ZEROS: usize = 8;
const MAX_HEAD_BYTES: usize = 128 << 10;

/// The trailers with which a runtime reports an error in the middle of a reply.
const ERROR_TYPE: &str = "Lambda-Runtime-Function-Error-Type";
const ERROR_BODY: &str = "Lambda-Runtime-Function-Error-Body";

#[derive(Debug)]
enum ReplyChunk {
    Data(Bytes),
    End,
    Failed(BodyError),
}

/// The reader's side of a reply.
#[derive(Debug)]
pub(crate) struct StreamedReply {
    content_type: Option<HeaderValue>,
    chunks: mpsc::Receiver<ReplyChunk>,
    written: ReplyWritten,
    /// The reply to an event is passed on as it is, with the head that an HTTP response would be made from.
    is_for_event: bool,
}

/// Completes when the process has sent its whole reply. False if it took too long after the reader had gone.
pub(crate) type ReplyWritten = oneshot::Receiver<bool>;

/// The process's side of a reply.
pub(crate) struct ReplyWriter {
    chunks: mpsc::Sender<ReplyChunk>,
    written: oneshot::Sender<bool>,
}

/// The process did not send its whole reply.
pub(crate) struct TruncatedReply;

/// A channel for a reply with these headers.
pub(crate) fn channel(headers: &HeaderMap) -> (ReplyWriter, StreamedReply) {
    let (chunk_sender, chunks) = mpsc::channel(1);
    let (written_sender, written) = oneshot::channel();
    let content_type = headers.get(CONTENT_TYPE).cloned();
    let writer = ReplyWriter { chunks: chunk_sender, written: written_sender };
    (writer, StreamedReply { content_type, chunks, written, is_for_event: false })
}

impl ReplyWriter {
    /// Copies a body to the reader. Without a reader it is read to its end all the same, but for `unread_timeout` at
    /// most, because a runtime that is cut off may crash.
    pub(crate) async fn copy(self, body: axum::body::Body, unread_timeout: Duration) -> Result<(), TruncatedReply> {
        let Self { chunks, written } = self;
        let unread_too_long = async {
            chunks.closed().await;
            tokio::time::sleep(unread_timeout).await;
        };
        let (outcome, in_time) = tokio::select! {
            outcome = copy_chunks(&chunks, body) => (outcome, true),
            () = unread_too_long => (Err(TruncatedReply), false),
        };
        // Fails if the call does not wait for this.
        written.send(in_time).ok();
        outcome
    }
}

async fn copy_chunks(chunks: &mpsc::Sender<ReplyChunk>, mut body: axum::body::Body) -> Result<(), TruncatedReply> {
    let mut possible_trailers = None;
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            send(chunks, ReplyChunk::Failed(failed("the function's process did not complete its reply"))).await;
            return Err(TruncatedReply);
        };
        match frame.into_data() {
            Ok(data) => {
                if let Some(before) = possible_trailers.take() {
                    send(chunks, ReplyChunk::Data(before)).await;
                }
                // `lambda_runtime` 1.5 writes its trailers into the body, as the last chunk.
                if data.starts_with(ERROR_TYPE.as_bytes()) {
                    possible_trailers = Some(data);
                } else {
                    send(chunks, ReplyChunk::Data(data)).await;
                }
            }
            Err(frame) => {
                if let Some(error) = frame.into_trailers().ok().as_ref().and_then(trailer_error) {
                    send(chunks, ReplyChunk::Failed(error)).await;
                    return Ok(());
                }
            }
        }
    }
    if let Some(last) = possible_trailers {
        let chunk = trailer_error(&parse_trailers(&last)).map_or(ReplyChunk::Data(last), ReplyChunk::Failed);
        send(chunks, chunk).await;
    }
    send(chunks, ReplyChunk::End).await;
    Ok(())
}

/// Sends a chunk, unless the reader has gone.
async fn send(chunks: &mpsc::Sender<ReplyChunk>, chunk: ReplyChunk) {
    chunks.send(chunk).await.ok();
}

fn failed(why: &str) -> BodyError {
    BodyError::new(Code::FunctionFailed, why)
}

pub(crate) fn parse_trailers(text: &[u8]) -> HeaderMap {
    let text = String::from_utf8_lossy(text);
    let lines = text.split("\r\n").filter_map(|line| line.split_once(": "));
    let lines = lines.take(http_event::MAX_HEADERS);
    lines
        .filter_map(|(name, value)| {
            Some((name.parse::<HeaderName>().ok()?, http::HeaderValue::from_bytes(value.as_bytes()).ok()?))
        })
        .collect()
}

/// The handler's error, if the trailers contain one.
pub(crate) fn trailer_error(trailers: &HeaderMap) -> Option<BodyError> {
    let kind = trailers.get(ERROR_TYPE)?.to_str().unwrap_or_default();
    let body = trailers.get(ERROR_BODY).and_then(|body| STANDARD.decode(body.as_bytes()).ok()).unwrap_or_default();
    Some(failed(&format!("the function failed in the middle of its reply: {kind}: {}", describe_error(&body))))
}

impl StreamedReply {
    /// The reply to an event instead of an HTTP request.
    pub(crate) fn for_event(self) -> Self {
        Self { is_for_event: true, ..self }
    }

    /// Returns the response as soon as its head is complete.
    pub(crate) async fn into_response(self) -> (Result<http::Response<Body>, InvokeError>, ReplyWritten) {
        let Self { content_type, mut chunks, written, is_for_event } = self;
        let is_http = |kind: &HeaderValue| kind.as_bytes().starts_with(WITH_HEAD.as_bytes());
        let has_head = !is_for_event && content_type.as_ref().is_some_and(is_http);
        let (mut head, ()) = http::Response::new(()).into_parts();
        if is_for_event {
            head.headers.insert(EVENT_OUTCOME, EVENT_ANSWERED);
        }
        let content_type = content_type.filter(|_| !has_head);
        let content_type = content_type.unwrap_or(HeaderValue::from_static("application/octet-stream"));
        head.headers.insert(CONTENT_TYPE, content_type);
        let first = if has_head { read_head(&mut chunks, &mut head).await } else { Ok(Bytes::new()) };
        let response = first
            .map(|first| http::Response::from_parts(head, Body::stream(ReplyBody { first, chunks, has_ended: false })));
        (response, written)
    }
}

/// Reads the head. Returns the beginning of the body, if it came in the same chunk.
async fn read_head(
    chunks: &mut mpsc::Receiver<ReplyChunk>,
    head: &mut http::response::Parts,
) -> Result<Bytes, InvokeError> {
    let invalid = |why: &str| InvokeError::function(Code::FunctionFailed, format!("the function's reply {why}"));
    let mut received = BytesMut::new();
    loop {
        let end = received.iter().position(|byte| *byte == 0);
        if let Some(end) = end.filter(|end| received.len() >= end + SEPARATOR_ZEROS) {
            let mut rest = received.split_off(end);
            rest.advance(SEPARATOR_ZEROS);
            let document =
                serde_json::from_slice(&received).map_err(|_| invalid("begins with a head that is not JSON"))?;
            http_event::apply_head(&document, head).map_err(|why| invalid(&why))?;
            return Ok(rest.freeze());
        }
        if received.len() > MAX_HEAD_BYTES {
            return Err(invalid(&format!(
                "has no head in its first {MAX_HEAD_BYTES} bytes: expected JSON and {SEPARATOR_ZEROS} zero bytes"
            )));
        }
        match chunks.recv().await {
            Some(ReplyChunk::Data(data)) => received.extend_from_slice(&data),
            Some(ReplyChunk::Failed(error)) => return Err(InvokeError::function(error.code, error.message)),
            Some(ReplyChunk::End) | None => return Err(invalid("ended before its head was complete")),
        }
    }
}

/// The body after the head.
struct ReplyBody {
    first: Bytes,
    chunks: mpsc::Receiver<ReplyChunk>,
    has_ended: bool,
}

impl http_body::Body for ReplyBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if !self.first.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.first)))));
        }
        if self.has_ended {
            return Poll::Ready(None);
        }
        let chunk = ready!(self.chunks.poll_recv(cx));
        self.has_ended = !matches!(chunk, Some(ReplyChunk::Data(_)));
        Poll::Ready(match chunk {
            Some(ReplyChunk::Data(data)) => Some(Ok(Frame::data(data))),
            Some(ReplyChunk::End) => None,
            Some(ReplyChunk::Failed(error)) => Some(Err(error)),
            None => Some(Err(failed("the function's process ended before it completed its reply"))),
        })
    }
}

#[cfg(test)]
mod tests;
