//! Receives a reply's body, and finds out whether it can be shared: it must be small enough, fit the memory budget
//! and have no trailers.

use std::{
    collections::VecDeque,
    future::poll_fn,
    mem,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, Deadline};
use onrush_system::{ByteBudget, ByteLease};
use onrush_types::Code;

use crate::broadcast_body::BroadcastBody;

/// What could be received of a body without waiting.
pub(super) enum Collected {
    Complete(Bytes),
    Partial(PartialBody),
    /// Larger than the route shares. The body is as it was before.
    TooLarge(Body),
    /// With trailers. The body is as it was before.
    NotShareable(Body),
    /// Too large for the memory that is available now. The body is as it was before.
    OverBudget(Body),
    Failed(BodyError),
}

/// The beginning of a body, and the rest that is still to be received.
pub(super) struct PartialBody {
    chunks: Vec<Bytes>,
    received: u64,
    reservation: ByteLease,
    rest: Body,
}

/// Receives as much as is available at once, up to `max_bytes`.
pub(super) async fn collect_available(body: Body, max_bytes: u64, memory: &Arc<ByteBudget>) -> Collected {
    if let Some(bytes) = body.as_whole() {
        return if bytes.len() as u64 > max_bytes { Collected::TooLarge(body) } else { Collected::Complete(bytes) };
    }
    if body.size_hint().lower() > max_bytes {
        return Collected::TooLarge(body);
    }
    let Some(reservation) = memory.try_lease(0) else { return Collected::OverBudget(body) };
    let mut part = PartialBody { chunks: Vec::new(), received: 0, reservation, rest: body };
    poll_fn(move |cx| Poll::Ready(part.poll(cx, max_bytes))).await
}

impl PartialBody {
    fn poll(&mut self, cx: &mut Context<'_>, max_bytes: u64) -> Collected {
        loop {
            match Pin::new(&mut self.rest).poll_frame(cx) {
                Poll::Pending => {
                    return Collected::Partial(Self {
                        chunks: mem::take(&mut self.chunks),
                        received: self.received,
                        reservation: self.reservation.take(),
                        rest: mem::take(&mut self.rest),
                    });
                }
                Poll::Ready(None) => return Collected::Complete(concat(mem::take(&mut self.chunks))),
                Poll::Ready(Some(Err(error))) => return Collected::Failed(error),
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(chunk) => {
                        let length = chunk.len() as u64;
                        self.received += length;
                        self.chunks.push(chunk);
                        if self.received > max_bytes {
                            return Collected::TooLarge(self.restore(None));
                        }
                        if !self.reservation.try_grow(length) {
                            return Collected::OverBudget(self.restore(None));
                        }
                    }
                    Err(frame) => return Collected::NotShareable(self.restore(frame.into_trailers().ok())),
                },
            }
        }
    }

    /// The original body: what has been received, followed by the rest.
    fn restore(&mut self, trailers: Option<HeaderMap>) -> Body {
        Body::stream(RestoredBody {
            chunks: mem::take(&mut self.chunks).into(),
            rest: mem::take(&mut self.rest),
            trailers,
        })
    }

    /// The length of the complete body, if the rest knows its own.
    pub(super) fn total_length(&self) -> Option<u64> {
        self.rest.size_hint().exact().map(|rest| self.received + rest)
    }

    pub(super) fn into_body(mut self) -> Body {
        self.restore(None)
    }

    /// Makes the body readable for several calls while the rest is received. Memory for a known length is reserved
    /// now.
    ///
    /// # Errors
    /// The original body, if the memory budget has no room for it.
    pub(super) fn broadcast(mut self, length: Option<u64>) -> Result<(Arc<BroadcastBody>, BodyPump), Body> {
        if !self.reservation.try_grow(length.map_or(0, |length| length.saturating_sub(self.received))) {
            return Err(self.into_body());
        }
        let target = BroadcastBody::new(self.chunks, length, self.reservation);
        let pump = BodyPump { target: Arc::clone(&target), written: self.received, source: Some(self.rest) };
        Ok((target, pump))
    }
}

/// Copies the chunks into one buffer, unless there is only one.
fn concat(chunks: Vec<Bytes>) -> Bytes {
    if let [only] = chunks.as_slice() {
        return only.clone();
    }
    copy_chunks(chunks)
}

/// Copies the chunks into a buffer of exactly their size.
fn copy_chunks(chunks: Vec<Bytes>) -> Bytes {
    let mut buffer = BytesMut::with_capacity(chunks.iter().map(Bytes::len).sum());
    for chunk in &chunks {
        buffer.extend_from_slice(chunk);
    }
    buffer.freeze()
}

/// Why a [`BodyPump`] stopped.
pub(super) enum PumpOutcome {
    /// In an allocation of its own.
    Complete(Bytes),
    /// The body is too long, over the memory budget, or has trailers. What is left of it is still unread.
    NotShareable,
    TimedOut,
    Failed(BodyError),
}

/// Copies a body to a [`BroadcastBody`].
pub(super) struct BodyPump {
    target: Arc<BroadcastBody>,
    written: u64,
    source: Option<Body>,
}

impl BodyPump {
    /// Copies until the body ends, exceeds `max_bytes`, or the deadline passes.
    pub(super) async fn run(&mut self, deadline: Deadline, max_bytes: u64) -> PumpOutcome {
        loop {
            let Some(source) = &mut self.source else { return PumpOutcome::NotShareable };
            let Ok(frame) = deadline.bound(poll_fn(|cx| pin!(&mut *source).poll_frame(cx))).await else {
                return PumpOutcome::TimedOut;
            };
            match frame {
                None => {
                    self.source = None;
                    return PumpOutcome::Complete(copy_chunks(self.target.finish(None)));
                }
                Some(Err(error)) => {
                    self.fail(error.clone());
                    return PumpOutcome::Failed(error);
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(chunk) => {
                        self.written += chunk.len() as u64;
                        if !self.target.push(chunk) || self.written > max_bytes {
                            return PumpOutcome::NotShareable;
                        }
                    }
                    Err(frame) => {
                        self.source = None;
                        self.target.finish(frame.into_trailers().ok());
                        return PumpOutcome::NotShareable;
                    }
                },
            }
        }
    }

    /// The bytes that have been received.
    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    /// Leaves the rest to the only reader.
    pub(super) fn hand_over(&mut self) {
        if let Some(rest) = self.source.take() {
            self.target.hand_over(rest);
        }
    }

    /// Ends the body with an error for all readers.
    pub(super) fn fail(&mut self, error: BodyError) {
        self.source = None;
        self.target.fail(error);
    }
}

impl Drop for BodyPump {
    fn drop(&mut self) {
        // Without this, readers would wait forever.
        if self.source.is_some() {
            self.fail(BodyError::new(Code::Unavailable, "the shared reply ended before it was complete"));
        }
    }
}

/// A partly received body in its original order.
struct RestoredBody {
    chunks: VecDeque<Bytes>,
    rest: Body,
    trailers: Option<HeaderMap>,
}

impl HttpBody for RestoredBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(chunk) = self.chunks.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        if let Some(trailers) = self.trailers.take() {
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        Pin::new(&mut self.rest).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.chunks.is_empty() && self.trailers.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let received: u64 = self.chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let rest = self.rest.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(received.saturating_add(rest.lower()));
        if let Some(upper) = rest.upper() {
            hint.set_upper(received.saturating_add(upper));
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::sync::mpsc;

    use super::*;

    struct ChannelBody(mpsc::Receiver<Frame<Bytes>>);

    impl HttpBody for ChannelBody {
        type Data = Bytes;
        type Error = BodyError;

        fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
            self.0.poll_recv(cx).map(|frame| frame.map(Ok))
        }
    }

    fn channel_body() -> (mpsc::Sender<Frame<Bytes>>, Body) {
        let (send, receive) = mpsc::channel(9);
        (send, Body::stream(ChannelBody(receive)))
    }

    async fn collect_sent(chunks: &[&'static str], max_bytes: u64, budget: u64) -> Collected {
        let (sender, body) = channel_body();
        for chunk in chunks {
            sender.try_send(Frame::data(Bytes::from_static(chunk.as_bytes()))).unwrap();
        }
        drop(sender);
        collect_available(body, max_bytes, &ByteBudget::new(budget)).await
    }

    async fn text(body: Body) -> String {
        String::from_utf8(body.collect(99).await.unwrap().to_vec()).unwrap()
    }

    #[tokio::test]
    async fn an_available_body_is_complete_too_large_or_over_budget() {
        assert!(matches!(collect_sent(&["ab", "c"], 3, 3).await, Collected::Complete(bytes) if bytes == "abc"));
        assert!(matches!(collect_sent(&[], 3, 3).await, Collected::Complete(bytes) if bytes.is_empty()));
        let Collected::TooLarge(body) = collect_sent(&["ab", "cd"], 3, 9).await else { panic!() };
        assert_eq!(text(body).await, "abcd");
        let Collected::OverBudget(body) = collect_sent(&["ab", "cd"], 9, 3).await else { panic!() };
        assert_eq!(text(body).await, "abcd");
        let Collected::TooLarge(body) = collect_available(Body::whole("abcd"), 3, &ByteBudget::new(9)).await else {
            panic!()
        };
        assert_eq!(text(body).await, "abcd");
    }

    #[tokio::test]
    async fn a_body_with_trailers_is_restored() {
        let (sender, body) = channel_body();
        sender.try_send(Frame::data(Bytes::from_static(b"a"))).unwrap();
        let mut trailers = HeaderMap::new();
        trailers.insert("x", http::HeaderValue::from_static("1"));
        sender.try_send(Frame::trailers(trailers.clone())).unwrap();
        drop(sender);
        let Collected::NotShareable(body) = collect_available(body, 9, &ByteBudget::new(9)).await else { panic!() };
        assert_eq!(BodyExt::collect(body).await.unwrap().trailers(), Some(&trailers));
    }

    #[tokio::test]
    async fn the_rest_is_broadcast_and_its_memory_released() {
        let budget = ByteBudget::new(9);
        let (sender, body) = channel_body();
        sender.try_send(Frame::data(Bytes::from_static(b"ab"))).unwrap();
        let Collected::Partial(part) = collect_available(body, 9, &budget).await else { panic!() };
        assert_eq!(budget.used(), 2);
        let (target, mut pump) = part.broadcast(None).ok().unwrap();
        let reader = target.subscribe();
        drop(target);
        sender.try_send(Frame::data(Bytes::from_static(b"c"))).unwrap();
        drop(sender);
        let outcome = pump.run(Deadline::after(std::time::Duration::from_secs(1)), 9).await;
        assert!(matches!(outcome, PumpOutcome::Complete(bytes) if bytes == "abc"));
        drop(pump);
        assert_eq!(budget.used(), 3);
        assert_eq!(reader.collect().await.unwrap().to_bytes(), "abc");
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn readers_get_an_error_when_the_pump_is_dropped() {
        let (_sender, body) = channel_body();
        let Collected::Partial(part) = collect_available(body, 9, &ByteBudget::new(9)).await else { panic!() };
        let (target, pump) = part.broadcast(None).ok().unwrap();
        let reader = target.subscribe();
        drop(pump);
        assert!(reader.collect().await.is_err());
    }
}
