//! Makes a stream fail that is longer than its `content-length`, where its reader would cut it.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;

/// The same body, which fails with `code` if it has more than `announced` bytes. A reader stops at the last announced
/// byte, so the chunk with that byte waits for the end of the stream. Trailers are dropped.
pub(crate) fn refuse_excess(inner: Body, announced: u64, code: Code) -> Body {
    Body::stream(BoundedBody { inner, announced, received: 0, last: None, code })
}

struct BoundedBody {
    inner: Body,
    announced: u64,
    received: u64,
    last: Option<Bytes>,
    code: Code,
}

impl HttpBody for BoundedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Self { inner, announced, received, last, code } = self.get_mut();
        while let Some(frame) = ready!(Pin::new(&mut *inner).poll_frame(cx)) {
            let Ok(data) = frame?.into_data() else { continue };
            *received = received.saturating_add(data.len() as u64);
            if *received < *announced {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            if *received > *announced {
                *last = None;
                let message = format!("the sender declared content-length {announced} and sent more bytes");
                return Poll::Ready(Some(Err(BodyError::new(*code, message))));
            }
            if !data.is_empty() {
                *last = Some(data);
            }
        }
        // A stream must not be polled after its end.
        *inner = Body::empty();
        Poll::Ready(last.take().map(|data| Ok(Frame::data(data))))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    #[tokio::test]
    async fn the_last_announced_byte_is_sent_only_if_the_stream_ends_there() {
        for (announced, expected) in
            [(0, ("", true)), (4, ("", true)), (6, ("page", true)), (10, ("pagefooter", false))]
        {
            let frames = ["page", "footer", ""].map(|text| Ok::<_, BodyError>(Frame::data(Bytes::from(text))));
            let stream = Body::stream(StreamBody::new(futures::stream::iter(frames)));
            let mut body = refuse_excess(stream, announced, Code::BadRequest);
            let mut text = String::new();
            let has_failed = loop {
                match body.frame().await {
                    Some(Ok(frame)) => text += str::from_utf8(frame.data_ref().unwrap()).unwrap(),
                    end => break end.is_some(),
                }
            };
            assert_eq!((text.as_str(), has_failed), expected, "{announced}");
        }
    }
}
