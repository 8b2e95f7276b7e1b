//! Ends uploads that stall.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;
use tokio::time::{Sleep, sleep};

/// The body of an upload, which fails if it stalls.
/// It keeps its announced size, by which an upload can be refused before its first byte.
pub(super) fn limit_idle(body: Body, idle: Duration) -> Body {
    Body::stream(IdleLimitedBody { body, idle, timer: None })
}

struct IdleLimitedBody {
    body: Body,
    idle: Duration,
    /// Runs while the reader waits for a frame.
    timer: Option<Pin<Box<Sleep>>>,
}

impl HttpBody for IdleLimitedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Self { body, idle, timer } = self.get_mut();
        let frame = match Pin::new(&mut *body).poll_frame(cx) {
            Poll::Ready(frame) => frame,
            Poll::Pending => {
                ready!(timer.get_or_insert_with(|| Box::pin(sleep(*idle))).as_mut().poll(cx));
                Some(Err(BodyError::new(Code::BadRequest, format!("the upload stalled for {idle:?}"))))
            }
        };
        *timer = None;
        if matches!(frame, Some(Err(_))) {
            *body = Body::empty();
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_keeps_its_announced_size() {
        let body = limit_idle(Body::whole(Bytes::from_static(b"abc")), Duration::from_secs(1));
        assert_eq!(body.size_hint().exact(), Some(3));
    }
}
