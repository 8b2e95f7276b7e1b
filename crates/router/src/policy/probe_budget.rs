//! How many load probes a gateway may send. A probe costs both nodes a few microseconds of compute time, so probes may
//! take only a fraction of what calls take: hardly any for calls of microseconds, several for each long call.

use std::sync::atomic::{AtomicI64, Ordering};

use super::PolicyParams;

/// A token bucket of compute time for probes, in nanoseconds.
#[derive(Debug)]
pub(super) struct ProbeBudget {
    nanos: AtomicI64,
    probe_cost: i64,
    fraction: f64,
}

/// Size of the bucket, in probes.
const MAX_SAVED: i64 = 64;

impl ProbeBudget {
    pub(super) fn new(params: &PolicyParams) -> Self {
        let probe_cost = ((params.probe_cost * 1e3) as i64).max(1);
        // A fraction of 0 disables probes from the start.
        let nanos = if params.probe_fraction > 0.0 { probe_cost * MAX_SAVED } else { 0 };
        Self { nanos: AtomicI64::new(nanos), probe_cost, fraction: params.probe_fraction }
    }

    /// Adds the share of a call that took this many microseconds.
    pub(super) fn earn(&self, service_time: f64) {
        // The bucket is almost always full. Then nothing is written, so that cores do not contend for the cache line.
        if self.nanos.load(Ordering::Relaxed) < self.probe_cost * MAX_SAVED {
            self.nanos.fetch_add((service_time * 1e3 * self.fraction) as i64, Ordering::Relaxed);
        }
    }

    /// Pays for `count` probes, for all or none.
    pub(super) fn try_spend(&self, count: usize) -> bool {
        let cost = self.probe_cost * i64::try_from(count).unwrap_or(i64::MAX / self.probe_cost);
        let spend = |nanos: i64| (nanos >= cost).then(|| nanos - cost);
        self.nanos.try_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn probes_cost_a_fraction_of_what_calls_cost() {
        let params = PolicyParams { probe_cost: 10.0, probe_fraction: 0.02, ..PolicyParams::from(&Config::default()) };
        let budget = ProbeBudget::new(&params);
        assert_eq!((0..1_000).filter(|_| budget.try_spend(1)).count(), 64, "the initial budget");
        // A thousand calls of 1 ms may spend 20 ms on probes of 10 us; a thousand of 10 us, 200 us.
        for (service_time, expected) in [(10.0, 20), (1_000.0, 64)] {
            (0..1_000).for_each(|_| budget.earn(service_time));
            assert_eq!((0..10_000).filter(|_| budget.try_spend(1)).count(), expected, "{service_time}");
        }
    }
}
