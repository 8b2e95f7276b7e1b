//! Lets messages accumulate, so that one write carries several.

use std::{
    mem,
    pin::{Pin, pin},
    task::{Context, Poll},
};

use futures::{Stream, StreamExt as _};
use tokio::task::yield_now;

/// Holds back the first message after a pause until the other ready tasks have run. tonic joins the messages that are
/// ready, and the writer would often find only one. Under load this saves an eighth of a forwarded call.
pub(super) struct Batched<S, T> {
    messages: S,
    first: Option<T>,
    is_idle: bool,
}

impl<S: Stream<Item = T>, T> Batched<S, T> {
    pub(super) const fn new(messages: S) -> Self {
        Self { messages, first: None, is_idle: true }
    }
}

impl<S: Stream<Item = T> + Unpin, T: Unpin> Stream for Batched<S, T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let this = self.get_mut();
        if let Some(first) = this.first.take() {
            return Poll::Ready(Some(first));
        }
        let polled = this.messages.poll_next_unpin(cx);
        let was_idle = mem::replace(&mut this.is_idle, polled.is_pending());
        match polled {
            Poll::Ready(Some(first)) if was_idle => {
                this.first = Some(first);
                // The first poll of `yield_now` schedules a wake-up after the ready tasks.
                let _pending = pin!(yield_now()).poll(cx);
                Poll::Pending
            }
            other => other,
        }
    }
}
