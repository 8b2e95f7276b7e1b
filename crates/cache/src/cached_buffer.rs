//! Keeps what slow clients hold of a cache within the cache's limit.
//!
//! A response refers to the cached bytes, so they outlive their eviction for as long as a client reads. Only half of
//! the limit is therefore lent. Other responses get small copies, and the cache shrinks by what is held outside of it.

use std::{
    ops::Range,
    pin::Pin,
    sync::{Arc, OnceLock, Weak},
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError};
use onrush_system::{ByteBudget, ByteLease};
use onrush_types::Code;
use parking_lot::Mutex;

/// Buffers up to this size are not tracked: a connection would hold as much in copies.
pub(crate) const UNTRACKED_BYTES: usize = 32 << 10;

const COPY_BYTES: usize = 8 << 10;

/// Divides the memory limit of a cache between its entries and the responses that are being sent.
pub struct CacheBudget {
    limit: u64,
    /// The buffers that responses refer to.
    lent: Arc<ByteBudget>,
    /// Lent buffers that the cache has dropped, and copies.
    outside: Arc<ByteBudget>,
}

impl CacheBudget {
    /// `limit` is in bytes.
    pub fn new(limit: u64) -> Arc<Self> {
        let lent = ByteBudget::named("lent_content", limit / 2);
        Arc::new(Self { limit, lent, outside: ByteBudget::named("uncached_content", limit) })
    }

    /// What the entries may take now, beside `other_bytes`. At least an eighth, so that hot entries always stay.
    pub fn capacity(&self, other_bytes: u64) -> u64 {
        self.limit.saturating_sub(self.outside.used() + other_bytes).max(self.limit / 8)
    }
}

/// The content of a cache entry. Dropping it evicts the content.
pub struct CachedBuffer {
    content: Bytes,
    budget: Arc<CacheBudget>,
    loan: Mutex<Weak<Loan>>,
}

impl CachedBuffer {
    /// `content` must not be a part of a larger allocation.
    pub fn new(content: Bytes, budget: &Arc<CacheBudget>) -> Arc<Self> {
        Arc::new(Self { content, budget: Arc::clone(budget), loan: Mutex::default() })
    }

    /// The length of the content.
    pub fn size(&self) -> usize {
        self.content.len()
    }

    /// The range without a copy; `None` if too much is lent.
    pub fn lend(&self, range: Range<usize>) -> Option<Bytes> {
        if self.size() <= UNTRACKED_BYTES {
            return Some(self.content.slice(range));
        }
        let mut current = self.loan.lock();
        let loan = current.upgrade().or_else(|| self.start_loan())?;
        *current = Arc::downgrade(&loan);
        drop(current);
        Some(Bytes::from_owner(LentRange { loan, range }))
    }

    /// The range if it can be lent, or else a copy of its start.
    pub fn read(&self, range: Range<usize>) -> Bytes {
        self.lend(range.clone()).unwrap_or_else(|| {
            let copy = Bytes::copy_from_slice(&self.content[range.start..range.end.min(range.start + COPY_BYTES)]);
            self.budget.outside.charge(copy)
        })
    }

    /// A body that cannot be lent fails if the content is evicted before its end.
    pub(crate) fn to_body(self: &Arc<Self>) -> Body {
        match self.lend(0..self.size()) {
            Some(bytes) => Body::whole(bytes),
            None => Body::stream(CopiedBody { buffer: Arc::downgrade(self), rest: 0..self.size() }),
        }
    }

    fn start_loan(&self) -> Option<Arc<Loan>> {
        // The last loan may exceed the limit, so that a buffer of any size can be lent.
        let lent = &self.budget.lent;
        let lease = (lent.used() <= lent.limit()).then(|| lent.force_lease(self.size() as u64))?;
        Some(Arc::new(Loan { content: self.content.clone(), _lent: lease, evicted: OnceLock::new() }))
    }
}

impl Drop for CachedBuffer {
    fn drop(&mut self) {
        if let Some(loan) = self.loan.get_mut().upgrade() {
            loan.evicted.get_or_init(|| self.budget.outside.force_lease(self.size() as u64));
        }
    }
}

/// Counts a buffer once, however many responses refer to it.
struct Loan {
    content: Bytes,
    _lent: ByteLease,
    evicted: OnceLock<ByteLease>,
}

struct LentRange {
    loan: Arc<Loan>,
    range: Range<usize>,
}

impl AsRef<[u8]> for LentRange {
    fn as_ref(&self) -> &[u8] {
        &self.loan.content[self.range.clone()]
    }
}

/// Reads a buffer without keeping it in memory.
struct CopiedBody {
    buffer: Weak<CachedBuffer>,
    rest: Range<usize>,
}

impl HttpBody for CopiedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        let Some(buffer) = self.buffer.upgrade() else {
            let message = "the stored reply was evicted before the client had read it";
            return Poll::Ready(Some(Err(BodyError::new(Code::Unavailable, message))));
        };
        let bytes = buffer.read(self.rest.clone());
        self.rest.start += bytes.len();
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = 100_000;
    const LIMIT: u64 = 3 * SIZE as u64;

    fn content() -> Bytes {
        (0..=250).cycle().take(SIZE).collect()
    }

    #[test]
    fn an_evicted_buffer_counts_once_until_its_last_reader_is_done() {
        let budget = CacheBudget::new(LIMIT);
        let buffer = CachedBuffer::new(content(), &budget);
        let mut readers: Vec<_> = (0..9).map(|start| buffer.lend(start..SIZE).unwrap()).collect();
        assert_eq!(budget.capacity(0), LIMIT, "the cache counts it");

        drop(buffer);
        readers.truncate(1);
        assert_eq!(budget.capacity(0), LIMIT - SIZE as u64);
        drop(readers);
        assert_eq!((budget.capacity(0), budget.lent.used()), (LIMIT, 0));
    }

    #[tokio::test]
    async fn beyond_half_of_the_limit_readers_get_copies_as_long_as_the_buffer_is_cached() {
        let budget = CacheBudget::new(LIMIT);
        let [first, second, third] = [(); 3].map(|()| CachedBuffer::new(content(), &budget));
        let _lent = [first.lend(0..SIZE).unwrap(), second.lend(0..SIZE).unwrap()];

        let copy = third.read(7..SIZE);
        assert_eq!(copy, content().slice(7..7 + COPY_BYTES));
        assert_eq!(budget.capacity(0), LIMIT - COPY_BYTES as u64);
        assert_eq!(third.to_body().collect(SIZE).await.unwrap(), content());

        let unread = third.to_body();
        drop(third);
        assert_eq!(unread.collect(SIZE).await.unwrap_err().code, Code::Unavailable);
    }
}
