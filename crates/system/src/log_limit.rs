//! Limits repeated log lines, so that clients and peers cannot fill the disk.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);

/// Admits one log line per interval, by default a minute, and counts the suppressed ones.
#[derive(Debug)]
pub struct LogLimit {
    interval: Duration,
    state: Mutex<LimitState>,
}

#[derive(Debug, Default)]
struct LimitState {
    last_line: Option<Instant>,
    suppressed: u64,
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new(DEFAULT_INTERVAL)
    }
}

impl LogLimit {
    /// A limit whose first line is admitted immediately.
    pub fn new(interval: Duration) -> Self {
        Self { interval, state: Mutex::default() }
    }

    /// If a line may be written now, the number of lines suppressed since the last one.
    pub fn admit(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if state.last_line.is_some_and(|last| last.elapsed() < self.interval) {
            state.suppressed += 1;
            return None;
        }
        state.last_line = Some(Instant::now());
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_per_minute_is_admitted_with_the_number_of_suppressed_ones() {
        let limit = LogLimit::default();
        assert_eq!(limit.admit(), Some(0));
        assert_eq!((limit.admit(), limit.admit()), (None, None));
        tokio::time::advance(DEFAULT_INTERVAL).await;
        assert_eq!(limit.admit(), Some(2));
    }
}
