//! The body of a guest's request to the HTTP interface.

use std::{
    pin::Pin,
    sync::Weak,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::BodyError;
use onrush_types::Code;
use wasmtime_wasi_http::WasiBody;

/// In WASI 0.2, the body of an instance that has trapped or timed out ends like a finished one. This one fails.
pub(super) struct GuestRequestBody {
    pub(super) inner: WasiBody,
    /// Dead before the instance's resources are dropped.
    pub(super) instance: Weak<()>,
}

impl HttpBody for GuestRequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let broken = |message: String| Some(Err(BodyError::new(Code::BadRequest, message)));
        Poll::Ready(match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
            Some(Ok(frame)) => Some(Ok(frame)),
            Some(Err(error)) => broken(error.to_string()),
            None if self.instance.strong_count() == 0 => broken("the function ended during its request".to_owned()),
            None => None,
        })
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
