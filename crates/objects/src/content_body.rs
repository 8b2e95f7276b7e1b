//! The content of objects as bodies. Small ones are read immediately, others while they are sent.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_catalog::ByteStream;
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;

/// Up to this size, content is read before the response begins.
const SMALL_BYTES: u64 = 256 << 10;

/// The body for a stream of `length` bytes.
pub(crate) async fn into_body(chunks: ByteStream, length: u64) -> io::Result<Body> {
    if length > SMALL_BYTES {
        return Ok(Body::stream(ContentBody { chunks, remaining: length }));
    }
    let chunks: Vec<_> = chunks.try_collect().await?;
    Ok(match chunks.as_slice() {
        [chunk] => Body::whole(chunk.clone()),
        chunks => Body::whole(chunks.concat()),
    })
}

/// Unlike a stream, it knows its length, so that responses have a `content-length`.
struct ContentBody {
    chunks: ByteStream,
    remaining: u64,
}

impl HttpBody for ContentBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let failed = |why: String| BodyError::new(Code::Internal, format!("the object cannot be read: {why}"));
        Poll::Ready(match ready!(self.chunks.poll_next_unpin(cx)) {
            Some(Ok(chunk)) => {
                self.remaining = self.remaining.saturating_sub(chunk.len() as u64);
                Some(Ok(Frame::data(chunk)))
            }
            Some(Err(error)) => Some(Err(failed(error.to_string()))),
            None if std::mem::take(&mut self.remaining) > 0 => Some(Err(failed("its file is too short".to_owned()))),
            None => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}
