//! The generic cell rate algorithm (GCRA), and its state per caller, bounded in size.
//!
//! The quota is an argument of each decision, because it changes with the number of gateways while the state stays.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;

/// A time since the start of a limit, or a duration.
type Nanos = u64;

fn to_nanos(duration: Duration) -> Nanos {
    Nanos::try_from(duration.as_nanos()).unwrap_or(Nanos::MAX)
}

/// A rate with its burst.
#[derive(Debug, Clone, Copy)]
pub struct RateQuota {
    interval: Nanos,
    /// How long before its theoretical arrival time a call is admitted.
    tolerance: Nanos,
}

impl RateQuota {
    /// One call in each `interval`, and `burst` calls at once after an idle time.
    pub fn new(interval: Duration, burst: u32) -> Self {
        let interval = to_nanos(interval);
        Self { interval, tolerance: interval.saturating_mul(burst.saturating_sub(1).into()) }
    }

    /// The theoretical arrival time after a call; `None` if the call is too early.
    pub fn admit(self, arrival_time: Nanos, now: Duration) -> Option<Nanos> {
        self.wait(arrival_time, now).is_zero().then(|| arrival_time.max(to_nanos(now)).saturating_add(self.interval))
    }

    /// The time until a call is admitted.
    pub fn wait(self, arrival_time: Nanos, now: Duration) -> Duration {
        Duration::from_nanos(arrival_time.saturating_sub(self.tolerance)).saturating_sub(now)
    }
}

const SHARDS: usize = 64;

/// The theoretical arrival time (GCRA) of each caller's next call. A full shard evicts the callers with the earliest
/// ones: they have used least of their quota and lose least by a reset. A flood of new callers therefore cannot reset
/// the limit of a caller that has exceeded it.
#[derive(Debug)]
pub struct GcraTable {
    shards: Box<[Mutex<HashMap<u64, Nanos>>]>,
    shard_capacity: usize,
}

impl GcraTable {
    /// A table for about this many callers.
    pub fn new(capacity: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { shards, shard_capacity: capacity.div_ceil(SHARDS).max(4) }
    }

    /// Counts a call of a caller.
    ///
    /// # Errors
    /// The time until the caller's next call is admitted.
    pub fn admit(&self, key: u64, quota: RateQuota, now: Duration) -> Result<(), Duration> {
        let index = usize::try_from(key % SHARDS as u64).unwrap_or_default();
        let mut shard = self.shards[index].lock();
        if shard.len() >= self.shard_capacity && !shard.contains_key(&key) {
            evict_quarter(&mut shard);
        }
        let arrival_time = shard.entry(key).or_default();
        *arrival_time = quota.admit(*arrival_time, now).ok_or_else(|| quota.wait(*arrival_time, now))?;
        Ok(())
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }
}

/// Evicts the quarter of the callers with the earliest arrival times.
fn evict_quarter(shard: &mut HashMap<u64, Nanos>) {
    let mut arrival_times: Vec<Nanos> = shard.values().copied().collect();
    let quarter = arrival_times.len() / 4;
    let (.., bound, _) = arrival_times.select_nth_unstable(quarter);
    let bound = *bound;
    shard.retain(|_, arrival_time| *arrival_time > bound);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_new_callers_neither_grows_the_table_nor_resets_a_limited_one() {
        let table = GcraTable::new(640);
        let admit = |caller| table.admit(caller, RateQuota::new(Duration::from_millis(200), 5), Duration::ZERO);
        let limited = u64::MAX;
        assert_eq!((0..9).filter(|_| admit(limited).is_ok()).count(), 5);
        for caller in 0..100_000 {
            assert!(admit(caller).is_ok());
        }
        assert_eq!(admit(limited), Err(Duration::from_millis(200)));
        assert!(table.len() <= 640);
    }
}
