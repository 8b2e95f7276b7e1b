//! Polls conditions, with a time limit.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The interval grows to this. Most polls start a command, so that waiting would otherwise fill a core.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Polls until `condition` returns a value. Returns the value, and how long it took.
///
/// # Panics
/// After `limit`, with `what` and the condition's last error.
pub async fn until<T, F>(what: &str, limit: Duration, mut condition: F) -> (T, Duration)
where
    F: AsyncFnMut() -> Result<T, String>,
{
    let started = Instant::now();
    let mut last_error = String::from("the condition was never polled");
    while started.elapsed() < limit {
        let next_poll = Instant::now() + (started.elapsed() / 4).clamp(POLL_INTERVAL, MAX_POLL_INTERVAL);
        match tokio::time::timeout(limit.saturating_sub(started.elapsed()), condition()).await {
            Ok(Ok(value)) => return (value, started.elapsed()),
            Ok(Err(error)) => last_error = error,
            Err(_) => last_error = format!("{last_error}; the last poll did not end"),
        }
        sleep_until(next_poll).await;
    }
    panic!("waited {limit:?} for {what}: {last_error}");
}
