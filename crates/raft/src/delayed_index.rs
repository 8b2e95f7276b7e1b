//! The value that an index had some time ago.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Recent samples of an index, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct DelayedIndex(VecDeque<(Instant, u64)>);

impl DelayedIndex {
    /// An index that was 0 until now.
    pub(crate) fn from_zero() -> Self {
        Self([(Instant::now(), 0)].into())
    }

    /// Records the index, and returns its value of `age` ago, or the oldest known value.
    pub(crate) fn sample(&mut self, index: u64, age: Duration) -> u64 {
        self.0.push_back((Instant::now(), index));
        while self.0.get(1).is_some_and(|(taken, _)| taken.elapsed() >= age) {
            self.0.pop_front();
        }
        self.0.front().map_or(index, |(_, earlier)| *earlier)
    }
}
