//! A connection's stream. Reports reads and writes to [`ConnectionActivity`], and closes without losing the last
//! reply.

use std::{
    io,
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep},
};

use crate::{activity::ConnectionActivity, malformed_head::HeadRefusal};

/// The first bytes of an HTTP/2 connection.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Maximum number of bytes that are discarded after the last reply.
const MAX_DISCARDED_BYTES: usize = 1 << 20;

/// Maximum time between two reads of such bytes.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// What is known about the connection's protocol.
enum ProtocolDetection {
    /// This many bytes of the HTTP/2 preface have matched.
    PrefaceMatched(usize),
    Complete,
}

pub(crate) struct MonitoredStream<T> {
    inner: T,
    detection: ProtocolDetection,
    activity: Arc<ConnectionActivity>,
    discard: Option<DiscardState>,
    /// What is left to send of the response to a malformed head.
    refusal: Option<Bytes>,
    max_head_bytes: usize,
    /// How much more may be read before a head that began after the last write is at its limit.
    head_bytes_left: usize,
}

/// Reads and discards what the peer still sends after the last reply, such as a refused request body. If the socket
/// were closed before, the peer would get a reset, and could lose the reply.
struct DiscardState {
    discarded_bytes: usize,
    timeout: Pin<Box<Sleep>>,
}

impl<T> MonitoredStream<T> {
    pub(crate) const fn new(inner: T, activity: Arc<ConnectionActivity>, max_head_bytes: usize) -> Self {
        let detection = ProtocolDetection::PrefaceMatched(0);
        Self {
            inner,
            detection,
            activity,
            discard: None,
            refusal: None,
            max_head_bytes,
            head_bytes_left: max_head_bytes,
        }
    }

    fn record_read(&mut self, bytes: &[u8]) {
        self.head_bytes_left = self.head_bytes_left.saturating_sub(bytes.len());
        if let ProtocolDetection::PrefaceMatched(matched) = self.detection {
            let rest = &HTTP2_PREFACE[matched..];
            let compared = rest.len().min(bytes.len());
            if rest[..compared] != bytes[..compared] {
                self.detection = ProtocolDetection::Complete;
            } else if compared == rest.len() {
                self.detection = ProtocolDetection::Complete;
                self.activity.set_http2();
            } else {
                self.detection = ProtocolDetection::PrefaceMatched(matched + compared);
            }
        }
        if !bytes.is_empty() {
            self.activity.record_read();
        }
    }

    fn record_write<R>(&mut self, result: Poll<io::Result<R>>) -> Poll<io::Result<R>> {
        self.head_bytes_left = self.max_head_bytes;
        match &result {
            Poll::Ready(_) => self.activity.record_write(),
            Poll::Pending => self.activity.record_blocked_write(),
        }
        result
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for MonitoredStream<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        // hyper checks its limit only between reads, so a read must not cross it.
        let result = if (1..buffer.remaining()).contains(&this.head_bytes_left) {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(this.head_bytes_left));
            let result = Pin::new(&mut this.inner).poll_read(cx, &mut part);
            let length = part.filled().len();
            buffer.advance(length);
            result
        } else {
            Pin::new(&mut this.inner).poll_read(cx, buffer)
        };
        this.record_read(&buffer.filled()[before..]);
        result
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for MonitoredStream<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if ready!(this.poll_replace_refusal(cx, bytes))? {
            return Poll::Ready(Ok(bytes.len()));
        }
        let result = Pin::new(&mut this.inner).poll_write(cx, bytes);
        this.record_write(result)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if let [only] = slices
            && ready!(this.poll_replace_refusal(cx, only))?
        {
            return Poll::Ready(Ok(only.len()));
        }
        let result = Pin::new(&mut this.inner).poll_write_vectored(cx, slices);
        this.record_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.activity.record_flush();
        Pin::new(&mut self.get_mut().inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.discard.is_none() {
            ready!(Pin::new(&mut this.inner).poll_shutdown(cx))?;
        }
        this.poll_discard(cx).map(Ok)
    }
}

impl<T: AsyncWrite + Unpin> MonitoredStream<T> {
    /// If these bytes are hyper's response to a malformed head, writes a complete one instead and returns true.
    fn poll_replace_refusal(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<bool>> {
        if !self.activity.is_between_http1_responses() {
            return Poll::Ready(Ok(false));
        }
        if self.refusal.is_none() {
            let Some((refusal, response)) = HeadRefusal::replace(bytes) else { return Poll::Ready(Ok(false)) };
            self.activity.head_refusal.get_or_init(|| refusal);
            self.refusal = Some(response);
        }

        while let Some(remaining) = self.refusal.as_ref().filter(|remaining| !remaining.is_empty()) {
            let result = Pin::new(&mut self.inner).poll_write(cx, remaining);
            match (ready!(self.record_write(result))?, &mut self.refusal) {
                (0, _) | (_, None) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                (written, Some(remaining)) => remaining.advance(written),
            }
        }
        Poll::Ready(Ok(true))
    }
}

impl<T: AsyncRead + Unpin> MonitoredStream<T> {
    /// Ready once the peer has closed its side, sends nothing for [`DISCARD_TIMEOUT`], or has sent too much.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [MaybeUninit::uninit(); 8 << 10];
        loop {
            let mut buffer = ReadBuf::uninit(&mut bytes);
            match Pin::new(&mut self.inner).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    let deadline = Instant::now() + DISCARD_TIMEOUT;
                    let discard = self.discard.get_or_insert_with(|| DiscardState {
                        discarded_bytes: 0,
                        timeout: Box::pin(tokio::time::sleep_until(deadline)),
                    });
                    discard.discarded_bytes += buffer.filled().len();
                    discard.timeout.as_mut().reset(deadline);
                    if discard.discarded_bytes >= MAX_DISCARDED_BYTES {
                        return Poll::Ready(());
                    }
                }
                Poll::Ready(_) => return Poll::Ready(()),
                // Without any bytes so far there is nothing to wait for: an idle connection is closed at once.
                Poll::Pending => {
                    return self.discard.as_mut().map_or(Poll::Ready(()), |discard| discard.timeout.as_mut().poll(cx));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::activity::{TimeoutVerdict, Timeouts};

    const TIMEOUTS: Timeouts = Timeouts {
        head: Duration::from_secs(1),
        idle: Duration::from_secs(60),
        write: Duration::from_secs(30),
        reply: Duration::from_secs(60),
    };

    fn new_activity() -> Arc<ConnectionActivity> {
        Arc::new(ConnectionActivity::new(Instant::now(), 1, Arc::default()))
    }

    /// The verdict two seconds after these bytes, which arrive in several reads.
    async fn verdict_after(reads: &[&[u8]]) -> TimeoutVerdict {
        let activity = new_activity();
        let (mut peer, own) = tokio::io::duplex(64);
        let mut stream = MonitoredStream::new(own, Arc::clone(&activity), usize::MAX);
        for bytes in reads {
            peer.write_all(bytes).await.unwrap();
            stream.read_exact(&mut vec![0; bytes.len()]).await.unwrap();
        }
        tokio::time::advance(Duration::from_secs(2)).await;
        activity.check_timeouts(Instant::now(), TIMEOUTS)
    }

    #[tokio::test(start_paused = true)]
    async fn the_http2_preface_is_detected_across_reads_and_an_incomplete_one_times_out() {
        let (start, end) = HTTP2_PREFACE.split_at(5);
        assert_matches!(verdict_after(&[HTTP2_PREFACE]).await, TimeoutVerdict::CheckAgainAt(_));
        assert_matches!(verdict_after(&[start, end]).await, TimeoutVerdict::CheckAgainAt(_));
        assert_matches!(verdict_after(&[start]).await, TimeoutVerdict::Abort(_));
        assert_matches!(verdict_after(&[start, b"GET / HTTP/1.1"]).await, TimeoutVerdict::Abort(_));
    }

    #[tokio::test(start_paused = true)]
    async fn a_close_discards_what_still_arrives_until_the_timeout() {
        let started = Instant::now();
        let (_idle_peer, own) = tokio::io::duplex(64);
        MonitoredStream::new(own, new_activity(), usize::MAX).shutdown().await.unwrap();
        assert_eq!(started.elapsed(), Duration::ZERO, "an idle connection is closed at once");

        let (mut peer, own) = tokio::io::duplex(64);
        let mut stream = MonitoredStream::new(own, new_activity(), usize::MAX);
        peer.write_all(b"rest of a body").await.unwrap();
        let (sent, closed) = tokio::join!(peer.write_all(&[0; 4_096]), stream.shutdown());
        sent.unwrap();
        closed.unwrap();
        assert_eq!(started.elapsed(), DISCARD_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_pipe_counts_as_a_blocked_write() {
        let activity = new_activity();
        activity.start_request();
        let (_peer, own) = tokio::io::duplex(8);
        let mut stream = MonitoredStream::new(own, Arc::clone(&activity), usize::MAX);
        let blocked = tokio::time::timeout(Duration::from_secs(31), stream.write_all(&[0; 64])).await;
        assert!(blocked.is_err());
        assert_matches!(activity.check_timeouts(Instant::now(), TIMEOUTS), TimeoutVerdict::Abort(_));
    }
}
