//! The deadline of a call. The gateway sets it; every later component can only shorten it (P7).

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep_until};

/// The time by which a call must end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    /// `timeout` from now.
    pub fn after(timeout: Duration) -> Self {
        // The cap keeps the sum from overflowing; no call takes a month.
        Self(Instant::now() + timeout.min(Duration::from_secs(30 * 86_400)))
    }

    /// At `instant`.
    pub const fn at(instant: Instant) -> Self {
        Self(instant)
    }

    /// The deadline as an instant.
    pub const fn instant(self) -> Instant {
        self.0
    }

    /// The remaining time; zero if the deadline has passed.
    pub fn remaining(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Whether no time is left.
    pub fn has_passed(self) -> bool {
        self.remaining().is_zero()
    }

    /// The earlier of this deadline and `timeout` from now.
    #[must_use]
    pub fn shrink(self, timeout: Duration) -> Self {
        self.min(Self::after(timeout))
    }

    /// Runs `work` and drops it when the deadline passes.
    ///
    /// # Errors
    /// [`DeadlineExceeded`], if `work` did not finish in time.
    pub fn bound<F: Future>(self, work: F) -> impl Future<Output = Result<F::Output, DeadlineExceeded>> {
        BoundedWork { work, deadline: self.0, timer: None }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Deadline::bound`]. An `async fn` would hold `work` twice, as its argument and pinned, and copy
    /// it from one to the other.
    struct BoundedWork<F> {
        #[pin]
        work: F,
        deadline: Instant,
        #[pin]
        timer: Option<Sleep>,
    }
}

impl<F: Future> Future for BoundedWork<F> {
    type Output = Result<F::Output, DeadlineExceeded>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        if let Poll::Ready(output) = this.work.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        // The timer starts only when `work` has to wait: it costs more than work that is ready at once.
        if this.timer.is_none() {
            this.timer.set(Some(sleep_until(*this.deadline)));
        }
        this.timer.as_pin_mut().map_or(Poll::Pending, |timer| timer.poll(cx).map(|()| Err(DeadlineExceeded)))
    }
}

/// The deadline has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the deadline has passed")]
pub struct DeadlineExceeded;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_deadline_only_shrinks() {
        let deadline = Deadline::after(Duration::from_secs(2));
        assert_eq!(deadline.shrink(Duration::from_secs(9)), deadline);
        assert_eq!(deadline.shrink(Duration::from_secs(1)).remaining(), Duration::from_secs(1));
        tokio::time::advance(Duration::from_secs(3)).await;
        assert!(deadline.has_passed());
        assert_eq!(deadline.remaining(), Duration::ZERO);
        assert!(deadline.bound(std::future::pending::<()>()).await.is_err());
        assert_eq!(deadline.bound(async { 1 }).await, Ok(1), "finished work counts even after the deadline");
        assert!(Deadline::after(Duration::MAX).remaining() > Duration::from_secs(86_400));
    }
}
