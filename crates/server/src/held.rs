//! Responses that stay open for long and mostly idle, such as subscriptions.
//!
//! Their connections do not count against `max-connections`; the service bounds them. Over HTTP/1.1 the stream is also
//! taken from hyper once the head is sent, because hyper's buffers are most of a connection's memory.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, Bytes};
use http_body::Body;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    time::{Sleep, sleep, timeout},
};

use crate::activity::ConnectionActivity;

/// Maximum number of frames in one chunk, which is one write.
const MAX_FRAMES: usize = 62;

/// A chunk takes no further frame beyond this size, because a slow client keeps all of it in memory.
const FULL_CHUNK_BYTES: usize = 32 << 10;

/// Up to this size, the pieces of a chunk are copied together, which costs less than a vectored write.
const MAX_JOINED_BYTES: usize = 512;

/// A response extension: the response is held. Its body has no length, and must end when the listener drains. Also
/// for a 101, whose upgraded connection is held.
#[derive(Debug, Clone, Copy)]
pub struct HeldResponse;

/// Sends the rest of a held response without hyper.
pub(crate) type DetachedResponse = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The held connections of a listener.
#[derive(Debug, Default)]
pub(crate) struct HeldCounts {
    /// Connections that hyper still serves: HTTP/2 and HTTP/1.0.
    pub(crate) attached: AtomicUsize,
    /// Upgraded and detached connections.
    pub(crate) detached: AtomicUsize,
}

/// The held responses of one connection.
pub(crate) struct HeldState {
    counts: Arc<HeldCounts>,
    attached_responses: AtomicUsize,
    is_detached: AtomicBool,
    handoff: Mutex<Option<Handoff>>,
}

/// The steps in which a response leaves hyper.
enum Handoff {
    AwaitingFlush(Pin<Box<dyn HeldBody>>),
    Ready(DetachedResponse),
}

impl HeldState {
    pub(crate) fn new(counts: Arc<HeldCounts>) -> Self {
        let attached_responses = AtomicUsize::new(0);
        Self { counts, attached_responses, is_detached: AtomicBool::new(false), handoff: Mutex::new(None) }
    }

    pub(crate) fn start_attached(&self) {
        if self.attached_responses.fetch_add(1, Relaxed) == 0 {
            self.counts.attached.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn end_attached(&self) {
        if self.attached_responses.fetch_sub(1, Relaxed) == 1 {
            self.counts.attached.fetch_sub(1, Relaxed);
        }
    }

    /// Counts the connection until this state is dropped with its stream.
    pub(crate) fn set_detached(&self) {
        if !self.is_detached.swap(true, Relaxed) {
            self.counts.detached.fetch_add(1, Relaxed);
        }
    }

    /// The body is sent once hyper has flushed the head.
    pub(crate) fn detach<B: Body + Send + 'static>(&self, body: B) {
        self.set_detached();
        *self.handoff.lock() = Some(Handoff::AwaitingFlush(Box::pin(body)));
    }

    /// The response, once it has its stream.
    pub(crate) fn take_response(&self) -> Option<DetachedResponse> {
        match self.take_handoff_if(|handoff| matches!(handoff, Handoff::Ready(_)))? {
            Handoff::Ready(response) => Some(response),
            Handoff::AwaitingFlush(_) => None,
        }
    }

    fn take_handoff_if(&self, is_wanted: fn(&mut Handoff) -> bool) -> Option<Handoff> {
        self.is_detached.load(Relaxed).then(|| self.handoff.lock().take_if(is_wanted)).flatten()
    }
}

impl Drop for HeldState {
    fn drop(&mut self) {
        if *self.is_detached.get_mut() {
            self.counts.detached.fetch_sub(1, Relaxed);
        }
    }
}

impl std::fmt::Debug for HeldState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeldState").field("is_detached", &self.is_detached).finish_non_exhaustive()
    }
}

/// A body of any type.
trait HeldBody: Send {
    fn poll_data(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Bytes>>>;
}

impl<B: Body + Send> HeldBody for B {
    fn poll_data(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Bytes>>> {
        Poll::Ready(match ready!(self.poll_frame(cx)) {
            Some(Ok(frame)) => frame.into_data().ok().map(|mut data| Ok(data.copy_to_bytes(data.remaining()))),
            Some(Err(_)) => Some(Err(io::ErrorKind::Interrupted.into())),
            None => None,
        })
    }
}

/// A stream that a held response can take. Afterwards it is never ready, until hyper is dropped.
pub(crate) struct DetachableStream<T> {
    inner: Option<T>,
    activity: Arc<ConnectionActivity>,
    write_timeout: Duration,
}

impl<T: Unpin> DetachableStream<T> {
    pub(crate) const fn new(inner: T, activity: Arc<ConnectionActivity>, write_timeout: Duration) -> Self {
        Self { inner: Some(inner), activity, write_timeout }
    }

    fn poll_inner<R>(&mut self, poll: impl FnOnce(Pin<&mut T>) -> Poll<R>) -> Poll<R> {
        self.inner.as_mut().map_or(Poll::Pending, |inner| poll(Pin::new(inner)))
    }
}

impl<T> Drop for DetachableStream<T> {
    /// A response that was not taken refers to the activity, which would then never be freed.
    fn drop(&mut self) {
        self.activity.held.take_handoff_if(|_| true);
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for DetachableStream<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_inner(|inner| inner.poll_read(cx, buffer))
    }
}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> AsyncWrite for DetachableStream<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_inner(|inner| inner.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_inner(|inner| inner.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.as_ref().is_some_and(T::is_write_vectored)
    }

    /// hyper buffers the head of a response as soon as it has it, and flushes only with an empty buffer.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(this.poll_inner(|inner| inner.poll_flush(cx)))?;
        let held = &this.activity.held;
        if let Some(Handoff::AwaitingFlush(body)) = held.take_handoff_if(|_| true)
            && let Some(stream) = this.inner.take()
        {
            let mut writer = Box::new(ChunkWriter {
                stream,
                body,
                pieces: VecDeque::new(),
                write_timeout: this.write_timeout,
                stall: None,
                _activity: Arc::clone(&this.activity),
            });
            // An error ends the connection, like the end of the body.
            let response = async move { drop(writer.run().await) };
            *held.handoff.lock() = Some(Handoff::Ready(Box::pin(response)));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_inner(|inner| inner.poll_shutdown(cx))
    }
}

/// Writes a body in the chunked coding, without copying its frames.
struct ChunkWriter<T> {
    stream: T,
    body: Pin<Box<dyn HeldBody>>,
    /// What is left to write of the current chunk.
    pieces: VecDeque<Bytes>,
    write_timeout: Duration,
    /// Runs while the stream accepts no bytes.
    stall: Option<Pin<Box<Sleep>>>,
    _activity: Arc<ConnectionActivity>,
}

impl<T: AsyncRead + AsyncWrite + Unpin> ChunkWriter<T> {
    async fn run(&mut self) -> io::Result<()> {
        loop {
            let is_last = poll_fn(|cx| self.poll_chunk(cx)).await?;
            poll_fn(|cx| self.poll_send(cx)).await?;
            if is_last {
                return Box::pin(timeout(self.write_timeout, self.stream.shutdown())).await?;
            }
            self.pieces.shrink_to(4);
        }
    }

    /// Joins the available frames into one chunk. Returns whether the body has ended.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut is_last = false;
        let mut length = 0;
        while !is_last && self.pieces.len() < MAX_FRAMES && length < FULL_CHUNK_BYTES {
            match self.body.as_mut().poll_data(cx)? {
                Poll::Ready(Some(data)) if data.is_empty() => {}
                Poll::Ready(Some(data)) => {
                    length += data.len();
                    self.pieces.push_back(data);
                }
                Poll::Ready(None) => is_last = true,
                Poll::Pending if self.pieces.is_empty() => return self.poll_closed(cx).map(Err),
                Poll::Pending => break,
            }
        }

        if length > 0 {
            self.pieces.push_front(format!("{length:x}\r\n").into());
            self.pieces.push_back(Bytes::from_static(b"\r\n"));
        }
        if is_last {
            self.pieces.push_back(Bytes::from_static(b"0\r\n\r\n"));
        }
        Poll::Ready(Ok(is_last))
    }

    /// Ready when the client has closed the connection. Discards what it sends.
    fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let mut bytes = [MaybeUninit::uninit(); 1 << 10];
        loop {
            let mut buffer = ReadBuf::uninit(&mut bytes);
            match ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer)) {
                Ok(()) if buffer.filled().is_empty() => return Poll::Ready(io::ErrorKind::UnexpectedEof.into()),
                Ok(()) => {}
                Err(error) => return Poll::Ready(error),
            }
        }
    }

    /// Writes and flushes the current chunk. Only a stream that blocks gets a timer.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let is_written = self.pieces.is_empty();
            let step = if is_written { Pin::new(&mut self.stream).poll_flush(cx) } else { self.poll_write_pieces(cx) };
            if step?.is_pending() {
                let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(self.write_timeout)));
                return stall.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()));
            }
            self.stall = None;
            if is_written {
                return Poll::Ready(Ok(()));
            }
        }
    }

    fn poll_write_pieces(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = Pin::new(&mut self.stream);
        let mut joined = [0; MAX_JOINED_BYTES];
        let mut cursor = io::Cursor::new(&mut joined[..]);
        let mut written = if self.pieces.iter().all(|piece| io::Write::write_all(&mut cursor, piece).is_ok()) {
            ready!(stream.poll_write(cx, &cursor.get_ref()[..cursor.position() as usize]))?
        } else {
            let slices: Vec<_> = self.pieces.iter().map(|piece| IoSlice::new(piece)).collect();
            ready!(stream.poll_write_vectored(cx, &slices))?
        };
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        while let Some(piece) = self.pieces.front_mut() {
            if written < piece.len() {
                piece.advance(written);
                break;
            }
            written -= piece.len();
            self.pieces.pop_front();
        }
        Poll::Ready(Ok(()))
    }
}
