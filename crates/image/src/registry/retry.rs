//! When a failed request is repeated.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, header::RETRY_AFTER};
use tokio::time::Instant;

use crate::ImageError;

const MAX_ATTEMPTS: u32 = 5;
/// Doubles with each attempt.
const FIRST_DELAY: Duration = Duration::from_millis(250);
/// No attempt starts later than this after the first one.
const RETRY_PERIOD: Duration = Duration::from_secs(45);

/// Why an attempt failed. Only [`ImageError::Unavailable`] is retried.
pub(super) struct FailedAttempt {
    pub(super) error: ImageError,
    pub(super) retry_after: Option<Duration>,
}

impl From<ImageError> for FailedAttempt {
    fn from(error: ImageError) -> Self {
        Self { error, retry_after: None }
    }
}

/// The attempts of one request.
pub(super) struct Retries {
    started: Instant,
    failures: u32,
}

impl Retries {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), failures: 0 }
    }

    /// Waits until the next attempt is due, or returns the final error.
    pub(super) async fn wait(&mut self, failed: FailedAttempt) -> Result<(), ImageError> {
        self.failures += 1;
        tokio::time::sleep(next_delay(failed, self.failures, self.started.elapsed())?).await;
        Ok(())
    }
}

fn next_delay(failed: FailedAttempt, failures: u32, elapsed: Duration) -> Result<Duration, ImageError> {
    let ImageError::Unavailable(why) = failed.error else { return Err(failed.error) };
    let delay = failed.retry_after.unwrap_or(FIRST_DELAY * (1 << (failures - 1)));
    if failures < MAX_ATTEMPTS && elapsed.saturating_add(delay) <= RETRY_PERIOD {
        return Ok(delay);
    }
    Err(ImageError::Unavailable(match failed.retry_after {
        Some(delay) if !delay.is_zero() => format!("{why}; try again in {} s", delay.as_secs()),
        _ if failures > 1 => format!("{why} ({failures} attempts)"),
        _ => why,
    }))
}

/// The header has seconds or a date.
pub(super) fn read_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    match value.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(value).ok()?.duration_since(now).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_or_follow_the_registry_within_limits() {
        let decide = |retry_after: Option<u64>, failures, elapsed| {
            let error = ImageError::Unavailable("busy".into());
            let failed = FailedAttempt { error, retry_after: retry_after.map(Duration::from_secs) };
            let delay = next_delay(failed, failures, Duration::from_secs(elapsed));
            delay.map_or_else(|error| error.to_string(), |delay| format!("{delay:?}"))
        };
        assert_eq!([1, 2, 4, 5].map(|count| decide(None, count, 0)), ["250ms", "500ms", "2s", "busy (5 attempts)"]);
        assert_eq!(decide(Some(7), 1, 0), "7s");
        assert_eq!(decide(Some(3_600), 1, 0), "busy; try again in 3600 s");
        assert!(decide(Some(u64::MAX), 1, 1).starts_with("busy; try again"));
        assert_eq!(decide(None, 2, 60), "busy (2 attempts)");
    }

    #[test]
    fn retry_after_is_a_number_or_a_future_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10);
        for (value, seconds) in [
            ("3", Some(3)),
            ("Thu, 01 Jan 1970 00:00:15 GMT", Some(5)),
            ("Thu, 01 Jan 1970 00:00:05 GMT", None),
            ("-1", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
            assert_eq!(read_retry_after(&headers, now), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
