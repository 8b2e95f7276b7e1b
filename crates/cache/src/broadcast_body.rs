//! One body that several readers stream while it is still being received.
//!
//! One task writes, each reader has its own position. All chunks stay in memory until the last reader is done, so a
//! slow reader never blocks the writer; the [`ByteBudget`](onrush_system::ByteBudget) bounds what that
//! costs. A body that outgrows the budget has a single reader, and [`BroadcastBody::hand_over`] gives that reader the
//! rest directly.

use std::{
    collections::BTreeMap,
    mem,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError};
use onrush_system::ByteLease;
use tokio::sync::Notify;

pub(crate) struct BroadcastBody {
    state: Mutex<BroadcastState>,
    /// Length of the complete body, if known.
    length: Option<u64>,
    /// Notified when the last reader is dropped.
    last_reader_gone: Notify,
}

struct BroadcastState {
    chunks: Vec<Bytes>,
    end: Option<BodyEnd>,
    reservation: ByteLease,
    wakers: BTreeMap<u64, Waker>,
    readers: usize,
    next_reader_id: u64,
}

enum BodyEnd {
    Complete {
        trailers: Option<HeaderMap>,
    },
    Failed(BodyError),
    /// The chunks are followed by this body; `None` once its reader has taken it.
    HandedOver(Option<Body>),
}

impl BroadcastBody {
    pub(crate) fn new(chunks: Vec<Bytes>, length: Option<u64>, reservation: ByteLease) -> Arc<Self> {
        let state =
            BroadcastState { chunks, end: None, reservation, wakers: BTreeMap::new(), readers: 0, next_reader_id: 0 };
        Arc::new(Self { state: Mutex::new(state), length, last_reader_gone: Notify::new() })
    }

    /// A reader that starts at the first byte.
    pub(crate) fn subscribe(self: &Arc<Self>) -> BroadcastReader {
        let mut state = self.lock();
        state.readers += 1;
        state.next_reader_id += 1;
        let id = state.next_reader_id;
        drop(state);
        BroadcastReader { source: Arc::clone(self), id, next_chunk: 0, bytes_read: 0, rest: None, ended: false }
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.lock().readers > 0
    }

    pub(crate) async fn wait_until_unread(&self) {
        loop {
            let last_reader_gone = self.last_reader_gone.notified();
            if !self.has_readers() {
                return;
            }
            last_reader_gone.await;
        }
    }

    /// Appends a chunk; returns whether the memory budget had room for it. A body of known length has reserved all its
    /// memory in advance.
    pub(crate) fn push(&self, chunk: Bytes) -> bool {
        let mut state = self.lock();
        let in_budget = self.length.is_some() || state.reservation.try_grow(chunk.len() as u64);
        // The chunk is in memory already, so it is kept even over budget; the caller hands over what follows.
        state.chunks.push(chunk);
        wake_readers(state);
        in_budget
    }

    /// Marks the body as complete and returns all its chunks.
    pub(crate) fn finish(&self, trailers: Option<HeaderMap>) -> Vec<Bytes> {
        let mut state = self.lock();
        state.end = Some(BodyEnd::Complete { trailers });
        let chunks = state.chunks.clone();
        wake_readers(state);
        chunks
    }

    /// Replaces the chunks of the complete body by parts of a copy that is counted elsewhere, so that slow readers
    /// leave the memory budget to other bodies.
    pub(crate) fn replace_content(&self, mut content: Bytes) {
        let mut state = self.lock();
        for chunk in &mut state.chunks {
            *chunk = content.split_to(chunk.len());
        }
        drop(state.reservation.take());
    }

    /// Ends the body early: readers get `error` after the last chunk.
    pub(crate) fn fail(&self, error: BodyError) {
        let mut state = self.lock();
        state.end = Some(BodyEnd::Failed(error));
        wake_readers(state);
    }

    /// Gives the unread rest to the only reader, which then reads it at its own pace.
    pub(crate) fn hand_over(&self, rest: Body) {
        let mut state = self.lock();
        // Without a reader now there will never be one.
        let rest = (state.readers > 0).then_some(rest);
        state.end = Some(BodyEnd::HandedOver(rest));
        wake_readers(state);
    }

    fn lock(&self) -> MutexGuard<'_, BroadcastState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wakes all readers after releasing the lock.
fn wake_readers(mut state: MutexGuard<'_, BroadcastState>) {
    let wakers = mem::take(&mut state.wakers);
    drop(state);
    for waker in wakers.into_values() {
        waker.wake();
    }
}

pub(crate) struct BroadcastReader {
    source: Arc<BroadcastBody>,
    id: u64,
    next_chunk: usize,
    bytes_read: u64,
    rest: Option<Body>,
    ended: bool,
}

impl Drop for BroadcastReader {
    fn drop(&mut self) {
        let mut state = self.source.lock();
        state.wakers.remove(&self.id);
        state.readers -= 1;
        let rest = match &mut state.end {
            Some(BodyEnd::HandedOver(rest)) => rest.take(),
            Some(BodyEnd::Complete { .. } | BodyEnd::Failed(_)) | None => None,
        };
        let was_last = state.readers == 0;
        drop(state);
        drop(rest);
        if was_last {
            self.source.last_reader_gone.notify_waiters();
        }
    }
}

impl HttpBody for BroadcastReader {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        if let Some(rest) = &mut this.rest {
            return Pin::new(rest).poll_frame(cx);
        }
        if this.ended {
            return Poll::Ready(None);
        }
        let mut state = this.source.lock();
        let handed_over = matches!(state.end, Some(BodyEnd::HandedOver(_)));
        if let Some(chunk) = state.chunks.get_mut(this.next_chunk) {
            // After a hand-over no other reader needs the chunk, so it is moved out to free its memory.
            let chunk = if handed_over { mem::take(chunk) } else { chunk.clone() };
            this.next_chunk += 1;
            this.bytes_read += chunk.len() as u64;
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        let last_frame = match &mut state.end {
            None => {
                state.wakers.insert(this.id, cx.waker().clone());
                return Poll::Pending;
            }
            Some(BodyEnd::Complete { trailers }) => trailers.clone().map(|trailers| Ok(Frame::trailers(trailers))),
            Some(BodyEnd::Failed(error)) => Some(Err(error.clone())),
            Some(BodyEnd::HandedOver(rest)) => {
                let rest = rest.take();
                drop(state);
                return Pin::new(this.rest.insert(rest.unwrap_or_default())).poll_frame(cx);
            }
        };
        this.ended = true;
        Poll::Ready(last_frame)
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.rest.as_ref().is_some_and(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        match self.source.length {
            Some(length) if self.rest.is_none() => SizeHint::with_exact(length.saturating_sub(self.bytes_read)),
            Some(_) | None => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use onrush_types::Code;

    use onrush_system::ByteBudget;

    use super::*;

    fn broadcast(budget: u64, length: Option<u64>) -> Arc<BroadcastBody> {
        BroadcastBody::new(vec![Bytes::from_static(b"a")], length, ByteBudget::new(budget).try_lease(1).unwrap())
    }

    #[tokio::test]
    async fn each_reader_starts_at_the_first_byte_and_has_its_own_pace() {
        let body = broadcast(9, Some(3));
        let mut fast = body.subscribe();
        assert_eq!(fast.frame().await.unwrap().unwrap().into_data().unwrap(), "a");
        assert!(body.push(Bytes::from_static(b"bc")));
        assert_eq!(fast.frame().await.unwrap().unwrap().into_data().unwrap(), "bc");
        let late = body.subscribe();
        assert_eq!(late.size_hint().exact(), Some(3));
        assert_eq!(body.finish(None).concat(), b"abc");
        assert!(fast.frame().await.is_none());
        assert_eq!(late.collect().await.unwrap().to_bytes(), "abc");
        assert!(body.has_readers());
        drop(fast);
        body.wait_until_unread().await;
    }

    #[tokio::test]
    async fn readers_wait_for_later_chunks_and_trailers() {
        let body = broadcast(9, None);
        let read = tokio::spawn(body.subscribe().collect());
        tokio::task::yield_now().await;
        body.push(Bytes::from_static(b"b"));
        tokio::task::yield_now().await;
        let mut trailers = HeaderMap::new();
        trailers.insert("x", http::HeaderValue::from_static("1"));
        body.finish(Some(trailers.clone()));
        let read = read.await.unwrap().unwrap();
        assert_eq!(read.trailers(), Some(&trailers));
        assert_eq!(read.to_bytes(), "ab");
    }

    #[tokio::test]
    async fn readers_of_a_failed_body_get_the_error() {
        let body = broadcast(9, None);
        let reader = body.subscribe();
        body.fail(BodyError::new(Code::OutcomeUnknown, "lost"));
        assert_eq!(reader.collect().await.unwrap_err().code, Code::OutcomeUnknown);
    }

    #[tokio::test]
    async fn over_budget_the_rest_is_read_directly() {
        let body = broadcast(2, None);
        let reader = body.subscribe();
        assert!(body.push(Bytes::from_static(b"b")));
        assert!(!body.push(Bytes::from_static(b"c")));
        body.hand_over(Body::stream(Body::whole("rest")));
        assert_eq!(reader.collect().await.unwrap().to_bytes(), "abcrest");
    }

    #[tokio::test]
    async fn a_rest_without_a_reader_is_dropped() {
        let held = Arc::new(());
        let rest = || Body::stream(onrush_invoke::GuardedBody::new(Body::whole("x"), held.clone()));
        let unread = broadcast(9, None);
        unread.hand_over(rest());
        assert_eq!(Arc::strong_count(&held), 1);
        let dropped = broadcast(9, None);
        let reader = dropped.subscribe();
        dropped.hand_over(rest());
        assert_eq!(Arc::strong_count(&held), 2);
        drop(reader);
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
