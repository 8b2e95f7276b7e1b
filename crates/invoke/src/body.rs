//! Request and reply bodies: small ones in memory, others as streams. [`GuardedBody`] holds a permit until the last
//! byte.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::{BodyExt, combinators::UnsyncBoxBody};
use onrush_types::Code;

use crate::InvokeError;

/// A body ended before it was complete.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct BodyError {
    /// The code of the response, if the reader can still send one.
    pub code: Code,
    /// For logs and error responses; not to be parsed.
    pub message: String,
}

impl BodyError {
    /// Creates an error.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<InvokeError> for BodyError {
    fn from(error: InvokeError) -> Self {
        Self::new(error.code, error.to_string())
    }
}

/// The body of a request or a reply.
///
/// Most bodies are small and in memory; they need neither an allocation nor dynamic dispatch.
pub struct Body(BodyKind);

enum BodyKind {
    Whole(Option<Bytes>),
    Stream(UnsyncBoxBody<Bytes, BodyError>),
}

impl Body {
    /// A body without bytes.
    pub const fn empty() -> Self {
        Self(BodyKind::Whole(None))
    }

    /// A body in memory.
    pub fn whole(bytes: impl Into<Bytes>) -> Self {
        Self(BodyKind::Whole(Some(bytes.into()).filter(|bytes: &Bytes| !bytes.is_empty())))
    }

    /// A body that is received piece by piece.
    pub fn stream<B>(body: B) -> Self
    where
        B: HttpBody<Data = Bytes> + Send + 'static,
        B::Error: Into<BodyError>,
    {
        Self(BodyKind::Stream(body.map_err(Into::into).boxed_unsync()))
    }

    /// The bytes of a body in memory, which can be sent again. `None` for a stream.
    pub fn as_whole(&self) -> Option<Bytes> {
        match &self.0 {
            BodyKind::Whole(bytes) => Some(bytes.clone().unwrap_or_default()),
            BodyKind::Stream(_) => None,
        }
    }

    /// The size of a body in memory. `None` for a stream.
    pub fn whole_len(&self) -> Option<usize> {
        match &self.0 {
            BodyKind::Whole(bytes) => Some(bytes.as_ref().map_or(0, Bytes::len)),
            BodyKind::Stream(_) => None,
        }
    }

    /// Reads the whole body into memory.
    ///
    /// # Errors
    /// The body's own error, or `too_large` as soon as it exceeds `limit` bytes.
    pub async fn collect(self, limit: usize) -> Result<Bytes, BodyError> {
        let too_large = || BodyError::new(Code::TooLarge, format!("the body is larger than {limit} bytes"));
        if let Some(bytes) = self.as_whole() {
            return if bytes.len() > limit { Err(too_large()) } else { Ok(bytes) };
        }
        let limited = http_body_util::Limited::new(self, limit);
        match limited.collect().await {
            Ok(collected) => Ok(collected.to_bytes()),
            Err(error) => Err(error.downcast::<BodyError>().map_or_else(|_| too_large(), |error| *error)),
        }
    }
}

impl Default for Body {
    fn default() -> Self {
        Self::empty()
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::whole(bytes)
    }
}

impl From<&'static str> for Body {
    fn from(text: &'static str) -> Self {
        Self::whole(Bytes::from_static(text.as_bytes()))
    }
}

impl From<String> for Body {
    fn from(text: String) -> Self {
        Self::whole(text)
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            BodyKind::Whole(bytes) => write!(f, "Body({} bytes)", bytes.as_ref().map_or(0, Bytes::len)),
            BodyKind::Stream(_) => f.write_str("Body(stream)"),
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match &mut self.0 {
            BodyKind::Whole(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            BodyKind::Stream(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            BodyKind::Whole(bytes) => bytes.is_none(),
            BodyKind::Stream(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            BodyKind::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64)),
            BodyKind::Stream(body) => body.size_hint(),
        }
    }
}

pin_project_lite::pin_project! {
    /// Holds `guard` until the last frame has been read, the body has failed, or it is dropped.
    pub struct GuardedBody<G> {
        #[pin]
        inner: Body,
        guard: Option<G>,
    }
}

impl<G> GuardedBody<G> {
    /// Attaches `guard` to a body. If the body has ended already, the guard is dropped at once.
    pub fn new(inner: Body, guard: G) -> Self {
        let guard = (!inner.is_end_stream()).then_some(guard);
        Self { inner, guard }
    }
}

impl<G> HttpBody for GuardedBody<G> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let mut this = self.project();
        let frame = ready!(this.inner.as_mut().poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) || this.inner.is_end_stream() {
            this.guard.take();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_body_over_the_limit_is_too_large() {
        let whole = Body::whole("12345");
        assert_eq!(whole.collect(4).await.unwrap_err().code, Code::TooLarge);
        let stream = Body::stream(Body::whole("12345"));
        assert_eq!(stream.collect(4).await.unwrap_err().code, Code::TooLarge);
        assert_eq!(Body::stream(Body::whole("12345")).collect(5).await.unwrap(), "12345");
    }

    #[tokio::test]
    async fn the_guard_is_dropped_after_the_last_byte_or_with_the_body() {
        let permit = Arc::new(());
        let read = GuardedBody::new(Body::whole("x"), permit.clone());
        assert_eq!(Arc::strong_count(&permit), 2);
        let mut read = Body::stream(read);
        read.frame().await.unwrap().unwrap();
        assert_eq!(Arc::strong_count(&permit), 1);

        let dropped = GuardedBody::new(Body::whole("x"), permit.clone());
        drop(dropped);
        assert_eq!(Arc::strong_count(&permit), 1);

        let _empty = GuardedBody::new(Body::empty(), permit.clone());
        assert_eq!(Arc::strong_count(&permit), 1, "an empty body has ended already");
    }
}
