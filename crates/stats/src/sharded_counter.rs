//! Counts calls without a lock that all cores share: each thread has a shard of its own, as far as there are enough.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread::available_parallelism,
};

use onrush_types::FunctionName;
use parking_lot::Mutex;

use crate::tally::Tally;

/// More threads than this share their shards.
const MAX_SHARDS: usize = 64;

/// The number of the next thread that counts a call. All counters share it, so that a thread has one number.
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static THREAD: usize = NEXT_THREAD.fetch_add(1, Relaxed);
}

pub(crate) struct ShardedCounter {
    shards: Box<[Shard]>,
}

/// Aligned to the pairs of cache lines that processors fetch together, so that shards do not slow each other down.
#[derive(Default)]
#[repr(align(128))]
struct Shard(Mutex<CountedCalls>);

/// The calls of one interval.
#[derive(Debug, Default)]
pub(crate) struct CountedCalls {
    /// Only functions that exist are counted, so the catalog bounds their number.
    pub(crate) functions: HashMap<FunctionName, Tally>,
    /// Without a function.
    pub(crate) other: Tally,
}

impl ShardedCounter {
    pub(crate) fn new() -> Self {
        let shards = available_parallelism().map_or(1, usize::from).min(MAX_SHARDS);
        Self { shards: std::iter::repeat_with(Shard::default).take(shards).collect() }
    }

    /// Changes the tally of a function. Allocates only for its first call in an interval.
    pub(crate) fn update<T>(&self, function: Option<&FunctionName>, change: impl FnOnce(&mut Tally) -> T) -> T {
        let thread = THREAD.try_with(|thread| *thread).unwrap_or_default();
        let shard = &mut *self.shards[thread % self.shards.len()].0.lock();
        let Some(function) = function else { return change(&mut shard.other) };
        match shard.functions.get_mut(function) {
            Some(tally) => change(tally),
            None => change(shard.functions.entry(function.clone()).or_default()),
        }
    }

    /// Returns what was counted since the last call of this function.
    pub(crate) fn take(&self) -> CountedCalls {
        let mut sum = CountedCalls::default();
        for shard in self.shards.iter() {
            let counted = std::mem::take(&mut *shard.0.lock());
            sum.other.add(&counted.other);
            for (function, tally) in counted.functions {
                sum.functions.entry(function).or_default().add(&tally);
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_types::CallOutcome;

    use super::*;

    fn function(name: &str) -> FunctionName {
        FunctionName::new("default".parse().unwrap(), name.parse().unwrap())
    }

    #[test]
    fn calls_of_all_threads_are_counted_once() {
        let counter = ShardedCounter::new();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..1_000 {
                        counter
                            .update(Some(&function("a")), |tally| tally.record(CallOutcome::Replied, Duration::ZERO));
                        counter.update(None, |tally| tally.record(CallOutcome::Replied, Duration::ZERO));
                    }
                });
            }
        });
        let counted = counter.take();
        assert_eq!(counted.functions[&function("a")].calls(), 8_000);
        assert_eq!(counted.other.calls(), 8_000);
        let counted = counter.take();
        assert!(counted.functions.is_empty() && counted.other.calls() == 0);
    }
}
