//! Holds a body to the length that its sender has announced.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{
    HeaderMap,
    header::{CONTENT_LENGTH, TRANSFER_ENCODING},
};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_types::Code;

use crate::{Body, BodyError};

/// The value of `content-length`, unless `transfer-encoding` overrides it (RFC 9112, section 6.3).
pub fn announced_length(headers: &HeaderMap) -> Option<u64> {
    let length = headers.get(CONTENT_LENGTH)?.to_str().ok()?.trim().parse().ok()?;
    (!headers.contains_key(TRANSFER_ENCODING)).then_some(length)
}

impl Body {
    /// The same body, which fails with `code` unless it has exactly `announced` bytes. Readers stop at the last
    /// announced byte, so a stream's chunk with that byte waits for the stream's end.
    ///
    /// # Errors
    /// The body is in memory, and has another length.
    pub fn expect_length(self, announced: u64, code: Code) -> Result<Self, BodyError> {
        match self.whole_len() {
            Some(length) if length as u64 == announced => Ok(self),
            Some(length) => Err(wrong_length(announced, length as u64, code)),
            None => Ok(Self::stream(ExactBody { inner: self, announced, received: 0, held: VecDeque::new(), code })),
        }
    }
}

fn wrong_length(announced: u64, received: u64, code: Code) -> BodyError {
    BodyError::new(code, format!("the sender declared content-length {announced} and sent {received} bytes"))
}

struct ExactBody {
    inner: Body,
    announced: u64,
    received: u64,
    /// The last chunk and the trailers.
    held: VecDeque<Frame<Bytes>>,
    code: Code,
}

impl ExactBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, BodyError>> {
        while self.received <= self.announced
            && !self.inner.is_end_stream()
            && let Some(frame) = ready!(Pin::new(&mut self.inner).poll_frame(cx)).transpose()?
        {
            let bytes = frame.data_ref().map(|data| data.len() as u64);
            self.received = self.received.saturating_add(bytes.unwrap_or_default());
            match bytes {
                Some(0) => {}
                Some(_) if self.received < self.announced => return Poll::Ready(Ok(Some(frame))),
                Some(_) | None => self.held.push_back(frame),
            }
        }
        if self.received != self.announced {
            return Poll::Ready(Err(wrong_length(self.announced, self.received, self.code)));
        }
        // A stream must not be polled after its end.
        self.inner = Body::empty();
        Poll::Ready(Ok(self.held.pop_front()))
    }
}

impl HttpBody for ExactBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.poll_next(cx).map(Result::transpose)
    }

    fn is_end_stream(&self) -> bool {
        self.received == self.announced && self.held.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let held: usize = self.held.iter().filter_map(Frame::data_ref).map(Bytes::len).sum();
        SizeHint::with_exact(self.announced.saturating_sub(self.received - held as u64))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    #[tokio::test]
    async fn only_a_body_of_the_announced_length_is_complete() {
        for (announced, is_complete) in [(0, false), (4, false), (5, true), (6, false)] {
            assert_eq!(Body::from("12345").expect_length(announced, Code::BadRequest).is_ok(), is_complete);
            let stream = Body::stream(Body::from("12345")).expect_length(announced, Code::BadRequest).unwrap();
            assert_eq!(stream.collect(9).await.is_ok(), is_complete, "{announced}");
        }
        let empty = Body::stream(Body::empty()).expect_length(1, Code::BadRequest).unwrap();
        assert!(!empty.is_end_stream(), "readers must poll for the error");
    }

    fn stream_of(frames: impl IntoIterator<Item = Frame<Bytes>, IntoIter: Send + 'static>) -> Body {
        Body::stream(StreamBody::new(futures::stream::iter(frames.into_iter().map(Ok::<_, BodyError>))))
    }

    #[tokio::test]
    async fn the_last_announced_byte_is_sent_only_if_the_stream_ends_there() {
        for (announced, expected) in [(0, ""), (4, ""), (6, "page"), (10, "pagefooter")] {
            let frames = ["page", "footer", ""].map(|text| Frame::data(Bytes::from(text)));
            let mut body = stream_of(frames).expect_length(announced, Code::BadRequest).unwrap();
            let mut text = String::new();
            while let Some(Ok(frame)) = body.frame().await {
                text += str::from_utf8(frame.data_ref().unwrap()).unwrap();
            }
            assert_eq!((text.as_str(), body.is_end_stream()), (expected, announced == 10), "{announced}");
        }
    }

    #[tokio::test]
    async fn trailers_follow_the_last_chunk() {
        let frames = [Frame::data(Bytes::from("page")), Frame::trailers(HeaderMap::new())];
        let mut body = stream_of(frames).expect_length(4, Code::BadRequest).unwrap();
        assert!(body.frame().await.unwrap().unwrap().is_data());
        assert!(body.frame().await.unwrap().unwrap().is_trailers());
        assert!(body.is_end_stream());
    }
}
