//! How long synced writes to the log take.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// A disk is slow if this many writes in a row took at least [`SLOW_WRITE`]. A single one may be a pause of the
/// process.
const SAMPLES: usize = 3;
const SLOW_WRITE: Duration = Duration::from_millis(500);

/// A write that is still running after this long makes the disk slow by itself.
const HANGING_WRITE: Duration = Duration::from_secs(3);

/// Well below [`SLOW_WRITE`], so that the leadership does not move between similar disks.
const FAST_WRITE: Duration = Duration::from_millis(250);

/// An idle disk is judged by its last writes for this long.
const SAMPLE_LIFETIME: Duration = Duration::from_mins(1);

/// The durations of the latest writes. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteLatency(Arc<Mutex<RecentWrites>>);

#[derive(Debug, Default)]
struct RecentWrites {
    running_since: Option<Instant>,
    last_finished: Option<Instant>,
    durations: VecDeque<Duration>,
}

impl RecentWrites {
    fn running_for(&self) -> Duration {
        self.running_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn are_recent(&self) -> bool {
        self.last_finished.is_some_and(|finished| finished.elapsed() < SAMPLE_LIFETIME)
    }

    /// The shortest of the latest writes; none if there were too few, or none lately.
    fn shortest(&self) -> Option<Duration> {
        self.durations.iter().copied().min().filter(|_| self.are_recent() && self.durations.len() == SAMPLES)
    }
}

impl WriteLatency {
    /// Runs one write. The log has one at a time.
    pub(crate) async fn measure<T>(&self, write: impl Future<Output = T>) -> T {
        let started = Instant::now();
        self.0.lock().running_since = Some(started);
        let result = write.await;

        let mut writes = self.0.lock();
        writes.running_since = None;
        writes.last_finished = Some(Instant::now());
        writes.durations.truncate(SAMPLES - 1);
        writes.durations.push_front(started.elapsed());
        result
    }

    /// How long a write takes at least, if the disk is slow.
    pub(crate) fn find_slow(&self) -> Option<Duration> {
        let writes = self.0.lock();
        let hanging = Some(writes.running_for()).filter(|running| *running >= HANGING_WRITE);
        hanging.or_else(|| writes.shortest().filter(|shortest| *shortest >= SLOW_WRITE))
    }

    /// Whether nothing suggests that the disk is even nearly slow.
    pub(crate) fn is_fast(&self) -> bool {
        let writes = self.0.lock();
        let were_fast = !writes.are_recent() || writes.durations.iter().all(|duration| *duration < FAST_WRITE);
        were_fast && writes.running_for() < FAST_WRITE
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_disk_is_slow_after_several_slow_writes_or_during_one_that_hangs() {
        let latency = WriteLatency::default();
        let slow = Duration::from_millis(1_200);
        for _ in 0..SAMPLES {
            assert_eq!(latency.find_slow(), None);
            latency.measure(sleep(slow)).await;
        }
        assert_eq!((latency.find_slow(), latency.is_fast()), (Some(slow), false));

        advance(SAMPLE_LIFETIME).await;
        assert_eq!((latency.find_slow(), latency.is_fast()), (None, true));
        latency.measure(async {}).await;
        assert_eq!((latency.find_slow(), latency.is_fast()), (None, false), "one fast write proves little");

        timeout(HANGING_WRITE, latency.measure(std::future::pending::<()>())).await.unwrap_err();
        assert_eq!((latency.find_slow(), latency.is_fast()), (Some(HANGING_WRITE), false));
    }
}
