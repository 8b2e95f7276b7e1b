//! The record of one task.

use std::{fmt::Display, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// After this many failures without progress, further attempts no longer count as activity.
const MAX_FAILURES: u32 = 2;

/// The progress of one task, which is idle at first. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Mutex<Option<DueWork>>>);

#[derive(Debug)]
struct DueWork {
    /// When it became due, or last made progress.
    since: Instant,
    /// When the longest of its running steps should have finished.
    expected_by: Instant,
    position: Option<u64>,
    failures: u32,
    has_round_failed: bool,
    error: Option<String>,
}

/// Work that is due, and makes no progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overdue {
    /// The time without progress.
    pub duration: Duration,
    /// The last error in that time; none for work that hangs.
    pub error: Option<String>,
}

impl DueWork {
    fn new() -> Self {
        let now = Instant::now();
        Self { since: now, expected_by: now, position: None, failures: 0, has_round_failed: false, error: None }
    }
}

impl Progress {
    /// Starts a round of work. After a failed round, the time without progress continues.
    pub fn start(&self) {
        self.0.lock().get_or_insert_with(DueWork::new).has_round_failed = false;
    }

    /// Ends a round. The task is idle, unless [`fail`](Self::fail) was called in the round.
    pub fn finish(&self) {
        self.0.lock().take_if(|work| !work.has_round_failed);
    }

    /// Records that a part of the work has succeeded.
    pub fn advance(&self) {
        if let Some(work) = &mut *self.0.lock() {
            work.since = Instant::now();
            work.failures = 0;
            work.error.take_if(|_| !work.has_round_failed);
        }
    }

    /// Records the start of a step that may take this long, and may be in vain. A task that keeps failing gets no
    /// further time by repeating such steps.
    pub fn allow(&self, time: Duration) {
        if let Some(work) = self.0.lock().as_mut().filter(|work| work.failures < MAX_FAILURES) {
            work.since = Instant::now();
            work.expected_by = work.expected_by.max(work.since.checked_add(time).unwrap_or(work.since));
        }
    }

    /// Records a failure of work that is tried again.
    pub fn fail(&self, error: impl Display) {
        let error = error.to_string();
        let mut work = self.0.lock();
        let work = work.get_or_insert_with(DueWork::new);
        work.failures = work.failures.saturating_add(1);
        work.has_round_failed = true;
        work.error = Some(error);
    }

    /// For work without rounds, which is sampled: `position` is none while nothing is due, and changes with each step.
    /// `step_time` is how long the next step may take.
    pub fn observe(&self, position: Option<u64>, step_time: impl FnOnce() -> Duration) {
        let mut current = self.0.lock();
        current.take_if(|work| position.is_none() || work.position.is_some_and(|known| Some(known) != position));
        if position.is_none() {
            return;
        }

        let work = current.get_or_insert_with(DueWork::new);
        if std::mem::replace(&mut work.position, position).is_none() {
            work.expected_by = work.expected_by.max(work.since + step_time());
        }
    }

    /// The work that is late by more than `limit`.
    pub fn find_overdue(&self, limit: Duration) -> Option<Overdue> {
        let work = self.0.lock();
        let work = work.as_ref()?;
        let due = if work.failures < MAX_FAILURES { work.since.max(work.expected_by) } else { work.since };
        (due.elapsed() > limit).then(|| Overdue { duration: work.since.elapsed(), error: work.error.clone() })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    /// Lets time pass, and returns the seconds without progress if the work is overdue.
    async fn overdue_after(progress: &Progress, seconds: u64) -> Option<u64> {
        advance(Duration::from_secs(seconds)).await;
        progress.find_overdue(LIMIT).map(|overdue| overdue.duration.as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_that_hangs_is_overdue_but_an_idle_or_busy_task_is_not() {
        let progress = Progress::default();
        assert_eq!(overdue_after(&progress, 1_000).await, None);

        progress.start();
        for _ in 0..10 {
            assert_eq!(overdue_after(&progress, 20).await, None);
            progress.advance();
        }
        assert_eq!(overdue_after(&progress, 31).await, Some(31));

        progress.finish();
        progress.advance();
        progress.allow(Duration::ZERO);
        assert_eq!(overdue_after(&progress, 1_000).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_that_keep_failing_are_overdue_whatever_their_steps_may_take() {
        let progress = Progress::default();
        let mut found = Vec::new();
        for round in 0..4 {
            progress.start();
            progress.allow(Duration::from_secs(600));
            progress.fail(format!("round {round}"));
            progress.finish();
            found.push(overdue_after(&progress, 40).await);
        }
        assert_eq!(found, [None, Some(40), Some(80), Some(120)]);
        assert_eq!(progress.find_overdue(LIMIT).unwrap().error.as_deref(), Some("round 3"));

        progress.start();
        progress.finish();
        assert_eq!(overdue_after(&progress, 1_000).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_keeps_its_time_when_a_shorter_one_ends() {
        let progress = Progress::default();
        progress.start();
        progress.allow(Duration::from_secs(100));
        progress.allow(Duration::ZERO);
        progress.advance();
        assert_eq!(overdue_after(&progress, 130).await, None);
        assert_eq!(overdue_after(&progress, 1).await, Some(131));
    }

    #[tokio::test(start_paused = true)]
    async fn sampled_work_is_overdue_while_its_position_stays() {
        let progress = Progress::default();
        let mut found = Vec::new();
        for (position, step_seconds) in [(Some(1), 0), (Some(2), 15), (Some(2), 99), (Some(2), 99), (None, 0)] {
            progress.observe(position, || Duration::from_secs(step_seconds));
            found.push(overdue_after(&progress, 20).await);
        }
        assert_eq!(found, [None, None, None, Some(60), None]);
    }
}
