//! Detects replies that the peer does not read.
//!
//! This need not show on the socket: under HTTP/2 a peer can read from the socket while it keeps the window of a
//! request closed. So each chunk of a reply tracks its own progress. It belongs to the period in which it last
//! advanced by enough bytes; a chunk that is a whole period behind has stalled. A chunk costs a few atomic operations
//! and never reads the clock, because the connection's timer advances the periods.

use std::{
    io::IoSlice,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::{Buf, Bytes};

use crate::activity::ConnectionActivity;

/// Chunks can belong to the current period or to the previous one.
const PERIODS: usize = 2;

/// The number of chunks that are not sent yet, by the period in which they last advanced.
#[derive(Debug)]
pub(crate) struct ReplyProgress {
    period: AtomicUsize,
    chunks: [AtomicUsize; PERIODS],
    /// Bytes by which a chunk must advance to count as progress.
    min_progress: usize,
    /// Start of the current period, as an offset of [`ConnectionActivity`].
    period_start: AtomicU64,
}

impl ReplyProgress {
    pub(crate) fn new(min_progress: usize) -> Self {
        Self { period: AtomicUsize::new(0), chunks: Default::default(), min_progress, period_start: AtomicU64::new(0) }
    }

    fn current_period(&self) -> usize {
        self.period.load(Relaxed)
    }

    fn add_chunk(&self, period: usize) {
        self.chunks[period % PERIODS].fetch_add(1, Relaxed);
    }

    fn remove_chunk(&self, period: usize) {
        self.chunks[period % PERIODS].fetch_sub(1, Relaxed);
    }

    /// Whether any chunk is not sent yet.
    pub(crate) fn has_chunks(&self) -> bool {
        self.chunks.iter().any(|chunks| chunks.load(Relaxed) > 0)
    }

    /// Starts the next period if the current one is over. Returns whether a chunk has made no progress for a whole
    /// period.
    pub(crate) fn advance_period(&self, now: u64, length: u64) -> bool {
        if now.saturating_sub(self.period_start.load(Relaxed)) < length {
            return false;
        }
        self.period_start.store(now, Relaxed);
        let next = self.current_period().wrapping_add(1);
        // The next period reuses the counter of the previous one. Chunks still counted there have stalled for a whole
        // period.
        let has_stalled = self.chunks[next % PERIODS].load(Relaxed) > 0;
        self.period.store(next, Relaxed);
        has_stalled
    }
}

/// A chunk of a reply on its way into the socket.
#[derive(Debug)]
pub(crate) struct ReplyChunk<D> {
    inner: D,
    activity: Arc<ConnectionActivity>,
    period: usize,
    progress: usize,
}

impl<D> ReplyChunk<D> {
    pub(crate) fn new(inner: D, activity: Arc<ConnectionActivity>) -> Self {
        let period = activity.reply_progress.current_period();
        activity.reply_progress.add_chunk(period);
        Self { inner, activity, period, progress: 0 }
    }
}

impl<D> Drop for ReplyChunk<D> {
    fn drop(&mut self) {
        self.activity.reply_progress.remove_chunk(self.period);
    }
}

impl<D: Buf> Buf for ReplyChunk<D> {
    fn remaining(&self) -> usize {
        self.inner.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.inner.chunk()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        self.inner.chunks_vectored(slices)
    }

    fn advance(&mut self, count: usize) {
        self.inner.advance(count);
        self.progress += count;
        let replies = &self.activity.reply_progress;
        let period = replies.current_period();
        if self.progress >= replies.min_progress {
            self.progress = 0;
            if period != self.period {
                replies.add_chunk(period);
                replies.remove_chunk(self.period);
                self.period = period;
            }
        }
    }

    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        self.progress += count;
        self.inner.copy_to_bytes(count)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn new_chunk(bytes: &'static [u8], min_progress: usize) -> (ReplyChunk<Bytes>, Arc<ConnectionActivity>) {
        let activity = Arc::new(ConnectionActivity::new(Instant::now(), min_progress, Arc::default()));
        (ReplyChunk::new(Bytes::from_static(bytes), Arc::clone(&activity)), activity)
    }

    #[test]
    fn a_chunk_has_stalled_after_one_whole_period() {
        let (chunk, activity) = new_chunk(b"some", 1);
        let replies = &activity.reply_progress;
        assert!(!replies.advance_period(9, 10), "the period is not over");
        assert!(!replies.advance_period(10, 10), "the chunk may have arrived at the end of the period");
        assert!(replies.advance_period(20, 10), "a whole period has passed");
        drop(chunk);
        assert!(!replies.has_chunks() && !replies.advance_period(30, 10) && !replies.advance_period(40, 10));
    }

    #[test]
    fn a_chunk_that_advances_too_slowly_has_stalled() {
        let (mut chunk, activity) = new_chunk(&[0; 100], 10);
        for period in 1..6 {
            chunk.advance(10);
            assert!(!activity.reply_progress.advance_period(period * 10, 10), "period {period}");
        }
        chunk.advance(9);
        assert!(activity.reply_progress.advance_period(60, 10), "too few bytes in a whole period");
    }
}
