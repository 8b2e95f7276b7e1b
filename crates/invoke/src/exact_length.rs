//! Holds a body to the length that its sender has announced.

use std::{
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
    /// The same body, which fails with `code` unless it has exactly `announced` bytes.
    ///
    /// # Errors
    /// The body is in memory, and has another length.
    pub fn expect_length(self, announced: u64, code: Code) -> Result<Self, BodyError> {
        match self.whole_len() {
            Some(length) if length as u64 == announced => Ok(self),
            Some(length) => Err(wrong_length(announced, length as u64, code)),
            None => Ok(Self::stream(ExactBody { inner: self, announced, received: 0, code })),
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
    code: Code,
}

impl HttpBody for ExactBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx)).transpose()?;
        let is_wrong = match frame.as_ref().and_then(Frame::data_ref) {
            Some(data) => {
                self.received = self.received.saturating_add(data.len() as u64);
                self.received > self.announced
            }
            None => self.received != self.announced,
        };
        if is_wrong {
            return Poll::Ready(Some(Err(wrong_length(self.announced, self.received, self.code))));
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.received == self.announced && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.announced.saturating_sub(self.received))
    }
}

#[cfg(test)]
mod tests {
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
}
