//! What a connection is doing, and whether that has taken too long.
//!
//! hyper's own header timeout is not enough. It also runs while a kept-alive connection is idle, so it cannot tell a
//! slow head from an idle client. It covers neither the bytes that distinguish HTTP/1.1 from HTTP/2 nor a peer that
//! stops reading. One timer per connection covers all of these, at the cost of two clock readings per request.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    held::{HeldCounts, HeldState},
    malformed_head::HeadRefusal,
    reply_progress::ReplyProgress,
};

/// The state of a connection. Times are in nanoseconds since its start plus one; 0 means that the state does not
/// apply.
///
/// Only the connection's own task writes here (under HTTP/2 also the tasks of its requests), and its timer reads. A
/// value that is slightly outdated delays a verdict slightly, so relaxed atomics are enough.
#[derive(Debug)]
pub(crate) struct ConnectionActivity {
    started: Instant,
    in_flight: AtomicU32,
    is_http2: AtomicBool,
    is_upgraded: AtomicBool,
    /// Whether a request has started whose response is not flushed completely.
    owes_response: AtomicBool,
    /// Set if the connection ends because a head could not be parsed.
    pub(crate) head_refusal: OnceLock<HeadRefusal>,
    head_since: AtomicU64,
    idle_since: AtomicU64,
    write_blocked_since: AtomicU64,
    /// Requests since the last check, and the number of them that the peer cancelled.
    recent_requests: AtomicU32,
    recent_cancellations: AtomicU32,
    pub(crate) reply_progress: ReplyProgress,
    unauthenticated_in_flight: AtomicU32,
    /// Whether any request on this connection was unauthenticated, and whether any was authenticated.
    has_unauthenticated: AtomicBool,
    has_authenticated: AtomicBool,
    pub(crate) held: HeldState,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// For a request's head.
    pub(crate) head: Duration,
    /// For a connection without a request.
    pub(crate) idle: Duration,
    /// For a write that makes no progress.
    pub(crate) write: Duration,
    /// For a chunk of a reply that makes too little progress; zero means none.
    pub(crate) reply: Duration,
}

impl Timeouts {
    /// The earliest time at which something that starts now can time out.
    pub(crate) fn shortest(self) -> Duration {
        let reply = if self.reply.is_zero() { Duration::MAX } else { self.reply };
        self.head.min(self.idle).min(self.write).min(reply)
    }
}

/// The outcome of a check of the timeouts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TimeoutVerdict {
    /// Nothing can time out earlier.
    CheckAgainAt(Instant),
    /// The idle timeout has passed: close the connection gracefully.
    CloseIdle,
    /// Another timeout has passed: abort the connection, for this reason.
    Abort(&'static str),
}

impl ConnectionActivity {
    /// `min_progress` is the number of bytes by which a chunk of a reply must advance to count as progress.
    pub(crate) fn new(now: Instant, min_progress: usize, held_counts: Arc<HeldCounts>) -> Self {
        Self {
            started: now,
            in_flight: AtomicU32::new(0),
            is_http2: AtomicBool::new(false),
            is_upgraded: AtomicBool::new(false),
            owes_response: AtomicBool::new(false),
            head_refusal: OnceLock::new(),
            head_since: AtomicU64::new(1),
            idle_since: AtomicU64::new(1),
            write_blocked_since: AtomicU64::new(0),
            recent_requests: AtomicU32::new(0),
            recent_cancellations: AtomicU32::new(0),
            reply_progress: ReplyProgress::new(min_progress),
            unauthenticated_in_flight: AtomicU32::new(0),
            has_unauthenticated: AtomicBool::new(false),
            has_authenticated: AtomicBool::new(false),
            held: HeldState::new(held_counts),
        }
    }

    fn to_offset(&self, now: Instant) -> u64 {
        let since_start = now.saturating_duration_since(self.started).as_nanos();
        u64::try_from(since_start).unwrap_or(u64::MAX).saturating_add(1)
    }

    fn to_instant(&self, offset: u64) -> Instant {
        self.started + Duration::from_nanos(offset.saturating_sub(1))
    }

    /// The first bytes were those of HTTP/2, whose frames tell when a request ends.
    pub(crate) fn set_http2(&self) {
        self.is_http2.store(true, Relaxed);
        self.head_since.store(0, Relaxed);
    }

    pub(crate) fn record_read(&self) {
        let between_requests = self.in_flight.load(Relaxed) == 0 && !self.is_http2.load(Relaxed);
        if between_requests && self.head_since.load(Relaxed) == 0 {
            self.head_since.store(self.to_offset(Instant::now()), Relaxed);
        }
    }

    pub(crate) fn record_blocked_write(&self) {
        if self.write_blocked_since.load(Relaxed) == 0 {
            self.write_blocked_since.store(self.to_offset(Instant::now()), Relaxed);
        }
    }

    pub(crate) fn record_write(&self) {
        if self.write_blocked_since.load(Relaxed) != 0 {
            self.write_blocked_since.store(0, Relaxed);
        }
    }

    /// All bytes so far have been passed to the stream.
    pub(crate) fn record_flush(&self) {
        if self.in_flight.load(Relaxed) == 0 {
            self.owes_response.store(false, Relaxed);
        }
    }

    /// The connection changes to another protocol.
    pub(crate) fn set_upgraded(&self) {
        self.is_upgraded.store(true, Relaxed);
    }

    /// Whether what is written now cannot come from the service.
    pub(crate) fn is_between_http1_responses(&self) -> bool {
        !self.owes_response.load(Relaxed) && !self.is_http2.load(Relaxed) && !self.is_upgraded.load(Relaxed)
    }

    pub(crate) fn start_request(&self) {
        self.owes_response.store(true, Relaxed);
        self.recent_requests.fetch_add(1, Relaxed);
        self.in_flight.fetch_add(1, Relaxed);
        self.head_since.store(0, Relaxed);
    }

    pub(crate) fn end_request(&self) {
        self.idle_since.store(self.to_offset(Instant::now()), Relaxed);
        self.in_flight.fetch_sub(1, Relaxed);
    }

    /// Called when the service has answered a request, and so knows whether it was authenticated.
    pub(crate) fn record_authentication(&self, is_authenticated: bool) {
        if !is_authenticated {
            self.unauthenticated_in_flight.fetch_add(1, Relaxed);
            self.has_unauthenticated.store(true, Relaxed);
        } else if !self.has_authenticated.load(Relaxed) {
            self.has_authenticated.store(true, Relaxed);
        }
    }

    /// Called before [`end_request`](Self::end_request) for an unauthenticated request.
    pub(crate) fn end_unauthenticated_request(&self) {
        self.unauthenticated_in_flight.fetch_sub(1, Relaxed);
    }

    /// The peer cancelled a request before its reply was complete. HTTP/1.1 cannot, without closing the connection; it
    /// drops a body before its end once the declared length is sent.
    pub(crate) fn record_cancellation(&self) {
        if self.is_http2.load(Relaxed) {
            self.recent_cancellations.fetch_add(1, Relaxed);
        }
    }

    /// Whether the peer cancelled more than `limit` requests since the last check, and at least half of all. Never
    /// for a limit of 0.
    pub(crate) fn exceeds_cancellations(&self, limit: u32) -> bool {
        let cancelled = self.recent_cancellations.load(Relaxed);
        limit > 0 && cancelled > limit && cancelled >= self.recent_requests.load(Relaxed) / 2
    }

    /// Since when the connection may be evicted; `None` while it has a request or unsent bytes. A head that has only
    /// begun does not count as a request. Neither do unauthenticated requests on a connection without authenticated
    /// ones: otherwise unauthenticated clients could hold all connections.
    pub(crate) fn evictable_since(&self) -> Option<Instant> {
        let in_flight = self.in_flight.load(Relaxed);
        let only_unauthenticated = self.has_unauthenticated.load(Relaxed) && !self.has_authenticated.load(Relaxed);
        if only_unauthenticated && in_flight == self.unauthenticated_in_flight.load(Relaxed) {
            return Some(self.started);
        }
        let has_unsent_bytes = self.reply_progress.has_chunks() || self.write_blocked_since.load(Relaxed) != 0;
        let is_idle = in_flight == 0 && !has_unsent_bytes;
        is_idle.then(|| self.to_instant(self.idle_since.load(Relaxed)))
    }

    pub(crate) fn check_timeouts(&self, now: Instant, timeouts: Timeouts) -> TimeoutVerdict {
        self.recent_requests.store(0, Relaxed);
        self.recent_cancellations.store(0, Relaxed);
        if !timeouts.reply.is_zero() {
            let period = u64::try_from(timeouts.reply.as_nanos()).unwrap_or(u64::MAX);
            if self.reply_progress.advance_period(self.to_offset(now), period) {
                return TimeoutVerdict::Abort("the peer does not read its replies");
            }
        }
        // Whatever starts after this check is checked again before it can time out.
        let next_check = now + timeouts.shortest();
        let write_blocked_since = self.write_blocked_since.load(Relaxed);
        if write_blocked_since != 0 {
            let deadline = self.to_instant(write_blocked_since) + timeouts.write;
            return if now >= deadline {
                TimeoutVerdict::Abort("the peer does not read from its socket")
            } else {
                TimeoutVerdict::CheckAgainAt(deadline.min(next_check))
            };
        }
        if self.reply_progress.has_chunks() {
            self.idle_since.store(self.to_offset(now), Relaxed);
            return TimeoutVerdict::CheckAgainAt(next_check);
        }
        if self.in_flight.load(Relaxed) > 0 {
            return TimeoutVerdict::CheckAgainAt(next_check);
        }
        let head_since = self.head_since.load(Relaxed);
        if head_since != 0 {
            let deadline = self.to_instant(head_since) + timeouts.head;
            return if now >= deadline {
                TimeoutVerdict::Abort("the request's head was not complete in time")
            } else {
                TimeoutVerdict::CheckAgainAt(deadline.min(next_check))
            };
        }
        let deadline = self.to_instant(self.idle_since.load(Relaxed)) + timeouts.idle;
        if now >= deadline { TimeoutVerdict::CloseIdle } else { TimeoutVerdict::CheckAgainAt(deadline.min(next_check)) }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::reply_progress::ReplyChunk;

    const TIMEOUTS: Timeouts = Timeouts {
        head: Duration::from_secs(10),
        idle: Duration::from_secs(60),
        write: Duration::from_secs(30),
        reply: Duration::from_secs(60),
    };

    fn new_activity() -> ConnectionActivity {
        ConnectionActivity::new(Instant::now(), 1, Arc::default())
    }

    async fn advance(seconds: u64) -> Instant {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        Instant::now()
    }

    fn is_alive(verdict: &TimeoutVerdict) -> bool {
        matches!(verdict, TimeoutVerdict::CheckAgainAt(_))
    }

    fn is_aborted(verdict: &TimeoutVerdict) -> bool {
        matches!(verdict, TimeoutVerdict::Abort(_))
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_of_the_first_head_starts_with_the_connection() {
        let activity = new_activity();
        assert!(is_alive(&activity.check_timeouts(advance(9).await, TIMEOUTS)));
        activity.record_read();
        assert!(is_aborted(&activity.check_timeouts(advance(1).await, TIMEOUTS)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_of_a_later_head_starts_with_its_first_byte() {
        let activity = new_activity();
        activity.start_request();
        assert!(is_alive(&activity.check_timeouts(advance(500).await, TIMEOUTS)), "a long request");
        activity.end_request();
        assert!(is_alive(&activity.check_timeouts(advance(50).await, TIMEOUTS)), "an idle connection");
        activity.record_read();
        assert!(is_alive(&activity.check_timeouts(advance(9).await, TIMEOUTS)));
        activity.record_read();
        assert!(is_aborted(&activity.check_timeouts(advance(1).await, TIMEOUTS)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_requests_is_closed_after_the_idle_timeout() {
        let activity = new_activity();
        activity.set_http2();
        activity.record_read();
        assert!(is_alive(&activity.check_timeouts(advance(59).await, TIMEOUTS)));
        assert_eq!(activity.check_timeouts(advance(1).await, TIMEOUTS), TimeoutVerdict::CloseIdle);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_reads_nothing_is_aborted_and_a_slow_reader_is_not() {
        let activity = new_activity();
        activity.start_request();
        activity.record_blocked_write();
        assert!(is_alive(&activity.check_timeouts(advance(29).await, TIMEOUTS)));
        activity.record_write();
        activity.record_blocked_write();
        assert!(is_alive(&activity.check_timeouts(advance(29).await, TIMEOUTS)));
        assert!(is_aborted(&activity.check_timeouts(advance(1).await, TIMEOUTS)));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_chunk_of_a_reply_aborts_the_connection() {
        let activity = Arc::new(new_activity());
        let chunk = ReplyChunk::new(Bytes::from_static(b"reply"), Arc::clone(&activity));
        assert!(is_alive(&activity.check_timeouts(advance(60).await, TIMEOUTS)));
        assert_eq!(activity.evictable_since(), None, "it has unsent bytes");
        let no_reply_timeout = Timeouts { reply: Duration::ZERO, ..TIMEOUTS };
        assert!(is_alive(&activity.check_timeouts(advance(60).await, no_reply_timeout)));
        assert!(is_aborted(&activity.check_timeouts(Instant::now(), TIMEOUTS)));
        drop(chunk);
        assert!(activity.evictable_since().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn only_authenticated_requests_prevent_eviction() {
        let activity = new_activity();
        let request = |is_authenticated| {
            activity.start_request();
            assert_eq!(activity.evictable_since(), None, "it may be authenticated");
            activity.record_authentication(is_authenticated);
        };
        request(false);
        assert!(activity.evictable_since().is_some());
        request(true);
        assert_eq!(activity.evictable_since(), None);
        activity.end_request();
        assert_eq!(activity.evictable_since(), None, "both clients may share a proxy");
        activity.end_unauthenticated_request();
        activity.end_request();
        assert!(activity.evictable_since().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn cancellations_exceed_the_limit_only_if_they_are_half_of_the_requests() {
        let activity = new_activity();
        activity.set_http2();
        let requests = |completed, cancelled| {
            for _ in 0..completed + cancelled {
                activity.start_request();
                activity.end_request();
            }
            for _ in 0..cancelled {
                activity.record_cancellation();
            }
        };
        requests(300, 100);
        assert!(!activity.exceeds_cancellations(100), "the limit is not exceeded");
        requests(0, 10);
        assert!(!activity.exceeds_cancellations(100), "most requests are completed");
        requests(0, 300);
        assert!(activity.exceeds_cancellations(100));
        assert!(!activity.exceeds_cancellations(0), "there is no limit");
        activity.check_timeouts(Instant::now(), TIMEOUTS);
        requests(0, 100);
        assert!(!activity.exceeds_cancellations(100), "each check resets the counts");
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_check_is_before_anything_that_starts_now_can_time_out() {
        let activity = new_activity();
        activity.start_request();
        activity.end_request();
        let now = advance(1).await;
        assert_eq!(activity.check_timeouts(now, TIMEOUTS), TimeoutVerdict::CheckAgainAt(now + TIMEOUTS.head));
        let short_idle = Timeouts { idle: Duration::from_secs(5), ..TIMEOUTS };
        let next_check = TimeoutVerdict::CheckAgainAt(now + Duration::from_secs(4));
        assert_eq!(activity.check_timeouts(now, short_idle), next_check);
    }
}
