//! Looks at the beginning of a body that is read as a whole afterwards.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, BodyError};

/// The first bytes of a body, at least `length` of them unless it is shorter, and the whole body.
pub(crate) async fn peek(mut body: Body, length: usize) -> Result<(Bytes, Body), BodyError> {
    if let Some(bytes) = body.as_whole() {
        return Ok((bytes, body));
    }
    let whole = body.size_hint();
    let mut beginning = BytesMut::new();
    while beginning.len() < length {
        let Some(frame) = body.frame().await else { break };
        if let Ok(data) = frame?.into_data() {
            beginning.extend_from_slice(&data);
        }
    }
    let beginning = beginning.freeze();
    Ok((beginning.clone(), Body::stream(PeekedBody { beginning: Some(beginning), whole, rest: body })))
}

struct PeekedBody {
    /// Until it is read again.
    beginning: Option<Bytes>,
    /// The size with the beginning.
    whole: SizeHint,
    rest: Body,
}

impl HttpBody for PeekedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match self.beginning.take() {
            Some(beginning) => Poll::Ready(Some(Ok(Frame::data(beginning)))),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.beginning.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.beginning.is_some() { self.whole } else { self.rest.size_hint() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_is_complete_after_a_look_at_its_beginning() {
        for body in [Body::from("0123456789"), Body::stream(Body::from("0123456789"))] {
            let (beginning, body) = peek(body, 4).await.unwrap();
            assert!(beginning.starts_with(b"0123"));
            assert_eq!(body.size_hint().exact(), Some(10));
            assert_eq!(body.collect(10).await.unwrap(), "0123456789");
        }
        let (beginning, body) = peek(Body::stream(Body::empty()), 4).await.unwrap();
        assert!(beginning.is_empty() && body.collect(0).await.unwrap().is_empty());
    }
}
