//! Reads a body into memory, within the limits of the function and the node.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use http_body_util::BodyExt as _;
use onrush_system::{ByteBudget, ByteLease};

use super::{FunctionBody, RESPONSE_BYTES};

/// The whole content. If it does not fit, has trailers or fails, the error is a body that repeats what was read and
/// continues with the rest.
pub(super) async fn receive_body<E: Send + Unpin + 'static>(
    mut body: FunctionBody<E>,
    declared_length: Option<u64>,
    budgets: [&Arc<ByteBudget>; 2],
) -> Result<Bytes, FunctionBody<E>> {
    if declared_length.is_some_and(|length| length > RESPONSE_BYTES) {
        return Err(body);
    }
    let mut reservations: Vec<_> = budgets.iter().map(|budget| budget.empty_lease()).collect();
    // A buffer that grows is copied, and takes up to twice its content.
    let mut content = Vec::with_capacity(declared_length.and_then(|length| length.try_into().ok()).unwrap_or(0));
    while let Some(frame) = body.frame().await {
        let data = frame.as_ref().ok().and_then(Frame::data_ref).filter(|data| {
            let length = data.len() as u64;
            content.len() as u64 + length <= RESPONSE_BYTES && reservations.iter_mut().all(|it| it.try_grow(length))
        });
        match data {
            Some(data) => content.extend_from_slice(data),
            None => {
                let start = (!content.is_empty()).then(|| Ok(Frame::data(Bytes::from(content))));
                let received = start.into_iter().chain([frame]).collect();
                return Err(ResumedBody { received, reservations, rest: body }.boxed_unsync());
            }
        }
    }
    Ok(content.into_boxed_slice().into())
}

struct ResumedBody<E> {
    received: VecDeque<Result<Frame<Bytes>, E>>,
    reservations: Vec<ByteLease>,
    rest: FunctionBody<E>,
}

impl<E: Unpin> HttpBody for ResumedBody<E> {
    type Data = Bytes;
    type Error = E;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, E>>> {
        if let Some(frame) = self.received.pop_front() {
            return Poll::Ready(Some(frame));
        }
        self.reservations.clear();
        Pin::new(&mut self.rest).poll_frame(cx)
    }
}
