//! How long tasks wait on a thread that serves sockets, as measured by the calls that yield there.

use std::{cell::Cell, time::Duration};

use tokio::{task::yield_now, time::Instant};

/// A thread whose tasks wait for longer than this has no time to spare. It is CoDel's target.
const TARGET_DELAY: Duration = Duration::from_millis(5);

/// Calls from the queue run in a row for this long, before the thread reads its sockets again.
const BATCH_TIME: Duration = Duration::from_millis(1);

thread_local! {
    static LAST_YIELD: Cell<Option<FinishedYield>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct FinishedYield {
    resumed_at: Instant,
    delay: Duration,
}

/// Lets the thread read its sockets and run its other tasks, and records how long that took.
pub(crate) async fn yield_to_others() {
    let yielded_at = Instant::now();
    yield_now().await;
    let resumed_at = Instant::now();
    LAST_YIELD.set(Some(FinishedYield { resumed_at, delay: resumed_at - yielded_at }));
}

/// Whether tasks wait too long on this thread.
pub(crate) fn is_backlogged() -> bool {
    LAST_YIELD.get().is_some_and(|last| last.delay > TARGET_DELAY)
}

/// Whether this thread has run calls for long enough since one of them last yielded.
pub(crate) fn is_batch_over() -> bool {
    LAST_YIELD.get().is_none_or(|last| last.resumed_at.elapsed() > BATCH_TIME)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_thread_is_backlogged_until_a_yield_is_short_again() {
        assert!(!is_backlogged());
        tokio::join!(biased; yield_to_others(), advance(2 * TARGET_DELAY));
        assert!(is_backlogged());

        yield_to_others().await;
        assert!(!is_backlogged() && !is_batch_over());
        advance(2 * BATCH_TIME).await;
        assert!(!is_backlogged() && is_batch_over());
    }
}
