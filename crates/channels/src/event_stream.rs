//! A subscriber as the body of a response: server-sent events.

use std::{
    convert::Infallible,
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Body, Frame};
use onrush_seams::{Entropy as _, OsEntropy};

use crate::{Subscriber, ring::StoredEvent, subscriber::Delivery};

/// How long a browser waits before it reconnects. Random, so that the clients of a lost node do not return together.
const RETRY_MS: Range<u64> = 1_000..5_000;

/// An endless body of the type `text/event-stream`.
pub struct EventStream {
    preamble: Option<Bytes>,
    /// `None` after the end.
    subscriber: Option<Subscriber>,
}

impl EventStream {
    /// `initial` is the body of the function's response, which is sent first.
    pub fn new(subscriber: Subscriber, initial: &[u8]) -> Self {
        let retry = RETRY_MS.start + OsEntropy.next_u64() % (RETRY_MS.end - RETRY_MS.start);
        let mut preamble = [format!("retry: {retry}\n\n").as_bytes(), initial].concat();
        // An unfinished event would run into the next one.
        if !preamble.ends_with(b"\n\n") {
            preamble.extend_from_slice(b"\n\n");
        }
        Self { preamble: Some(preamble.into()), subscriber: Some(subscriber) }
    }

    /// Ends the stream when `unauthorized` completes.
    pub fn close_when(&mut self, unauthorized: BoxFuture<'static, ()>) {
        if let Some(subscriber) = &mut self.subscriber {
            subscriber.unauthorized = Some(unauthorized);
        }
    }
}

impl Body for EventStream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(preamble) = self.preamble.take() {
            return Poll::Ready(Some(Ok(Frame::data(preamble))));
        }
        let Some(subscriber) = &mut self.subscriber else { return Poll::Ready(None) };
        let bytes = match ready!(subscriber.poll_next(cx)) {
            Delivery::Event(event) if subscriber.has_one_channel() => {
                event.as_event_stream.get_or_init(|| encode_event(&event.id.to_string(), &event)).clone()
            }
            Delivery::Event(event) => encode_event(&subscriber.id(), &event),
            Delivery::Started => format!("id: {}\n\n", subscriber.id()).into(),
            // Browsers do not dispatch an event without data.
            Delivery::Reset => format!("id: {}\nevent: reset\ndata: {{}}\n\n", subscriber.id()).into(),
            // Without an empty line, for which clients such as httpx-sse report an event.
            Delivery::KeepAlive => Bytes::from_static(b":\n"),
            Delivery::Overrun | Delivery::Revoked | Delivery::Unauthorized => {
                self.subscriber = None;
                return Poll::Ready(None);
            }
        };
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }
}

/// Each line of the data gets a field of its own, so that no data can start another field or event.
fn encode_event(id: &str, event: &StoredEvent) -> Bytes {
    let data = String::from_utf8_lossy(&event.data).replace("\r\n", "\n").replace(['\r', '\n'], "\ndata: ");
    // `format!` would allocate twice the size.
    ["id: ", id, "\ndata: ", &data, "\n\n"].concat().into()
}
